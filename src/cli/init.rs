//! `holdfast init`: decides what the new cluster is and writes it into this box's own store. The daemon
//! builds it.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use super::{Failure, Global, Outcome, fail, network, say, start};
use crate::{
    core::{
        leader::assign::found_meta,
        model::{
            intent::{Cluster, DiskWish, Group, Intent, Member, Pool, Record},
            report::{Known, Source},
            storage::{
                claim_policy::Policy,
                disk::{Disk, Standing},
            },
            values::names::{ClusterName, DiskName, GroupName, PoolName},
        },
        node::Facts,
    },
    edge::{peer, run::Programs},
    host::{Host, RealHost},
    own_store::{self, Identity, Local},
    random,
};

/// Founds a cluster with this box as its only member so far.
pub(super) fn run(args: &Global, disk: Option<&str>, cluster_name: &str, address: Option<&str>) -> Outcome {
    network::check_root()?;
    own_store::check_new(args.state_dir())?;
    let name = network::new_box_name()?;
    // What was given is looked at first; that it is needed at all is said after the disk was chosen.
    let given = address.map(|given| network::address(Some(given))).transpose()?;
    let host = RealHost::new(Arc::new(Programs::resolve()?));
    let Facts::Disks(seen) = host.observe(Source::Disks) else {
        return fail("this box's disks cannot be listed: unexpected response");
    };
    let disks = match seen {
        Known::Known(disks) => disks,
        Known::Unknown(why) => return fail(format!("this box's disks cannot be listed: {why}")),
    };
    let (disk_name, disk) = choose(&disks, disk)?;
    let address = given.map_or_else(|| network::address(None), Ok)?;
    let pool = PoolName::new("main")?;
    let keys = peer::Identity::generate()?;
    let identity = Identity::new(name.clone(), &keys);
    let id = random::key()?;
    let cluster = Cluster::new(
        id.chars().take(16).collect(),
        ClusterName::new(cluster_name)?.into(),
        random::key()?,
        random::key()?,
        name.clone(),
    );
    let secret = random::key()?.chars().take(32).collect();
    let intent = Intent::from_records([
        Record::Cluster(cluster.clone()),
        Record::Member(Member::new(name.clone(), identity.first.public_key.clone(), address)),
        Record::Pool(Pool { claim: Policy::BLANK, ..Pool::new(pool.clone()) }),
        Record::Group(Group::new(GroupName::new("default")?, 2, pool.clone())),
        Record::Disk(DiskWish::of(name.clone(), disk_name, &disk, Some(pool.clone()))),
        Record::Assignment(found_meta(&name, &pool, secret)),
    ]);
    let local = Local { founding: true, ..Local::new(identity, intent) };
    own_store::create(args.state_dir(), &local)?;
    say(format_args!("cluster {} is founded: {name} at {address}, first disk {}", cluster.name, disk.device));
    start(args, "start it with:            systemctl enable --now holdfast")?;
    say("other blank disks, here and on boxes that join, are added to pool main automatically; to disable \
         this:");
    say("                          echo none > /cluster/pools/main/claim");
    say("then, for each other box: cat /cluster/token here, and on that box: holdfast join TOKEN");
    Ok(())
}

/// The disk that was named, if it is blank; without a name, what could be named.
fn choose(disks: &BTreeMap<DiskName, Disk>, given: Option<&str>) -> Result<(DiskName, Disk), Failure> {
    let blank: Vec<_> =
        disks.values().filter(|d| d.standing == Standing::Blank).map(|d| d.device.as_str()).collect();
    let blank = if blank.is_empty() {
        "no disk of this box is blank".to_owned()
    } else {
        format!("blank disks: {}", blank.join(" "))
    };
    let Some(given) = given else {
        return Err(Failure::used_wrongly(format_args!(
            "say which disk to use for pool main with --disk DEVICE; {blank}"
        )));
    };
    let device = match Path::new(given).canonicalize() {
        Ok(path) => path.to_string_lossy().into_owned(),
        Err(error) => return fail(format!("{given:?}: {error}; {blank}")),
    };
    match disks.iter().find(|(_, disk)| disk.device == device) {
        None => fail(format!("{given:?} is not a whole disk of this box; {blank}")),
        Some((name, disk)) if disk.standing == Standing::Blank => Ok((name.clone(), disk.clone())),
        Some((_, disk)) => fail(format!("{given:?} is not blank: {}; {blank}", disk.standing)),
    }
}
