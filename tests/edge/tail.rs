//! Writes behind a device, on files whose metadata the real drbdmeta makes and reads.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    process::Command,
};

use holdfast_edge::tail::Backing;
use holdfast_model::{
    drbd::bitmaps::Peers, report::Tail, step::TailStep, storage::lv::data_in, values::size::Size,
};
use holdfast_sim::version;

const MIB: u64 = 1 << 20;
const MINOR: u32 = 990;

/// A sparse file that stands for an LV, with metadata at its present end.
struct Image {
    path: String,
    file: File,
    major: u8,
    old_lv: Size,
}

impl Image {
    fn new(name: &str, major: u8, bytes: u64) -> Option<Self> {
        if !fs::exists("/usr/sbin/drbdmeta").unwrap() || !nix::unistd::geteuid().is_root() {
            holdfast_testkit::skip::skip("it needs drbdmeta and root");
            return None;
        }
        let path = format!("{}/tail-{name}", env!("CARGO_TARGET_TMPDIR"));
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path).unwrap();
        file.set_len(bytes).unwrap();
        let image = Self { path, file, major, old_lv: Size(bytes) };
        image.drbdmeta(if major == 9 { &["create-md", "7"] } else { &["create-md"] });
        Some(image)
    }

    fn drbdmeta(&self, words: &[&str]) -> String {
        let mut command = Command::new("/usr/sbin/drbdmeta");
        command.args(["--force", "-", &format!("v0{}", self.major), &self.path, "internal"]).args(words);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn device(&self) -> Size {
        data_in(self.old_lv, version(self.major), Peers::USUAL)
    }

    /// As the kernel leaves it: with the device's size in the superblock.
    fn mark_used(&self) {
        self.file.write_all_at(&(self.device().0 / 512).to_be_bytes(), self.old_lv.0 - 4096).unwrap();
    }

    fn backing(&self) -> Backing<'_> {
        let tail = Tail { old_lv: self.old_lv, ..Tail::default() };
        Backing { path: &self.path, size: Size(self.file.metadata().unwrap().len()), tail, is_sparse: false }
    }

    fn apply(&self, step: TailStep) -> Result<Tail, String> {
        self.backing().apply(step).map_err(|error| error.text)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.path));
    }
}

#[test]
fn moved_metadata_says_what_it_said() {
    // Far apart; a new bitmap that is larger than the old LV; places that overlap.
    for (old, new) in [(64 * MIB, 1024 * MIB), (4 * MIB, 200_000 * MIB), (200_000 * MIB, 200_004 * MIB)] {
        for major in [8, 9] {
            let Some(image) = Image::new("move", major, old) else { return };
            image.mark_used();
            image.file.write_all_at(&[0x5a; 56], image.device().0 + 56).unwrap();
            let dump = || {
                let all = image.drbdmeta(&["dump-md"]);
                all.lines().filter(|line| !line.trim().starts_with('#')).collect::<String>()
            };
            let before = dump();
            assert!(before.contains("5A5A5A5A"), "{before}");
            image.file.set_len(new).unwrap();
            for _ in 0..2 {
                image.apply(TailStep::MoveMetadata).unwrap();
                assert_eq!(dump(), before, "DRBD {major}, from {old} to {new}");
            }
        }
    }
}

#[test]
fn neither_metadata_nor_a_copy_that_was_used_is_zeroed() {
    let Some(image) = Image::new("zero", 9, 4 * MIB) else { return };
    image.file.write_all_at(&vec![1; 3 * MIB as usize], 0).unwrap();
    image.file.set_len(8 * MIB).unwrap();
    let zero = |from, to| {
        image.apply(TailStep::Zero {
            minor: MINOR,
            from: Size(from * MIB),
            to: Size(to * MIB),
            unwritten_from: Size(0),
        })
    };
    assert!(zero(1, 6).unwrap_err().contains("has not moved its metadata"));
    assert_eq!(zero(1, 2).unwrap().zeroed, Size(2 * MIB));
    image.mark_used();
    assert!(zero(2, 3).unwrap_err().contains("may hold data"));
    let bytes = fs::read(&image.path).unwrap();
    let ones = bytes.chunks(MIB as usize).map(|part| part.iter().filter(|byte| **byte == 1).count() as u64);
    assert_eq!(ones.take(3).collect::<Vec<_>>(), [MIB, 0, MIB]);
}

#[test]
fn clearing_continues_where_the_tag_says() {
    let Some(image) = Image::new("clear", 9, 4 * MIB) else { return };
    image.file.write_all_at(&vec![1; 4 * MIB as usize], 0).unwrap();

    let backing = Backing { tail: Tail { zeroed: Size(MIB), ..Tail::default() }, ..image.backing() };
    assert_eq!(backing.apply(TailStep::Clear { left: Size(3 * MIB) }).unwrap().zeroed, Size(4 * MIB));
    assert!(fs::read(&image.path).unwrap() == [vec![1; MIB as usize], vec![0; 3 * MIB as usize]].concat());
}

#[test]
fn the_bitmap_is_zeroed_for_the_new_range_only() {
    let Some(image) = Image::new("bitmap", 8, 512 * MIB) else { return };
    // One page for each 128 MiB.
    let mut bitmap = [1; 4 * 4096];
    image.file.write_all_at(&bitmap, image.device().0).unwrap();
    let (from, to) = (Size(100 * MIB), Size(300 * MIB));
    image.apply(TailStep::Zero { minor: MINOR, from, to, unwritten_from: Size(0) }).unwrap();
    image.file.read_exact_at(&mut bitmap, image.device().0).unwrap();
    assert_eq!(bitmap[..], [[1; 4096], [0; 4096], [0; 4096], [1; 4096]].concat());
}

#[test]
fn the_superblock_of_a_removed_volume_is_not_taken_for_ours() {
    let Some(image) = Image::new("ours", 9, 4 * MIB) else { return };
    let removed = Image::new("removed", 9, 8 * MIB).unwrap();
    image.mark_used();
    removed.mark_used();
    image.file.write_all_at(&fs::read(&removed.path).unwrap()[4 * MIB as usize..], 4 * MIB).unwrap();
    let is_ours =
        || image.drbdmeta(&["dump-md"]).contains(&format!("la-size-sect {};", image.device().0 / 512));
    assert!(!is_ours());
    image.backing().erase_foreign_superblock().unwrap();
    image.apply(TailStep::MoveMetadata).unwrap();
    image.backing().erase_foreign_superblock().unwrap();
    assert!(is_ours());
}
