//! Who may write what besides root. Whatever is not named here is root's alone: disks, members, addresses,
//! keys, and who the operators are.

use std::collections::BTreeSet;

use crate::core::{
    model::{
        values::{names::UnixGroup, properties::Owner},
        wish::{SnapWish, Wish},
    },
    world::view::View,
};

fn of_cluster(view: &View) -> Option<&UnixGroup> {
    view.intent.cluster.as_ref()?.operators.as_ref()
}

/// The Unix group that may write the wish at `path`, or use mkdir, rmdir and mv in that directory.
pub fn operators<'v>(view: &'v View, path: &str) -> Option<&'v UnixGroup> {
    let mut names = path.split('/');
    match (names.next()?, names.next(), names.next()) {
        // Mount points and units would make an operator root.
        ("groups", _, Some("operators")) | ("volumes", _, Some("serve" | "serve-chap")) => None,
        ("volumes", Some(name), _) => {
            let group = view.intent.group_of(view.intent.volumes.get(name)?);
            group.and_then(|group| group.operators.as_ref()).or_else(|| of_cluster(view))
        }
        (
            "volumes" | "trash" | "groups" | "heal-after" | "trash-keep" | "preferred-leader" | "properties",
            ..,
        )
        | ("nodes", _, Some("duty" | "labels" | "properties"))
        | ("pools", _, Some("warn")) => of_cluster(view),
        _ => None,
    }
}

/// All that [`operators`] may name.
pub fn all_operators(view: &View) -> BTreeSet<&UnixGroup> {
    view.intent.groups.values().filter_map(|group| group.operators.as_ref()).chain(of_cluster(view)).collect()
}

/// Whether a transaction may contain this. It is a part of what [`operators`] allows.
pub(super) fn may_ask(wish: &Wish) -> bool {
    matches!(
        wish,
        Wish::MakeVolume(_)
            | Wish::RemoveVolume(_)
            | Wish::RenameVolume(..)
            | Wish::ChangeVolume(..)
            | Wish::Unchanged(..)
            | Wish::SetRole(..)
            | Wish::MakeGroup(_)
            | Wish::RemoveGroup(_)
            | Wish::ChangeGroup(..)
            | Wish::SetDuty(..)
            | Wish::SetLabels(..)
            | Wish::SetProperties(Owner::Volume(_) | Owner::Group(_) | Owner::Member(_) | Owner::Cluster, _)
            | Wish::Snap(
                SnapWish::Make(..)
                    | SnapWish::Remove(..)
                    | SnapWish::SetFrom(..)
                    | SnapWish::RollBackWithoutUndo(..)
                    | SnapWish::Clone(..)
            )
    )
}
