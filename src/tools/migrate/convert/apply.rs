//! This box's part of a [`Plan`]. No step reads what it replaces, so all are simply repeated after an interruption.

use std::path::Path;

use holdfast_daemon::{
    host::Host,
    own_store::{self, Ledger, Local},
};
use holdfast_edge::{
    drbd::Drbd,
    store::{
        db::Store,
        types::{Op, Records},
        write_export,
    },
};
use holdfast_model::{
    drbd::res_file,
    step::Step,
    values::{names::BoxName, size::Size},
};

use super::{
    lost::Losses,
    metadata::{self, NINE},
    plan::{Job, Plan},
    survey::{self, about},
};
use crate::{
    console::say,
    failure::{Outcome, fail},
};

/// Extends the LVs and replaces their metadata. A `lost` LV is removed or keeps 8.4's, which DRBD 9 refuses to attach.
pub(super) fn copies(plan: &Plan, me: &BoxName, lost: &[String], host: &dyn Host, drbd: &Drbd) -> Outcome {
    // Without the files, `drbdadm up` cannot use a copy either.
    drbd.files()?.keys().try_for_each(|resource| drbd.remove_conf(resource))?;
    repair_pools(plan, me, lost, host)?;

    for Job { copy, lv_size, peers, .. } in
        plan.jobs.iter().filter(|job| &job.on == me && !lost.contains(&job.copy.path()))
    {
        survey::activate(host, &copy.lv)?;
        // This also checks the tags of an LV that is large enough.
        host.apply(&Step::GrowLv { lv: copy.lv.clone(), size: *lv_size, headroom: Size(0) })?;
        let path = copy.path();
        metadata::open(path.as_ref(), true)
            .and_then(|file| copy.metadata.write_9(&file, *lv_size, *peers))
            .map_err(about(path.as_ref()))?;
        say(format_args!("{path} is converted"));
    }
    Ok(())
}

/// Takes the steps that [`Losses`] asks for. It looks at least once, which also tells the host where shared pools are.
fn repair_pools(plan: &Plan, me: &BoxName, lost: &[String], host: &dyn Host) -> Outcome {
    let mut last = None;
    loop {
        let pools = survey::pools(host)?;
        let losses = Losses { plan, me, named: lost, pools: &pools };
        losses.check().or_else(fail)?;
        let Some(step) = losses.next_step() else { return Ok(()) };
        if last.as_ref() == Some(&step) {
            return fail(format!("this step had no effect: {step}"));
        }

        say(&step);
        host.apply(&step)?;
        last = Some(step);
    }
}

/// Replaces the cached records, and drops the votes and all other evidence of stale copies: none is stale.
pub(super) fn records(
    plan: &Plan,
    old: Local,
    store: &mut Store,
    stored: Records,
    state_dir: &Path,
) -> Outcome {
    let ledger = Ledger::new(&Local { saved: old.saved.saturating_add(1), ..old });
    let whole = ledger.whole(&plan.intent);
    let stale = stored.into_keys().filter(|key| !whole.contains_key(key)).map(Op::Delete);
    let new = whole.iter().map(|(key, value)| Op::Put(key.clone(), value.clone()));
    store.commit(&Vec::from_iter(stale.chain(new)))?;
    write_export(&own_store::store_dir(state_dir), &whole)?;
    Ok(write_export(&own_store::identity_dir(state_dir), &ledger.who(&plan.intent))?)
}

/// These keep the daemon from starting on DRBD 8.4. It adds the box's own settings before it uses them.
pub(super) fn res_files(plan: &Plan, me: &BoxName, drbd: &Drbd) -> Outcome {
    for a in plan.intent.assignments.values().filter(|a| a.legs.contains_key(me)) {
        drbd.write_conf(&a.resource, &res_file::render(a, &plan.intent.members, NINE))?;
    }
    Ok(())
}
