//! `holdfast replay FILE`: walks through a script of the model world and says what happens in it, step by
//! step.
//!
//! What it prints is a script itself: commands begin with `> `, what was seen does not.

use std::{fs, mem};

use holdfast_sim::{Command, Session, script, simulate};

use super::{Failure, Outcome, fail, say};
use crate::failure::Kind;

/// Prints the walk; fails where an invariant breaks, or the condition of an `until` does not occur.
pub(super) fn run(file: &str) -> Outcome {
    let unfit = |why: String| Failure::new(format!("{file} cannot be replayed: {why}")).of(Kind::Usage);
    let text = fs::read_to_string(file).map_err(|error| unfit(error.to_string()))?;
    let commands = script::commands(&text).map_err(unfit)?;
    if commands.is_empty() {
        return Err(unfit("no line in it begins with \"> \" and a command".to_owned()));
    }
    if !commands
        .iter()
        .any(|command| matches!(command, Command::Boxes(..) | Command::Cluster(..) | Command::Init(..)))
    {
        return Err(unfit(
            "it creates no cluster: begin the file with the line \"> cluster 3 9\"".to_owned(),
        ));
    }
    text.lines().take_while(|line| line.starts_with('#')).for_each(say);
    match walk(&commands, &mut |line| say(line)) {
        None => Ok(()),
        Some(broken) => fail(broken),
    }
}

/// Carries the commands out and then mends everything. What broke, as a sentence.
fn walk(commands: &[Command], line: &mut dyn FnMut(&str)) -> Option<String> {
    let mut walk = Walk { session: Session::new(), told: 0, line };
    for command in commands {
        (walk.line)(&format!("> {command}"));
        if matches!(command, Command::Boxes(..) | Command::Cluster(..)) {
            walk.told = 0;
        }
        let seen = walk.session.command(command);
        walk.tell(seen);
        if let Some(broken) = walk.broken().or_else(|| walk.session.unmet.take()) {
            walk.show_all();
            return Some(broken);
        }
    }
    (walk.line)("# everything is repaired, and the final invariants are checked");
    simulate::finish(&mut walk.session);
    walk.tell(Vec::new());
    let broken = walk.broken();
    if broken.is_none() {
        (walk.line)("# no invariant is broken");
    } else {
        walk.show_all();
    }
    broken
}

struct Walk<'a> {
    session: Session,
    /// Steps that were told of.
    told: usize,
    line: &'a mut dyn FnMut(&str),
}

impl Walk<'_> {
    /// The steps since the last time, what was seen, and the time now.
    fn tell(&mut self, seen: Vec<String>) {
        let steps = &self.session.world.steps;
        let told = mem::replace(&mut self.told, steps.len());
        for (at, step) in steps.iter().enumerate().skip(told) {
            (self.line)(&format!("  step {}: {step}", at + 1));
        }
        seen.iter().for_each(|seen| (self.line)(format!("  {seen}").trim_end()));
        let now = self.session.world.now_ms;
        (self.line)(&format!("  at {}.{:03} s", now / 1_000, now % 1_000));
    }

    /// How things stand.
    fn show_all(&mut self) {
        for what in ["boxes", "drbd", "plan", "health"] {
            self.session
                .command(&Command::Show(what.to_owned()))
                .iter()
                .for_each(|seen| (self.line)(&format!("  {what}: {seen}")));
        }
    }

    fn broken(&self) -> Option<String> {
        let world = &self.session.world;
        let broken = world.check.broken.as_ref()?;
        Some(format!(
            "invariant {} is broken at {}.{:03} s, after step {}: {}",
            broken.invariant,
            world.now_ms / 1_000,
            world.now_ms % 1_000,
            world.steps.len(),
            broken.text
        ))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_model::mutant;

    use super::*;

    #[test]
    fn a_condition_that_never_occurs_fails_the_replay() {
        let commands = script::commands("> cluster 3 9\n> until leader box2\n").unwrap_or_default();
        assert!(walk(&commands, &mut |_| {}).is_some_and(|error| error.ends_with("leader box2")));
    }

    #[test]
    fn what_breaks_is_named_with_its_step() {
        let script = "> cluster 3 9 1G 1\n> mkdir volumes/v\n> write volumes/v/size 64M\n> quiet\n\
                      > write volumes/v/size 128M\n> quiet\n";
        let commands = script::commands(script).unwrap_or_default();
        let mut lines = Vec::new();
        assert_eq!(walk(&commands, &mut |line| lines.push(line.to_owned())), None, "{}", lines.join("\n"));
        assert!(lines.iter().any(|line| line.starts_with("  step 1: box1 ")), "{}", lines.join("\n"));
        mutant::set("never resize");
        let broken = walk(&commands, &mut |_| {});
        mutant::set("");
        let broken = broken.unwrap_or_default();
        assert!(
            broken.starts_with("invariant 9 is broken at ") && broken.contains(" s, after step "),
            "{broken}"
        );
    }
}
