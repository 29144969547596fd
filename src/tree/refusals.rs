//! The file `errors`: refused requests, each with its kinds beside its sentence.

use std::fmt;

use holdfast_core::world::view::View;
use holdfast_model::{
    refusal::one_line,
    report::ErrorLine,
    util::ascii,
    values::{date::utc, names::BoxName},
};
use serde::{Deserialize, Serialize};

use super::args::Args;

/// One line of `errors`, which it displays as.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Refused {
    /// The box where the request was made.
    pub on: BoxName,
    /// Its sentence is one line of ASCII.
    pub line: ErrorLine,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}: {}", utc(self.line.at_s), self.on, self.line.about, self.line.text)
    }
}

/// The refusals of all boxes with the box that refused, oldest first.
pub fn sorted(view: &View) -> Vec<(&ErrorLine, &BoxName)> {
    let mut all: Vec<_> = view
        .reports
        .iter()
        .flat_map(|(name, report)| report.errors.iter().map(move |line| (line, name)))
        .collect();
    // Stable: what two boxes refused at the same time is shown in the same order on every box.
    all.sort_by_key(|(line, _)| line.number);
    all
}

pub fn typed(view: &View) -> Vec<Refused> {
    let shown = |line: &ErrorLine| ErrorLine { text: ascii::line(&one_line(&line.text)), ..line.clone() };
    sorted(view).into_iter().map(|(line, on)| Refused { on: on.clone(), line: shown(line) }).collect()
}

pub fn errors(view: &View, _: &Args<'_>) -> Option<String> {
    Some(Vec::from_iter(typed(view).iter().map(Refused::to_string)).join("\n"))
}
