//! What this box knows of mounts of DRBD devices: lines of /etc/fstab, and file systems that have stopped.
//!
//! Why: a file system whose device was away for a moment goes on answering errors when the device is back,
//! and no event tells. The kernel is asked only in ways that touch no device, since one that is frozen would
//! hold up who asks. What shows it (kernels 6.1 and 6.12, each tried):
//!
//! | | after an I/O error |
//! |---|---|
//! | ext4 | the list of mounts still says `rw`; /sys/fs/ext4/DEVICE has its last error, kept over mounts until e2fsck runs |
//! | xfs | `stat` of its root answers EIO, before it looks at anything but memory |
//! | btrfs | the file system is `ro`, though `rw` was asked for |
//!
//! What must not go in: what is wrong with a line (model/fstab.rs), and whose device it is.

use std::{
    collections::BTreeMap,
    fs, io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::Path,
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use holdfast_model::{
    fstab::paths::resolve,
    report::mounts::{FstabLine, Mounts, Stopped},
    values::service::MountPoint,
};
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        inotify::{AddWatchFlags, InitFlags, Inotify},
        stat::{major, makedev, minor},
    },
};

use super::{
    fstab,
    mountinfo::{self, Mount},
};

/// The kernel's major number for DRBD (Documentation/admin-guide/devices.txt).
const DRBD_MAJOR: u64 = 147;
const POINTS_MOST: usize = 32;
/// A burst of mounts, as in a failover, costs only one look and one report in this time.
const FOLLOW_PAUSE: Duration = Duration::from_secs(1);
/// A tick in /proc, on all that Debian runs on.
const TICK_MS: u64 = 10;

/// As it is now. What cannot be read is not told.
pub fn look() -> Mounts {
    let all = mountinfo::of("self").unwrap_or_default();
    let mounted = on_drbd(&all);
    let stopped = mounted.iter().filter(|(minor, m)| has_stopped(**minor, m));
    let stopped =
        stopped.map(|(&minor, m)| Stopped { minor, place: m.escaped_place.clone(), kind: m.kind.clone() });
    Mounts { stopped: stopped.collect(), points: points(&all), ..fstab::look(Path::new("/"), &all) }
}

/// See [`Mounts::points`]. Containers bring hundreds, so only the shortest are told. A service's unit checks all.
fn points(all: &[Mount]) -> Vec<(String, Option<u32>)> {
    let valid = all.iter().filter(|m| MountPoint::parse(&m.escaped_place).is_ok());
    let mut points: Vec<_> = valid.map(|m| (m.escaped_place.clone(), drbd_minor(m))).collect();
    points.sort_by_key(|(place, _)| place.len());
    points.truncate(POINTS_MOST);
    points
}

/// Starts a thread that calls `changed` after mounts and unmounts (proc_pid_mounts(5)), and after /etc/fstab is
/// written, until that returns false.
pub fn follow(changed: impl Fn() -> bool + Send + 'static) -> io::Result<()> {
    let table = fs::File::open("/proc/self/mountinfo")?;
    let etc =
        watch_etc().inspect_err(|error| log::warn!("changes of /etc/fstab are noticed late: {error}")).ok();
    let follow = move || {
        while await_change(&table, etc.as_ref()).is_ok() && changed() {
            thread::sleep(FOLLOW_PAUSE);
        }
    };
    thread::Builder::new().name("mounts".to_owned()).spawn(follow).map(drop)
}

/// The directory, because editors replace the file.
fn watch_etc() -> nix::Result<Inotify> {
    let etc = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
    etc.add_watch("/etc", AddWatchFlags::IN_CLOSE_WRITE | AddWatchFlags::IN_MOVED_TO)?;
    Ok(etc)
}

fn await_change(table: &fs::File, etc: Option<&Inotify>) -> nix::Result<()> {
    loop {
        let mut watched = vec![PollFd::new(table.as_fd(), PollFlags::POLLPRI)];
        watched.extend(etc.map(|etc| PollFd::new(etc.as_fd(), PollFlags::POLLIN)));
        match poll(&mut watched, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }

        let mut events = etc.into_iter().flat_map(Inotify::read_events).flatten();
        if events.any(|event| event.name.is_some_and(|name| name == "fstab"))
            || watched[0].any() == Some(true)
        {
            return Ok(());
        }
    }
}

/// The place of a line in this text of fstab that mounts one of these DRBD minors at boot, or anything on `place`.
pub fn at_boot(fstab: &str, minors: &[u32], place: Option<&str>) -> Option<String> {
    let is_ours = |line: &FstabLine| {
        let device = real(&line.device);
        let volume = device.strip_prefix("/cluster/volumes/").and_then(|rest| rest.strip_suffix("/device"));
        let device = volume.map_or(device.clone(), |volume| real(&format!("/dev/holdfast/{volume}")));
        minors.iter().any(|minor| device == format!("/dev/drbd{minor}"))
            || place.is_some_and(|place| Path::new(&line.place).starts_with(place))
    };
    fstab
        .lines()
        .filter_map(FstabLine::parse)
        .filter(FstabLine::is_automatic)
        .find(is_ours)
        .map(|line| line.place)
}

/// Where file systems on these minors can be reached, each once. One that another mount hides is left out,
/// and so is btrfs, which is whole at any instant.
pub fn places(minors: &[u32]) -> Vec<String> {
    let all = mountinfo::of("self").unwrap_or_default();
    let is_reachable = |(minor, m): &(u32, &Mount)| {
        let device = makedev(DRBD_MAJOR, (*minor).into());
        minors.contains(minor) && fs::metadata(&m.place).is_ok_and(|it| it.is_dir() && it.dev() == device)
    };
    on_drbd(&all).into_iter().filter(is_reachable).map(|(_, m)| m.place.display().to_string()).collect()
}

/// The DRBD device that a mount is on.
pub(super) fn drbd_minor(mount: &Mount) -> Option<u32> {
    if major(mount.device) == DRBD_MAJOR {
        return minor(mount.device).try_into().ok();
    }
    // btrfs has a number of its own.
    mount.source.strip_prefix("/dev/drbd")?.parse().ok()
}

/// The first mount of each DRBD device, by minor.
fn on_drbd(all: &[Mount]) -> BTreeMap<u32, &Mount> {
    all.iter().rev().filter_map(|mount| Some((drbd_minor(mount)?, mount))).collect()
}

/// The path without symbolic links, as far as the tree.
fn real(path: &str) -> String {
    resolve(path, &|path| Some(fs::read_link(path).ok()?.to_string_lossy().into_owned())).0
}

/// Whether a file system on this DRBD minor answers errors until it is mounted again.
pub fn has_stopped_on(minor: u32) -> bool {
    on_drbd(&mountinfo::of("self").unwrap_or_default()).get(&minor).is_some_and(|m| has_stopped(minor, m))
}

fn has_stopped(minor: u32, mounted: &Mount) -> bool {
    match mounted.kind.as_str() {
        "ext4" => {
            let name = format!("drbd{minor}");
            let read = |path: String| fs::read_to_string(path).ok();
            let told = |file: &str| read(format!("/sys/fs/ext4/{name}/{file}"));
            let options = read(format!("/proc/fs/ext4/{name}/options")).unwrap_or_default();
            let thread = told("journal_task").and_then(|pid| read(format!("/proc/{}/stat", pid.trim())));
            let since_ms = thread.zip(read("/proc/uptime".to_owned()));
            let since_ms = since_ms.and_then(|(thread, uptime)| begun_ms(&thread, &uptime, now_ms()));
            since_ms.is_some_and(|since_ms| has_aborted(told, &options, since_ms))
        }
        "xfs" => {
            let root = fs::metadata(&mounted.place);
            root.is_err_and(|error| error.raw_os_error() == Some(Errno::EIO as i32))
        }
        "btrfs" => mounted.refuses_writes,
        _ => false,
    }
}

fn now_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX / 2)
}

/// ext4 gave up its journal since it was mounted. An error alone is not that: unless told otherwise it goes
/// on.
fn has_aborted(told: impl Fn(&str) -> Option<String>, options: &str, since_ms: u64) -> bool {
    /// ext4.h, EXT4_ERR_EROFS: what comes after the journal was given up.
    const EROFS: &str = "8";
    let is =
        |file: &str, value: &str| told(file).is_some_and(|text| text.trim_end_matches(['\n', '\0']) == value);
    let at_s = told("last_error_time").and_then(|text| text.trim().parse::<u64>().ok());
    at_s.is_some_and(|at_s| at_s * 1_000 > since_ms)
        && (is("last_error_func", "ext4_journal_check_start")
            || is("last_error_errcode", EROFS)
            || !options.lines().any(|option| option == "errors=continue"))
}

/// When a process began, in milliseconds since 1970: proc_pid_stat(5), field 22, and proc_uptime(5). For the
/// thread of ext4's journal that is when the file system was mounted.
fn begun_ms(pid_stat: &str, uptime: &str, now_ms: u64) -> Option<u64> {
    let after_name = pid_stat.rsplit_once(") ")?.1;
    let ticks: u64 = after_name.split(' ').nth(19)?.parse().ok()?;
    let (seconds, hundredths) = uptime.split(' ').next()?.split_once('.')?;
    let up_ms = seconds.parse::<u64>().ok()? * 1_000 + hundredths.parse::<u64>().ok()? * 10;
    (now_ms + ticks * TICK_MS).checked_sub(up_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From boxes with kernels 6.1 and 6.12: the disk below was gone for a moment, and btrfs was written.
    const MOUNTINFO: &str = "21 1 259:0 / / rw,relatime - ext4 /dev/root rw\n\
        broken\n\
        27 21 147:1000 / /srv/db rw,relatime shared:7 - ext4 /dev/drbd1000 rw\n\
        31 27 147:1000 /sub /srv/again rw,relatime - ext4 /dev/drbd1000 rw\n\
        28 21 0:24 / /srv/web rw,relatime - btrfs /dev/drbd1001 ro,space_cache=v2,subvolid=5,subvol=/\n\
        29 21 0:25 / /srv/old ro,relatime - btrfs /dev/drbd1002 ro,space_cache=v2,subvolid=5,subvol=/\n";

    #[test]
    fn a_btrfs_that_refuses_writes_by_itself_is_told_from_one_that_an_admin_made_read_only() {
        let all = mountinfo::parse(MOUNTINFO);
        let seen: Vec<_> = on_drbd(&all)
            .into_iter()
            .map(|(minor, m)| (minor, m.escaped_place.as_str(), has_stopped(minor, m)))
            .collect();
        assert_eq!(seen, [(1000, "/srv/db", false), (1001, "/srv/web", true), (1002, "/srv/old", false)]);
    }

    /// When it was mounted in these, in milliseconds.
    const SINCE_MS: u64 = 1_797_984_012_930;

    fn aborted(time: &str, function: &str, code: &str, errors: &str) -> bool {
        let told = |file: &str| {
            let text = match file {
                "last_error_time" => time,
                "last_error_func" => function,
                "last_error_errcode" => code,
                _ => return None,
            };
            Some(format!("{text}\n"))
        };
        has_aborted(told, &format!("rw\nacl\nerrors={errors}\ncommit=5\n"), SINCE_MS)
    }

    #[test]
    fn an_ext4_has_stopped_when_it_gave_up_its_journal_since_it_was_mounted() {
        let (check, new) = ("ext4_journal_check_start", "__ext4_new_inode");
        assert!(aborted("1797984028", check, "2", "continue"), "6.12");
        assert!(aborted("1797984025", new, "8", "continue"), "6.1");
        assert!(!aborted("0", "", "0", "continue"), "it never had an error");
        // Mounted again, in the same second even: the superblock still tells of what was.
        assert!(!aborted("1797984012", check, "2", "continue"));
        assert!(!aborted("1797984012", new, "0", "remount-ro"));
        // It goes on after others, unless it was told not to.
        assert!(!aborted("1797984025", "ext4_lookup", "5", "continue"));
        assert!(aborted("1797984025", "ext4_lookup", "5", "remount-ro"));
    }

    #[test]
    fn the_journals_thread_began_when_it_was_mounted() {
        let stat = "136 (jbd2/drbd1000-8) S 2 0 0 0 -1 2359360 0 0 0 0 0 0 0 0 20 0 1 0 2193 0 0 18446744073709551615 0";
        assert_eq!(begun_ms(stat, "28.56 2.91\n", 1_797_984_019_560), Some(SINCE_MS));
        assert_eq!(begun_ms("136 (jbd2) S 2", "28.56 2.91\n", 1_797_984_019_560), None);
    }

    #[test]
    fn a_line_competes_with_a_service_if_it_mounts_its_volume_or_its_place_at_boot() {
        let competes = |line| at_boot(line, &[1000], Some("/srv/db")).is_some();
        assert!(competes("/dev/drbd1000 /data ext4 _netdev") && competes("tmpfs /srv/db/ tmpfs"));
        assert!(!competes("/dev/drbd1000 /srv/db ext4 noauto") && !competes("/dev/drbd1001 /srv/db2 xfs"));
    }
}
