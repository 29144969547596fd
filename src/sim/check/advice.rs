//! Each change to the tree that `health` advises is accepted in that state (invariant 14).
//!
//! The commands are read from the text, as an operator would, and put to the leader's decision without being
//! committed. Commands for other programs are not checked.

use holdfast_core::{
    leader::admit::admit,
    status::{
        problem::{Code, Problem},
        problems,
    },
    world::{shown::Shown, view::View},
};
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Request,
};
use holdfast_tree::{self as tree};

use crate::world::World;

/// `echo VALUE > PATH`, or without a value `rmdir PATH`.
struct Advised<'a> {
    value: Option<&'a str>,
    path: &'a str,
    /// The line up to the command.
    before: &'a str,
}

fn path_at(text: &str) -> &str {
    text.split([' ', ',', ';', '`', ')']).next().unwrap_or_default().trim_end_matches(':')
}

fn commands(line: &str) -> impl Iterator<Item = Advised<'_>> {
    let after = |word: &'static str| {
        line.match_indices(word).map(move |(at, _)| (&line[..at], &line[at + word.len()..]))
    };
    let writes = after("echo ").filter_map(|(before, rest)| {
        let (value, rest) = rest.split_once(" > ")?;
        Some(Advised { value: Some(value), path: path_at(rest), before })
    });
    let removals = after("rmdir ").map(|(before, rest)| Advised { value: None, path: path_at(rest), before });
    writes
        .chain(removals.filter(|it| it.path.contains('/')))
        .filter(|it| !it.path.starts_with('/') && !it.path.contains("/DISK/"))
}

/// Why the leader refuses the command, with every box and pool in place of `BOX` and `POOL`. `stored`: the view before
/// renamed boxes and pools get the names that people see.
fn refusal(view: &View, stored: &View, command: &Advised<'_>) -> Option<Refusal> {
    let me = stored.me.as_ref()?;
    let with = |on: &str, pool: &str| {
        let path = command.path.replace("BOX", on);
        let wish = match command.value {
            Some(value) => {
                tree::write(view, &path, value.replace("BOX", on).replace("POOL", pool).as_bytes(), 0)
            }
            None => tree::rmdir(view, &path),
        };
        admit(&stored.world(), me, &Request { seed: "ad".repeat(32), at_s: 0, wish: wish? })
    };
    let is_announced = |why: &Refusal| {
        why.errno == Errno::Busy && why.text.contains("unmount") && command.before.contains("unmount")
    };
    let pairs =
        view.intent.members.keys().flat_map(|on| view.intent.pools.keys().map(move |pool| (on, pool)));
    let refused =
        pairs.map(|(on, pool)| with(on.as_str(), pool.as_str()).err().filter(|why| !is_announced(why)));
    refused.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|why| why.errno == Errno::NotFound)
}

impl World {
    /// Tries what the leader's `health` advises now.
    pub(crate) fn check_advice(&mut self) {
        let leader = self.leader().filter(|_| !self.check.off);
        let Some(stored) = leader.and_then(|at| Some(self.boxes[at].node()?.view())) else { return };
        let view = Shown::default().of(stored.clone());
        // The command for a failing disk applies once the operator has added another.
        for Problem { text: line, .. } in problems(&view).into_iter().filter(|it| !it.is(Code::DiskFailing)) {
            if let Some(why) = commands(&line).find_map(|command| refusal(&view, &stored, &command)) {
                self.check.fail(14, format!("advice is refused: {}; health said: {line}", why.text));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_a_sentence() {
        let line = "db: `echo only box1 > volumes/db/check` drops it; or rmdir nodes/box2, and rmdir again";
        let found: Vec<_> = commands(line).map(|it| (it.value, it.path)).collect();
        assert_eq!(found, [(Some("only box1"), "volumes/db/check"), (None, "nodes/box2")]);
    }
}
