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
//! docs/architecture.md has the glossary.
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
