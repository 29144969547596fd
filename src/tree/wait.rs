//! When `holdfast wait` ends. The command and the simulation both go by this.

use holdfast_model::values::names::BoxName;

use super::inventory::{Pending, Progress, Readiness, ServiceState, VolumeState};

/// What is still missing, as a sentence; None ends the wait. The error says why it can never end well.
pub type Verdict = Result<Option<String>, String>;

/// A write that was refused no longer ago than this is taken for what is waited for.
const JUST_NOW_MS: u64 = 3_000;

/// Whether a refused write still makes a wait fail. Both times are by this box's clock.
pub fn is_just_now(refused_at_ms: u64, now_ms: u64) -> bool {
    now_ms.checked_sub(refused_at_ms).is_some_and(|ago_ms| ago_ms <= JUST_NOW_MS)
}

/// `wait VOLUME`, for each look in turn. `synced` is the option, and also holds once the volume is seen to move.
pub fn usable(mut synced: bool) -> impl FnMut(&Progress) -> Verdict {
    let mut first_serve_on = None;
    move |now| {
        if now.staged {
            return Ok(Some(format!("the last write to {} is not in force yet", now.name)));
        }
        check_served(now, first_serve_on.get_or_insert_with(|| now.serve_on.clone()).as_ref())?;
        synced |= now.pending.contains(&Pending::Move);
        missing(now, synced).map_or_else(|| check_rolled_back(now), |why| Ok(Some(why)))
    }
}

fn missing(now: &Progress, synced: bool) -> Option<String> {
    let Progress { name, state, detail, .. } = now;
    let lacks_copy = matches!(state, VolumeState::Syncing | VolumeState::Moving | VolumeState::Degraded);
    let is_usable = *state == VolumeState::Ready || lacks_copy && !synced;
    if !is_usable {
        return Some(format!("{name} is still {detail}"));
    }

    if synced && now.unverified {
        return Some(format!(
            "{name} still awaits its verification or repair after an interrupted resync: see its `health` file"
        ));
    }

    // On DRBD 8.4, voting begins seconds after the last sync. On 9, `link` covers a tie-breaker that is on its way.
    let awaits_vote = synced || *state == VolumeState::Ready && !now.promotes_by_opening;
    let order = [Pending::From, Pending::Size, Pending::Move, Pending::Vote, Pending::Serve, Pending::Link];
    order
        .into_iter()
        .filter(|change| awaits_vote || *change != Pending::Vote)
        .find_map(|change| still(now, change))
}

/// The sentence about a change, if it is pending.
fn still(now: &Progress, change: Pending) -> Option<String> {
    let what = match now.pending.iter().find(|it| **it == change)? {
        Pending::From => "being made from its snapshot",
        Pending::Size => &format!("smaller than requested (state: {})", now.detail),
        Pending::Move => "moving its copies to other boxes",
        Pending::Vote => "without its third quorum vote",
        Pending::Serve => "starting or stopping its service: see its `serving` file",
        Pending::Link => "waiting for its DRBD connections or device links",
        // Its state says that it is being created.
        Pending::Filesystem => return None,
    };
    Some(format!("{} is still {what}", now.name))
}

/// What `--here` and `--primary` wait for first: until then the device is the old one. A rollback that had failed
/// before the first look stops no boot and no failover.
pub fn rolled_back() -> impl FnMut(&Progress) -> Verdict {
    let mut was_under_way = false;
    move |now| {
        let why = still(now, Pending::From);
        was_under_way |= why.is_some();
        if was_under_way && why.is_none() { check_rolled_back(now) } else { Ok(why) }
    }
}

/// What `--primary` waits for on a box that was just made a client.
pub fn arrived(now: &Progress) -> Verdict {
    Ok(still(now, Pending::Link).filter(|_| now.primary_here.is_none()))
}

/// What `--here` and `--primary` wait for last.
pub fn device(now: &Progress) -> Option<String> {
    (!now.opens_here).then(|| format!("{} cannot be opened on this box", now.name))
}

fn check_rolled_back(now: &Progress) -> Verdict {
    now.rollback_failure.as_ref().map_or(Ok(None), |why| Err(format!("{} did not go back: {why}", now.name)))
}

/// Fails if the service has failed on every box, or runs on another than the one that it was `ordered` to.
fn check_served(now: &Progress, ordered: Option<&BoxName>) -> Result<(), String> {
    let Progress { name, service: Some(service), .. } = now else { return Ok(()) };
    if service.state == ServiceState::Failed {
        return Err(format!("the service of {name} {service}"));
    }

    let running_on = service.on.as_ref().filter(|_| service.state == ServiceState::Running);
    let Some((ordered, on)) = ordered.zip(running_on) else { return Ok(()) };
    match &now.failed_migration {
        Some((to, why)) if to == ordered => Err(format!("the guest of {name} is still {service}: {why}")),
        Some(_) | None if on != ordered => Err(format!(
            "the service of {name} did not start on {ordered}, and is {service}: see /cluster/health for the reason"
        )),
        Some(_) | None => Ok(()),
    }
}

/// `wait VOLUME@SNAPSHOT`, by its state and the line in `state`.
pub fn snapshot(name: &str, (state, line): &(Readiness, String)) -> Verdict {
    match state {
        Readiness::Ready => Ok(None),
        Readiness::Failed => Err(format!("{name} has {line}")),
        Readiness::Partial => {
            Err(format!("{name} is {line}; take a new group snapshot: mkdir groups/GROUP/snapshots/NEW"))
        }
        Readiness::Away | Readiness::Taking => Ok(Some(format!("{name} is still {line}"))),
    }
}
