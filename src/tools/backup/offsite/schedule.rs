//! `holdfast offsite run`: goes through the volumes, and backs up those whose [turn](crate::backup::decide::turn) it is.

use std::{collections::BTreeMap, fs::File};

use holdfast_model::{
    backup::{Destination, Plan, Repository, State},
    values::names::VolumeName,
};
use holdfast_tree::inventory::Inventory;

use super::{
    options::Extras,
    restic::Site,
    settings::Settings,
    snapshot::{self, Set},
    store::Job,
    targets::secrets_of,
};
use crate::{
    backup::{
        child::work_dir,
        claim::{self, Claim, now_s},
        decide::turn::{Due, Facts, Turn, base_of, pending},
        send::Source,
        standby,
    },
    client::{Tree, Volume},
    console::warn,
    failure::{Failure, Kind, Outcome, fail},
};

/// After so many timeouts in a row, the other volumes do not wait for that destination.
const STALLS_MAX: usize = 2;

struct Run<'a> {
    tree: Tree<'a>,
    me: String,
    /// Seconds since 1970.
    begun_s: u64,
    /// The volume was named, so it is due.
    is_manual: bool,
    extras: Extras,
    /// Read when needed, and again after each backup.
    status: Option<Inventory>,
    settings: Option<Settings>,
    /// The errors in a row of each destination that has timed out.
    stalls: BTreeMap<String, Vec<Failure>>,
    /// The volumes that have got a snapshot with their set.
    partners: Vec<String>,
}

/// One volume's run.
struct Work {
    plan: Plan,
    due: Due,
    set: Set,
    /// The time of the set's snapshot, if that was taken already.
    pending_s: Option<u64>,
}

/// Continues after a volume's failure, and fails at the end.
pub(crate) fn run(tree: Tree<'_>, named: &[String], extras: Extras) -> Outcome {
    if named.is_empty() && extras != Extras::default() {
        return Err(Failure::used_wrongly("--full and --check need a volume, and so do --expire and --init"));
    }
    let lock = File::create(work_dir()?.join("offsite.lock"))?;
    if lock.try_lock().is_err() {
        warn("waiting for the backup that is running on this box");
        lock.lock()?;
    }
    let all = tree.names("volumes")?;
    if let Some(name) = named.iter().find(|name| !all.contains(name)) {
        return fail(format!(
            "there is no volume \"{}\": ls volumes lists them",
            VolumeName::new(name.as_str())?
        ));
    }

    let mut run = Run {
        tree,
        me: tree.me()?,
        begun_s: now_s(),
        is_manual: !named.is_empty(),
        extras,
        status: None,
        settings: None,
        stalls: BTreeMap::new(),
        partners: Vec::new(),
    };
    let mut failed = run.consider_all(if run.is_manual { named } else { &all });
    if run.is_manual {
        (run.is_manual, run.extras) = (false, Extras::default());
        let partners =
            Vec::from_iter(all.into_iter().filter(|it| run.partners.contains(it) && !named.contains(it)));
        failed.extend(run.consider_all(&partners));
    }
    if failed.is_empty() { Ok(()) } else { fail(format!("the run failed for {}", failed.join(" "))) }
}

impl Run<'_> {
    /// Returns those that have failed.
    fn consider_all(&mut self, names: &[String]) -> Vec<String> {
        let fails = |name: &&String| {
            self.consider(self.tree.volume(*name))
                .inspect_err(|it| warn(format_args!("{name}: {}", it.text)))
                .is_err()
        };
        names.iter().filter(fails).cloned().collect()
    }

    fn consider(&mut self, volume: Volume<'_>) -> Outcome {
        let is_manual = self.is_manual;
        let skip = |why: String| if is_manual { fail(why) } else { Ok(()) };
        if !volume.exists()? {
            return Ok(());
        }
        let plan = volume.plan()?;
        if plan.is_none() && (is_manual || volume.read(claim::FILE)? == "none") {
            return skip(format!(
                "it has no data yet, or no target in groups/{}/backup",
                volume.read("group")?
            ));
        }

        let mut claim = Claim::read(volume)?;
        if let Some(plan) = &plan {
            claim.state = claim.state.for_plan(&claim.id, plan);
        }
        let status = match &mut self.status {
            Some(status) => status,
            unread => unread.insert(self.tree.status()?),
        };
        let Some(seen) = status.volumes.iter().find(|it| it.name.as_str() == claim.volume.name) else {
            return skip("it is too new: repeat the command".to_owned());
        };
        let lacks_secrets =
            |to| secrets_of(self.tree, seen.group.as_str()).is_ok_and(|it| it.missing(to).is_some());
        let facts = Facts {
            me: &self.me,
            now_s: now_s(),
            is_manual,
            status,
            volume: seen,
            plan: plan.as_ref(),
            state: &claim.state,
            is_set_up: !plan.as_ref().and_then(|it| it.to.as_ref()).is_some_and(lacks_secrets),
            is_base_identical: !base_of(&claim.state).is_some_and(|base| claim.volume.copies_differ(base)),
        };

        match (facts.turn(), plan.clone()) {
            (Turn::Idle, _) => Ok(()),
            (Turn::Skip(why), _) => skip(why),
            (Turn::Postpone(why), _) => {
                (claim.state.running, claim.state.postponed) = (false, Some(why.clone()));
                claim.save().and_then(|()| claim.tidy(None)).and_then(|()| skip(why))
            }
            (Turn::Run(due), Some(plan)) => {
                // An operator wants the present data.
                let is_fresh = |at_s: &u64| !is_manual || *at_s >= self.begun_s;
                let here = pending(seen, &claim.state, now_s())
                    .filter(|(it, _)| due.target && it.boxes.contains(self.me.as_str()));
                let pending_s = here.map(|(_, at_s)| at_s).filter(is_fresh);
                let set = Set::of(self.tree, status, seen, &plan, is_manual)?;
                self.status = None;
                self.claim_and_run(&mut claim, &Work { plan, due, set, pending_s })
            }
            (Turn::Reset | Turn::Run(_), _) => reset(&mut claim),
        }
    }

    fn claim_and_run(&mut self, claim: &mut Claim<'_>, work: &Work) -> Outcome {
        let state = &mut claim.state;
        if state.running {
            let which = if work.due.target { &mut state.stored } else { &mut state.standby };
            which.error = Some(format!("the run on {} was interrupted", state.by));
        }
        (state.running, state.by, state.tried_s, state.postponed) = (true, self.me.clone(), now_s(), None);
        state.offered.take_if(|_| work.plan.standby.is_none());
        if !claim.try_save()? {
            return if self.is_manual { fail("another box has just begun to back it up") } else { Ok(()) };
        }

        let taken = self.snapshot(claim, work);
        let mut errors = self.serve(claim, work, &taken);
        let at_s = taken.map(|(_, at_s)| at_s).ok().filter(|_| !work.set.ids.is_empty());

        // The set's next snapshot stays. So does this one for a retry, if there is a base. A thick pool
        // has none, nor is there one after a discarded backup, which must not share its time with a good one.
        let Destination { error, base, .. } = &claim.state.stored;
        let is_retried = work.due.target && error.is_some() && base.is_some();
        errors.extend(claim.tidy(at_s.map(|it| it + u64::from(!is_retried))).err().map(|it| it.text));
        (claim.state.running, claim.state.tried_s) = (false, now_s());
        errors.extend(claim.save().err().map(|it| it.text));
        errors.dedup();
        if errors.is_empty() { Ok(()) } else { fail(errors.join("; ")) }
    }

    /// With its time.
    fn snapshot(&mut self, claim: &mut Claim<'_>, work: &Work) -> Result<(Source, u64), Failure> {
        claim.tidy(work.pending_s)?;
        if let Some(at_s) = work.pending_s {
            return Ok((snapshot::open(claim, at_s)?, at_s));
        }

        let partners = if work.due.target { work.set.partners.as_slice() } else { &[] };
        self.partners.extend_from_slice(partners);
        let at_s = snapshot::take(&claim.volume, partners)?;
        Ok((snapshot::open(claim, at_s)?, at_s))
    }

    /// Brings the snapshot to each destination that is due. Records the errors, and returns them.
    fn serve(
        &mut self,
        claim: &mut Claim<'_>,
        work: &Work,
        taken: &Result<(Source, u64), Failure>,
    ) -> Vec<String> {
        let (tree, plan, mut errors) = (self.tree, &work.plan, Vec::new());
        let new = || taken.as_ref().map_err(Failure::clone);

        // First, because it is quick, and the fresher of the two.
        let is_newer = work.pending_s.is_none_or(|at_s| Some(at_s) > claim.state.standby.at_s);
        if let Some(host) = plan.standby.as_ref().filter(|_| work.due.standby && is_newer) {
            claim.state.standby.error = self.attempt(host, |_| {
                new().and_then(|(new, at_s)| standby::send::send(tree, claim, plan, host, new, *at_s))
            });
            errors.extend(claim.state.standby.error.clone());
        }

        if let Some(to) = plan.to.as_ref().filter(|_| work.due.target) {
            claim.state.stored.error = self.attempt(to.as_str(), |run| {
                new().and_then(|(new, at_s)| run.store(claim, work, to, new, *at_s))
            });
            let damage = || claim.state.stored.damage.as_ref().map(|it| it.explain(&claim.volume.name));
            errors.extend(claim.state.stored.error.clone().or_else(damage));
        }
        errors
    }

    /// Returns the error.
    fn attempt(&mut self, address: &str, work: impl FnOnce(&mut Self) -> Outcome) -> Option<String> {
        let mut stalls = self.stalls.remove(address).unwrap_or_default();
        let failure = stalls.get(STALLS_MAX - 1).cloned().or_else(|| work(self).err())?;
        let text = format!("on {}, {}", self.me, failure.text);
        if failure.kind == Kind::Stalled {
            stalls.push(failure);
            self.stalls.insert(address.to_owned(), stalls);
        }
        Some(text)
    }

    fn store(
        &mut self,
        claim: &mut Claim<'_>,
        work: &Work,
        to: &Repository,
        new: &Source,
        at_s: u64,
    ) -> Outcome {
        let (tree, name, group) = (self.tree, &claim.volume.name, claim.volume.read("group")?);
        let plan = &work.plan;
        // Otherwise this backup would name one group, and be kept by another's rule.
        if tree.plan(&group)?.is_none_or(|now| (&now.to, &now.keep) != (&plan.to, &plan.keep)) {
            return fail("its group or plan was changed during the run");
        }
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
            .and_then(|base| Source::open(tree, &format!("{name}@{base}")).ok());
        let (group, set) = (tree.read(format!("groups/{group}/id"))?, work.set.ids.clone());
        Job { site: &site, plan, extras: self.extras, new, at_s, base, settings, group, set }.run(claim)
    }
}

/// For a volume without a plan. Damage is remembered, in case it gets the same target again.
fn reset(claim: &mut Claim<'_>) -> Outcome {
    let Destination { of, damage, read_s, .. } = claim.state.stored.clone();
    let stored = Destination { of, damage, read_s, ..Destination::default() };
    let rest = State { serial: claim.state.serial, stored, ..State::default() };
    let is_changed = claim.state != rest;

    claim.state = rest;
    claim.tidy(None)?;
    match claim.state.stored.damage {
        None => claim.volume.write(claim::FILE, "none"),
        Some(_) if is_changed => claim.save(),
        Some(_) => Ok(()),
    }
}
