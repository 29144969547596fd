//! The lab's words, from argv to a closed list. No files and no processes here.

use crate::disk::Lacks;
use crate::identity::{BOXES_MAX, number};
use anyhow::{Context, Result, bail};
use clap::{Parser, builder::RangedU64ValueParser};
use std::path::PathBuf;

const ENVIRONMENT: &str = "\
environment: DRBD_MODULES=DIR  DRBD 9 modules for the boxes instead of the kernel's own 8.4
             DRBD_UTILS=FILE   a package of drbd-utils instead of Debian's
             ZFS_MODULES=DIR   ZFS's modules, and the .deb files of zfsutils-linux and its libraries
             LAB_PACKAGES=A,B  more of Debian's packages for the boxes
             LAB_MEMORY=MIB    of each box (512)
             LAB_ACCEL=kvm|tcg, LAB_CACHE=DIR, LAB_DAEMON=FILE (a holdfast built elsewhere)
             LAB_STATE=DIR       another lab beside this clone's own";

/// Disks that fit besides network card and system disk.
pub const DISKS_MAX: usize = 14;
/// virtio-blk tells no longer serials.
const SERIAL_MAX_BYTES: usize = 20;

/// One word with its arguments. Boxes are numbers from 1.
#[derive(Debug, PartialEq, Eq, Parser)]
#[command(bin_name = "vm-tests/lab", about = "Virtual boxes for holdfast", after_help = ENVIRONMENT)]
#[command(args_override_self = true)]
pub enum Word {
    /// Boot box1..boxN and make them one cluster, with their blank disks in pool main.
    Up {
        #[arg(value_name = "N", value_parser = count(1, BOXES_MAX))]
        boxes: usize,
        /// Blank disks per box.
        #[arg(long, default_value_t = 1, value_parser = count(0, DISKS_MAX))]
        disks: usize,
        /// The size of each disk.
        #[arg(long = "disk-size", value_name = "SIZE", default_value = "4G", value_parser = size)]
        disk_bytes: u64,
        /// Do not form a cluster.
        #[arg(long)]
        bare: bool,
        /// Make pool main thin.
        #[arg(long, conflicts_with = "bare")]
        thin: bool,
    },
    /// Run a command in a box as root; without one, an interactive shell.
    #[command(disable_help_flag = true)]
    Sh {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        /// Joined by spaces, as by ssh.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Plug a disk in and print its serial.
    AddDisk {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        #[arg(value_name = "SIZE", value_parser = size)]
        bytes: u64,
        /// With the serial of a pulled disk, that disk returns with its data.
        #[arg(long, value_parser = checked_serial)]
        serial: Option<String>,
        /// Start with a copy of this image.
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
        #[command(flatten)]
        lacks: Lacks,
    },
    /// Limit the bytes written to a disk per second.
    Throttle {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        serial: String,
        #[arg(value_name = "SIZE|off", value_parser = |text: &str| if text == "off" { Ok(0) } else { size(text) })]
        bytes_per_s: u64,
    },
    /// Pull a disk out.
    PullDisk {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        serial: String,
    },
    /// Fail all reads and writes of a disk, which stays plugged in.
    BreakDisk {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        serial: String,
    },
    /// Replace a box that is off by a new machine with the same name and address, and without data disks.
    Replace {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
    },
    /// Cut a box's power.
    PowerOff {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
    },
    /// Boot a box. The box after the last is a spare outside the cluster, for use as a client.
    PowerOn {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        /// Boot the kernel instead of resuming the saved template.
        #[arg(long)]
        cold: bool,
    },
    /// Disconnect two boxes from each other, or one from all others.
    Cut {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        #[arg(value_name = "BOX", value_parser = box_number)]
        other: Option<usize>,
    },
    /// Reconnect two boxes, one with all others, or all.
    Mend {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: Option<usize>,
        #[arg(value_name = "BOX", value_parser = box_number)]
        other: Option<usize>,
    },
    /// Write all frames that the boxes send to a file, without separators; without a file, stop.
    Capture { file: Option<PathBuf> },
    /// Pause a box.
    Freeze {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
    },
    /// Resume a paused box.
    Thaw {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
    },
    /// Install the current build of the daemon in all running boxes.
    Install,
    /// Print what holdfast logged in a box.
    #[command(disable_help_flag = true)]
    Log {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
        /// Passed to journalctl.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Print the output of a box's serial console.
    Console {
        #[arg(value_name = "BOX", value_parser = box_number)]
        at: usize,
    },
    /// Have later labs like this one start from these disks, as after a power cut.
    Keep,
    /// Show the state of the lab.
    Status,
    /// Build the boot image and print its kernel version.
    Image,
    /// Stop the lab.
    Down,
    /// The background process that holds the boxes.
    #[command(hide = true)]
    Serve,
    /// The agent in a box.
    #[command(hide = true)]
    Agent,
    /// In a box: set its address.
    #[command(hide = true)]
    Network,
}

fn count(min: usize, max: usize) -> RangedU64ValueParser<usize> {
    (min as u64..=max as u64).into()
}

fn box_number(text: &str) -> Result<usize> {
    number(text).with_context(|| format!("{text:?} is no box: they are box1 to box{BOXES_MAX}"))
}

fn checked_serial(serial: &str) -> Result<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if serial.is_empty() || serial.len() > SERIAL_MAX_BYTES || !serial.bytes().all(is_plain) {
        bail!("{serial:?} is no serial: 1 to {SERIAL_MAX_BYTES} letters, digits, dashes, dots");
    }
    if [crate::identity::ROOT_SERIAL, crate::identity::SYSTEM_SERIAL].contains(&serial) {
        bail!("the serial {serial} is the lab's own");
    }
    Ok(serial.to_owned())
}

/// `4G`, `512M`, `64K` or bytes; whole sectors.
pub fn size(text: &str) -> Result<u64> {
    let (digits, shift) = match text.as_bytes().last() {
        Some(b'K' | b'k') => (&text[..text.len() - 1], 10),
        Some(b'M' | b'm') => (&text[..text.len() - 1], 20),
        Some(b'G' | b'g') => (&text[..text.len() - 1], 30),
        Some(b'T' | b't') => (&text[..text.len() - 1], 40),
        Some(_) | None => (text, 0),
    };
    let bytes = digits.parse::<u64>().ok().and_then(|count| count.checked_mul(1 << shift));
    match bytes {
        Some(bytes) if bytes > 0 && bytes % 512 == 0 && bytes <= 1 << 50 => Ok(bytes),
        Some(_) | None => bail!("{text:?} is no size: for example 4G, 512M, or a multiple of 512 bytes"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on should panic")]
    use super::*;

    fn parsed(line: &str) -> Result<Word> {
        Ok(Word::try_parse_from(["lab"].into_iter().chain(line.split_whitespace()))?)
    }

    #[test]
    fn up_knows_its_options_in_any_order() {
        let up = |boxes, disks, disk_bytes, bare| Word::Up { boxes, disks, disk_bytes, bare, thin: false };
        assert!(matches!(parsed("up 3 --thin").unwrap(), Word::Up { thin: true, .. }));
        assert!(parsed("up 3 --thin --bare").is_err());
        assert_eq!(parsed("up 3").unwrap(), up(3, 1, 4 << 30, false));
        assert_eq!(parsed("up --bare 3 --disks 2").unwrap(), up(3, 2, 4 << 30, true));
        assert_eq!(parsed("up --disk-size 512M 2 --bare").unwrap(), up(2, 1, 512 << 20, true));
        assert_eq!(parsed("up 3 --disks 2 --disks 0").unwrap(), up(3, 0, 4 << 30, false));
        for refused in
            ["up", "up 0", "up 10", "up x", "up 3 4", "up 3 --disks 15", "up 3 --disk-size 1X", "up -x 3"]
        {
            assert!(parsed(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_command_may_look_like_options() {
        for rest in ["", "ls -l --help", "-n 5 --since=-1m", "--help", "-h", "help", "rm -- -f"] {
            let words = || rest.split_whitespace().map(str::to_owned).collect();
            assert_eq!(parsed(&format!("sh box2 {rest}")).unwrap(), Word::Sh { at: 2, command: words() });
            assert_eq!(parsed(&format!("log box2 {rest}")).unwrap(), Word::Log { at: 2, arguments: words() });
        }
    }

    #[test]
    fn boxes_are_checked_before_anything_happens() {
        assert_eq!(parsed("cut box1").unwrap(), Word::Cut { at: 1, other: None });
        assert_eq!(parsed("cut box1 box3").unwrap(), Word::Cut { at: 1, other: Some(3) });
        assert_eq!(parsed("mend").unwrap(), Word::Mend { at: None, other: None });
        assert_eq!(parsed("power-on box3 --cold").unwrap(), Word::PowerOn { at: 3, cold: true });
        for refused in
            ["cut", "cut box0", "mend host", "freeze", "power-on box1 now", "sh", "down box1", "blow-up"]
        {
            assert!(parsed(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn disks_have_sane_serials_and_sizes() {
        let word = parsed("add-disk box1 1G --serial d9 --from f --no-discard").unwrap();
        let lacks = Lacks { discard: true, ..Lacks::default() };
        let expected =
            Word::AddDisk { at: 1, bytes: 1 << 30, serial: Some("d9".into()), from: Some("f".into()), lacks };
        assert_eq!(word, expected);
        for refused in ["a/b", "SYSTEM", "ROOT", "x23456789012345678901"] {
            assert!(parsed(&format!("add-disk box1 1G --serial {refused}")).is_err(), "{refused}");
        }
        assert_eq!(size("1024").unwrap(), 1024);
        assert_eq!(size("2T").unwrap(), 2 << 40);
        for refused in ["", "G", "0", "1000", "-1G", "1.5G", "99999999T", "20000000000000000000"] {
            assert!(size(refused).is_err(), "{refused}");
        }
    }
}
