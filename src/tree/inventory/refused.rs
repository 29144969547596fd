//! A refused request, with its kinds beside its sentence.

use std::fmt;

use holdfast_core::world::view::View;
use holdfast_model::{
    refusal::one_line,
    report::ErrorLine,
    util::ascii,
    values::{date::utc, names::BoxName},
};
use serde::{Deserialize, Serialize};

/// One line of `errors`, which it displays as.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Refused {
    /// The box where the request was made.
    pub on: BoxName,
    /// Its sentence is one line of ASCII.
    pub line: ErrorLine,
}

impl Refused {
    /// Those of all boxes, oldest first.
    pub(crate) fn all(view: &View) -> Vec<Self> {
        let shown = |line: &ErrorLine| ErrorLine { text: ascii::line(&one_line(&line.text)), ..line.clone() };
        let all = crate::read::refusals(view).into_iter();
        all.map(|(line, on)| Self { on: on.clone(), line: shown(line) }).collect()
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}: {}", utc(self.line.at_s), self.on, self.line.about, self.line.text)
    }
}
