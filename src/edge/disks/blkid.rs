//! The own look at a device: what blkid finds on it, whether its bytes are zero, and whether it can be opened
//! exclusively.
//!
//! Why: udev's record may be old, or made by rules that skip a device. This asks the device itself, and has
//! the answer in blkid's words. And much that is worth keeping has no signature, or lost it: what is
//! encrypted as a whole, or what its tools bring back from a copy further in. So a disk is blank only if it
//! is also empty (zeroes.rs). Devices are only ever opened for reading: closing one that was open for writing
//! makes udev look again, and whoever answers that by probing again never ends. What must not go in: what
//! follows from the answer (model/storage/disk.rs).

pub mod openers;
pub mod zeroes;

use std::{fs::OpenOptions, os::unix::fs::OpenOptionsExt, path::Path, time::Duration};

use holdfast_model::storage::disk::{HELD_OPEN, Opinion, is_lvm_label};
use nix::fcntl::OFlag;

use crate::run::{Output, Programs, RunError, Tool, run};

/// A disk that does not answer reads in this time is not one to take.
const DEADLINE: Duration = Duration::from_secs(30);
/// blkid(8), "EXIT STATUS".
const NOTHING_FOUND: i32 = 2;
const AMBIVALENT: i32 = 8;

/// Whether a disk is blank: neither a signature nor anything else on it. Blocks for two deadlines at most.
pub fn blank(programs: &Programs, device: &str) -> Opinion {
    let signature = signature(programs, device);
    // The LVs on a dead PV keep it open, so blkid still finds its label in the page cache.
    if is_lvm_label(&signature)
        && let unreadable @ Opinion::Unsure(_) = data(programs, device)
    {
        return unreadable;
    }
    if signature != Opinion::Clean {
        return signature;
    }
    match data(programs, device) {
        Opinion::Found(what) => {
            Opinion::Found(format!("{what} but no signature (`blkdiscard -z {device}` empties it)"))
        }
        rest @ (Opinion::Clean | Opinion::Unsure(_)) => rest,
    }
}

/// Whether its bytes are zero where zeroes.rs looks; else `data at 64M`. In a process of its own: reading
/// from a dead disk may take minutes and cannot be given up, and a daemon with such a thread could not end.
pub fn data(programs: &Programs, device: &str) -> Opinion {
    match run(&programs.own(DEADLINE).args(["probe", device])) {
        Ok(Output { stdout, .. }) => match stdout.trim_end() {
            zeroes::NOTHING => Opinion::Clean,
            HELD_OPEN => Opinion::Unsure(HELD_OPEN.to_owned()),
            what if what.starts_with(zeroes::DATA) && !what.contains('\n') => Opinion::Found(what.to_owned()),
            _ => Opinion::Unsure("holdfast probe returned unexpected output".to_owned()),
        },
        Err(error) => unsure(&error),
    }
}

fn unsure(error: &RunError) -> Opinion {
    Opinion::Unsure(error.to_string().replace('\n', "; "))
}

/// What blkid finds on a device of ours that may have data anywhere.
pub fn probe(programs: &Programs, device: &str) -> Opinion {
    let signature = signature(programs, device);
    if signature == Opinion::Clean { readable(Path::new(device)) } else { signature }
}

/// What blkid finds, read from the device and not from its cache. It answers the same for a device that it
/// cannot read as for one on which it finds nothing.
fn signature(programs: &Programs, device: &str) -> Opinion {
    let cmd = programs.cmd(Tool::Blkid, DEADLINE).args(["-p", "-o", "export", device]);
    match run(&cmd) {
        Ok(output) => found(&output.stdout),
        Err(RunError::Failed { code: Some(NOTHING_FOUND), .. }) => Opinion::Clean,
        Err(RunError::Failed { code: Some(AMBIVALENT), .. }) => Opinion::Found("ambiguous".to_owned()),
        Err(error) => unsure(&error),
    }
}

/// Both ends can be read: then "nothing found" was said of what is there.
fn readable(device: &Path) -> Opinion {
    use std::io::{Read, Seek, SeekFrom};
    let look = || {
        let mut file = OpenOptions::new().read(true).custom_flags(OFlag::O_CLOEXEC.bits()).open(device)?;
        let mut block = [0; 4096];
        file.read_exact(&mut block)?;
        file.seek(SeekFrom::End(-4096))?;
        file.read_exact(&mut block)
    };
    match look() {
        Ok(()) => Opinion::Clean,
        Err(error) => Opinion::Unsure(format!("it cannot be read: {error}")),
    }
}

/// The most telling of blkid's fields. Without any that is known, it found something that we do not know.
fn found(export: &str) -> Opinion {
    let fields: Vec<_> = export.lines().filter_map(|line| line.split_once('=')).collect();
    let field = |name| fields.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    let what = field("TYPE").or_else(|| field("PTTYPE"));
    Opinion::Found(what.unwrap_or_else(|| "something unknown".to_owned()))
}

/// Tries to open it exclusively and closes it again. The error says who or what is in the way.
pub fn exclusive(device: &str) -> Option<String> {
    let flags = (OFlag::O_EXCL | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK).bits();
    let opened = OpenOptions::new().read(true).custom_flags(flags).open(device);
    opened.err().map(|error| format!("it cannot be opened exclusively: {error}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn blkids_words_become_an_opinion() {
        let ext4 = "DEVNAME=/dev/vdb\nUUID=1d1f\nTYPE=ext4\nUSAGE=filesystem\n";
        assert_eq!(found(ext4), Opinion::Found("ext4".into()));
        assert_eq!(found("DEVNAME=/dev/vdb\nPTTYPE=gpt\n"), Opinion::Found("gpt".into()));
        assert_eq!(found("DEVNAME=/dev/vdb\n"), Opinion::Found("something unknown".into()));
        assert_eq!(found(""), Opinion::Found("something unknown".into()));
    }

    #[test]
    fn a_blank_file_is_clean_a_signature_is_found_and_what_cannot_be_read_is_unsure() {
        let Ok(programs) = Programs::resolve() else {
            holdfast_testkit::skip::skip("a program is not installed");
            return;
        };
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let name = path.to_str().unwrap();
        let mut bytes = vec![0; 1 << 20];
        fs::write(&path, &bytes).unwrap();
        assert_eq!(probe(&programs, name), Opinion::Clean);
        // cryptsetup's "LUKS on-disk format": magic, then version 1.
        bytes[..8].copy_from_slice(b"LUKS\xba\xbe\0\x01");
        fs::write(&path, &bytes).unwrap();
        assert_eq!(probe(&programs, name), Opinion::Found("crypto_LUKS".into()));
        fs::remove_file(&path).unwrap();
        assert!(matches!(probe(&programs, name), Opinion::Unsure(_)));
    }

    #[test]
    fn a_damaged_answer_names_only_what_is_in_it() {
        holdfast_testkit::runs::damaged(&["DEVNAME=/dev/vdb\nTYPE=ext4\nPTTYPE=gpt\n"], |text| {
            let is_said = |what: &str| what == "something unknown" || text.contains(&format!("TYPE={what}"));
            assert!(matches!(found(text), Opinion::Found(what) if is_said(&what)));
        });
    }
}
