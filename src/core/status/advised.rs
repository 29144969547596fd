//! A command is advised only if the leader would accept it now.

use holdfast_model::{
    refusal::Refusal,
    wish::{Request, Wish},
};

use crate::{leader::admit::admit, world::view::View};

/// Why the leader would refuse this request now.
pub(super) fn refusal(view: &View, wish: Wish) -> Option<Refusal> {
    let request = Request { seed: "ad".repeat(32), at_s: 0, wish };
    admit(&view.world(), view.leader.as_ref().or(view.me.as_ref())?, &request).err()
}

/// `command`, which makes this wish; or why that is not possible yet.
pub(super) fn advised(view: &View, wish: Wish, command: String) -> String {
    refusal(view, wish).map_or(command, |refusal| not_yet(&refusal))
}

/// In place of a command that would get this refusal.
pub(super) fn not_yet(refusal: &Refusal) -> String {
    // What the refusal advises in turn may be refused as well.
    let text = &refusal.text;
    let first = ["echo ", "rmdir "].iter().filter_map(|verb| text.find(verb)).min();
    let end = first.and_then(|at| text[..at].rfind(';').or_else(|| text[..at].rfind(':')));
    format!("not possible yet ({})", &text[..end.unwrap_or(text.len())])
}
