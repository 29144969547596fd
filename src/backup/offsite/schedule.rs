//! `holdfast offsite run`: which volumes this box backs up now, and the snapshot of each run.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    child::STALLED,
    claim::{self, Claim, now_s},
    restic::{Site, work_dir},
    settings::{Settings, plan_for},
    setup::secrets_of,
    standby,
    store::{Extras, Job},
};
use crate::{
    backup::send::Source,
    client::{Tree, Volume, wait::Snapshot},
    console::warn,
    core::model::{
        backup::{Destination, Plan, Repository, State, snapshot_name},
        values::names::VolumeName,
    },
    failure::{Failure, Outcome, fail},
    tree::document::{self, Status},
};

/// Another box retries a failed run after so long, and the same box after twice that.
const RETRY_S: u64 = 600;
/// The leader gives a snapshot up sooner, unless it is queued.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(600);

struct Run<'a> {
    tree: Tree<'a>,
    me: String,
    /// The volumes were named, so they are due.
    is_manual: bool,
    extras: Extras,
    /// Read when needed, and again after each backup.
    status: Option<Status>,
    settings: Option<Settings>,
    /// The errors in a row of each destination that has timed out.
    stalls: BTreeMap<String, Vec<String>>,
}

/// Continues after a volume's failure, and fails at the end.
pub(crate) fn run(tree: Tree<'_>, named: &[String], extras: Extras) -> Outcome {
    if named.is_empty() && (extras.full || extras.check) {
        return Err(Failure::used_wrongly("--full and --check need a volume"));
    }
    let lock = File::create(work_dir()?.join("offsite.lock"))?;
    if lock.try_lock().is_err() {
        warn("waiting for the backup that is running on this box");
        lock.lock()?;
    }
    let (all, me) = (tree.names("volumes")?, tree.me()?);
    if let Some(name) = named.iter().find(|name| !all.contains(name)) {
        return fail(format!(
            "there is no volume \"{}\": ls volumes lists them",
            VolumeName::new(name.as_str())?
        ));
    }
    let is_manual = !named.is_empty();
    let mut run = Run { tree, me, is_manual, extras, status: None, settings: None, stalls: BTreeMap::new() };
    let mut failed = Vec::new();
    for name in if is_manual { named } else { &all } {
        if let Err(failure) = run.consider(tree.volume(name.clone())) {
            warn(format_args!("{name}: {}", failure.text));
            failed.push(name.as_str());
        }
    }
    if failed.is_empty() { Ok(()) } else { fail(format!("the run failed for {}", failed.join(" "))) }
}

/// Why a snapshot would be refused for now. Asking anyway would make a user's `holdfast wait` fail.
fn obstacle(volume: &document::Volume) -> Option<String> {
    let is_settled = ["ready", "degraded", "moving"].contains(&volume.state.as_str())
        && volume.copies.iter().all(|it| it.resync.is_none());
    (!is_settled).then(|| format!("the volume is {}", volume.detail))
}

impl Run<'_> {
    fn consider(&mut self, volume: Volume<'_>) -> Outcome {
        if !volume.path("").exists() {
            return Ok(());
        }
        let (plan, is_manual) = (plan_for(&volume)?, self.is_manual);
        let skip = |why: String| if is_manual { fail(why) } else { Ok(()) };
        if plan.is_none() && (is_manual || volume.read(claim::FILE)? == "none") {
            return skip(format!(
                "it has no data yet, or no target in groups/{}/backup",
                volume.read("group")?
            ));
        }
        let mut claim = Claim::read(volume)?;
        let status = match &mut self.status {
            Some(status) => status,
            unread => unread.insert(self.tree.status()?),
        };
        let (state, me) = (&mut claim.state, &self.me);
        let is_up = |name: &str| status.boxes.iter().any(|it| it.name == name && it.reachable);
        let Some(seen) =
            status.volumes.iter().find(|it| it.name == claim.volume.name && status.leader.is_some())
        else {
            return skip("no box leads: see holdfast health".to_owned());
        };
        if state.running && state.by != *me && is_up(&state.by) {
            return skip(format!("{} is backing it up: see volumes/{}/backed-up", state.by, seen.name));
        }
        let Some(plan) = plan else {
            *state = State { serial: state.serial, ..State::default() };
            return claim.tidy().and_then(|()| claim.volume.write(claim::FILE, "none"));
        };
        let to = plan.to.as_ref().map(Repository::as_str);
        state.stored = state.stored.for_address(&claim.id, to);
        // Another address may lead to the same cluster, which tells what it has.
        let base = state.standby.base.take().filter(|_| plan.standby.is_some());
        state.standby = Destination { base, ..state.standby.for_address(&claim.id, plan.standby.as_deref()) };
        let is_due = |it: &Destination| is_manual || state.running || plan.is_due(it.at_s, now_s());
        let is_set_up = |to| {
            is_manual
                || secrets_of(claim.volume.tree, &seen.group).map_or(true, |it| it.missing(to).is_none())
        };
        let due = [
            is_due(&state.stored) && plan.to.as_ref().is_some_and(is_set_up),
            is_due(&state.standby) && plan.standby.is_some(),
        ];
        let able = seen.copies.iter().filter(|it| it.disk.as_deref() == Some("UpToDate") && is_up(&it.on));
        let able = Vec::from_iter(able.map(|it| &it.on));
        let obstacle = obstacle(seen).or_else(|| {
            (!able.contains(&me))
                .then(|| format!("{me} has no UpToDate copy: see volumes/{}/status", seen.name))
        });
        if let Some(why) = obstacle {
            let is_news = able.first() == Some(&me) && due.contains(&true) && state.postponed.is_none();
            // An interrupted run must not keep its claim, nor a snapshot that blocks the volume.
            if is_news || state.running && state.by == *me {
                (state.running, state.postponed) = (false, Some(why.clone()));
                claim.save().and_then(|()| tidy(&mut claim))?;
            }
            return skip(why);
        }
        let is_base_identical = !base_of(state).is_some_and(|base| claim.volume.copies_differ(base));
        if !due.contains(&true) || !is_manual && !is_turn(me, state, &plan, seen, &able, is_base_identical) {
            return Ok(());
        }
        self.status = None;
        self.claim_and_run(&mut claim, &plan, due)
    }

    /// `due`: whether the target and the standby are.
    fn claim_and_run(&mut self, claim: &mut Claim<'_>, plan: &Plan, due: [bool; 2]) -> Outcome {
        let state = &mut claim.state;
        if state.running {
            let which = if due[0] { &mut state.stored } else { &mut state.standby };
            which.error = Some(format!("the run on {} was interrupted", state.by));
        }
        (state.running, state.by, state.tried_s, state.postponed) = (true, self.me.clone(), now_s(), None);
        state.offered.take_if(|_| plan.standby.is_none());
        if !claim.try_save()? {
            return if self.is_manual { fail("another box has just begun to back it up") } else { Ok(()) };
        }
        let (tree, taken, mut errors) = (self.tree, self.snapshot(claim), Vec::new());
        let new = || taken.as_ref().or_else(|it| fail(it.text.clone()));
        // First, because it is quick, and the fresher of the two.
        if let Some(host) = plan.standby.as_ref().filter(|_| due[1]) {
            claim.state.standby.error = self.attempt(host, |_| {
                new().and_then(|(new, at_s)| standby::send(tree, claim, plan, host, new, *at_s))
            });
            errors.extend(claim.state.standby.error.clone());
        }
        if let Some(to) = plan.to.as_ref().filter(|_| due[0]) {
            claim.state.stored.error = self.attempt(to.as_str(), |run| {
                new().and_then(|(new, at_s)| run.store(claim, plan, to, new, *at_s))
            });
            errors.extend(claim.state.stored.error.clone());
        }
        drop(taken);
        errors.extend(tidy(claim).err().map(|it| it.text));
        (claim.state.running, claim.state.tried_s) = (false, now_s());
        errors.extend(claim.save().err().map(|it| it.text));
        errors.dedup();
        if errors.is_empty() { Ok(()) } else { fail(errors.join("; ")) }
    }

    /// Returns the error. After two timeouts in a row, the other volumes do not wait for that destination.
    fn attempt(&mut self, address: &str, work: impl FnOnce(&mut Self) -> Outcome) -> Option<String> {
        let mut stalls = self.stalls.remove(address).unwrap_or_default();
        let error = stalls
            .get(1)
            .cloned()
            .or_else(|| Some(format!("on {}, {}", self.me.clone(), work(self).err()?.text)))?;
        if error.contains(STALLED) {
            stalls.push(error.clone());
            self.stalls.insert(address.to_owned(), stalls);
        }
        Some(error)
    }

    /// A new snapshot and its time.
    fn snapshot(&self, claim: &mut Claim<'_>) -> Result<(Source, u64), Failure> {
        tidy(claim)?;
        let volume = &claim.volume;
        while volume.path("snapshots").join(snapshot_name(now_s())).exists() {
            sleep(Duration::from_millis(250));
        }
        let at_s = now_s();
        let word = format!("{}@{}", volume.name, snapshot_name(at_s));
        volume.ask_once(fs::create_dir(volume.path("snapshots").join(snapshot_name(at_s))))?;
        Snapshot::find(volume.tree, &word)
            .map_or(Ok(()), |it| it?.wait(Some(Instant::now() + SNAPSHOT_WITHIN)))?;
        let source = Source::open(self.tree, &word)?;
        if !source.named.id.starts_with(&claim.id) {
            return fail("the volume was renamed");
        }
        Ok((source, at_s))
    }

    fn store(
        &mut self,
        claim: &mut Claim<'_>,
        plan: &Plan,
        to: &Repository,
        new: &Source,
        at_s: u64,
    ) -> Outcome {
        let (tree, name, group) = (self.tree, &claim.volume.name, claim.volume.read("group")?);
        let mut site = Site::new(to.clone(), secrets_of(tree, &group)?, plan.timeout_s)
            .map_err(|it| it.advise(&format!("run holdfast offsite setup {group}")))?;
        site.limit = plan.limit;
        let fresh = self.settings.take().filter(|it| it.suit(name, &claim.id, to));
        let settings = self.settings.insert(fresh.map_or_else(|| Settings::read(tree), Ok)?);
        let base = claim
            .state
            .stored
            .base
            .as_ref()
            .and_then(|base| Source::open(self.tree, &format!("{name}@{base}")).ok());
        Job { site: &site, plan, extras: self.extras, new, at_s, base, settings }.run(claim)
    }
}

/// The snapshot that the next run builds on.
fn base_of(state: &State) -> Option<&String> {
    state.standby.base.as_ref().or(state.stored.base.as_ref())
}

/// Whether the timer of box `me` starts a run that is due. `able` are the boxes that could. If the copies of the base
/// are not identical, only the box of the last run has what was sent.
fn is_turn(
    me: &String,
    state: &State,
    plan: &Plan,
    volume: &document::Volume,
    able: &[&String],
    is_base_identical: bool,
) -> bool {
    let waited_s = now_s().abs_diff(state.tried_s);
    if !state.running && (state.stored.error.is_some() || state.standby.error.is_some()) {
        return waited_s >= plan.every_s.min(RETRY_S) * (1 + u64::from(state.by == *me));
    }
    let holders =
        volume.snapshots.iter().filter(|it| Some(&it.name) == base_of(state)).flat_map(|it| &it.boxes);
    let holders =
        Vec::from_iter(holders.filter(|on| able.contains(on) && (is_base_identical || **on == state.by)));
    holders.is_empty() || holders.contains(&me) || waited_s > plan.stale_after_s()
}

/// A thick pool keeps no base: its snapshots slow writes down, and track no changes.
fn tidy(claim: &mut Claim<'_>) -> Outcome {
    if claim.volume.is_thin().is_ok_and(|is_thin| !is_thin) {
        (claim.state.stored.base, claim.state.standby.base, claim.state.offered) = (None, None, None);
    }
    claim.tidy()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_whose_copies_differ_is_of_use_only_where_it_was_sent_from() -> Outcome {
        let (plan, boxes) = (Plan::parse("to=/backup")?, ["sent".to_owned(), "other".to_owned()]);
        let base = document::Snapshot { name: "base".into(), boxes: boxes.to_vec(), ..Default::default() };
        let volume = document::Volume { snapshots: vec![base], ..Default::default() };
        let stored = Destination { base: Some("base".into()), ..Destination::default() };
        let state = State { by: "sent".into(), tried_s: now_s() - 86_400, stored, ..State::default() };

        let able = boxes.each_ref();
        let turns = |is_identical| able.map(|me| is_turn(me, &state, &plan, &volume, &able, is_identical));
        assert_eq!([turns(true), turns(false)], [[true, true], [true, false]]);
        Ok(())
    }

    #[test]
    fn the_box_with_the_base_goes_first_unless_it_has_failed_or_never_starts() -> Outcome {
        let (plan, boxes) = (Plan::parse("to=/backup")?, ["has".to_owned(), "lacks".to_owned()]);
        let base =
            document::Snapshot { name: "base".into(), boxes: vec!["has".into()], ..Default::default() };
        let volume = document::Volume { snapshots: vec![base], ..Default::default() };
        for (waited_s, error, turns) in [
            (86_400, None, [true, false]),
            (2 * 86_400, None, [true, true]),
            (0, Some("full"), [false, false]),
            (RETRY_S, Some("full"), [false, true]),
            (2 * RETRY_S, Some("full"), [true, true]),
        ] {
            let stored = Destination {
                base: Some("base".into()),
                error: error.map(String::from),
                ..Destination::default()
            };
            let state = State { by: "has".into(), tried_s: now_s() - waited_s, stored, ..State::default() };
            let able = boxes.each_ref();
            assert_eq!(
                able.map(|me| is_turn(me, &state, &plan, &volume, &able, true)),
                turns,
                "{waited_s} {error:?}"
            );
        }
        Ok(())
    }
}
