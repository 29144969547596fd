//! The Unix group of each file. Whatever is not named here is root's alone: disks, members, addresses,
//! keys, and who the operators are.

use std::collections::BTreeSet;

use holdfast_core::world::view::View;
use holdfast_model::values::names::UnixGroup;

fn of_cluster(view: &View) -> Option<&UnixGroup> {
    view.intent.cluster.as_ref()?.operators.as_ref()
}

/// The Unix group that may write the wish at `path`, or use mkdir, rmdir and mv in that directory.
pub fn operators<'v>(view: &'v View, path: &str) -> Option<&'v UnixGroup> {
    let mut names = path.split('/');
    match (names.next()?, names.next(), names.next()) {
        // Mount points and units would make an operator root.
        ("groups", _, Some("operators")) | ("volumes", _, Some("serve" | "serve-chap")) => None,
        ("groups", _, Some("backup" | "backup-secrets")) | ("volumes", _, Some("backup-state")) => None,
        ("volumes", Some(name), _) => view.intent.operators_of(view.intent.volumes.get(name)?.group.as_str()),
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
