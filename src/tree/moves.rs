//! The requests that move copies: `mv`, `move-to` and a drain.

use holdfast_core::world::view::View;
use holdfast_model::{
    intent::{Assignment, Duty, Place, Volume},
    refusal::{Errno, Refusal, quote},
    values::names::{BoxName, VolumeName},
    wish::{VolumeChange, Wish},
};

use super::{
    args::Args,
    value::{invalid, keyword, with_consent},
};

/// The word that accepts a whole resync with one copy.
const ONE_COPY: &str = "one-copy";

pub fn move_to(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let name = VolumeName::new(args.volume)?;
    let (to, accepts_one_copy) = with_consent(value, "a box", ONE_COPY)?;
    if to == "none" && !view.intent.members.contains_key(to) {
        return Ok(Wish::ChangeVolume(name, VolumeChange::default()));
    }
    move_copy(view, &name, &BoxName::new(args.on)?, BoxName::new(keyword(view, to))?, accepts_one_copy)
}

pub fn duty(_: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let (on, (word, accepts_one_copy)) = (BoxName::new(args.on)?, with_consent(value, "a duty", ONE_COPY)?);
    match Duty::ALL.into_iter().find(|duty| duty.as_str().eq_ignore_ascii_case(word)) {
        Some(Duty::Drain) if accepts_one_copy => Ok(Wish::DrainWithOneCopy(on)),
        Some(duty) => Ok(Wish::SetDuty(on, duty)),
        None => Err(invalid(format!("{} is not a valid duty: write active, drain or away", quote(value)))),
    }
}

/// Where `place` names boxes, it names the new one from then on. Elsewhere it stays as it is.
pub(super) fn move_copy(
    view: &View,
    name: &VolumeName,
    on: &BoxName,
    to: BoxName,
    accepts_one_copy: bool,
) -> Result<Wish, Refusal> {
    let volume = view.intent.volumes.get(name);
    let a = volume.and_then(|volume| view.intent.assignments.get(&volume.id));
    let has = |name: &BoxName| a.is_some_and(|a| a.replicas().any(|holder| holder == name));
    if !has(on) {
        let text = format!("\"volumes/{name}/on/{on}\" cannot move: there is no copy on {on}");
        return Err(Refusal::new(Errno::NotFound, text));
    }
    let named = volume.and_then(Volume::named).filter(|named| named.contains(on));
    // One that is to go, because its copy moves here, may be kept after all.
    if has(&to) && named.is_none_or(|named| named.contains(&to)) {
        // Not EEXIST: mv would take something for overwritten.
        return Err(Refusal::new(
            Errno::Busy,
            format!(
                "\"volumes/{name}/on/{on}\" cannot move to {to}: that box already has a copy; to drop a \
                 copy, lower the number in the volume's `replicas` file"
            ),
        ));
    }
    let mut boxes =
        named.cloned().unwrap_or_else(|| a.into_iter().flat_map(Assignment::replicas).cloned().collect());
    boxes.remove(on);
    boxes.insert(to);
    let once = volume.is_some_and(|volume| volume.place == Place::Auto);
    let change = VolumeChange {
        place: Some(Place::Boxes(boxes)),
        once,
        stays_redundant: !accepts_one_copy,
        ..VolumeChange::default()
    };
    Ok(Wish::ChangeVolume(name.clone(), change))
}
