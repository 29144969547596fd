//! What `health` says of where copies lie: not as `place` and `spread` ask, or without a place to go to.

use holdfast_model::{
    intent::{Assignment, Duty, Place, Volume},
    values::{names::BoxName, sector_size::SectorSize},
    wish::{VolumeChange, Wish},
};

use super::advised::advised;
use crate::{
    leader::{
        passed::{Cause, Passed, reasons, remedies},
        place::{Wanted, are_near, fits_zone, labels_forbid},
        replicas::{find_places, staying},
        sectors,
    },
    world::{replica::Replica, view::View},
};

/// The lines about one volume.
pub fn problems(
    view: &View,
    volume: &Volume,
    a: &Assignment,
    about: &str,
) -> impl Iterator<Item = String> + use<> {
    let stays = kept(view, volume, a, about).or_else(|| cannot_leave(view, volume, a, about));
    stays.into_iter().chain(outside(view, volume, a, about)).chain(near(view, volume, a, about))
}

/// Neither `place` nor `spread` keeps the copy on this box from being made anew on another.
pub fn is_free(view: &View, a: &Assignment, on: &BoxName) -> bool {
    view.intent.volume_of(a).is_none_or(|volume| forbidden(view, volume, a, Some(on)).is_none())
}

/// There are boxes without a copy, and none of them may have a further one, or the one that is `lost`: why.
fn forbidden(view: &View, volume: &Volume, a: &Assignment, lost: Option<&BoxName>) -> Option<Cause> {
    let beside: Vec<_> = a.replicas().filter(|on| Some(*on) != lost).collect();
    if beside.len() >= usize::from(view.intent.replicas_of(volume)) {
        return None;
    }
    let active = view.intent.staying().filter(|member| member.duty == Duty::Active && !member.evicted);
    let free = active.map(|member| &member.name).filter(|name| !a.replicas().any(|on| on == *name));
    let why = |name: &BoxName| match volume.place.boxes() {
        Some(named) if !named.contains(name) => Some(Cause::Place),
        Some(_) | None => labels_forbid(&view.intent, volume, name, beside.iter().copied()),
    };
    free.map(why).min().flatten()
}

/// A copy is lost, and the operator's own rule allows no other.
fn kept(view: &View, volume: &Volume, a: &Assignment, about: &str) -> Option<String> {
    let world = view.world();
    let homeless = |on: &BoxName| view.current(on).is_some_and(|report| report.homeless.contains(&a.id));
    let lost = a.replicas().find(|on| homeless(on) || world.is_evicted(on));
    let cause = forbidden(view, volume, a, lost)?;
    let what = match lost {
        Some(on) if homeless(on) => format!("{on} has no disk for its copy"),
        Some(on) => format!("{on} was evicted"),
        // The volume's state says it.
        None if volume
            .place
            .boxes()
            .into_iter()
            .flatten()
            .any(|on| !view.intent.members.contains_key(on)) =>
        {
            return None;
        }
        None => "a copy is missing".to_owned(),
    };
    let (rule, remedy) = match view.intent.spread_of(volume).filter(|_| cause == Cause::Spread) {
        Some(label) => {
            (format!("no box with a different {label} is available"), format!("echo box > {about}/spread"))
        }
        None => {
            let change = VolumeChange { place: Some(Place::Auto), ..VolumeChange::default() };
            let wish = Wish::ChangeVolume(volume.name.clone(), change);
            (
                format!("its `place` setting allows only {}", volume.place_text(" ")),
                advised(view, wish, format!("echo auto > {about}/place")),
            )
        }
    };
    Some(format!(
        "{about}: {what}, and {rule}; to create the copy on another box, lift that restriction: {remedy}"
    ))
}

/// A disk is being emptied, and the place that there was for a copy on it is gone.
fn cannot_leave(view: &View, volume: &Volume, a: &Assignment, about: &str) -> Option<String> {
    let world = view.world();
    let on = Replica::copies(&world, a).find(|copy| copy.is_homeless() && copy.has_disk())?.on;
    let pool = view.intent.pool_of(volume)?;
    world.given_back(on, view.current(on)?, &pool).first()?;
    let wanted = Wanted::of(&view.intent, volume, &pool, world.drbd(on)?);
    let stay = staying(&world, a, &wanted).len();
    all_passed(view, a, &wanted).filter(|_| stay < wanted.replicas).map(|why| {
        let (why, next) = (reasons(&why), remedies(&view.intent, volume, &why, stay));
        format!("{about}: its copy on {on} cannot leave the disk that is being emptied: {why}; {next}")
    })
}

/// Why no box can take a copy that is to move. None: one can, or will soon.
pub fn no_place(view: &View, volume: &Volume, a: &Assignment) -> Option<String> {
    let (world, pool) = (view.world(), view.intent.pool_of(volume)?);
    let wanted = Wanted::of(&view.intent, volume, &pool, a.replicas().find_map(|on| world.drbd(on))?);
    let mut why = all_passed(view, a, &wanted)?;
    why.sort_by_key(|passed| passed.cause == Cause::Place);
    Some(format!("no box can take the copy: {}", reasons(&why)))
}

fn all_passed(view: &View, a: &Assignment, wanted: &Wanted<'_>) -> Option<Vec<Passed>> {
    let (places, why) = find_places(&view.world(), a, wanted, 1);
    (places.is_empty() && a.preload.is_none() && why.iter().all(|passed| passed.cause != Cause::Busy))
        .then_some(why)
}

/// A label has changed under a copy, and no box may take it over.
fn outside(view: &View, volume: &Volume, a: &Assignment, about: &str) -> Option<String> {
    let zones = volume.zones.as_deref()?;
    let on = a.replicas().find(|on| !fits_zone(&view.intent, Some(zones), on, a.replicas()))?;
    let everywhere = a.replicas().count() == view.intent.members.len()
        && a.replicas().count() <= usize::from(view.intent.replicas_of(volume));
    (everywhere || !is_free(view, a, on)).then(|| {
        format!(
            "{about}: its copy on {on} is not allowed by its `place` setting ({}), and no other box is \
             eligible: change nodes/{on}/labels or {about}/place",
            volume.place_text(" ")
        )
    })
}

/// Two copies that are to have nothing in common have.
fn near(view: &View, volume: &Volume, assignment: &Assignment, about: &str) -> Option<String> {
    let (intent, label) = (&view.intent, view.intent.spread_of(volume)?);
    if let Some(on) = assignment.replicas().find(|on| intent.label(on, label).is_none()) {
        return Some(format!(
            "{about}: {on} has a copy but lacks the label {label}, which the `spread` setting requires: \
             echo {label}=VALUE > nodes/{on}/labels"
        ));
    }
    let pair = assignment.replicas().enumerate().find_map(|(at, one)| {
        let near = |other: &&BoxName| are_near(intent, Some(label), one, other);
        Some((assignment.replicas().take(at).find(near)?, one))
    });
    let ((other, one), value) = pair.and_then(|pair| Some((pair, intent.label(pair.1, label)?)))?;
    Some(format!(
        "{about}: both {other} and {one} have the label {label}={value}: one copy moves as soon as a box \
         with another {label} has space for it"
    ))
}

/// Copies with another sector size than their volume, as older versions placed them.
pub fn mixed_sectors(view: &View) -> impl Iterator<Item = String> {
    let strict = view.intent.volumes.values().filter(|volume| volume.sector_size != SectorSize::Mixed);
    strict.filter_map(|Volume { id, name, .. }| {
        let (world, a) = (view.world(), view.intent.assignments.get(id).filter(|a| !sectors::is_final(a))?);
        let why = a
            .legs
            .iter()
            .find_map(|(on, leg)| world.wrong_blocks(on, leg.pool.as_ref()?, a.block_bytes, true))?;
        Some(format!(
            "volumes/{name}: its sector size can change at a failover ({why}): move that copy, or accept it \
             by writing mixed into volumes/{name}/sector-size"
        ))
    })
}
