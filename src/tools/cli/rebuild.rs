//! `holdfast rebuild`: founds the cluster anew from what this box still has, with every store gone. Data is
//! not touched: the only thing that is written is this box's own store, beside what is left of the old one.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_core::{
    node::Facts,
    rebuild::{Found, Seen, rebuild},
};
use holdfast_daemon::{
    host::{Host, RealHost},
    own_store::{self, Identity, Local, LocalError},
};
use holdfast_edge::{drbd::Drbd, peer, random, run::Programs};
use holdfast_model::{
    intent::{Assignment, Change, Cluster, FencedBy, Intent, Member, Record, Stamp},
    report::{Known, Source},
    storage::lv,
    values::names::{BoxName, ClusterName},
};

use super::{Failure, Global, Outcome, fail, network, say, start};

/// Prints what is found; with --yes makes a cluster of it.
pub(super) fn run(args: &Global, name: &str, yes: bool) -> Outcome {
    network::check_root()?;
    match own_store::check_new(args.state_dir()) {
        Ok(()) | Err(LocalError::Lost { .. }) => {}
        Err(member @ LocalError::Member(_)) => {
            return fail(format!(
                "{member}, and its store is intact: rebuild is only for the loss of all boxes' stores; \
                 start the daemon, or run holdfast join"
            ));
        }
        Err(other) => return Err(other.into()),
    }
    let me = network::first_box_name()?;
    let seen = look(&me)?;
    let found = rebuild(&seen, true).or_else(fail)?;
    let Some(address) = found.address(&me) else {
        return fail("no .res file written by holdfast names this box");
    };
    show(&seen, &found);
    if !yes {
        say("nothing was changed. If this list is correct: holdfast rebuild --yes");
        return Ok(());
    }
    let name = ClusterName::new(name)?;
    let identity = Identity::new(me.clone(), &peer::Identity::generate()?);
    let mut cluster = Cluster::new(
        random::key()?.chars().take(16).collect(),
        name.into(),
        random::key()?,
        random::key()?,
        me.clone(),
    );
    let mut intent = Intent::from_records(found.records);
    // The files do not tell `external` from `none`, and health asks for a choice.
    if intent.members.len() == 2 && !intent.assignments.values().any(Assignment::is_guarded) {
        cluster.fencing = FencedBy::None;
    }
    let second = intent.members.get(&me).and_then(|known| known.second);
    let member =
        Member { second, uses: found.uses, ..Member::new(me, identity.first.public_key.clone(), address) };
    // A stamp of its own: the first leadership takes this copy over, since the store on the meta resource
    // begins empty.
    let stamp = Stamp { epoch: 1, revision: 1 };
    let own = [Record::Stamp(stamp), Record::Cluster(cluster.clone()), Record::Member(member)];
    own.into_iter().for_each(|record| intent.apply(&[Change::Put(record)]));
    for aside in own_store::put_aside(args.state_dir())? {
        say(format_args!("what was left of this box's store was moved to {}", aside.display()));
    }
    let others: Vec<&str> =
        intent.members.keys().filter(|n| **n != identity.name).map(BoxName::as_str).collect();
    let others = others.join(" ");
    let local = Local { rebuilt: Some(cluster.id), ..Local::new(identity, intent.clone()) };
    own_store::create(args.state_dir(), &local)?;
    say(format_args!("cluster {} is rebuilt, with new keys; volume data is unchanged", cluster.name));
    if !others.is_empty() {
        say(format_args!(
            "see that DRBD runs on the other boxes ({others}); run drbdadm up all on each box where it \
             does not"
        ));
    }
    start(args, "start it with:              systemctl enable --now holdfast")?;
    if !others.is_empty() {
        say("then cat /cluster/token here, and on each other box: holdfast join TOKEN --rebuild");
    }
    Ok(())
}

/// What this box sees of itself; all of it, or why not.
pub(super) fn look(me: &BoxName) -> Result<Seen, Failure> {
    let version = network::check_drbd()?;
    let programs = Arc::new(Programs::resolve()?);
    let host = RealHost::new(Arc::clone(&programs));
    let unknown = |what: &str, why: &str| Failure::new(format!("this box's {what} cannot be read: {why}"));
    let Facts::Vgs(vgs, _) = host.observe(Source::Vgs) else {
        return Err(unknown("volume groups", "unexpected response"));
    };
    let vgs = match vgs {
        Known::Known(vgs) => vgs,
        Known::Unknown(why) => return Err(unknown("volume groups", &why)),
    };
    let Facts::Disks(disks) = host.observe(Source::Disks) else {
        return Err(unknown("disks", "unexpected response"));
    };
    let disks = match disks {
        Known::Known(disks) => disks,
        Known::Unknown(why) => return Err(unknown("disks", &why)),
    };
    let drbd = Drbd::new(programs);
    let files = match drbd.files() {
        Ok(files) => files,
        Err(error) => return Err(unknown(".res files", &error.to_string())),
    };
    let kernel = drbd.running(files.keys()).map_err(|error| unknown("DRBD resources", &error.text))?;
    Ok(Seen { me: me.clone(), drbd: version, files, vgs, disks, kernel })
}

fn show(seen: &Seen, found: &Found) {
    let intent = Intent::from_records(found.records.iter().cloned());
    let boxes: BTreeMap<_, _> = intent.members.values().map(|m| (&m.name, m.address)).collect();
    say(format_args!("found on {}, from its .res files and LVs:", seen.me));
    for (name, address) in boxes {
        say(format_args!("  box     {name} at {address}"));
    }
    for (pool, backing) in &found.uses {
        say(format_args!("  pool    {pool} in {backing}"));
    }
    for a in intent.assignments.values() {
        say(format_args!("  {}", line(a)));
    }
    for note in &found.notes {
        say(format_args!("note: {note}"));
    }
    say("not known from these files: the cluster's name and token, groups, placement rules, renames, \
         volumes without a size, and volumes without a copy or tie-breaker on this box (other boxes add \
         theirs when they join)");
}

fn line(a: &Assignment) -> String {
    let legs = a.legs.iter().map(|(name, leg)| match &leg.pool {
        Some(pool) => format!("{name} (in {})", lv::vg_name(pool)),
        None => format!("{name} (votes)"),
    });
    let what = if a.is_meta() { "store  " } else { "volume " };
    let legs: Vec<String> = legs.collect();
    format!("{what} {} {}, minor {}, on {}", a.resource, a.size, a.minor, legs.join(", "))
}
