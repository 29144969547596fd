//! `holdfast import`: a new volume from an image, a block device or a pipe.
//!
//! The volume has all its copies from the start, so no resync has to read its holes afterwards.

mod format;
mod in_use;
pub(crate) mod options;
mod qemu;
mod raw;
mod source;

use std::{collections::BTreeSet, fs, path::Path};

use holdfast_edge::stream::length_of;
use holdfast_model::{
    refusal,
    values::{names::VolumeName, size::Size},
};
use holdfast_tree::inventory::{Progress, VolumeState};

use crate::{
    client::{Space, Spec, Tree, Volume, unfinished::Unfinished},
    console::{progress, say, warn},
    failure::{Failure, Outcome, fail},
    migrate::import::options::{Format, Import},
};
use source::{Kind, Source};

/// A property of the empty volume, for the moment before it gets its temporary name.
const MARK: &str = "holdfast-import";

/// Copies the first `bytes` of the closed block device `from` to device `nr` of a volume, and syncs it.
///
/// The volume must be on this box, and unused. In a thin pool its device must be new, or hold only an earlier
/// attempt with the same data: zeroes are skipped there.
pub(crate) fn copy_device(tree: Tree<'_>, volume: &str, nr: u16, from: &Path, bytes: u64) -> Outcome {
    let source = Source::open(from, Some(Format::Raw))?;
    copy(&source, bytes, false, &tree.volume(volume.to_owned()), nr)
}

/// Afterwards the device has `bytes` of the source, padded to a page. With `pad`, the source may be shorter.
fn copy(source: &Source, bytes: u64, pad: bool, target: &Volume<'_>, nr: u16) -> Outcome {
    target.wait(false)?;
    // A new thick LV has whatever was on the disk.
    let (is_zeroed, space) = (target.is_thin()?, Space::of(target)?);
    let mut is_complete = false;
    let released = target.with_devices(|devices| {
        let Some(file) = devices.get(&nr).filter(|file| length_of(file).is_ok_and(|has| has >= bytes)) else {
            return fail(format!("{} has no device {nr} of at least {}", target.name, Size(bytes)));
        };
        let device = raw::Device::new(file, is_zeroed)?;
        let bar = progress::bar(format!("{:.24}", target.name), bytes);
        let report = |position| {
            bar.set_position(position);
            space.check()
        };
        report(0)?;
        if source.format == Format::Raw {
            let copied = raw::copy(source, bytes, &device, &report)?;
            source.check_end(copied, bytes, pad)?;
        } else {
            device.zero(bytes - bytes % Size::PAGE.0..Size(bytes).in_pages().0)?;
            device.sync()?;
            qemu::Image::new(&source.file, &source.name, source.format)?
                .convert(file, is_zeroed, bytes, &report)?;
        }
        device.sync()?;
        source.check_unchanged().map(|()| is_complete = true)
    });
    match released {
        Err(failure) if is_complete => {
            warn(format_args!("the data is complete, but this box may still be Primary: {}", failure.text))
        }
        other => other?,
    }
    Ok(())
}

/// How many bytes to copy, and the volume's size.
fn sizes(source: &Source, asked: &Spec) -> Result<(u64, Size), Failure> {
    let (name, size) = (&source.name, asked.sizes().map_err(Failure::used_wrongly)?.get(&0).copied());
    match (source.bytes, size.filter(|size| size.0 > 0)) {
        (Some(bytes), Some(size)) if size.in_pages().0 < bytes => {
            fail(format!("\"size={size}\" is too small for the {} of {name}: leave it out", Size(bytes)))
        }
        (Some(bytes), size) => Ok((bytes, size.unwrap_or(Size(bytes)).in_pages())),
        (None, Some(size)) => Ok((size.0, size.in_pages())),
        (None, None) => fail(format!(
            "{name} is a pipe, so its length is unknown: add the exact length, like size=20G, or a larger \
             size and --pad"
        )),
    }
}

/// Gives a new volume its settings and copies. Returns whether one of them is on the box `me`.
fn deploy(target: &Volume<'_>, spec: &Spec, source: &Source, me: &str) -> Result<bool, Failure> {
    target.write("properties", &format!("{MARK}=unfinished"))?;
    target.write("deployed", "0")?;
    let is_implied = !spec.has(Spec::SECTOR_SIZE);
    if is_implied {
        target.write(Spec::SECTOR_SIZE, &source.sector_bytes.to_string())?;
    }
    target.write("spec", &spec.to_string())?;
    let has_clients = !target.tree.runs_drbd_8(me)?;
    let deployed = match target.write("deployed", &format!("1 on={me}")) {
        Ok(()) => Ok(true),
        Err(_) if has_clients => target.write("deployed", "1").map(|()| false),
        Err(failure) if failure.refused_for.contains(&refusal::Kind::NamedBox) => {
            let why = failure.text.rsplit_once(": ").map_or(failure.text.as_str(), |(why, _)| why);
            fail(format!("{why}: with DRBD 8.4, run holdfast import on a box that gets a copy"))
        }
        Err(failure) => Err(failure),
    };
    deployed.map_err(|failure| {
        if !is_implied || !failure.refused_for.contains(&refusal::Kind::Sectors) {
            return failure;
        }
        failure.advise(&Spec::other_sectors(&source.name, source.sector_bytes))
    })
}

/// Runs `work` while the box `me` is a diskless client.
fn as_client(target: &Volume<'_>, me: &str, work: impl FnOnce() -> Outcome) -> Outcome {
    let here = target.path("on").join(me);
    // It may be the tie-breaker.
    target
        .ask(|| if here.exists() { fs::write(here.join("kind"), "client") } else { fs::create_dir(&here) })?;
    work()?;
    if let Err(failure) = target.ask(|| fs::remove_dir(&here)) {
        warn(format_args!("{me} remains a client of the volume: {}", failure.text));
    }
    Ok(())
}

fn check_is_new(target: &Volume<'_>) -> Outcome {
    let name = &target.name;
    if !target.exists()? {
        Ok(())
    } else if target.properties()?.get(MARK).is_some() {
        fail(format!("{name} was left empty by an interrupted import: rmdir volumes/{name}, and repeat this"))
    } else {
        fail(format!("volume \"{name}\" exists: choose another name, or remove it with rmdir volumes/{name}"))
    }
}

/// Ends when all data is on all copies.
pub(crate) fn run(tree: Tree<'_>, import: &Import) -> Outcome {
    let target = tree.volume(VolumeName::new(&import.name)?);
    let (name, asked) = (&target.name, Spec::of_operands(&import.spec)?);
    if let Some(key) = ["filesystem", "devices"].into_iter().find(|key| asked.has(key)) {
        return Err(Failure::used_wrongly(format_args!(
            "\"{}\" does not apply, because the volume is a copy of the source: leave it out",
            asked.split(&[key]).0
        )));
    }
    let me = tree.me()?;
    check_is_new(&target)?;
    let source = Source::open(&import.source, import.format)?;
    let (bytes, size) = sizes(&source, &asked)?;
    let spec = asked.with_sizes(&[(0, size)].into());
    let (unfinished, is_here) =
        Unfinished::create(&target, "importing", || deploy(&target, &spec, &source, &me))?;
    let aside = &unfinished.volume;
    let fill = || copy(&source, bytes, import.pad && source.kind == Kind::Pipe, aside, 0);
    aside
        .write("properties", &format!("{MARK}="))
        .and_then(|()| if is_here { fill() } else { as_client(aside, &me, fill) })
        .map_err(|failure| match unfinished.discard() {
            Ok(()) => failure.advise(&format!("{name} was not created")),
            Err(_) => {
                failure.advise(&format!("discard the partial volume with rmdir volumes/{}", aside.name))
            }
        })?;
    if let Err(failure) = aside.keep_scheduled(&BTreeSet::new()) {
        warn(format_args!("remove the scheduled snapshots of {name}, which lack data: {}", failure.text));
    }
    unfinished.finish(&target)?;
    let Progress { state, detail, .. } = target.progress()?;
    if state != VolumeState::Ready {
        warn(format_args!(
            "{name} has all data, but is {detail}; waiting for its copies, which Ctrl-C does not affect"
        ));
    }
    target.wait(true)?;
    say(format_args!("imported {name}: {size}, from {} ({})", source.name, source.format.name()));
    Ok(())
}
