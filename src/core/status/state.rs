//! A volume's state: one word of a closed list, then detail.

use std::fmt;

use holdfast_model::{
    drbd::{Device, DiskState, Resource, Role},
    intent::{Assignment, Duty, Place, Volume},
    refusal::one_line,
    report::TroubleKind,
    step::lane,
    values::names::BoxName,
};

use super::{
    cause::Stop,
    leg::{LegState, leg_state},
    placing::no_place,
    wipe::clearing,
    words::VolumeState,
};
use crate::{
    leader::{place::misplaced, split::split_pair},
    world::{
        links::{can_win, newest_is_lost},
        replica::Replica,
        usage::{primaries, works_on},
        view::View,
    },
};

/// How the text of a wedged command begins in `Report::trouble`.
pub const WEDGED: &str = "wedged: ";

/// A volume's state: one word, then detail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Made, but it has no size yet: nothing is built.
    Unsized,
    /// It has a size, and is to have no copies.
    Undeployed,
    /// Being built: no copy has been UpToDate so far.
    Creating,
    /// Every copy is UpToDate and connected.
    Ready,
    /// Usable; a copy is being brought up to date: this much is done, in hundredths of a percent.
    Syncing(u16),
    /// Usable; a copy goes as soon as another has taken its place: this much of that is done, where it is
    /// known.
    Moving(Option<u16>),
    /// Usable; a copy is to go, and the one that is to take its place is not begun yet.
    Waiting,
    /// Usable, but a copy is away or not UpToDate: which.
    Degraded(String),
    /// Usable; some copy is still smaller than asked.
    Growing,
    /// Not usable now: why.
    Stopped(Stop),
    /// A command for it cannot be ended: where, and which.
    Wedged(String),
    /// A box tried and failed: which, and the reason.
    Failed(String),
}

impl State {
    /// The state without its detail.
    pub fn kind(&self) -> VolumeState {
        match self {
            State::Unsized => VolumeState::Unsized,
            State::Undeployed => VolumeState::Undeployed,
            State::Creating => VolumeState::Creating,
            State::Ready => VolumeState::Ready,
            State::Syncing(_) => VolumeState::Syncing,
            State::Moving(_) | State::Waiting => VolumeState::Moving,
            State::Growing => VolumeState::Growing,
            State::Degraded(_) => VolumeState::Degraded,
            State::Stopped(_) => VolumeState::Stopped,
            State::Wedged(_) => VolumeState::Wedged,
            State::Failed(_) => VolumeState::Failed,
        }
    }

    /// The first word of the state.
    pub fn word(&self) -> &'static str {
        self.kind().as_str()
    }

    /// The state without detail in sentences, for columns.
    pub fn short(&self) -> String {
        let has_progress = matches!(self, State::Syncing(_) | State::Moving(_) | State::Waiting);
        if has_progress { self.to_string() } else { self.word().to_owned() }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            State::Unsized | State::Undeployed => f.write_str(self.word()),
            State::Creating => f.write_str("creating"),
            State::Ready => f.write_str("ready"),
            State::Syncing(done) => write!(f, "syncing {}%", done / 100),
            State::Moving(None) => f.write_str("moving"),
            State::Moving(Some(done)) => write!(f, "moving {}%", done / 100),
            State::Waiting => f.write_str("moving (waits for its turn)"),
            State::Degraded(why) => write!(f, "degraded ({})", one_line(why)),
            State::Growing => f.write_str("growing"),
            State::Stopped(why) => write!(f, "stopped ({})", one_line(&why.to_string())),
            State::Wedged(what) => write!(f, "wedged ({})", one_line(what)),
            State::Failed(why) => write!(f, "failed: {}", one_line(why)),
        }
    }
}

/// The state of a volume, as far as this box knows.
pub fn volume_state(view: &View, volume: &Volume) -> State {
    match view.intent.assignments.get(&volume.id) {
        Some(assignment) => {
            let moves = is_moving(view, volume, assignment);
            let state = resource_state(view, assignment, &lane(&assignment.resource));
            let (there, asked) =
                (assignment.replicas().count(), usize::from(view.intent.replicas_of(volume)));
            // With 8.4 one that is in use waits for that to end.
            let mut spare = spare(view, volume, assignment);
            let begun = there > asked
                || assignment.preload.is_some()
                || spare.all(|name| volume.primary.as_ref() == Some(name));
            match (&state, moves) {
                (State::Ready, true) if !begun => State::Waiting,
                (State::Ready, true) => State::Moving(None),
                (State::Syncing(done), true) => State::Moving(Some(*done)),
                (State::Ready, false)
                    if there < asked && view.joining.iter().any(|(id, _)| *id == volume.id) =>
                {
                    State::Waiting
                }
                (State::Ready, false) => lacking(view, volume, assignment).map_or(state, State::Degraded),
                (_, _) => state,
            }
        }
        None if volume.size.is_none() => State::Unsized,
        None => match volume.live_clone.as_ref().map(|clone| &clone.failure) {
            // Its own snapshots would prevent the removal.
            Some(Some(why)) if view.intent.snapshots_of(volume).next().is_some() => {
                State::Failed(format!("{why}; write its `from` file again to retry the clone"))
            }
            Some(Some(why)) => State::Failed(format!(
                "{why}; write its `from` file again to retry the clone, or rmdir volumes/{}",
                volume.name
            )),
            None if volume.undeployed => State::Undeployed,
            Some(None) | None => State::Creating,
        },
    }
}

/// A copy is to go, or is being removed: until then it is in the way of a new one.
pub(super) fn is_moving(view: &View, volume: &Volume, assignment: &Assignment) -> bool {
    let mut removals = view.intent.removals_of(&volume.id).map(|(_, l)| l).filter(|l| l.is_linked());
    spare(view, volume, assignment).next().is_some()
        || removals.any(|removal| view.current(&removal.on).is_some())
}

/// A volume's state, with what is waited for where that has been so for a while: `state`, `status`.
pub fn state_line(view: &View, volume: &Volume) -> String {
    line_of(view, volume, &volume_state(view, volume))
}

/// The same for a state that is known already.
pub fn line_of(view: &View, volume: &Volume, state: &State) -> String {
    match state {
        State::Creating | State::Waiting | State::Moving(_) | State::Growing => {}
        State::Degraded(_) | State::Stopped(_) => {}
        // It goes on, or the reason is said.
        State::Unsized
        | State::Undeployed
        | State::Ready
        | State::Syncing(_)
        | State::Wedged(_)
        | State::Failed(_) => {
            return state.to_string();
        }
    }
    let assignment = view.intent.assignments.get(&volume.id);
    let stuck = assignment.filter(|_| *state == State::Waiting).and_then(|a| no_place(view, volume, a));
    let text = state.to_string();
    let why = stuck.or_else(|| clearing(view, assignment?)).or_else(|| waits(view, &assignment?.resource));
    match (why, text.strip_suffix(')')) {
        (None, _) => text,
        (Some(why), Some(open)) => format!("{open}; {why})"),
        (Some(why), None) => format!("{text} ({why})"),
    }
}

/// What a box waits for, of those that wait for no other that waits, too.
fn waits(view: &View, resource: &str) -> Option<String> {
    let all = || view.all_current().filter_map(|(name, report)| Some((name, report.waits.get(resource)?)));
    let is_last = |on: &BoxName| all().all(|(name, _)| name != on);
    let (name, why) = all().find(|(_, why)| why.on.as_ref().is_none_or(is_last)).or_else(|| all().next())?;
    Some(format!("{name} waits for {}", one_line(&why.text)))
}

/// The boxes with a copy that is to go: the operator named others or another pool, or empties them, or asked
/// for fewer.
pub(crate) fn spare<'a>(
    view: &View,
    volume: &'a Volume,
    assignment: &'a Assignment,
) -> impl Iterator<Item = &'a BoxName> {
    let more = assignment.replicas().count() > usize::from(view.intent.replicas_of(volume));
    let misplaced: Vec<_> = misplaced(&view.intent, volume, assignment).cloned().collect();
    let drains = |name: &BoxName| view.world().duty(name) == Duty::Drain;
    let pool = view.intent.pool_of(volume);
    let elsewhere = move |name: &BoxName| {
        misplaced.contains(name)
            || pool.is_some() && assignment.legs.get(name).is_some_and(|leg| leg.pool != pool)
    };
    assignment.replicas().filter(move |name| more || drains(name) || elsewhere(name))
}

/// All copies that there are are good, and more were asked for.
fn lacking(view: &View, volume: &Volume, assignment: &Assignment) -> Option<String> {
    let (there, asked) = (assignment.replicas().count(), usize::from(view.intent.replicas_of(volume)));
    if there >= asked {
        return None;
    }
    let strange = match &volume.place {
        Place::Auto => None,
        Place::Boxes(boxes) => boxes.iter().find(|name| !view.intent.members.contains_key(*name)),
    };
    let why = strange.map_or(String::new(), |name| {
        format!(
            "; its `place` file lists {name}, which is not a member: write auto or another box into that \
             file"
        )
    });
    Some(format!("{there} of {asked} copies{why}"))
}

/// The same for any resource, the meta resource too; `about` is its key in the boxes' `trouble`.
pub fn resource_state(view: &View, assignment: &Assignment, about: &str) -> State {
    let troubles: Vec<_> = view.troubles(about).collect();
    let is_wedged = |on| view.current(on).and_then(|it| it.trouble_kind(about)) == Some(TroubleKind::Wedged);
    if let Some((name, text)) = troubles.iter().find(|(on, _)| is_wedged(on)) {
        return State::Wedged(format!("{name}: {}", text.strip_prefix(WEDGED).unwrap_or(text)));
    }
    let failed = || troubles.first().map(|(name, text)| State::Failed(format!("{name}: {}", one_line(text))));
    if !assignment.born || assignment.unformatted {
        let lost = assignment.creator().filter(|on| view.world().is_evicted(on)).map(|on| {
            State::Failed(format!(
                "{on} was lost while creating it, and no other box can take over; bring {on} back, or remove \
                 the volume"
            ))
        });
        return failed().or(lost).unwrap_or(State::Creating);
    }
    let world = view.world();
    if let Some(copy) =
        Replica::copies(&world, assignment).find(|it| it.is_on_lost_disk() && it.is_only_copy())
    {
        return State::Stopped(Stop::Lost(copy.on.clone()));
    }
    let is_away = |name: &&BoxName| {
        Replica::of(&world, assignment, name).is_none_or(|it| it.awaited_unknown_copy().is_none())
    };
    if let Some(name) = newest_is_lost(&world, assignment).filter(is_away) {
        return State::Stopped(Stop::NewestLost(name.clone()));
    }
    // A box without a copy may have turned its quorum off already. Only there can the volume be opened, for good.
    let is_held = left_out_and_counted(view, assignment).is_some()
        && !Replica::copies(&world, assignment).any(|copy| copy.can_be_used())
        && primaries(&world, assignment).is_empty();
    let are_all_lost = Replica::copies(&world, assignment).all(|copy| copy.is_on_lost_disk());
    if is_held || are_all_lost || !assignment.legs.keys().any(|name| works_on(&world, assignment, name)) {
        return unusable(view, assignment);
    }
    if let Some(state) = frozen_in_use(view, assignment) {
        return state;
    }
    let legs: Vec<LegState> = assignment.replicas().map(|name| leg_state(view, assignment, name)).collect();
    if legs.iter().any(|leg| matches!(leg, LegState::Bad(_))) {
        let split = split_pair(&world, assignment)
            .map(|(one, other)| format!("split brain between {one} and {other}"));
        return State::Degraded(split.unwrap_or_else(|| describe(&legs)));
    }
    if legs.iter().any(|leg| matches!(leg, LegState::Small)) {
        return failed().unwrap_or(State::Growing);
    }
    let slowest = legs.iter().filter_map(|leg| match leg {
        LegState::Syncing(_, done) => Some(*done),
        LegState::Good | LegState::Small | LegState::Bad(_) | LegState::Unknown(_) => None,
    });
    if let Some(done) = slowest.min() {
        return State::Syncing(done);
    }
    if legs.iter().any(|leg| matches!(leg, LegState::Unknown(_))) {
        return State::Degraded(describe(&legs));
    }
    State::Ready
}

/// Who uses it is frozen, and nobody else uses it meanwhile.
fn frozen_in_use(view: &View, assignment: &Assignment) -> Option<State> {
    let seen = Replica::all(&view.world(), assignment).filter_map(|leg| Some((leg.on, leg.resource()?)));
    let primaries: Vec<_> = seen.filter(|(_, resource)| resource.role == Role::Primary).collect();
    let (name, resource) = primaries.iter().find(|(_, resource)| resource.is_frozen())?;
    let goes_on = primaries.iter().any(|(_, resource)| !resource.is_frozen());
    (!goes_on).then(|| State::Stopped(Stop::Frozen(frozen_words(name, resource))))
}

/// Why, in words, and where.
fn frozen_words(name: &BoxName, resource: &Resource) -> String {
    let why = if resource.is_frozen_by("fencing") {
        "no majority"
    } else if resource.is_frozen_by("quorum") {
        "no quorum"
    } else if resource.is_frozen_by("no-data") {
        "no UpToDate copy is reachable"
    } else {
        return format!("I/O is frozen on {name}: {}", resource.suspended);
    };
    format!("{why}: I/O is frozen on {name}")
}

/// Nothing that is known can be used: because of what is known, or because too little is.
fn unusable(view: &View, assignment: &Assignment) -> State {
    let seen = Replica::all(&view.world(), assignment).filter_map(|leg| Some((leg.on, leg.resource()?)));
    let seen: Vec<_> = seen.collect();
    // Without quorum, DRBD also calls a resource suspended where nothing is open.
    let has_waiters =
        |it: &Resource| it.is_frozen() && (it.role == Role::Primary || !it.is_frozen_by("quorum"));
    if let Some((name, resource)) = seen.iter().find(|(_, resource)| has_waiters(resource)) {
        return State::Stopped(Stop::Frozen(frozen_words(name, resource)));
    }
    let mut copies = Replica::copies(&view.world(), assignment);
    if let Some((held, newer)) = copies.find_map(|copy| Some((copy, copy.awaited_newer_copy()?))) {
        let disk = Replica::of(&view.world(), assignment, &newer).and_then(|copy| copy.disk());
        return State::Stopped(Stop::MissedWrites {
            stale: held.on.clone(),
            newer,
            is_certain: held.awaited_unknown_copy().is_none(),
            is_inconsistent: disk == Some(DiskState::Inconsistent),
        });
    }
    if let Some((copy, other)) =
        Replica::copies(&view.world(), assignment).find_map(|it| Some((it, it.awaited_peer()?)))
    {
        return State::Stopped(Stop::Closed { closed: copy.on.clone(), other: other.on.clone() });
    }
    if let Some(on) = left_out_and_counted(view, assignment) {
        return State::Stopped(Stop::Evicted(on.clone()));
    }
    let is_doubted =
        |copy: &Replica<'_>| copy.report().is_some_and(|it| it.doubted.contains(&assignment.resource));
    if let Some(Replica { on, .. }) = Replica::copies(&view.world(), assignment).find(is_doubted) {
        return State::Stopped(Stop::MaybeStale(on.clone()));
    }
    let cut_off = |d: &Device| d.quorum == Some(false) && d.disk == DiskState::UpToDate;
    if seen.iter().any(|(_, r)| r.device().is_some_and(cut_off)) {
        return State::Stopped(Stop::NoQuorum);
    }
    let alone = |leg: &Replica<'_>| leg.disk_by_name() == Some(DiskState::UpToDate) && leg.lacks_votes();
    if let Some(copy) = Replica::all(&view.world(), assignment).find(alone) {
        return State::Stopped(Stop::NoVotes(copy.on.clone()));
    }
    let legs: Vec<LegState> = assignment.replicas().map(|name| leg_state(view, assignment, name)).collect();
    // 8.4 calls a copy that booted alone Consistent, until it is promoted with the votes of a majority. If it was to be
    // promoted and is not, its box knows a reason.
    let primary = view.intent.volume_of(assignment).and_then(|volume| volume.primary.as_ref());
    let has_votes = |copy: Replica<'_>| {
        copy.disk() == Some(DiskState::Consistent)
            && primary != Some(copy.on)
            && can_win(&copy.world, assignment, copy.on)
    };
    let can_be_promoted = assignment.is_fenced()
        && !assignment.is_meta()
        && Replica::copies(&view.world(), assignment).any(has_votes);
    if can_be_promoted || legs.iter().any(|leg| matches!(leg, LegState::Unknown(_))) {
        return State::Degraded(describe(&legs));
    }
    State::Stopped(Stop::NoCopy(describe(&legs)))
}

/// The box whose copy was given up, and is still counted by a kernel that has no quorum.
fn left_out_and_counted<'a>(view: &View, assignment: &'a Assignment) -> Option<&'a BoxName> {
    let seen = || Replica::all(&view.world(), assignment).filter_map(|leg| leg.resource());
    let is_counted = |id: u8| seen().any(|it| it.lacks_quorum() && it.peers.contains_key(&id));
    assignment.left_out().find(|(_, id)| is_counted(*id)).map(|(on, _)| on)
}

fn describe(legs: &[LegState]) -> String {
    let words = legs.iter().filter_map(|leg| match leg {
        LegState::Bad(why) | LegState::Unknown(why) => Some(why.clone()),
        LegState::Syncing(name, done) => Some(format!("{name} syncing {}%", done / 100)),
        LegState::Good | LegState::Small => None,
    });
    let grows = legs.iter().any(|leg| matches!(leg, LegState::Small));
    words.chain(grows.then(|| "growth resumes afterwards".to_owned())).collect::<Vec<_>>().join("; ")
}

/// What a box failed at, with what to do where the command's own words do not say it.
pub fn trouble_line(text: &str) -> String {
    let line = one_line(text);
    let open = line.contains("(-12)") || line.contains("held open");
    if open { format!("{line}; unmount it there, or stop the process that has it open") } else { line }
}
