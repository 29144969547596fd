//! What the model kernels (8.4) ask about lost peers, on its way to the daemons and back: `holdfast
//! fence-peer`.
//!
//! What must not go in: what is answered; that is the node's, as on a real box.

use holdfast_core::node::Input;
use holdfast_model::drbd::fence::FenceCode;

use super::{
    drbd::{BoxId, HelperCall},
    world::{Ev, World},
};

/// As `edge::drbd::fence_socket::ASK_WITHIN`.
const ASK_WITHIN_MS: u64 = 8_000;

impl World {
    /// The kernels have begun to run handlers: each is a process that asks its box's daemon a moment later.
    pub(super) fn spread_helpers(&mut self) {
        for call in self.kernels.helper_calls() {
            let (boot, delay) =
                (self.boot(call.at), self.streams.of(call.at, &["fence", &call.resource]).within(10, 150));
            self.after(delay, Ev::FencePeer(call, boot));
        }
    }

    /// The handler asks.
    pub(super) fn fence_peer(&mut self, call: HelperCall, boot: u64) {
        if self.boot(call.at) != boot {
            return; // its kernel is gone
        }
        let HelperCall { id, at, resource } = call;
        self.fences.insert(id, at);
        if self.boxes[at].mind.is_none() {
            return self.fence_answered(id, FenceCode::NotKnown);
        }
        self.after(ASK_WITHIN_MS, Ev::FenceLate(id));
        self.take(at, Input::FencePeer { ticket: id, resource });
    }

    /// The handler ends with this.
    pub(super) fn fence_answered(&mut self, id: u64, code: FenceCode) {
        if self.fences.remove(&id).is_some() {
            self.kernels.helper_answered(id, code.exit_code());
        }
    }

    /// The daemon of this box died: who asked it finds the connection closed.
    pub(super) fn fences_end(&mut self, at: BoxId) {
        let asked = self.fences.iter().filter(|(_, asker)| **asker == at);
        for id in asked.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fence_answered(id, FenceCode::NotKnown);
        }
        self.kernels.unheard(at);
    }
}

#[cfg(test)]
mod tests {

    use holdfast_model::{
        drbd::{ConnectionState, DiskState, DrbdVersion, Role, bitmaps::Peers, res_file},
        intent::{Assignment, Fencing, Leg},
        step::{SeedHow, Step, StepClass},
        storage::lv,
        values::{
            names::{PoolName, VolumeId},
            size::Size,
        },
    };

    use super::*;
    use crate::drbd::{BoxId, IoError};

    const EIGHT: DrbdVersion = DrbdVersion { major: 8, minor: 4, patch: 11 };
    const DB: &str = "db";

    /// Three boxes without daemons, two of them with a volume that is connected and UpToDate.
    fn world() -> World {
        let mut world = World::new(3, EIGHT, 1);
        let pool = PoolName::new("main").unwrap();
        let leg = |at: BoxId| Leg::new(at as u8, Some(pool.clone()), 1);
        let a = Assignment {
            born: true,
            fencing: Fencing::Voted,
            legs: (0..2).map(|at| (world.boxes[at].name.clone(), leg(at))).collect(),
            ..Assignment::new(
                VolumeId::parse("0123456789abcdef").unwrap(),
                DB.into(),
                "0011".into(),
                1000,
                7000,
                Size(1 << 30),
            )
        };
        let members = (0..3).filter_map(|at| world.member(at)).map(|m| (m.name.clone(), m)).collect();
        let text = res_file::render(&a, &members, EIGHT);
        for at in 0..2 {
            let backing = world.kernels.new_backing(lv::lv_size_for(a.size, EIGHT, a.peers));
            world.kernels.create_md(backing, Peers::USUAL).unwrap();
            world.boxes[at].conf.insert(DB.to_owned(), text.clone());
            let names = |name: &str| Some(name.strip_prefix("box")?.parse::<BoxId>().ok()? - 1);
            let me = format!("box{}", at + 1);
            world.kernels.adjust(at, &text, &names, &me, &|_| Some(backing)).unwrap();
        }
        world.run(3_000);
        world.kernels.seed(0, DB, SeedHow::ClearBitmap).unwrap();
        world
    }

    fn cut(world: &mut World) {
        world.kernels.wire(0, 1, false, world.now_ms);
        world.run(10_000);
    }

    #[test]
    fn where_no_daemon_runs_nothing_is_known() {
        let mut world = world();
        world.kernels.promote(0, DB).unwrap();
        world.kernels.open(0, DB).unwrap();
        cut(&mut world);
        let seen = world.kernels.look(0, DB).unwrap();
        assert_eq!((seen.suspended.as_str(), world.fences.len()), ("fencing", 0));
        assert_eq!(seen.peers[&0].devices[&0].disk, DiskState::DUnknown);
        // The other is not promoted either, and its attempt ends.
        assert!(world.kernels.promotion_waits(1, DB));
        world.run(3_000);
        assert!(!world.kernels.promotion_waits(1, DB));
        assert!(world.kernels.promote(1, DB).unwrap_err().text.contains("(-7)"));
    }

    #[test]
    fn steps_take_a_frozen_primary_apart_in_the_one_order_and_in_no_other() {
        let mut world = world();
        world.kernels.promote(0, DB).unwrap();
        world.kernels.open(0, DB).unwrap();
        let resource = || DB.to_owned();
        let (detach, resume) =
            (Step::DetachByForce { resource: resource() }, Step::ResumeIo { resource: resource() });
        let (disconnect, connect) =
            (Step::Disconnect { resource: resource() }, Step::Connect { resource: resource() });
        let demote = Step::Demote { resource: resource() };
        let take = |world: &mut World, step: &Step| world.act(0, "test", step).map_err(|e| e.class);
        assert_eq!(take(&mut world, &detach), Err(StepClass::Refused), "it is in use and not frozen");
        assert_eq!(take(&mut world, &resume), Ok(()), "nothing is frozen");
        assert_eq!(world.kernels.look(0, DB).unwrap().devices[&0].disk, DiskState::UpToDate);
        cut(&mut world);
        assert_eq!(take(&mut world, &resume), Err(StepClass::Refused), "it would be written");
        assert_eq!(world.kernels.look(0, DB).unwrap().suspended, "fencing");
        for (step, result) in [
            (&disconnect, Ok(())),
            (&detach, Ok(())),
            (&demote, Err(StepClass::Busy)),
            (&resume, Ok(())),
            (&demote, Err(StepClass::Busy)),
        ] {
            for _ in 0..2 {
                assert_eq!(take(&mut world, step), result, "{step}");
            }
        }
        assert_eq!(world.kernels.write(0, DB), Err(IoError::Io));
        world.kernels.close(0, DB);
        for step in [&demote, &connect, &detach, &resume] {
            assert_eq!(take(&mut world, step), Ok(()), "{step}");
        }
        assert_eq!(world.kernels.look(0, DB).unwrap().peers[&0].connection, ConnectionState::Connecting);
    }

    #[test]
    fn what_is_answered_reaches_the_kernel_and_an_answer_that_comes_twice_does_nothing() {
        let mut world = world();
        cut(&mut world);
        assert!(world.kernels.promotion_waits(1, DB));
        let call = world.kernels.helper_calls().pop().unwrap();
        world.fences.insert(call.id, call.at);
        world.fence_answered(call.id, FenceCode::PeerOutdated);
        world.fence_answered(call.id, FenceCode::PeerActive);
        assert_eq!(world.kernels.used(1, DB).unwrap().role, Role::Primary);
        assert_eq!(world.kernels.look(1, DB).unwrap().devices[&0].disk, DiskState::UpToDate);
    }

    #[test]
    fn a_handler_whose_box_lost_power_answers_nobody() {
        let mut world = world();
        cut(&mut world);
        assert!(world.kernels.promotion_waits(1, DB));
        world.power_off(1);
        world.run(20_000);
        assert!(world.fences.is_empty());
        assert_eq!(world.kernels.look(1, DB), None);
    }
}
