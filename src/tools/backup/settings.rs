//! `holdfast backup` and `holdfast restore`: the settings in the tree as lines `FILE:VALUE`, the form in which
//! `grep -H .` prints them.

mod chap;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::{FileTypeExt, PermissionsExt},
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_edge::{replace, stream::is_stream};
use holdfast_model::{
    refusal::quote,
    util::ascii,
    values::{service, size::Size, typed::masked},
};
use holdfast_tree::{args::VALUE_MAX_BYTES, has_secret};

use crate::{
    client::{Spec, Tree, unreadable},
    console::{say, warn},
    failure::{Failure, Outcome, fail},
};

/// What is saved, in an order in which it can be written. Addresses, keys, disks and roles are left out: they
/// belong to the machines.
const SETTINGS: [&str; 39] = [
    "name",
    "heal-after",
    "trash-keep",
    "fencing",
    "snapshot-pause",
    "operators",
    "properties",
    "nodes/*/labels",
    "nodes/*/properties",
    "pools/*/kind",
    "nodes/*/use",
    "pools/*/overcommit",
    "pools/*/claim",
    "pools/*/warn",
    "pools/*/wipe",
    "groups/*/pool",
    "groups/*/replicas",
    "groups/*/spread",
    "groups/*/options",
    "groups/*/check-every",
    "groups/*/local-after",
    "groups/*/snapshot-keep",
    "groups/*/snapshot-yield",
    "groups/*/snapshot-every",
    "groups/*/operators",
    "groups/*/properties",
    "volumes/*/deployed",
    "volumes/*/sector-size",
    "volumes/*/spec",
    "volumes/*/properties",
    "volumes/*/two-primaries",
    "volumes/*/options",
    "volumes/*/hold",
    "volumes/*/on/*/kind",
    "volumes/*/serve-on",
    "volumes/*/serve-chap",
    "volumes/*/serve",
    "preferred-leader",
    "groups/*/backup",
];
/// A file with this first line is whole only with the last.
const FIRST: &str = "# holdfast backup";
const LAST: &str = "# end";
const BYTES_MAX: u64 = 16 << 20;
/// A box sets up the storage that its `use` names within this time. Until then, no volume fits there.
const STORAGE_WITHIN: Duration = Duration::from_secs(60);

/// The text of the file, without its last newline.
pub(crate) fn text(tree: Tree<'_>) -> Result<String, Failure> {
    let mut lines = vec![FIRST.to_owned()];
    for pattern in SETTINGS {
        collect(tree.mount, pattern, &mut lines).map_err(|error| unreadable(tree.mount, &error))?;
    }
    Ok(format!("{}\n{LAST}", lines.join("\n")))
}

/// Writes the file, whole or not at all; or prints it.
pub(crate) fn backup(tree: Tree<'_>, file: Option<&str>) -> Outcome {
    let text = text(tree)?;
    match file.filter(|file| *file != "-") {
        Some(file) => {
            check_is_no_data(tree.mount, file)?;
            save(file, &text).or_else(|error| fail(format!("{file:?} cannot be written: {error}")))?
        }
        None => say(text),
    }
    Ok(())
}

/// Refuses a name that was meant for `holdfast send`, and a file whose data the settings would destroy.
fn check_is_no_data(tree: &Path, file: &str) -> Outcome {
    let kind = fs::metadata(file).map(|about| about.file_type()).ok();
    let mut start = Vec::new();
    if kind.is_some_and(|kind| kind.is_file()) {
        let read = File::open(file).and_then(|file| file.take(4096).read_to_end(&mut start));
        read.or_else(|error| fail(format!("{file:?} cannot be written: {error}")))?;
    }
    let volume = file.split_once('@').map(|(volume, _)| volume).filter(|name| !name.contains('/'));
    let what = if is_stream(&start) {
        "contains a stream from holdfast send"
    } else if volume.is_some_and(|volume| tree.join("volumes").join(volume).join("spec").exists()) {
        "names a snapshot"
    } else if start.contains(&0) || kind.is_some_and(|kind| kind.is_block_device()) {
        "contains binary data"
    } else {
        return Ok(());
    };
    fail(format!(
        "{file:?} {what}, and holdfast backup saves only settings: name another file; to save data: holdfast send \
         VOLUME@SNAPSHOT > FILE"
    ))
}

fn collect(tree: &Path, pattern: &str, lines: &mut Vec<String>) -> io::Result<()> {
    let Some((dir, rest)) = pattern.split_once('*') else {
        if pattern.ends_with("/serve-chap") {
            lines.extend(chap::saved(&tree.join(pattern))?.map(|value| format!("{pattern}:{value}")));
            return Ok(());
        }
        let value = fs::read_to_string(tree.join(pattern))?;
        lines.extend(saved(pattern, value.trim()).iter().map(|value| format!("{pattern}:{value}")));
        return Ok(());
    };
    for entry in fs::read_dir(tree.join(dir))? {
        let entry = entry?;
        let found = collect(tree, &format!("{dir}{}{rest}", entry.file_name().display()), lines);
        // It may have been removed meanwhile.
        if entry.path().try_exists()? {
            found?;
        }
    }
    Ok(())
}

/// What is saved of a file, one value for each line.
fn saved(file: &str, value: &str) -> Vec<String> {
    let only = |wanted: &str| Vec::from_iter((value == wanted).then(|| value.to_owned()));
    match file.rsplit('/').next().unwrap_or(file) {
        // Where copies and tie-breakers are is holdfast's choice.
        "kind" if file.starts_with("volumes/") => only("client"),
        "deployed" => only("0"),
        "serve" | "backup" if value == "none" => Vec::new(),
        "local-after" if value == "never" => Vec::new(),
        "wipe" if value == "freed" => Vec::new(),
        // Older versions refuse a backup with this line, so the usual size has none.
        "sector-size" if ["auto", "512"].contains(&value) => Vec::new(),
        "fencing" => only("external"),
        "serve-on" => only("none"),
        "two-primaries" => only("always"),
        // Together they may be longer than one write.
        "properties" | "use" => value.split(' ').filter(|word| *word != "none").map(str::to_owned).collect(),
        "spec" => vec![
            Spec::parse(value)
                .map_or_else(|_| value.to_owned(), |spec| spec.without_filesystem().to_string()),
        ],
        _ => vec![value.to_owned()],
    }
}

fn save(file: &str, text: &str) -> io::Result<()> {
    let there = fs::metadata(file).ok();
    if there.as_ref().is_some_and(|there| !there.is_file()) {
        return writeln!(File::create(file)?, "{text}");
    }
    let file = fs::canonicalize(file).unwrap_or_else(|_| file.into());
    let kept = there.map(|there| there.permissions());
    replace::among_writers(
        &file,
        format!("{text}\n"),
        kept.as_ref().map_or(replace::PUBLIC, PermissionsExt::mode),
    )?;
    kept.map_or(Ok(()), |kept| fs::set_permissions(&file, kept))
}

fn unfit(file: &str, why: &str) -> Failure {
    Failure::new(format!("nothing is restored from {file:?}: {why}"))
}

pub(crate) fn restore(tree: Tree<'_>, file: &str, dry_run: bool) -> Outcome {
    apply(tree, file, &load(file).map_err(|why| unfit(file, &why))?, dry_run)
}

/// Writes what differs from the `text` of `file`. It continues after a refusal, and fails at the end.
pub(crate) fn apply(cluster: Tree<'_>, file: &str, text: &str, dry_run: bool) -> Outcome {
    let tree = cluster.mount;
    let settings = parse(text).map_err(|why| unfit(file, &why))?;
    let leader = fs::read_to_string(tree.join("leader")).map_err(|error| unreadable(tree, &error))?;
    if leader.trim() == "-" {
        return Err(unfit(file, "no box leads: see /cluster/health"));
    }
    let (mut written, mut refused) = (0, 0);
    let with_spec: BTreeSet<_> = settings
        .iter()
        .filter(|(file, _)| file.ends_with("/spec"))
        .filter_map(|(file, _)| volume_of(file))
        .collect();
    let chaps: BTreeMap<_, _> =
        settings.iter().filter_map(|(file, value)| Some((file.strip_suffix("-chap")?, *value))).collect();
    let (mut left_out, mut storage_due) = (BTreeSet::new(), Instant::now());
    for (file, value) in settings {
        if let Some(volume) = volume_of(file)
            && let Some(why) = why_not_create(tree, volume, with_spec.contains(volume))?
        {
            if left_out.insert(volume) {
                warn(format_args!("{file} is refused: {why}"));
                refused += 1;
            }
            continue;
        }
        let refusal = cluster.refusal_from_now(file);
        match await_space(storage_due, || set(tree, file, value, chaps.get(file).copied(), dry_run)) {
            Ok(None) => {}
            Ok(Some(value)) => {
                if file.ends_with("/use") {
                    storage_due = Instant::now() + STORAGE_WITHIN;
                }
                say(ascii::line(&format!("{file}:{value}")));
                written += 1;
            }
            Err(error) => {
                let why = refusal().ok().flatten().map_or_else(|| error.to_string(), |it| it.line.text);
                warn(format_args!("{file} is refused: {why}"));
                refused += 1;
            }
        }
    }
    let written = format!("{written} {}", if dry_run { "would be written" } else { "written" });
    if refused > 0 {
        return fail(format!(
            "{written}, {refused} refused: fix the errors above, and run holdfast restore again"
        ));
    }
    say(written);
    Ok(())
}

/// Repeats a request that is refused for lack of space, until `due`.
fn await_space<T>(due: Instant, request: impl Fn() -> io::Result<T>) -> io::Result<T> {
    loop {
        match request() {
            Err(error) if error.kind() == io::ErrorKind::StorageFull && Instant::now() < due => {
                sleep(Duration::from_secs(1));
            }
            result => return result,
        }
    }
}

fn volume_of(file: &str) -> Option<&str> {
    file.strip_prefix("volumes/")?.split('/').next()
}

/// Why a missing volume is left out. An empty one could push the real one out of the trash.
fn why_not_create(tree: &Path, volume: &str, has_spec: bool) -> io::Result<Option<String>> {
    let dir = tree.join("volumes").join(volume);
    if dir.try_exists()? {
        return Ok(None);
    }
    let trash = fs::read_dir(tree.join("trash"))?.collect::<io::Result<Vec<_>>>()?;
    let removed =
        trash.iter().filter(|entry| entry.file_name().to_string_lossy().starts_with(&format!("{volume}@")));
    Ok(match removed.map(fs::DirEntry::path).max() {
        Some(newest) => Some(format!(
            "{volume} is in the trash; to get it back with its data: mv {} {}",
            newest.display(),
            dir.display()
        )),
        None => (!has_spec).then(|| {
            format!(
                "there is no volume {volume}, and the backup has no line volumes/{volume}/spec to create it"
            )
        }),
    })
}

fn load(file: &str) -> Result<String, String> {
    let mut bytes = Vec::new();
    let opened = File::open(if file == "-" { "/dev/stdin" } else { file });
    opened.and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)).map_err(|e| e.to_string())?;
    if is_stream(&bytes) {
        return Err("it is a stream from holdfast send: use holdfast receive VOLUME < FILE".to_owned());
    }
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!("it is larger than {} MiB", BYTES_MAX >> 20));
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| "it is not UTF-8 text: save it as UTF-8".to_owned())
}

/// Files with their values, in the order of [`SETTINGS`].
fn parse(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let end = if text.contains('\n') { '\n' } else { '\r' };
    let lines = || text.trim_start_matches('\u{feff}').split(end).map(str::trim);
    if lines().any(|line| line == FIRST) && !lines().any(|line| line == LAST) {
        return Err(format!("it is truncated: the line {LAST:?} is missing"));
    }
    let mut settings = Vec::new();
    for (line, number) in lines().zip(1..) {
        let line = without_comment(line);
        if line.is_empty() {
            continue;
        }
        let setting = line.split_once(':').map(|(file, value)| (file.trim(), value.trim()));
        if setting
            .is_some_and(|(file, value)| file.ends_with("/serve-chap") && !chap::VALUES.contains(&value))
        {
            return Err(format!(
                "line {number} has neither required nor none: write the password into serve-chap itself"
            ));
        }
        if setting.is_some_and(|(_, value)| value.len() > VALUE_MAX_BYTES) {
            return Err(format!(
                "line {number} has a value of more than {VALUE_MAX_BYTES} bytes: shorten it"
            ));
        }
        let shown = || quote(if has_secret(line.as_bytes()) { "..." } else { line });
        settings.push(setting.filter(|(file, value)| rank(file).is_some() && !value.is_empty()).ok_or_else(
            || format!("line {number}, {}, is not a setting: holdfast backup shows the format", shown()),
        )?);
    }
    settings.sort_by_key(|(file, _)| rank(file));
    if settings.is_empty() { Err("it contains no settings".to_owned()) } else { Ok(settings) }
}

/// Only a property can contain `#`. There a comment begins after a blank, outside of quotes.
fn without_comment(line: &str) -> &str {
    let start = match line.split_once(':') {
        Some((file, value)) if file.trim_end().ends_with("properties") && !file.contains('#') => {
            masked(value).replace('\t', " ").find(" #").map(|at| file.len() + 1 + at)
        }
        Some(_) | None => line.find('#'),
    };
    &line[..start.unwrap_or(line.len())]
}

/// Its place in [`SETTINGS`]. None also for what would lead out of the tree.
fn rank(file: &str) -> Option<usize> {
    let is_name = |part: &str| part.starts_with(char::is_alphanumeric) && !part.contains(char::is_control);
    let shape = || {
        file.split('/').enumerate().map(|(at, part)| if at % 2 == 1 && is_name(part) { "*" } else { part })
    };
    SETTINGS.iter().position(|pattern| pattern.split('/').eq(shape()))
}

/// What was written or would be, if anything. No copy that exists by now is given up. `saved_chap`: for `serve`, the
/// value of its line for `serve-chap`.
fn set(
    tree: &Path,
    file: &str,
    value: &str,
    saved_chap: Option<&str>,
    dry_run: bool,
) -> io::Result<Option<String>> {
    let path = tree.join(file);
    if file.ends_with("/serve-chap") {
        chap::check_not_running(Tree { mount: tree }, &path, value)?;
        return Ok(chap::restore(&path, value, dry_run)?.then(|| value.to_owned()));
    }
    let missing = path.parent().filter(|dir| !dir.exists());
    if dry_run && missing.is_some() {
        return Ok(Some(value.to_owned()));
    }
    missing.map_or(Ok(()), fs::create_dir)?;
    let now = fs::read_to_string(&path)?;
    let larger = no_smaller(value, &now).filter(|_| file.ends_with("/spec"));
    for (nr, size) in larger.iter().flat_map(|(grown, _)| grown) {
        let device = if *nr == 0 { String::new() } else { format!(" for device {nr}") };
        say(format_args!("{file} keeps its size of {size}{device}: volumes cannot shrink"));
    }
    let rewritten =
        if file.ends_with("/serve") { with_saved_flags(value, &now) } else { larger.map(|(_, spec)| spec) };
    let value = rewritten.unwrap_or_else(|| value.to_owned());
    let has_size = || fs::read_to_string(path.with_file_name("size")).map(|size| size.trim() != "none");
    let would_lose_copies =
        file.ends_with("/kind") && now.trim() == "replica" || file.ends_with("/deployed") && has_size()?;
    if now.trim() == value || saved(file, now.trim()).contains(&value) || would_lose_copies {
        return Ok(missing.map(|_| value));
    }
    if dry_run {
        return Ok(Some(value));
    }
    if file.ends_with("/serve") {
        chap::protect(&path, &value, saved_chap)?;
    }
    // Its volume may be empty, and a backup has no CHAP password.
    if file.ends_with("/serve") && now.trim() == "none" {
        fs::write(path.with_file_name("serve-on"), "none")?;
        warn(format_args!(
            "{file} is restored with its service stopped; restore the data and the serve-chap file (if \
             used), then start the service: echo auto > {file}-on"
        ));
    }
    fs::write(&path, &value)?;
    // It may have been the same in other words.
    Ok((missing.is_some() || fs::read_to_string(&path)? != now).then_some(value))
}

/// A saved `mount=` without `nosuid` or `nodev` ran without them, which a first `mount=` must say.
fn with_saved_flags(line: &str, now: &str) -> Option<String> {
    let (saved, now) = (service::Spec::parse(line).ok()?, service::Spec::parse(now).ok());
    Some(saved.with_flags(now.as_ref(), ["suid", "dev"]).ok()?.to_string())
}

/// The devices that have grown since, and the spec with their sizes. None if none has.
fn no_smaller(spec: &str, now: &str) -> Option<(Vec<(u16, Size)>, String)> {
    let saved = Spec::parse(spec).ok()?;
    let (mut sizes, now) = (saved.sizes().ok()?, Spec::parse(now).ok()?.sizes().ok()?);
    let grown: Vec<_> =
        now.into_iter().filter(|(nr, size)| sizes.get(nr).is_some_and(|saved| saved < size)).collect();
    sizes.extend(grown.iter().copied());
    (!grown.is_empty()).then(|| (grown, saved.with_sizes(&sizes).to_string()))
}

#[cfg(test)]
mod tests {
    use holdfast_testkit::runs::{damaged, is_sentence};

    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        for text in [
            "volumes/db/spec:place=zone:a\nname:lab\n",
            "\u{feff}name: lab \r\n\r\n# volumes/old/spec:size=1G\r\n volumes/db/spec:place=zone:a # here",
            "# holdfast backup\rname:lab\rvolumes/db/spec:place=zone:a\r# end\r",
        ] {
            assert_eq!(
                parse(text),
                Ok(vec![("name", "lab"), ("volumes/db/spec", "place=zone:a")]),
                "{text:?}"
            );
        }
    }

    #[test]
    fn a_size_is_kept_however_the_smaller_one_is_typed() {
        let kept = |spec| no_smaller(spec, "size=1100M replicas=3\n").map(|(_, spec)| spec.to_lowercase());
        for spec in ["size=32M replicas=2", "SIZE = 1 GiB;replicas=2", "size=none,\treplicas=2"] {
            assert_eq!(kept(spec).as_deref(), Some("size=1100m replicas=2"), "{spec}");
        }
        for spec in ["size=2 GiB", "size=1100M", "size=much", "replicas=2"] {
            assert_eq!(kept(spec), None, "{spec}");
        }
    }

    #[test]
    fn a_restored_mount_keeps_its_meaning() {
        for (saved, now, written) in [
            ("mount=/srv/a", "none", "mount=/srv/a options=suid,dev"),
            ("mount=/srv/a", "mount=/srv/a", "mount=/srv/a"),
            ("mount=/srv/a", "mount=/srv/a options=suid,dev\n", "mount=/srv/a options=suid,dev"),
            ("mount=/srv/a options=nosuid,nodev", "none", "mount=/srv/a options=nosuid,nodev"),
        ] {
            assert_eq!(with_saved_flags(saved, now).as_deref(), Some(written), "{saved} over {now}");
        }
    }

    #[test]
    fn what_is_not_whole_or_no_setting_is_refused() {
        for (text, why) in [
            ("\n", "it contains no settings"),
            ("# holdfast backup\nvolumes/db/spec:size=1", "it is truncated"),
            ("volumes/db/spec:size=1G\ngroup=fast", "line 2"),
            ("volumes/../spec:size=1G", "line 1"),
            ("/etc/name:lab", "line 1"),
            (&format!("volumes/db/spec:{}", "size=1G ".repeat(616_000)), "line 1 has a value of more than"),
            ("volumes/db/check:only box1", "line 1"),
        ] {
            assert!(parse(text).is_err_and(|said| said.starts_with(why)), "{text:?}");
        }
    }

    #[test]
    fn a_damaged_file_leads_nowhere_out_of_the_tree() {
        let whole =
            "# holdfast backup\nname:lab\nvolumes/db/spec:size=1G\nvolumes/db/on/box1/kind:client\n# end\n";
        let is_inside = |file: &str| file.split('/').all(|part| !["", ".", ".."].contains(&part));
        damaged(&[whole], |text| match parse(text) {
            Ok(settings) => assert!(settings.iter().all(|(file, _)| is_inside(file))),
            Err(why) => assert!(is_sentence(&why), "{why}"),
        });
    }
}
