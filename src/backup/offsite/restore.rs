//! `holdfast offsite list` and `restore`. A backup becomes a stream, which `receive` writes.

use std::{
    collections::BTreeSet,
    io::{self, BufReader, BufWriter, Read, Write},
    thread,
};

use super::{
    catalog::{self, Backup},
    child::OwnTurn,
    manifest::{MANIFEST, Manifest, SETTINGS, range_of},
    restic::Restic,
    setup::sites,
};
use crate::{
    backup::{offsite::options::Choice, receive},
    client::{Space, Spec, Tree, Volume, unfinished::temporary_name},
    console::{progress, say, warn},
    core::model::{
        backup::Plan,
        values::{date::utc, names::VolumeName, size::Size},
    },
    edge::{
        fuse::segments::{SEGMENT_BYTES, path_of},
        stream::{Reader, Writer},
    },
    failure::{Failure, Outcome, fail},
};

/// A target that takes longer to lock is read without a lock.
const LOCK_WITHIN_S: u64 = 30;

/// A backup, and where it is.
pub(super) struct Found {
    pub(super) restic: Restic,
    /// The volume's id.
    pub(super) id: String,
    pub(super) backup: Backup,
}

/// The chosen backups, oldest first, and whether all repositories could be read.
pub(super) fn find(
    tree: Tree<'_>,
    volume: Option<&str>,
    choice: &Choice,
) -> Result<(Vec<Found>, Outcome), Failure> {
    let present_id = volume.and_then(|name| tree.volume(name.to_owned()).read("id").ok());
    let is_meant = |id: &str, name: &str| {
        volume.is_none_or(|it| it == id || it == name) || present_id.as_deref() == Some(id)
    };
    let (mut found, mut whole) = (Vec::new(), Ok(()));
    for site in sites(tree, choice)? {
        let listed = catalog::volumes(&site)?.into_iter().filter(|(id, name)| is_meant(id, name));
        for id in listed.map(|(id, _)| id).collect::<BTreeSet<_>>() {
            let restic = site.repository(&id);
            let entries = restic.entries().unwrap_or_else(|it| {
                warn(format_args!("{}: {}", restic.address, it.text));
                whole =
                    fail("some backups cannot be read, as said above; to use only one volume's, name its id");
                Vec::new()
            });
            let is_chosen = |it: &Backup| {
                is_meant(&id, &it.name) && choice.at.as_ref().is_none_or(|at| utc(it.at_s) <= *at)
            };
            let chosen = Backup::among(&entries).into_iter().filter(is_chosen);
            found.extend(chosen.map(|backup| Found { restic: restic.clone(), id: id.clone(), backup }));
        }
    }
    found.sort_by_key(|it| it.backup.at_s);
    Ok((found, whole))
}

pub(super) fn none_found<T>(of: &str, choice: &Choice) -> Result<T, Failure> {
    let until = choice.at.as_ref().map_or_else(String::new, |at| format!(" up to {at}"));
    fail(format!("there is no backup of {of}{until}: holdfast offsite list shows all"))
}

pub(crate) fn list(tree: Tree<'_>, volume: Option<&str>, choice: &Choice) -> Outcome {
    let (mut found, whole) = find(tree, volume, choice)?;
    if let Some(volume) = volume.filter(|_| found.is_empty()) {
        return whole.and(none_found(&format!("{volume:?}"), choice));
    }
    found.sort_by(|one, other| one.backup.name.cmp(&other.backup.name));
    let width = found.iter().map(|it| it.backup.name.len()).fold(6, usize::max);
    let row = |[name, time, size, id, entry]: [&str; 5]| {
        say(format_args!("{name:width$}  {time:20}  {size:>6}  {id:16}  {entry:.8}"))
    };
    row(["VOLUME", "TIME", "SIZE", "ID", "RESTIC"]);
    for Found { id, backup, .. } in &found {
        row([&backup.name, &utc(backup.at_s), &Size(backup.bytes).about(), id, &backup.entry]);
    }
    whole
}

/// A volume's spec in saved settings, without its sizes.
pub(super) fn saved_spec(settings: &str, name: &str) -> Result<Spec, Failure> {
    let value =
        |file: &str| settings.lines().find_map(|line| line.strip_prefix(&format!("volumes/{name}/{file}:")));
    let words = [value("spec").map(str::to_owned), value(Spec::SECTOR_SIZE).and_then(Spec::unusual_sectors)];
    Ok(Spec::of_operands(&Vec::from_iter(words.into_iter().flatten()))?.split(&Spec::SIZES).1)
}

pub(crate) fn one(
    tree: Tree<'_>,
    volume: &str,
    name: Option<&str>,
    choice: &Choice,
    words: &[String],
) -> Outcome {
    let (tree, asked, name) = (tree, Spec::of_operands(words)?, name.map(VolumeName::new).transpose()?);
    let (found, whole) = find(tree, Some(volume), choice)?;
    whole?;
    let Some(found) = found.iter().rfind(|it| it.backup.name == volume).or(found.last()) else {
        return none_found(&format!("{volume:?}"), choice);
    };
    // The group decides who may use the data. Boxes and labels may be others by now.
    let saved = saved_spec(&found.backup.text(&found.restic, SETTINGS)?, &found.backup.name)?;
    let exists = |key: &&str| saved.get(key).is_some_and(|name| tree.path(format!("{key}s/{name}")).exists());
    let keys = Vec::from_iter(["group", "pool"].into_iter().filter(exists).chain([Spec::SECTOR_SIZE]));
    let name = name.map_or_else(|| found.backup.name.clone(), String::from);
    found.restore(&tree.volume(name), &asked.over(&saved.split(&keys).0), None)
}

impl Found {
    pub(super) fn manifest(&self) -> Result<Manifest, Failure> {
        Manifest::parse(&self.backup.text(&self.restic, MANIFEST)?)
    }

    /// Creates the volume, which gets its name only once every segment has arrived and `property` is set.
    pub(super) fn restore(&self, target: &Volume<'_>, spec: &Spec, property: Option<&str>) -> Outcome {
        let (name, backup, mut restic) = (&target.name, &self.backup, self.restic.clone());
        if target.path("").exists() {
            return fail(format!(
                "volume {name:?} exists, and is never overwritten: rename it, or use holdfast offsite restore {name} --as NEW-NAME"
            ));
        }
        say(format_args!(
            "{name}: restoring {} as of {}, {}",
            backup.name,
            utc(backup.at_s),
            Size(backup.bytes).about()
        ));
        // A lock keeps retention away, but a full or read-only target must be restorable too.
        restic.site.timeout_s = LOCK_WITHIN_S;
        let locked = restic.run(&["dump", &backup.entry, &format!("/{MANIFEST}")]).ok();
        let manifest = locked.as_deref().map_or_else(|| self.manifest(), Manifest::parse)?;
        restic.site.timeout_s = Plan::TIMEOUT_S;
        let (child, tar) =
            restic.stream(&["dump", &format!("--no-lock={}", locked.is_none()), &backup.entry, "/data"])?;
        let ((stream, writer), own_turn) = (io::pipe()?, OwnTurn::default());
        let unfinished = target.tree.volume(temporary_name(name, receive::UNFINISHED));
        let mark =
            |volume: &Volume<'_>, _: &Spec| property.map_or(Ok(()), |it| volume.write("properties", it));
        thread::scope(|scope| {
            let dumped = scope.spawn(|| restic.wait(child, &own_turn));
            let converted = scope.spawn(|| {
                convert(&unfinished, &manifest, BufReader::new(tar), BufWriter::new(writer), &own_turn)
            });
            let received = Reader::begin(BufReader::new(stream))
                .map_err(Failure::from)
                .and_then(|(mut stream, head)| receive::create(target, spec, &head, &mut stream, mark));
            match converted.join() {
                Ok(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
                    let cause = dumped
                        .join()
                        .ok()
                        .and_then(Result::err)
                        .map_or_else(String::new, |it| format!(" ({})", it.text));
                    fail(format!(
                        "{name} was not restored: {error}{cause}; repeat the command, perhaps with an earlier --at, or rmdir volumes/{}",
                        unfinished.name
                    ))
                }
                Ok(_) | Err(_) => received,
            }
        })?;
        say(format_args!("{name}: restored; holdfast wait --synced {name} waits for its other copies"));
        Ok(())
    }
}

/// The stream gets its end only if the archive has exactly the manifest's segments.
fn convert(
    volume: &Volume<'_>,
    manifest: &Manifest,
    tar: impl Read,
    stream: impl Write,
    own_turn: &OwnTurn,
) -> io::Result<()> {
    let (mut writer, mut archive) = (Writer::begin(stream, &manifest.head)?, tar::Archive::new(tar));
    let mut files =
        archive.entries()?.filter(|it| !it.as_ref().is_ok_and(|it| it.header().entry_type().is_dir()));
    let bar = progress::bar("restoring".to_owned(), manifest.those(true).count() as u64 * SEGMENT_BYTES);
    let mut space = None;
    // restic sorts names as text.
    let mut devices = Vec::from_iter(&manifest.head.devices);
    devices.sort_by_key(|(nr, _)| nr.to_string());
    for (nr, length) in devices {
        for (_, index) in manifest.those(true).filter(|(of, _)| of == nr) {
            let (path, range) = (path_of(*nr, index), range_of(index, *length));
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let file = files
                .next()
                .transpose()?
                .filter(|it| it.size() == bytes.len() as u64 && it.path_bytes().ends_with(path.as_bytes()));
            file.and_then(|mut it| it.read_exact(&mut bytes).ok())
                .ok_or_else(|| io::Error::other(format!("{path} of the backup cannot be read")))?;
            own_turn.during(|| writer.data(*nr, range.start, &bytes))?;
            space = space.or_else(|| Space::of(volume).ok());
            space
                .iter()
                .try_for_each(Space::check)
                .map_err(|it| io::Error::other(format!("{}, or another box", it.text)))?;
            bar.inc(SEGMENT_BYTES);
        }
    }
    if files.next().is_some() {
        return Err(io::Error::other("the backup has more segments than its manifest"));
    }
    // restic removes its lock only if it can write all.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    writer.end()
}
