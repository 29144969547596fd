//! `holdfast receive`: a volume, or its next state, from a stream on standard input. All that it asks of the
//! cluster it asks through the tree.
//!
//! What was received is kept as a snapshot whose name tells which one it was at the other end, so the changes
//! since that one find the state that they belong to, and no other. Snapshots that a schedule takes while the
//! stream is written have only a part of it, and are removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufReader, IsTerminal, Read},
};

use holdfast_edge::stream::{Head, Named, Reader, apply::Sink, length_of, reads_as_zeroes};
use holdfast_model::{
    refusal,
    util::hex,
    values::{names::VolumeName, sector_size::SectorSize, size::Size},
};
use holdfast_tree::inventory::{Progress, VolumeState};

use crate::{
    backup::send::Source,
    client::{Spec, Tree, Volume, settled, unfinished::Unfinished},
    console::{progress, say, warn},
    failure::{Failure, Outcome, fail},
};

/// What a volume is called after its name, and a snapshot of it, until all has arrived.
pub(crate) const UNFINISHED: &str = "receiving";

/// What a received snapshot is called here.
pub(crate) fn local_name(of: &Named) -> String {
    format!("{:.39}.{:08x}", of.name, hex::crc(&of.id))
}

/// The sizes that were asked for, and at least the stream's. A device of an older version is larger than its
/// `size`, and a file system on it uses all of it.
fn sizes(asked: &Spec, head: &Head) -> Result<BTreeMap<u16, Size>, Failure> {
    let mut sizes = asked.sizes().map_err(Failure::used_wrongly)?;
    for (nr, length) in head.devices.iter().map(|(nr, length)| (*nr, Size(*length))) {
        let size = sizes.entry(nr).or_insert(length);
        if *size < length {
            warn(format_args!(
                "device {nr} gets the stream's size of {length}, because the requested \"{size}\" is too \
                 small"
            ));
            *size = length;
        }
    }
    Ok(sizes)
}

/// The sector size that the volume must have: the stream's, unless the operator overrides it.
fn sector_bytes(asked: &Spec, head: &Head) -> Option<u32> {
    head.sector_bytes.filter(|_| !asked.has(Spec::SECTOR_SIZE))
}

fn other_sectors(bytes: u32) -> String {
    Spec::other_sectors("the stream", bytes)
}

fn incomplete(error: io::Error) -> Failure {
    Failure::new(format!("the stream was not received completely: {error}"))
}

/// A new volume under its temporary name, with one copy, which is on this box. Also returns the placement that it is to have.
pub(crate) fn begin<'a>(
    target: &Volume<'a>,
    asked: &Spec,
    head: &Head,
) -> Result<(Unfinished<'a>, Spec), Failure> {
    let (sizes, me) = (Spec::default().with_sizes(&sizes(asked, head)?), target.tree.me()?);
    if !asked.is_part_of(&asked.without_filesystem()) {
        return Err(Failure::used_wrongly(format_args!(
            "\"{asked}\" asks for a file system, but the stream would overwrite it: leave the file system \
             setting out"
        )));
    }
    let build = || -> Result<Spec, Failure> {
        // Without a size the words are checked, and nothing is built.
        target.write("spec", &format!("size=none {}", asked.split(&Spec::SIZES).1))?;
        let placement = target.spec()?.split(&Spec::PLACEMENT).0;
        let sectors = sector_bytes(asked, head);
        sectors.iter().try_for_each(|bytes| target.write(Spec::SECTOR_SIZE, &bytes.to_string()))?;
        // Its first copy is here, to be written.
        target.write("spec", &format!("{sizes} replicas=1 place={me} spread=box")).map_err(|failure| {
            match sectors.filter(|_| failure.refused_for.contains(&refusal::Kind::Sectors)) {
                Some(bytes) => failure.advise(&other_sectors(bytes)),
                None => failure,
            }
        })?;
        Ok(placement)
    };
    Unfinished::create(target, UNFINISHED, build)
}

/// Gives it its name and its other copies.
pub(crate) fn complete(unfinished: &Unfinished<'_>, target: &Volume<'_>, placement: &Spec) -> Outcome {
    unfinished.finish(target)?;
    let placed = target.write("spec", &placement.to_string());
    placed
        .map_err(|failure| failure.within(format_args!("{} has arrived, but has only one copy", target.name)))
}

/// A new volume, which has its name only when all of it has arrived and `finish` has succeeded. That gets the
/// volume, and the placement that it is to have.
pub(crate) fn create(
    target: &Volume<'_>,
    asked: &Spec,
    head: &Head,
    stream: &mut Reader<impl Read>,
    finish: impl FnOnce(&Volume<'_>, &Spec) -> Outcome,
) -> Outcome {
    let (unfinished, placement) = begin(target, asked, head)?;
    let aside = &unfinished.volume;
    let mut fill = || {
        aside.wait(true)?;
        // A new thick LV has whatever was on the disk.
        let zero_gaps = !aside.is_thin()?;
        aside.with_devices(|devices| {
            Sink::new(devices, &|| aside.zeroing()).apply(stream, zero_gaps).map_err(incomplete)
        })
    };
    let again = format!(
        "repeat the command, which starts over, or discard the partial volume with rmdir volumes/{}",
        aside.name
    );
    fill().and(aside.keep_scheduled(&BTreeSet::new())).map_err(|failure| failure.advise(&again))?;
    finish(aside, &placement)?;
    complete(&unfinished, target, &placement)
}

/// A volume that exists, as after `holdfast restore`. It is written only if all of it reads as zeroes.
fn fill_empty(target: &Volume<'_>, asked: &Spec, head: &Head, stream: &mut Reader<impl Read>) -> Outcome {
    let (name, spec, sizes) = (&target.name, target.spec()?, sizes(asked, head)?);
    let words = asked.split(&Spec::SIZES).1.split(&[Spec::SECTOR_SIZE]).1;
    let own_words = spec.without_filesystem().split(&Spec::SIZES).1;
    let refuse = |why: &str| {
        let words = if words.is_part_of(&spec) { &own_words } else { &words };
        fail(format!(
            "{name} is there already, and {why}: choose another name, or send with --since; to replace the \
             volume: rmdir volumes/{name}, then holdfast receive {name} {words}"
        ))
    };
    let (me, now) = (target.tree.me()?, target.progress()?);
    let obstacles = [
        (target.read("size")? == "none", "has no size".to_owned()),
        (!now.users.is_empty(), format!("is in use on {}", now.used_by())),
        (now.primary_here.is_none(), format!("is not on {me}")),
        (
            !spec.sizes().or_else(fail)?.keys().eq(sizes.keys()),
            "has different devices than the stream".to_owned(),
        ),
        (!words.is_part_of(&spec), format!("its spec does not contain \"{words}\"")),
    ];
    if let Some((_, why)) = obstacles.iter().find(|(applies, _)| *applies) {
        return refuse(why);
    }
    let own_bytes =
        target.read(Spec::SECTOR_SIZE).ok().and_then(|text| SectorSize::parse(&text).ok()?.bytes());
    if let Some((bytes, own)) = sector_bytes(asked, head).zip(own_bytes).filter(|(bytes, own)| bytes != own) {
        return refuse(&format!("has {own}-byte sectors ({})", other_sectors(bytes)));
    }
    // This box's copy may be stale: it may be empty while another is not, and promoting it risks a split brain.
    let is_degraded = |now: &Progress| matches!(now.state, VolumeState::Degraded | VolumeState::Stopped);
    let now = settled(|| target.progress(), |now| now.is_ok_and(is_degraded))?;
    if is_degraded(&now) {
        let state = now.detail;
        return fail(format!(
            "{name} is there already, and is {state}: run holdfast wait --synced {name}, then repeat \
             holdfast receive"
        ));
    }
    target.wait(false)?;
    target.with_devices(|devices| {
        let mut checked = BTreeMap::new();
        for (nr, file) in devices {
            let length = length_of(file)?;
            // Most volumes with data are refused before anything is announced.
            let start = length.min(1 << 30);
            let check_rest = || {
                warn(format_args!(
                    "reading all {} of {name} to check that it is empty",
                    Size(length).about()
                ));
                reads_as_zeroes(file, start..length)
            };
            if !reads_as_zeroes(file, 0..start)? || start < length && !check_rest()? {
                return refuse("is not empty (it contains data, or part of an interrupted receive)");
            }
            checked.insert(nr, length);
        }
        target.grow_to(&sizes)?;
        let (zeroing, scheduled) = (|| target.zeroing(), target.scheduled()?);
        let mut sink = Sink::new(devices, &zeroing);
        // The part that it has grown by had DRBD's metadata.
        devices.iter().try_for_each(|(nr, file)| sink.zero(*nr, checked[nr]..length_of(file)?))?;
        let filled = sink.apply(stream, false).map_err(|error| {
            let state = match sink.erase() {
                Ok(()) => format!("{name} is empty, as before"),
                Err(why) => format!(
                    "{name} has part of the stream, which could not be erased ({why}): remove the volume \
                     with rmdir volumes/{name}"
                ),
            };
            incomplete(error).advise(&state)
        });
        filled.and(target.keep_scheduled(&scheduled))
    })
}

fn how_to_roll_back(name: &str, since: &Named) -> String {
    format!("echo {} > volumes/{name}/from, holdfast wait {name}, and repeat the transfer", local_name(since))
}

/// Fails unless the snapshot was received before, and nobody has written the volume since.
pub(crate) fn check_unwritten(tree: Tree<'_>, target: &Volume<'_>, since: &Named) -> Outcome {
    let (name, base) = (&target.name, local_name(since));
    if !target.path("snapshots").join(&base).exists() {
        return fail(format!(
            "the stream has the changes since \"{}\", and there is no {name}@{base}: receive that snapshot first, into a thin pool",
            since.name
        ));
    }
    let before = Source::open(tree, &format!("{name}@{base}"))?;
    target.remove_snapshot(UNFINISHED)?;
    target.snapshot(UNFINISHED)?;
    let differs =
        Source::open(tree, &format!("{name}@{UNFINISHED}")).and_then(|now| now.differs_from(&before));
    target.remove_snapshot(UNFINISHED)?;
    let back = how_to_roll_back(name, since);
    if differs? {
        return fail(format!(
            "{name} was written since {base}, so the incremental stream does not apply; to discard those \
             writes: {back}"
        ));
    }
    Ok(())
}

/// Writes the changes since that snapshot to the open devices.
pub(crate) fn update(
    target: &Volume<'_>,
    devices: &BTreeMap<u16, File>,
    since: &Named,
    head: &Head,
    stream: &mut Reader<impl Read>,
) -> Outcome {
    target.grow_to(&sizes(&Spec::default(), head)?)?;
    let (name, scheduled) = (&target.name, target.scheduled()?);
    let updated = Sink::new(devices, &|| target.zeroing()).apply(stream, false);
    let back = format!("{name} may have part of the stream; to roll back: {}", how_to_roll_back(name, since));
    updated.map_err(|error| incomplete(error).advise(&back)).and(target.keep_scheduled(&scheduled))
}

/// Ends when all has arrived and is on all copies.
pub(crate) fn run(tree: Tree<'_>, name: &str, words: &[String]) -> Outcome {
    if io::stdin().is_terminal() {
        return fail(format!("it reads a stream from standard input: holdfast receive {name} < FILE"));
    }
    let target = tree.volume(VolumeName::new(name)?);
    let input = BufReader::with_capacity(1 << 20, io::stdin().lock());
    let (mut stream, head) = Reader::begin(input)
        .or_else(|error| fail(format!("nothing is received from this stream: {error}")))?;
    stream.on_frame(progress::of_input(name, &head));
    let snapshot = local_name(&head.snapshot);
    if target.path("snapshots").join(&snapshot).exists() {
        return fail(format!(
            "{name}@{snapshot} was received already; to roll back to it: echo {snapshot} > \
             volumes/{name}/from"
        ));
    }
    let asked = Spec::of_operands(words);
    match &head.since {
        Some(since) => {
            check_unwritten(tree, &target, since)?;
            target.with_devices(|devices| update(&target, devices, since, &head, &mut stream))?;
        }
        None if target.exists()? => fill_empty(&target, &asked?, &head, &mut stream)?,
        None => create(&target, &asked?, &head, &mut stream, |_, _| Ok(()))?,
    }
    drop(stream); // and its progress bar
    target.wait(true)?;
    if target.is_thin()? {
        target.snapshot(&snapshot)?;
        say(format_args!("{name}@{snapshot}"));
    }
    Ok(())
}
