//! What `holdfast api` knows of the cluster.

use serde::{Deserialize, Serialize};

use crate::core::{model::values::names::BoxName, world::view::View};

/// Which volumes an [`Inventory`] lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// None.
    Cluster,
}

/// The cluster as one box sees it, without secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Inventory {
    /// The box that accepts requests.
    pub leader: Option<BoxName>,
}

impl Inventory {
    /// What this view shows.
    pub fn of(view: &View, _: &Scope) -> Self {
        Self { leader: view.leader.clone() }
    }
}
