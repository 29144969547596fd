//! What the files of a volume print.

use holdfast_core::{
    status::{self, state},
    world::{
        usage::{primaries, was_on},
        view::View,
    },
};
use holdfast_model::{
    drbd::minor_of,
    intent::{Assignment, Checking, Volume},
    refusal,
    step::lane,
    values::{date::span_text, names::BoxName, sector_size::SectorSize, size::Size},
};

use super::{args::Args, read::or_ok, refusals};

pub(crate) type Text = Option<String>;

/// `none` stands for a missing or empty value.
pub(super) fn or_none(value: Option<impl ToString>) -> Text {
    value.map(|value| value.to_string()).filter(|text| !text.is_empty()).or_else(|| Some("none".to_owned()))
}

fn or_default(value: Option<impl ToString>) -> String {
    value.map_or("default".to_owned(), |value| value.to_string())
}

fn size_text(size: Option<Size>) -> String {
    size.map_or("none".to_owned(), |size| size.to_string())
}

pub fn size(view: &View, args: &Args<'_>) -> Text {
    let (volume, nr) = (args.volume(view)?, args.device_nr().unwrap_or(0));
    Some(size_text(if nr == 0 { volume.size } else { *volume.more.get(&nr)? }))
}

pub fn replicas(view: &View, args: &Args<'_>) -> Text {
    Some(or_default(args.volume(view)?.replicas))
}

pub fn place(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.place_text(" "))
}

pub fn pool(view: &View, args: &Args<'_>) -> Text {
    Some(or_default(args.volume(view)?.pool.as_ref()))
}

pub fn group(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.group.to_string())
}

pub fn spread(view: &View, args: &Args<'_>) -> Text {
    Some(or_default(args.volume(view)?.spread.as_ref()))
}

pub fn sector_size(view: &View, args: &Args<'_>) -> Text {
    let volume = args.volume(view)?;
    Some(match view.intent.assignments.get(&volume.id) {
        Some(a) if a.forced_blocks => SectorSize::Forced.to_string(),
        Some(a) if a.block_bytes > 0 && volume.sector_size != SectorSize::Mixed => a.block_bytes.to_string(),
        Some(_) | None => volume.sector_size.to_string(),
    })
}

pub fn peers(view: &View, args: &Args<'_>) -> Text {
    Some(or_default(Some(args.volume(view)?.peers).filter(|peers| !peers.is_usual())))
}

pub fn filesystem(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.filesystem.as_ref().map_or("none".to_owned(), ToString::to_string))
}

pub fn deployed(view: &View, args: &Args<'_>) -> Text {
    Some(u8::from(!view.intent.is_undeployed(args.volume(view)?)).to_string())
}

pub fn hold(view: &View, args: &Args<'_>) -> Text {
    Some(if args.volume(view)?.hold { "1" } else { "0" }.to_owned())
}

pub fn two_primaries(view: &View, args: &Args<'_>) -> Text {
    let volume = args.volume(view)?;
    Some(match volume.two_primaries_s {
        _ if volume.two_primaries_always => "always".to_owned(),
        0 => "none".to_owned(),
        for_s => span_text(for_s),
    })
}

pub fn spec(view: &View, args: &Args<'_>) -> Text {
    args.volume(view).map(spec_text)
}

pub fn removed_spec(view: &View, args: &Args<'_>) -> Text {
    args.removed(view).map(|removed| spec_text(&removed.volume))
}

pub fn removed_kept(view: &View, args: &Args<'_>) -> Text {
    args.removed(view).map(|removed| span_text(removed.kept_s))
}

fn spec_text(volume: &Volume) -> String {
    let further = volume.more.iter().map(|(nr, size)| format!("{nr}:{}", size_text(*size)));
    let further: Vec<_> = further.collect();
    let devices = if further.is_empty() { String::new() } else { format!(" devices={}", further.join(",")) };
    let peers = if volume.peers.is_usual() { String::new() } else { format!(" peers={}", volume.peers) };
    let filesystem =
        volume.filesystem.as_ref().map_or(String::new(), |it| format!(" filesystem={}", it.kind().name));
    format!(
        "size={}{devices}{peers} replicas={} place={} pool={} group={} spread={}{filesystem}",
        size_text(volume.size),
        or_default(volume.replicas),
        volume.place_text(","),
        or_default(volume.pool.as_ref()),
        volume.group,
        or_default(volume.spread.as_ref())
    )
}

pub fn options(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.options.to_string())
}

pub fn check(view: &View, args: &Args<'_>) -> Text {
    args.volume(view)?;
    let what = args.assignment(view).and_then(Assignment::to_check).map(|(check, _)| &check.what);
    let scheduled = args
        .assignment(view)
        .filter(|a| a.pass.is_some() || !a.unverified.is_empty())
        .map(|_| &Checking::Verify);
    Some(match what.or(scheduled) {
        None | Some(Checking::None) => "none".to_owned(),
        Some(Checking::Verify) => "verify".to_owned(),
        Some(Checking::From(name)) => name.to_string(),
        Some(Checking::Only(name)) if !args.assignment(view)?.is_forced() => format!("only {name}"),
        Some(Checking::Only(name) | Checking::Force(name)) => format!("force {name}"),
    })
}

pub fn checked(view: &View, args: &Args<'_>) -> Text {
    args.volume(view)?;
    Some(args.assignment(view).map_or_else(|| "-".to_owned(), |a| status::check_words(view, a)))
}

pub fn state(view: &View, args: &Args<'_>) -> Text {
    Some(state::state_line(view, args.volume(view)?))
}

pub fn pending(view: &View, args: &Args<'_>) -> Text {
    let words = Vec::from_iter(status::pending(view, args.volume(view)?).into_iter().map(|it| it.as_str()));
    Some(if words.is_empty() { "-".to_owned() } else { words.join(" ") })
}

pub fn health(view: &View, args: &Args<'_>) -> Text {
    Some(or_ok(&status::volume_health(view, args.volume(view)?)))
}

pub fn error(view: &View, args: &Args<'_>) -> Text {
    let about = lane(args.volume(view)?.name.as_str());
    let answered = view.reports.values().filter_map(|report| report.answered.get(&about)).max();
    let refused = refusals::sorted(view).into_iter().rfind(|(line, _)| line.about == about);
    let refused = refused.filter(|(line, _)| answered.is_none_or(|answered| line.number > *answered));
    let mut parts: Vec<_> = refused.map(|(line, _)| refusal::one_line(&line.text)).into_iter().collect();
    let lane = args.assignment(view).map(|a| lane(&a.resource));
    let failed = lane.iter().flat_map(|lane| view.troubles(lane));
    parts.extend(failed.map(|(name, text)| format!("{name}: {}", state::trouble_line(text))));
    parts.extend(args.volume(view).and_then(status::snapshots::stayed));
    Some(parts.join("; "))
}

pub fn status(view: &View, args: &Args<'_>) -> Text {
    Some(status::volume_status(view, args.volume(view)?))
}

/// There once a box has built it; a box that restarts must not take it away again.
pub fn device(view: &View, args: &Args<'_>) -> Text {
    let assignment = args.assignment(view)?;
    let built = assignment.born || assignment.legs.keys().any(|name| was_on(&view.world(), assignment, name));
    built.then(|| view.device(minor_of(assignment.minor, args.device_nr().unwrap_or(0))))
}

pub fn id(view: &View, args: &Args<'_>) -> Text {
    Some(args.volume(view)?.first_id().to_string())
}

/// This box is still making it Primary (8.4). DRBD says so before the device can be written.
pub fn is_promoting(view: &View, a: &Assignment, on: &BoxName) -> bool {
    view.me.as_ref() == Some(on) && view.promoting.contains(&a.resource)
}

/// The boxes where it is Primary.
pub fn users(view: &View, a: &Assignment) -> Vec<BoxName> {
    primaries(&view.world(), a).into_iter().filter(|on| !is_promoting(view, a, on)).cloned().collect()
}

pub fn names_or_dash(boxes: &[BoxName]) -> String {
    if boxes.is_empty() { "-".to_owned() } else { boxes.join(" ") }
}

pub fn used_by(view: &View, args: &Args<'_>) -> Text {
    Some(names_or_dash(&args.assignment(view).map(|a| users(view, a)).unwrap_or_default()))
}

pub fn leg_kind(view: &View, args: &Args<'_>) -> Text {
    Some(status::kind_word(view, args.volume(view)?, args.part(view)?).to_owned())
}

/// Whether promotion is DRBD's own business on that box: as far as is known, not.
pub fn promotes_by_opening(view: &View, args: &Args<'_>) -> bool {
    args.report(view).and_then(|report| report.drbd_version).is_some_and(|version| version.is_9())
}

/// With DRBD 9 what is, with 8.4 what was asked.
pub fn is_primary(view: &View, args: &Args<'_>) -> bool {
    let is_named = |name: &BoxName| name.as_str() == args.on;
    if promotes_by_opening(view, args) {
        args.assignment(view).is_some_and(|a| primaries(&view.world(), a).into_iter().any(is_named))
    } else {
        args.volume(view).and_then(|volume| volume.primary.as_ref()).is_some_and(is_named)
    }
}

pub fn leg_role(view: &View, args: &Args<'_>) -> Text {
    Some(if is_primary(view, args) { "primary" } else { "secondary" }.to_owned())
}

/// Of a client that has no leg yet nothing is known.
fn of_leg(view: &View, args: &Args<'_>, word: impl Fn(&Assignment, &BoxName) -> String) -> Text {
    let part = args.assignment(view).zip(args.part(view));
    Some(part.map_or("-".to_owned(), |(assignment, name)| word(assignment, name)))
}

pub fn leg_disk(view: &View, args: &Args<'_>) -> Text {
    of_leg(view, args, |assignment, name| status::disk_word(view, assignment, name).to_owned())
}

pub fn leg_sync(view: &View, args: &Args<'_>) -> Text {
    of_leg(view, args, |assignment, name| status::sync_word(view, assignment, name))
}

pub fn leg_links(view: &View, args: &Args<'_>) -> Text {
    of_leg(view, args, |assignment, name| status::links_words(view, assignment, name))
}

pub fn leg_device(view: &View, args: &Args<'_>) -> Text {
    let (assignment, name) = args.assignment(view).zip(args.part(view))?;
    was_on(&view.world(), assignment, name).then(|| view.device(assignment.minor))
}
