//! `holdfast report`: one archive for a bug report. It never reads the stores or the token.

use std::{
    env,
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{self, Path},
    time::{Duration, UNIX_EPOCH},
};

use flate2::{Compression, write::GzEncoder};
use holdfast_edge::run::{Cmd, run_to_end};
use holdfast_model::values::date::stamp;

use super::{Global, Outcome, fail, say, warn};

/// A report is most needed when the daemon, LVM or DRBD hangs. So even files are read by a process with a deadline.
const DEADLINE: Duration = Duration::from_secs(30);
/// All entries together, before compression. That keeps the archive below 20 MiB whatever is in it.
const TOTAL_BYTES: usize = 19 << 20;
/// Keys, tokens and DRBD secrets are hexadecimal and at least this long. Ids have 16 digits.
const SECRET_DIGITS: usize = 32;

const TREE_FILES: [&str; 10] = [
    "version",
    "status",
    "status.json",
    "health",
    "events",
    "errors",
    "metrics",
    "debug/plan",
    "debug/votes",
    "debug/counters",
];
const COMMANDS: [(&str, &str); 17] = [
    ("uname", "uname -a"),
    ("os-release", "cat /etc/os-release"),
    ("journal", "journalctl --no-pager -o short-iso -n 30000 -u holdfast*"),
    ("kernel", "journalctl --no-pager -o short-iso -n 10000 _TRANSPORT=kernel"),
    ("addresses", "ip address"),
    ("lsblk", "lsblk -o NAME,SIZE,TYPE,ROTA,LOG-SEC,MODEL,SERIAL,FSTYPE,MOUNTPOINTS"),
    ("lvm-version", "lvm version"),
    ("lvm-config", "lvmconfig --typeconfig diff"),
    ("pvs", "pvs -o +pv_mda_size"),
    ("vgs", "vgs -o +vg_tags,vg_mda_free"),
    ("lvs", "lvs -a -o +lv_tags,devices"),
    ("drbd-version", "drbdadm --version"),
    ("drbd-proc", "cat /proc/drbd"),
    ("drbd-status", "drbdsetup status --verbose --statistics"),
    ("drbd-config", "drbdadm dump all"),
    ("zpool", "zpool status"),
    ("zfs", "zfs list -t all -o name,used,volsize,holdfast:tags"),
];

/// Prints the archive's path. Whatever cannot be collected has its error in the archive instead.
pub(super) fn run(args: &Global, file: Option<&Path>) -> Outcome {
    let now_s = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
    let name = format!("holdfast-report-{}", stamp(now_s));
    let path = file.map_or_else(|| env::temp_dir().join(format!("{name}.tar.gz")), Path::to_owned);
    let unwritable = |error: io::Error| {
        format!("{path:?} cannot be written ({error}): name a new file, holdfast report FILE")
    };
    let out = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
        .or_else(|error| fail(unwritable(error)))?;
    if !nix::unistd::geteuid().is_root() {
        warn("without root, the report lacks logs and the output of LVM and DRBD");
    }
    if let Err(error) = collect(args).and_then(|entries| archive(out, &name, now_s, entries)) {
        drop(fs::remove_file(&path));
        return fail(unwritable(error));
    }
    say(path.display());
    Ok(())
}

/// The names and texts of all entries.
fn collect(args: &Global) -> io::Result<Vec<(String, String)>> {
    let cat = |path| path::absolute(path).map(|path| output(["cat", &path.to_string_lossy()]));
    let mut entries = vec![("version".to_owned(), format!("holdfast {}\n", env!("CARGO_PKG_VERSION")))];
    for name in TREE_FILES {
        entries.push((format!("cluster/{name}"), cat(args.mount().join(name))?));
    }
    entries.push(("saved-events".to_owned(), cat(args.state_dir().join("events"))?));
    entries.extend(COMMANDS.map(|(name, command)| (name.to_owned(), output(command.split(' ')))));
    Ok(entries)
}

fn output<'a>(argv: impl IntoIterator<Item = &'a str>) -> String {
    let said = run_to_end(&Cmd::new("/usr/bin/env", DEADLINE).args(argv));
    redact(&said.map_or_else(|error| format!("{error}\n"), |said| said.stdout + &said.stderr))
}

fn redact(text: &str) -> String {
    const OPTION: &str = "shared-secret";
    let mut clean = String::with_capacity(text.len());
    for line in text.lines() {
        // Another program's resource can have any secret, so the rest of its line goes. The daemon's own messages have none.
        let mut options = line.match_indices(OPTION).map(|(at, _)| at + OPTION.len());
        let secret = options.find(|at| !line[*at..].starts_with("=..."));
        for piece in line[..secret.unwrap_or(line.len())].split_inclusive(|c: char| !c.is_ascii_hexdigit()) {
            let rest = piece.trim_start_matches(|c: char| c.is_ascii_hexdigit());
            clean.extend(if piece.len() - rest.len() >= SECRET_DIGITS {
                ["REDACTED", rest]
            } else {
                ["", piece]
            });
        }
        clean += if secret.is_some() { " REDACTED\n" } else { "\n" };
    }
    clean
}

/// Small entries stay whole. Large ones share the remaining space, and keep their ends.
fn archive(
    out: impl io::Write,
    folder: &str,
    now_s: u64,
    mut entries: Vec<(String, String)>,
) -> io::Result<()> {
    let (mut tar, mut space) = (tar::Builder::new(GzEncoder::new(out, Compression::fast())), TOTAL_BYTES);
    entries.sort_by_key(|(_, text)| text.len());
    for (index, (name, text)) in entries.iter().enumerate() {
        let kept = &text.as_bytes()[text.len().saturating_sub(space / (entries.len() - index))..];
        space -= kept.len();
        let mut header = tar::Header::new_gnu();
        header.set_size(kept.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(now_s);
        let suffix = if kept.len() < text.len() { ".truncated" } else { "" };
        tar.append_data(&mut header, format!("{folder}/{name}{suffix}"), kept)?;
    }
    tar.into_inner()?.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_ids_stay() {
        let key = "0f".repeat(16);
        let text = format!(
            "shared-secret \"a b\\\";c\";\n--shared-secret=... id 0123456789abcdef\nhf1.{key}\u{e4}{key}"
        );
        assert_eq!(
            redact(&text),
            "shared-secret REDACTED\n--shared-secret=... id 0123456789abcdef\nhf1.REDACTED\u{e4}REDACTED\n"
        );
    }

    #[test]
    fn huge_logs_are_cut_to_the_limit() -> io::Result<()> {
        let mut packed = Vec::new();
        archive(
            &mut packed,
            "r",
            0,
            [("a", 21 << 20), ("b", 2), ("c", 11 << 20)]
                .map(|(name, size)| (name.into(), "x".repeat(size)))
                .into(),
        )?;
        let mut tar = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
        let found: Vec<_> = tar
            .entries()?
            .flatten()
            .map(|it| (it.path_bytes().escape_ascii().to_string(), it.size()))
            .collect();
        let half = TOTAL_BYTES as u64 / 2 - 1;
        assert_eq!(
            found,
            [("r/b".into(), 2), ("r/c.truncated".into(), half), ("r/a.truncated".into(), half)]
        );
        Ok(())
    }
}
