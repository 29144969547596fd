//! Lets the simulator's tests put a node into states that no script reaches.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_model::{intent::Intent, refusal::Refusal, report::Report, values::names::BoxName};

use super::Node;

/// What a node believes about the cluster.
pub struct Beliefs<'a> {
    /// Its copy of the cluster store.
    pub intent: &'a mut Intent,
    /// The last report of each box.
    pub reports: &'a mut BTreeMap<BoxName, Arc<Report>>,
    /// The boxes that it reaches.
    pub alive: &'a mut BTreeSet<BoxName>,
    /// Whether it has long been without a leader.
    pub adrift: &'a mut bool,
}

/// The node's beliefs, to be edited.
pub fn beliefs(node: &mut Node) -> Beliefs<'_> {
    let Node { intent, reports, alive, adrift, .. } = node;
    Beliefs { intent: Arc::make_mut(intent), reports, alive, adrift }
}

/// Why the node would refuse a takeover now.
pub fn takeover_refusal(node: &Node) -> Option<Refusal> {
    node.leadership.takeover(&node.lead_context()).err()
}
