//! The files `set` and `snapshot-together`.

use holdfast_core::world::view::View;
use holdfast_model::{
    intent::{GroupChange, set::SET_PROPERTY},
    refusal::{Refusal, quote},
    values::{
        names::{GroupName, SnapshotName, VolumeName},
        properties::{Owner, Properties},
        typed::words,
    },
    wish::{SnapWish, Whose, Wish},
};

use super::{args::Args, read_volume::Text, value::invalid};

pub fn read(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.set().unwrap_or_else(|| "none".to_owned()))
}

pub fn write(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let owner = Owner::Volume(VolumeName::new(args.volume)?);
    let name = value.to_ascii_lowercase();
    if read(view, args).as_ref() == Some(&name) {
        return Ok(Wish::SetProperties(owner, Properties::default()));
    }
    if VolumeName::new(name.as_str()).is_err() {
        return Err(invalid(format!(
            "{} is not a name for a set: write one like shop, or none, or auto",
            quote(value)
        )));
    }

    let stored = if name == "auto" { String::new() } else { name };
    Ok(Wish::SetProperties(owner, [(SET_PROPERTY.to_owned(), stored)].into_iter().collect()))
}

pub fn snapshot_together(_: &View, _: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let is_none = |word: &str| word.eq_ignore_ascii_case("none");
    match Vec::from_iter(words(value))[..] {
        // What is read may be written back.
        [word] if is_none(word) => Ok(Wish::ChangeGroup(GroupName::new("default")?, GroupChange::default())),
        [name, ref volumes @ ..] if !volumes.is_empty() && !is_none(name) => {
            let volumes = volumes.iter().map(|it| VolumeName::new(*it)).collect::<Result<_, _>>()?;
            Ok(Wish::Snap(SnapWish::Make(Whose::Volumes(volumes), SnapshotName::new(name)?)))
        }
        _ => Err(invalid(format!(
            "{} is not a snapshot's name followed by volumes: write a line like before-upgrade db log",
            quote(value)
        ))),
    }
}
