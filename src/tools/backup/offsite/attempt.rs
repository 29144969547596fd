//! Creates one volume from one backup, or continues where an earlier attempt was interrupted.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    ops::Range,
    path::PathBuf,
};

use holdfast_model::values::{date::utc, size::Size};
use serde::{Deserialize, Serialize};

use super::{fetch::Stored, filling::Filling};
use crate::{
    backup::{child::work_dir, decide::listing::Backup, receive},
    client::{Spec, Volume, unfinished::Unfinished},
    console::{say, warn},
    failure::{Failure, Kind, Outcome, fail},
};

/// What all properties begin with that restores set.
pub(super) const MARKS: &str = "holdfast/restored-";
/// Marks a volume with the backup that it was restored from, so that a repeated command knows it.
const RESTORED_BACKUP: &str = "holdfast/restored-backup";
/// The number of ranges that were skipped in it.
const RESTORED_GAPS: &str = "holdfast/restored-gaps";

/// What an attempt leaves for the next one, beside its journal.
#[derive(Serialize, Deserialize)]
struct Note {
    /// The id of the unfinished volume.
    volume: String,
    /// The backup's entry and time.
    entry: String,
    at_s: u64,
    /// As requested.
    spec: String,
    /// What the volume gets in the end.
    placement: String,
}

pub(super) struct Attempt<'a> {
    pub(super) stored: &'a Stored,
    /// Under its final name.
    pub(super) volume: &'a Volume<'a>,
    pub(super) spec: &'a Spec,
    pub(super) skips_damage: bool,
    /// With these properties, it is also marked for [`is_restored`].
    pub(super) marks: Option<&'a str>,
    /// Files and values that it gets before its name.
    pub(super) settings: &'a [(&'a str, &'a str)],
}

fn mark_of(id: &str, backup: &Backup) -> String {
    format!("{id}@{}", utc(backup.at_s))
}

fn incomplete(name: &str) -> Failure {
    Failure::new(format!(
        "{name} is restored with zeroes in place of damaged data: check it before you use it"
    ))
    .of(Kind::Incomplete)
}

/// Whether an earlier command has restored this backup of the volume `id`. Fails if it restored another, or skipped damage.
pub(super) fn is_restored(volume: &Volume<'_>, id: &str, backup: &Backup) -> Result<bool, Failure> {
    if !volume.exists()? {
        return Ok(false);
    }
    let (name, properties, wanted) = (&volume.name, volume.properties()?, mark_of(id, backup));
    match properties.get(RESTORED_BACKUP) {
        Some(mark) if mark != wanted => fail(format!(
            "{name} was restored from the backup {mark}, not from {wanted}: rename it, or rmdir volumes/{name}"
        )),
        Some(_) if properties.get(RESTORED_GAPS).is_some() => Err(incomplete(name)),
        Some(_) => {
            say(format_args!("{name}: was restored earlier, as of {}", utc(backup.at_s)));
            Ok(true)
        }
        None => Ok(false),
    }
}

/// Ends what [`is_restored`] says of it.
pub(super) fn unmark(volume: &Volume<'_>) -> Outcome {
    volume.write("properties", &format!("{RESTORED_BACKUP}="))
}

impl<'a> Attempt<'a> {
    /// The volume gets its name only once every segment has arrived, or was skipped. `id` is that of the original.
    pub(super) fn run(&self, id: &str) -> Outcome {
        let (name, backup) = (&self.volume.name, &self.stored.backup);
        if self.volume.exists()? {
            return fail(format!(
                "volume {name:?} exists, and is never overwritten: rename it, or use holdfast offsite restore {name} --as NEW-NAME"
            ));
        }
        let (time, size) = (utc(backup.at_s), Size(backup.bytes).about());
        say(format_args!(
            "{name}: restoring {} as of {time}, {size}, from backup {:.8} of ID {id}",
            backup.name, backup.entry
        ));

        let resumed = self.resume()?;
        let is_resumed = resumed.is_some();
        let (unfinished, placement) = resumed.map_or_else(|| self.begin(), Ok)?;
        let aside = &unfinished.volume;
        let gaps = self.fill(aside, is_resumed).map_err(|failure| {
            let next = format!(
                "to resume, repeat the command with --at {time}, or else rmdir volumes/{}",
                aside.name
            );
            failure.within(format_args!("{name} was not restored")).advise(&next)
        })?;
        for (nr, range) in &gaps {
            say(format_args!("{name}: skipped bytes {} to {} of device {nr}", range.start, range.end - 1));
        }

        for (file, value) in self.settings {
            if let Err(failure) = aside.write(file, value) {
                warn(format_args!("{name}: its {file} is left out: {}", failure.text));
            }
        }
        if let Some(marks) = self.marks {
            let count = if gaps.is_empty() { String::new() } else { gaps.len().to_string() };
            aside.write(
                "properties",
                &format!("{RESTORED_BACKUP}={} {RESTORED_GAPS}={count} {marks}", mark_of(id, backup)),
            )?;
        }
        receive::complete(&unfinished, self.volume, &placement)?;
        self.files()?.iter().for_each(|path| drop(fs::remove_file(path)));
        if !gaps.is_empty() {
            return Err(incomplete(name));
        }
        say(format_args!("{name}: restored; holdfast wait --synced {name} waits for its other copies"));
        Ok(())
    }

    /// The note and the journal.
    fn files(&self) -> Result<[PathBuf; 2], Failure> {
        let dir = work_dir()?;
        Ok(["note", "journal"].map(|ending| dir.join(format!("restore-{}.{ending}", self.volume.name))))
    }

    fn begin(&self) -> Result<(Unfinished<'a>, Spec), Failure> {
        let (unfinished, placement) = receive::begin(self.volume, self.spec, &self.stored.manifest.head)?;
        let ([note_path, journal], backup) = (self.files()?, &self.stored.backup);
        let note = Note {
            volume: unfinished.volume.read("id")?,
            entry: backup.entry.clone(),
            at_s: backup.at_s,
            spec: self.spec.to_string(),
            placement: placement.to_string(),
        };

        File::create(journal)?.sync_all()?;
        let mut file = File::create(note_path)?;
        file.write_all(&serde_json::to_vec(&note)?).and_then(|()| file.sync_all())?;
        Ok((unfinished, placement))
    }

    fn resume(&self) -> Result<Option<(Unfinished<'a>, Spec)>, Failure> {
        let [path, _] = self.files()?;
        let Some(note) = fs::read(path).ok().and_then(|json| serde_json::from_slice::<Note>(&json).ok())
        else {
            return Ok(None);
        };
        let Some(unfinished) = Unfinished::resume(self.volume, receive::UNFINISHED, &note.volume)? else {
            return Ok(None);
        };

        if note.entry != self.stored.backup.entry || note.spec != self.spec.to_string() {
            let name = &self.volume.name;
            warn(format_args!(
                "{name} starts over: the interrupted restore was as of {}, with {:?}",
                utc(note.at_s),
                note.spec
            ));
            return Ok(None);
        }
        Ok(Some((unfinished, Spec::of_operands(&[note.placement])?)))
    }

    /// Returns what was skipped, by device and in bytes.
    fn fill(&self, aside: &Volume<'_>, is_resumed: bool) -> Result<Vec<(u16, Range<u64>)>, Failure> {
        let [_, path] = self.files()?;
        let (journal, mut gaps) =
            (File::options().read(true).append(true).create(true).open(path)?, Vec::new());
        aside.wait(true)?;

        aside.with_devices(|devices| {
            let mut filling = Filling::new(aside, devices, &self.stored.manifest, &journal)?;
            if is_resumed {
                let kept = Size(filling.resume()?).about();
                say(format_args!("{}: resuming, with {kept} from the interrupted restore", self.volume.name));
            }
            self.stored.fetch(&mut filling, self.skips_damage)?;
            filling.finish().map(|skipped| gaps = skipped)
        })?;
        aside.keep_scheduled(&BTreeSet::new()).map(|()| gaps)
    }
}
