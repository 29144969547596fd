//! `holdfast init`: decides what the new cluster is and writes it into this box's own store. The daemon
//! builds it.

use holdfast_core::leader::assign::found_meta;
use holdfast_daemon::own_store::{self, Identity, Local};
use holdfast_edge::{peer, random};
use holdfast_model::{
    intent::{Cluster, DiskWish, Group, Intent, Member, Pool, PoolKind, Record},
    storage::{backing::STORE_POOL, claim_policy::Policy},
    values::names::{ClusterName, GroupName, PoolName},
};

use super::{Global, Outcome, network, say, start, storage::Survey};

/// Founds a cluster with this box as its only member so far.
pub(super) fn run(
    args: &Global,
    disk: Option<&str>,
    storage: Option<&str>,
    thin: bool,
    cluster_name: &str,
    address: Option<&str>,
) -> Outcome {
    network::check_root()?;
    own_store::check_new(args.state_dir())?;
    let name = network::new_box_name()?;
    // What was given is looked at first; that it is needed at all is said after the disk was chosen.
    let given = address.map(|given| network::address(Some(given))).transpose()?;
    let survey = Survey::take()?;
    let disk = disk.map(|given| survey.disk(given)).transpose()?;
    let backing = storage.map(|given| survey.backing(given, false)).transpose()?;
    let kind = if thin { PoolKind::Thin } else { PoolKind::Lvm };
    let (kind, claim, place) = match (&disk, &backing) {
        (Some((_, disk)), _) => (kind, Policy::BLANK, format!("first disk {}", disk.device)),
        (None, Some(backing)) => (kind.within(backing.form), Policy::None, format!("pool main in {backing}")),
        (None, None) => return Err(survey.list()),
    };
    let address = given.map_or_else(|| network::address(None), Ok)?;
    let pool = PoolName::new(STORE_POOL)?;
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
    let uses = backing.into_iter().map(|backing| (pool.clone(), backing)).collect();
    let disk =
        disk.map(|(slot, disk)| Record::Disk(DiskWish::of(name.clone(), slot, &disk, Some(pool.clone()))));
    let records = [
        Record::Cluster(cluster.clone()),
        Record::Member(Member {
            uses,
            ..Member::new(name.clone(), identity.first.public_key.clone(), address)
        }),
        Record::Pool(Pool { kind, claim, ..Pool::new(pool.clone()) }),
        Record::Group(Group::new(GroupName::new("default")?, 2, pool.clone())),
        Record::Assignment(found_meta(&name, &pool, secret)),
    ];
    let intent = Intent::from_records(records.into_iter().chain(disk));
    let local = Local { founding: true, ..Local::new(identity, intent) };
    own_store::create(args.state_dir(), &local)?;
    say(format_args!("cluster {} is founded: {name} at {address}, {place}", cluster.name));
    start(args, "start it with:            systemctl enable --now holdfast")?;
    if storage.is_some() {
        say(
            "then, for each other box: cat /cluster/token here, and on that box: holdfast join TOKEN --use STORAGE",
        );
        return Ok(());
    }
    say("other blank disks, here and on boxes that join, are added to pool main automatically; to disable \
         this:");
    say("                          echo none > /cluster/pools/main/claim");
    say("then, for each other box: cat /cluster/token here, and on that box: holdfast join TOKEN");
    Ok(())
}
