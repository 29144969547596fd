//! The zoo: disks that are not blank, as real tools made them (tests/zoo/make), and a few that are. None but
//! those is taken, also where udev has missed everything. `cargo test --test all zoo:: -- --nocapture` prints
//! what each look finds.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::Path,
};

use holdfast_edge::{
    disks::blkid::{self, zeroes},
    run::Programs,
};
use holdfast_model::{
    storage::disk::{Evidence, Opinion, Standing, standing},
    values::size::Size,
};

/// Its name, and what `tests/zoo/pack` printed.
fn disks() -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/zoo");
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut disks: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|end| end == "disk"))
        .map(|path| {
            (path.file_stem().unwrap().to_str().unwrap().to_owned(), fs::read_to_string(path).unwrap())
        })
        .collect();
    disks.sort();
    disks
}

/// Makes the sparse file again; says its size. The format is described in `tests/zoo/pack`.
fn unpack(text: &str, path: &Path) -> u64 {
    let file = File::create(path).unwrap();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (first, second) = line.split_once(' ').unwrap();
        if first == "size" {
            file.set_len(second.parse().unwrap()).unwrap();
            continue;
        }
        let byte = |at| u8::from_str_radix(&second[at..at + 2], 16).unwrap();
        let bytes: Vec<_> = (0..second.len()).step_by(2).map(byte).collect();
        file.write_all_at(&bytes, first.parse().unwrap()).unwrap();
    }
    file.metadata().unwrap().len()
}

/// A disk with nothing wrong but what the probe says; udev has seen nothing.
fn seen_by_the_probe_alone(size_bytes: u64, probe: Opinion) -> Evidence {
    Evidence {
        size: Size(size_bytes),
        read_only: false,
        zoned: false,
        ignore: None,
        udev: Opinion::Clean,
        probe,
        partitions: Vec::new(),
        partition_in_use: None,
        holders: Vec::new(),
        mounted: None,
        open_error: None,
        pv_of: None,
    }
}

#[test]
fn none_of_the_zoo_is_taken_but_the_truly_blank() {
    let programs = Programs::resolve().map(|programs| programs.with_own(env!("CARGO_BIN_EXE_holdfast")));
    let scratch = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let device = scratch.to_str().unwrap();
    let (mut blank, mut others, mut skipped, mut wrong) = (0, 0, 0, Vec::new());
    println!("{:26}{:26}own look", "disk", "blkid");
    for (name, text) in disks() {
        let size_bytes = unpack(&text, &scratch);
        let own = zeroes::look(&scratch).unwrap();
        let (signature, taken) = match &programs {
            Ok(programs) => {
                let evidence = seen_by_the_probe_alone(size_bytes, blkid::blank(programs, device));
                let signature = match blkid::probe(programs, device) {
                    Opinion::Clean => "-".to_owned(),
                    Opinion::Found(what) | Opinion::Unsure(what) => what,
                };
                (signature, standing(&evidence) == Standing::Blank)
            }
            Err(_) => {
                skipped += 1;
                ("not probed".to_owned(), own == zeroes::Found::Nothing)
            }
        };
        println!("{name:26}{signature:26}{own}");
        let is_blank = name.starts_with("blank-");
        *(if is_blank { &mut blank } else { &mut others }) += 1;
        // Each has something to see without knowing a single signature.
        if taken != is_blank || (own == zeroes::Found::Nothing) != is_blank {
            wrong.push(name);
        }
    }
    if let Err(missing) = programs {
        holdfast_testkit::skip::skip(&format!("blkid was not asked about {skipped} disks: {missing}"));
    }
    println!("{others} disks that are not blank, {blank} that are");
    assert!(wrong.is_empty(), "taken and not blank, or blank and not taken: {wrong:?}");
    assert!(blank >= 3 && others >= 40, "the disks are where this test looks");
}

#[test]
fn why_a_disk_without_a_signature_is_left_alone_says_what_to_do() {
    let programs = match Programs::resolve() {
        Ok(programs) => programs.with_own(env!("CARGO_BIN_EXE_holdfast")),
        Err(missing) => return holdfast_testkit::skip::skip(&missing.to_string()),
    };
    let scratch = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let device = scratch.to_str().unwrap();
    unpack("size 314572800\n67108864 01", &scratch);
    let seen = standing(&seen_by_the_probe_alone(300 << 20, blkid::blank(&programs, device)));
    let wanted = format!("foreign: data at 64M but no signature (`blkdiscard -z {device}` empties it)");
    assert_eq!(seen.to_string(), wanted);
    // What cannot be read, or is read by something else than holdfast, is not blank.
    for programs in [
        programs.clone().with_own("/bin/true"),
        programs.clone().with_own("/bin/false"),
        programs.with_own("/none"),
    ] {
        unpack("size 314572800", &scratch);
        assert!(matches!(blkid::blank(&programs, device), Opinion::Unsure(_)));
    }
}

#[test]
fn an_empty_disk_is_not_blank_while_another_program_has_it_open() {
    let programs = match Programs::resolve() {
        Ok(programs) => programs.with_own(env!("CARGO_BIN_EXE_holdfast")),
        Err(missing) => return holdfast_testkit::skip::skip(&missing.to_string()),
    };
    let scratch = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    unpack("size 314572800", &scratch);
    let losetup = || std::process::Command::new("losetup");
    let attached = losetup().args(["--find", "--show"]).arg(&scratch).output();
    let Some(attached) = attached.ok().filter(|output| output.status.success()) else {
        return holdfast_testkit::skip::skip("it needs a loop device");
    };
    let device = String::from_utf8(attached.stdout).unwrap().trim().to_owned();

    let seen = || standing(&seen_by_the_probe_alone(300 << 20, blkid::blank(&programs, &device)));
    let guest = File::open(&device).unwrap();
    let while_open = seen();
    drop(guest);
    let afterwards = seen();

    assert!(losetup().args(["--detach", &device]).status().unwrap().success());
    assert_eq!(while_open.to_string(), "in use: another program has it open");
    assert_eq!(afterwards, Standing::Blank);
}
