//! What tests of decisions begin with: boxes that know each other, and the meta resource on some of them.

use std::collections::BTreeMap;

use holdfast_core::leader::assign::found_meta;
use holdfast_model::{
    drbd::{Device, DiskState, DrbdVersion, Resource},
    intent::{Assignment, Cluster, Intent, Leg, Member, Record, Stamp},
    values::names::{BoxName, PoolName},
};

pub const NINE: DrbdVersion = DrbdVersion { major: 9, minor: 2, patch: 19 };
pub const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 11 };

pub fn on(name: &str) -> BoxName {
    BoxName::new(name).unwrap()
}

/// `boxN`
pub fn nth(n: usize) -> BoxName {
    on(&format!("box{n}"))
}

pub fn pool(name: &str) -> PoolName {
    PoolName::new(name).unwrap()
}

/// Box1 to boxN, of which box1 led last, and their meta resource.
pub fn cluster(boxes: usize, meta: Assignment) -> Intent {
    let (id, name, key) = ("00112233445566ff".to_owned(), "lab".to_owned(), "0".repeat(64));
    let mut records = vec![
        Record::Stamp(Stamp { epoch: 2, revision: 17 }),
        Record::Cluster(Cluster::new(id, name, key.clone(), key, nth(1))),
        Record::Assignment(meta),
    ];
    records.extend((1..=boxes).map(|n| Record::Member(member(n))));
    Intent::from_records(records)
}

/// 10.0.0.N
pub fn member(n: usize) -> Member {
    Member::new(nth(n), n.to_string().repeat(64), format!("10.0.0.{n}").parse().unwrap())
}

/// The meta resource, in use for long: with a replica on the first boxes, and a leg without one on the
/// others.
pub fn meta(replicas: &[BoxName], others: &[BoxName]) -> Assignment {
    let mut meta = found_meta(&nth(1), &pool("main"), "0".repeat(32));
    let with = replicas.iter().map(|name| (name, Some(pool("main"))));
    let legs = (0..).zip(with.chain(others.iter().map(|name| (name, None))));
    meta.legs = legs.map(|(node_id, (name, pool))| (name.clone(), Leg::new(node_id, pool, 1))).collect();
    meta.born = true;
    meta
}

/// A resource that is up, with one device, by its name: as a kernel shows it, without peers.
pub fn up(a: &Assignment, disk: DiskState) -> Resource {
    let device = Device { minor: a.minor, disk, size_kib: a.size.bytes() / 1024, ..Device::default() };
    Resource {
        name: a.resource.clone(),
        suspended: "no".to_owned(),
        devices: BTreeMap::from([(0, device)]),
        ..Resource::default()
    }
}
