//! `holdfast receive`: a volume, or its next state, from a stream on standard input. All that it asks of the
//! cluster it asks through the tree.
//!
//! What was received is kept as a snapshot whose name tells which one it was at the other end, so the changes
//! since that one find the state that they belong to, and no other.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, BufReader, IsTerminal, Read},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use nix::fcntl::{FallocateFlags, OFlag, fallocate};

use super::{
    Args, Failure, Outcome, fail, say,
    send::{Source, read},
    wait::volume::Volume,
};
use crate::{
    core::model::{hex, names::VolumeName, size::Size, typed::pairs},
    edge::stream::{Frame, Head, Named, Reader},
};

/// What a volume is called after its name, and a snapshot of it, until all has arrived.
const UNFINISHED: &str = "receiving";
/// DRBD takes a moment to say that a device is closed: a verb is tried so often, with this pause.
const TRIES: (u32, Duration) = (120, Duration::from_millis(500));

/// One volume's directory.
struct Target<'a> {
    mount: &'a Path,
    name: String,
}

impl Target<'_> {
    fn path(&self, file: &str) -> PathBuf {
        self.mount.join("volumes").join(&self.name).join(file)
    }

    /// A verb in the tree; the failure has the cluster's own sentence.
    fn ask(&self, verb: impl Fn() -> io::Result<()>) -> Outcome {
        let mut result = verb();
        for _ in 0..TRIES.0 {
            if !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ResourceBusy) {
                break;
            }
            sleep(TRIES.1);
            result = verb();
        }
        result.or_else(|error| {
            let errors = read(&self.mount.join("errors"))?;
            let why = errors
                .lines()
                .last()
                .and_then(|line| line.split_once(": "))
                .filter(|(about, _)| about.ends_with(&self.name));
            fail(
                why.map_or_else(
                    || format!("{}: {error}", self.path("").display()),
                    |(_, why)| why.to_owned(),
                ),
            )
        })
    }

    fn write(&self, file: &str, value: &str) -> Outcome {
        self.ask(|| fs::write(self.path(file), value))
    }

    fn wait(&self, synced: bool) -> Outcome {
        Volume::find(self.mount, &self.name)?.wait(synced, None)
    }

    fn is_thin(&self) -> Result<bool, Failure> {
        let of_group = || read(&self.mount.join("groups").join(read(&self.path("group"))?).join("pool"));
        let pool =
            Some(read(&self.path("pool"))?).filter(|pool| pool != "default").map_or_else(of_group, Ok)?;
        Ok(read(&self.mount.join("pools").join(pool).join("kind"))? != "lvm")
    }

    /// Takes a snapshot, and waits for it.
    fn snapshot(&self, name: &str) -> Outcome {
        self.ask(|| fs::create_dir(self.path("snapshots").join(name)))?;
        let word = format!("{}@{name}", self.name);
        super::wait::snapshot::Snapshot::find(self.mount, &word)
            .transpose()?
            .map_or(Ok(()), |made| made.wait(None))
    }

    /// Writes all frames. `zero`: the devices are new, and do not read as zeroes.
    fn fill(&self, head: &Head, stream: &mut Reader<impl Read>, zero: bool) -> Outcome {
        let (volume, me) = (Volume::find(self.mount, &self.name)?, read(&self.mount.join("debug/box"))?);
        let role = format!("on/{me}/role");
        let was_primary = read(&self.path(&role)).is_ok_and(|role| role == "primary");
        volume.promote().and_then(|()| volume.openable(false, None))?;
        let open = |nr: &u16| {
            let mut how = OpenOptions::new();
            Ok((
                *nr,
                how.write(true)
                    .custom_flags(OFlag::O_EXCL.bits())
                    .open(self.path(&format!("devices/{nr}/device")))?,
            ))
        };
        let mut copy = || -> io::Result<()> {
            let devices: BTreeMap<u16, File> = head.devices.keys().map(open).collect::<io::Result<_>>()?;
            for (nr, length) in head.devices.iter().filter(|_| zero) {
                fallocate(&devices[nr], FallocateFlags::FALLOC_FL_ZERO_RANGE, 0, length.cast_signed())?;
            }
            while let Some(Frame { device, range, data }) = stream.next_frame()? {
                let (file, length) = (&devices[&device], range.end - range.start);
                // A hole frees the room, where DRBD and the disks can make one.
                let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
                if data.is_some()
                    || fallocate(file, hole, range.start.cast_signed(), length.cast_signed()).is_err()
                {
                    file.write_all_at(&data.unwrap_or_else(|| vec![0; length as usize]), range.start)?;
                }
            }
            devices.values().try_for_each(File::sync_all)
        };
        let copied = copy();
        if !was_primary && !read(&self.mount.join(format!("nodes/{me}/drbd")))?.starts_with('9') {
            self.write(&role, "secondary")?;
        }
        copied.or_else(|error| fail(format!("the stream was not received whole: {error}")))
    }
}

/// What a received snapshot is called here.
fn local_name(of: &Named) -> String {
    format!("{:.39}.{:08x}", of.name, hex::crc(&of.id))
}

/// The words of `spec` for these lengths.
fn sizes(lengths: &BTreeMap<u16, u64>) -> String {
    let more: Vec<_> = lengths.iter().skip(1).map(|(nr, length)| format!("{nr}:{length}")).collect();
    let first = lengths.get(&0).unwrap_or(&0);
    if more.is_empty() { format!("size={first}") } else { format!("size={first} devices={}", more.join(",")) }
}

/// A new volume, which has its name only when all of it has arrived.
fn whole(target: &Target<'_>, spec: &str, head: &Head, stream: &mut Reader<impl Read>) -> Outcome {
    let (name, mount) = (&target.name, target.mount);
    if target.path("").exists() {
        return fail(format!(
            "{name} is there already, and this stream makes a new volume: take another name, or send with --since"
        ));
    }
    let asked =
        pairs(spec).map_err(|word| Failure::used_wrongly(format_args!("{word:?} is not like pool=fast")))?;
    let aside = Target { mount, name: format!("{name:.38}.{UNFINISHED}") };
    if aside.path("").exists() {
        aside.ask(|| fs::remove_dir(aside.path("")))?;
    }
    // Its first copy is here, to be written. DRBD and LVM keep the name that it is built under.
    let (later, first): (Vec<_>, Vec<_>) =
        asked.iter().partition(|(key, _)| ["place", "replicas"].contains(key));
    let words = |pairs: &[&(&str, &str)]| {
        pairs.iter().map(|(key, value)| format!("{key}={value} ")).collect::<String>()
    };
    let here = format!(
        "{}{} replicas=1 place={}",
        words(&first),
        sizes(&head.devices),
        read(&mount.join("debug/box"))?
    );
    target.ask(|| fs::create_dir(target.path("")))?;
    target.write("spec", &here).inspect_err(|_| drop(fs::remove_dir(target.path(""))))?;
    target.ask(|| fs::rename(target.path(""), aside.path("")))?;
    aside.wait(true)?;
    let defaults = [("place", "auto"), ("replicas", "default")];
    let rest = defaults.iter().filter(|(key, _)| !later.iter().any(|(other, _)| other == key));
    let spread = words(&rest.chain(later.iter().copied()).collect::<Vec<_>>());
    let again = |failure: Failure| Failure {
        text: format!("{}; run it again, which begins anew, or rmdir volumes/{}", failure.text, aside.name),
        ..failure
    };
    aside.fill(head, stream, !aside.is_thin()?).map_err(again)?;
    aside.ask(|| fs::rename(aside.path(""), target.path("")))?;
    target.write("spec", &spread).map_err(|failure| Failure {
        text: format!("{name} has arrived, and has one copy: {}", failure.text),
        ..failure
    })
}

/// The changes since a snapshot that was received before, onto a volume that nobody has written since.
fn changes(
    args: &Args,
    target: &Target<'_>,
    since: &Named,
    head: &Head,
    stream: &mut Reader<impl Read>,
) -> Outcome {
    let (name, base) = (&target.name, local_name(since));
    if !target.path("snapshots").join(&base).exists() {
        return fail(format!(
            "the stream has the changes since \"{}\", and there is no {name}@{base}: receive that snapshot first, into a thin pool",
            since.name
        ));
    }
    let before = Source::open(args, &format!("{name}@{base}"))?;
    let now = target.path("snapshots").join(UNFINISHED);
    if now.exists() {
        target.ask(|| fs::remove_dir(&now))?;
    }
    target.snapshot(UNFINISHED)?;
    let differs =
        Source::open(args, &format!("{name}@{UNFINISHED}")).and_then(|now| now.differs_from(&before));
    target.ask(|| fs::remove_dir(&now))?;
    let back = format!("echo {base} > volumes/{name}/from, holdfast wait {name}, and run it again");
    if differs? {
        return fail(format!("{name} was written since {base}, so the changes do not fit: {back}"));
    }
    for (nr, length) in &head.devices {
        let size = format!("devices/{nr}/size");
        if Size::parse(&read(&target.path(&size))?)?.bytes() < *length {
            target.write(&size, &length.to_string())?;
        }
    }
    target.wait(false)?;
    target
        .fill(head, stream, false)
        .map_err(|failure| Failure { text: format!("{}; {back}", failure.text), ..failure })
}

/// Ends when all has arrived and is on all copies.
pub(super) fn run(args: &Args) -> Outcome {
    let Some((name, spec)) = args.words.split_first() else {
        return Err(Failure::used_wrongly("holdfast receive needs a volume"));
    };
    if io::stdin().is_terminal() {
        return fail(format!("it reads a stream of holdfast send: holdfast receive {name} < FILE"));
    }
    let target = Target { mount: args.mount(), name: VolumeName::new(name.as_str())?.into() };
    let input = BufReader::with_capacity(1 << 20, io::stdin().lock());
    let (mut stream, head) = Reader::begin(input)
        .or_else(|error| fail(format!("nothing is received from this stream: {error}")))?;
    let snapshot = local_name(&head.snapshot);
    if target.path("snapshots").join(&snapshot).exists() {
        return fail(format!(
            "{name}@{snapshot} was received already; to have it again: echo {snapshot} > volumes/{name}/from"
        ));
    }
    match &head.since {
        Some(since) => changes(args, &target, since, &head, &mut stream)?,
        None => whole(&target, &spec.join(" "), &head, &mut stream)?,
    }
    target.wait(true)?;
    if target.is_thin()? {
        target.snapshot(&snapshot)?;
        say(format_args!("{name}@{snapshot}"));
    }
    Ok(())
}
