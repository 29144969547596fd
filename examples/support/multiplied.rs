//! A large cluster without the time to simulate it: the records and reports of one volume, multiplied.

use std::collections::BTreeMap;

use holdfast_model::{
    drbd::{
        Resource,
        numbers::Numbers,
        res_file::{self, ConfFile},
    },
    intent::{Assignment, Intent, Volume},
    report::{Known, Lv, Report},
    values::{
        names::{BoxName, VolumeId, VolumeName},
        size::Size,
    },
};
use holdfast_sim::{Session, script, version};

pub fn known<T>(fact: &mut Known<T>) -> &mut T {
    let Known::Known(fact) = fact else { panic!("the model sees everything") };
    fact
}

/// A cluster at rest with so many volumes.
pub fn cluster(volumes: usize) -> (Intent, BTreeMap<BoxName, Report>) {
    let mut session = Session::new();
    let text = "> cluster 3 9 4G 1\n> mkdir volumes/v0\n> write volumes/v0/spec size=64M place=box1,box2\n> quiet\n> run 10s\n";
    script::commands(text)
        .expect("a script")
        .iter()
        .for_each(|command| assert!(session.command(command).is_empty()));
    let view = session.world.view(0).expect("box1 runs");
    let (first, mut intent) = (&view.intent.volumes["v0"], Intent::clone(&view.intent));
    let mut reports: BTreeMap<_, _> =
        view.reports.iter().map(|(name, r)| (name.clone(), Report::clone(r))).collect();
    for nr in 1..volumes {
        let (name, Numbers { minor, port }) = (format!("v{nr}"), Numbers::at(nr).expect("numbers"));
        let id = VolumeId::parse(&format!("{:016x}", (nr as u64).reverse_bits())).expect("an id");
        let a = Assignment {
            id: id.clone(),
            resource: name.clone(),
            minor,
            port,
            ..intent.assignments[&first.id].clone()
        };
        let file = ConfFile::of(&res_file::render(&a, &intent.members, version(9)), true);
        for (_, report) in reports.iter_mut().filter(|(on, _)| a.legs.contains_key(*on)) {
            let mut resource = Resource { name: name.clone(), ..known(&mut report.drbd)["v0"].clone() };
            resource.devices.values_mut().for_each(|device| device.minor = minor);
            known(&mut report.drbd).insert(name.clone(), resource);
            known(&mut report.conf).insert(name.clone(), file);
            for vg in known(&mut report.vgs).values_mut() {
                let lv = vg.lvs.iter().take(2).find(|lv| lv.id == first.id).cloned();
                vg.lvs.extend(lv.map(|lv| Lv { name: format!("{name}.0"), id: id.clone(), ..lv }));
                vg.size = Size(vg.size.bytes() + a.size.bytes());
            }
        }
        let name = VolumeName::new(name).expect("a name");
        intent.volumes.insert(name.clone(), Volume { name, id: id.clone(), ..first.clone() });
        intent.assignments.insert(id, a);
    }
    (intent, reports)
}
