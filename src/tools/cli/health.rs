//! `holdfast health`: output and exit codes as in the Monitoring Plugins' development guidelines.

use std::{sync::mpsc::channel, thread, time::Duration};

use holdfast_core::status::problem::{Problem, Severity};
use holdfast_model::util::ascii;

use super::{Global, fail, say};

/// Less than the 10 s for which NRPE waits by default.
const DEADLINE: Duration = Duration::from_secs(9);

/// Prints a summary, then one line for each problem. Returns the exit code.
pub(super) fn run(args: &Global) -> u8 {
    let ((sender, answer), args) = (channel(), args.clone());
    thread::spawn(move || drop(sender.send(args.tree().status())));
    let late = |_| fail("the daemon does not answer: systemctl status holdfast");
    let (code, lines) = match answer.recv_timeout(DEADLINE).unwrap_or_else(late) {
        Ok(status) => verdict(&status.problems),
        Err(failure) => (3, vec![format!("UNKNOWN: {}", failure.text)]),
    };
    // Performance data would begin at a bar.
    lines.iter().for_each(|line| say(ascii::line(line).replace('|', "\\x7c")));
    code
}

fn verdict(all: &[Problem]) -> (u8, Vec<String>) {
    let mut problems = all.iter().filter(|problem| problem.severity > Severity::Advice);
    let (code, summary) = problems.next().map_or((0, "OK".to_owned()), |worst| {
        let (code, word) =
            if worst.severity == Severity::Critical { (2, "CRITICAL") } else { (1, "WARNING") };
        let more =
            Some(problems.count()).filter(|count| *count > 0).map(|count| format!(", and {count} more"));
        (code, format!("{word}: {} {}{}", worst.code, worst.path, more.unwrap_or_default()))
    });
    let details =
        all.iter().map(|problem| format!("{} {}: {}", problem.severity.as_str(), problem.code, problem.text));
    (code, [summary].into_iter().chain(details).collect())
}
