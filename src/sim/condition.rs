//! `until CONDITION [and CONDITION]...`: advances time to the first event after which all conditions hold.
//!
//! Conditions name states and kinds of steps, so that a script depends neither on delays nor on messages' wording.

use std::fmt;

use holdfast_model::step::{SnapStep, Step};

use super::{drbd::BoxId, world::World};

/// How long `until` waits.
const TIMEOUT_S: u64 = 120;

/// What a script can wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// `step BOX LANE KIND`: the box has ended such a step since `until` began, successfully or not. The lane is as in
    /// `show steps`, or its first component. The kind is a variant of [`Step`], or of a snapshot's or service's step.
    Step(String, String, String),
    /// `drbd BOX RESOURCE STATE...`: the box's kernel has all these states. Each is a role, a disk state, `quorum`,
    /// `no-quorum`, `frozen`, `down`, or `PEER:STATE` with a connection, replication or disk state.
    Drbd(String, String, Vec<String>),
    /// `file BOX PATH [WORD...]`: the file exists in the box's tree, and contains all these words.
    File(String, String, Vec<String>),
    /// `leader BOX`, or `leader none`.
    Leader(String),
}

impl Condition {
    pub(super) fn from_words(words: &[&str]) -> Option<Self> {
        let owned = |word: &&str| (*word).to_owned();
        let all = |words: &[&str]| words.iter().map(owned).collect();
        Some(match words {
            ["step", at, lane, kind] => Self::Step(owned(at), owned(lane), owned(kind)),
            ["drbd", at, resource, states @ ..] if !states.is_empty() => {
                Self::Drbd(owned(at), owned(resource), all(states))
            }
            ["file", at, path, words @ ..] => Self::File(owned(at), owned(path), all(words)),
            ["leader", at] => Self::Leader(owned(at)),
            _ => return None,
        })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step(at, lane, kind) => write!(f, "step {at} {lane} {kind}"),
            Self::Drbd(at, resource, states) => write!(f, "drbd {at} {resource} {}", states.join(" ")),
            Self::File(at, path, words) => {
                write!(f, "file {at} {path}")?;
                words.iter().try_for_each(|word| write!(f, " {word}"))
            }
            Self::Leader(at) => write!(f, "leader {at}"),
        }
    }
}

/// Conditions as a script has them.
pub(super) fn joined(conditions: &[Condition]) -> String {
    conditions.iter().map(Condition::to_string).collect::<Vec<_>>().join(" and ")
}

/// The name of a step's variant.
pub(super) fn step_kind(step: &Step) -> String {
    let text = format!("{step:?}");
    let is_nested = matches!(step, Step::Snap(_) | Step::Service(_));
    let depth = usize::from(is_nested) + usize::from(matches!(step, Step::Snap(SnapStep::Transfer(_))));
    text.split(['(', ')', ' ']).nth(depth).unwrap_or_default().to_owned()
}

impl World {
    /// Fails if the conditions do not occur in time. Also ends when an invariant breaks.
    pub(super) fn until(&mut self, conditions: &[Condition]) -> Result<(), String> {
        let limit_ms = self.now_ms + TIMEOUT_S * 1_000;
        self.awaited = conditions.to_vec();
        let mut in_time = true;
        while in_time && self.check.broken.is_none() && !self.awaited.iter().all(|it| self.holds(it)) {
            in_time = self.step(limit_ms);
        }
        self.awaited.clear();
        if in_time {
            Ok(())
        } else {
            Err(format!("the condition did not occur within {TIMEOUT_S} s: {}", joined(conditions)))
        }
    }

    /// Stops waiting for a step that has ended.
    pub(super) fn note_step(&mut self, at: BoxId, lane: &str, step: &Step) {
        let name = self.boxes[at].name.as_str();
        self.awaited.retain(|condition| {
            let Condition::Step(on, of, kind) = condition else { return true };
            let is_lane = of == lane || lane.split('/').next() == Some(of);
            !(on == name && is_lane && *kind == step_kind(step))
        });
    }

    fn holds(&self, condition: &Condition) -> bool {
        match condition {
            Condition::Step(..) => false, // see `note_step`
            Condition::Drbd(at, resource, states) => self.find(at).is_some_and(|at| {
                let found = self.drbd_states(at, resource);
                states.iter().all(|state| found.contains(state))
            }),
            Condition::File(at, path, words) => {
                let Some(Ok(text)) = self.find(at).map(|at| self.text(at, path)) else { return false };
                let found = text.split_whitespace().map(|word| word.trim_end_matches([':', ',', ';']));
                words.iter().all(|word| found.clone().any(|it| it == word))
            }
            Condition::Leader(name) => {
                let mut leaders = self.boxes.iter().filter(|it| it.node().is_some_and(|node| node.leads()));
                if name == "none" {
                    leaders.next().is_none()
                } else {
                    leaders.any(|it| it.name.as_str() == name)
                }
            }
        }
    }

    fn drbd_states(&self, at: BoxId, resource: &str) -> Vec<String> {
        let Some(found) = self.kernels.look(at, resource) else { return vec!["down".to_owned()] };
        let mut states = vec![found.role.to_string()];
        if let Some(device) = found.device() {
            states.push(device.disk.to_string());
            states.extend(device.quorum.map(|has| if has { "quorum" } else { "no-quorum" }.to_owned()));
        }
        states.extend(found.is_frozen().then(|| "frozen".to_owned()));
        for peer in found.peers.values() {
            let name = peer.name.as_deref().unwrap_or("peer");
            states.push(format!("{name}:{}", peer.connection));
            for device in peer.devices.values() {
                states.extend([format!("{name}:{}", device.replication), format!("{name}:{}", device.disk)]);
            }
        }
        states
    }
}
