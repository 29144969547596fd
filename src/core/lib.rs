//! PURE: desired state, observed state, and the decisions that reconcile them.
//!
//! No clock, file, process, thread, socket or random number is used here (clippy.toml).
//! tests/structure/rooms.rs checks which of these modules may depend on which:
//!
//! | module | contents |
//! |---|---|
//! | `world` | queries about the current state |
//! | `stale` | evidence that a copy may lack writes |
//! | `leader` | decisions of the leader |
//! | `plan` | decisions that each box makes for itself |
//! | `status` | states and problems, as users read them |
//! | `monitor` | events and rates |
//! | `rebuild` | reconstruction of the cluster store from LVs and `.res` files |
//! | `node` | the state machine that calls all of these for each event |
//!
//! Terms in the code:
//!
//! - *wish*: a request, or the setting that it stores.
//! - *leg*: a volume's presence on one box. Its *life* is a generation number, so that an old LV is never reused.
//! - *replica*: a leg with data. Messages call it a copy.
//! - *tie-breaker*: a diskless leg for DRBD 9's quorum. A *client* is a diskless leg that applications open.
//! - *removal*: the instruction to a box to take its leg down. A box that is being removed is *leaving*.
//! - *meta resource*: the DRBD resource of the cluster store. A box's *own store* is its local store.
//! - *voter*: a box that votes for one replica of a fenced volume on DRBD 8.4, which has no quorum.
//! - *seed*: the replica that is declared UpToDate when a volume is created.
//! - *lane*: the subject of a job, like `volumes/db`. The jobs of a lane run one at a time.
//! - *settled*: udev has finished processing a disk's events.
//! - *generation*: DRBD's major version, *nine* (9) or *eight* (8.4).
#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod leader;
pub mod monitor;
pub mod node;
pub mod plan;
pub mod rebuild;
pub mod stale;
pub mod status;
pub mod world;

#[cfg(test)]
mod tests {
    use holdfast_model::mutant;
    use holdfast_testkit::rules::{table, unit_test_fails};

    #[test]
    fn each_rule_is_needed_by_its_unit_test() {
        let own = Vec::from_iter(
            table().into_iter().filter_map(|(rule, test)| Some((rule, test.strip_prefix("core::")?))),
        );
        assert!(!own.is_empty());
        for (rule, test) in own {
            assert!(
                unit_test_fails(test, (mutant::VARIABLE, rule)),
                "{test} passes without the rule: {rule}"
            );
        }
    }
}
