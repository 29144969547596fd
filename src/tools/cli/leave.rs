//! `holdfast leave`: a box that was removed from its cluster forgets it, and can join one anew. Its disks
//! keep what they have.

use std::sync::Arc;

use holdfast_daemon::own_store::{self, Local};
use holdfast_edge::{
    drbd::{self, Drbd},
    run::Programs,
};
use holdfast_model::drbd::DrbdVersion;

use super::{Global, Outcome, fail, network, say};

/// Takes all of holdfast's DRBD resources on this box down, removes their files and who this box is.
pub(super) fn run(args: &Global, yes: bool) -> Outcome {
    network::check_root()?;
    let Some(local) = own_store::whose(args.state_dir())? else {
        return fail("this box belongs to no cluster: there is nothing to leave");
    };
    let name = &local.identity.name;
    if !yes {
        check_not_needed(&local, drbd::module_version())?;
    }
    let drbd = Drbd::new(Arc::new(Programs::resolve()?));
    for resource in drbd.take_down_all().map_err(super::Failure::new)? {
        say(format_args!("{resource} is down and its .res file removed"));
    }
    if yes {
        for aside in own_store::put_aside(args.state_dir())? {
            say(format_args!(
                "its store (this box's keys and cluster records) was moved to {}",
                aside.display()
            ));
        }
    }
    own_store::forget(args.state_dir())?;
    say(format_args!("{name} belongs to no cluster now; the data in its pools is kept"));
    if local.intent.members.contains_key(name) {
        say(format_args!(
            "its cluster may still list it as a member: run rmdir /cluster/nodes/{name} on another box"
        ));
    }
    say("join again with: holdfast join TOKEN");
    Ok(())
}

/// The box that leads and is no stranger keeps all wishes, where no other can lead in its place. Where one
/// can, this box may have been taken out while it was away, and it knows nothing of that.
fn check_not_needed(local: &Local, drbd: Option<DrbdVersion>) -> Outcome {
    let (name, intent) = (&local.identity.name, &local.intent);
    let led = intent.cluster.as_ref().is_some_and(|c| &c.leader == name);
    let others_can = intent.meta().is_some_and(|meta| meta.elects(&intent.members, drbd));
    if led && !others_can && intent.members.contains_key(name) {
        return fail(format!(
            "{name} led its cluster most recently, and no other known box can become leader, so leaving \
             would lose all settings; if the other boxes have already removed this box: holdfast leave \
             --yes"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_core::leader::assign::found_meta;
    use holdfast_daemon::own_store::Identity;
    use holdfast_edge::peer;
    use holdfast_model::{
        intent::{Cluster, Fencing, Intent, Leg, Member, Record},
        values::names::{BoxName, PoolName},
    };

    use super::*;

    /// box1 led last, as box1 knows it; so many boxes have the cluster's store.
    fn box1(of: u8) -> Local {
        let name = |n: u8| BoxName::new(format!("box{n}")).unwrap();
        let pool = PoolName::new("main").unwrap();
        let mut meta = found_meta(&name(1), &pool, "5".repeat(32));
        for n in 2..=of {
            meta.legs.insert(name(n), Leg::new(n, Some(pool.clone()), 1));
        }
        let intent = Intent::from_records([
            Record::Cluster(Cluster::new(
                "c".repeat(16),
                "lab".to_owned(),
                "1".repeat(64),
                "2".repeat(64),
                name(1),
            )),
            Record::Assignment(meta),
        ]);
        let members = (1..=3).map(|n| Member::new(name(n), "3".repeat(64), [10, 0, 0, n].into()));
        let intent = Intent { members: members.map(|m| (m.name.clone(), m)).collect(), ..intent };
        let identity = Identity::new(name(1), &peer::Identity::generate().unwrap());
        Local::new(identity, intent)
    }

    #[test]
    fn who_alone_keeps_the_wishes_does_not_leave() {
        let [eight, nine] = [8, 9].map(|major| Some(DrbdVersion { major, minor: 0, patch: 0 }));
        for (of, drbd) in [(1, nine), (2, nine), (1, eight), (2, eight), (3, None)] {
            let failure = check_not_needed(&box1(of), drbd).unwrap_err();
            assert!(failure.text.contains("box1 led its cluster most recently"), "{}", failure.text);
        }
        check_not_needed(&box1(3), nine).unwrap();
        let mut voting = box1(2);
        voting.intent.assignments.values_mut().for_each(|meta| meta.fencing = Fencing::Voted);
        check_not_needed(&voting, eight).unwrap();
        voting.intent.members.pop_last();
        check_not_needed(&voting, eight).unwrap_err();
        let mut removed = box1(2);
        removed.intent.members.clear();
        check_not_needed(&removed, eight).unwrap();
        let mut other = box1(2);
        other.intent.cluster.as_mut().unwrap().leader = BoxName::new("box2").unwrap();
        check_not_needed(&other, eight).unwrap();
    }
}
