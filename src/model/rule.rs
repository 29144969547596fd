//! A decision as an ordered list of named rules. tests/rules.txt names a test that fails without each rule.
//!
//! A rule's comment says when it applies and what it does, and then which sequence of failures it prevents. Beside the glossary in
//! docs/concepts.md, the rules use these terms:
//!
//! | term | meaning |
//! |---|---|
//! | usable | UpToDate, and not without quorum |
//! | seed, born | the box that declares a volume's first copy UpToDate; that has happened |
//! | life | a number that tells a box's successive legs of one volume, and their LVs, apart |
//! | removal | the record that tells a box to take a leg down. It is *linked* while the others' files still list that leg's copy |
//! | reserve | a removed copy whose LV stays until its replacement is UpToDate |
//! | former copy | a diskless leg that had a copy under the same node id |
//! | adrift | without a leader for 15 seconds |

use crate::mutant;

/// A rule's function, and the name by which a test switches it off.
pub type Named<F> = (F, &'static str);

/// The functions of these rules, in order.
pub fn all<F: Copy>(rules: &[Named<F>]) -> impl Iterator<Item = F> {
    rules.iter().filter(|(_, name)| is_on(name)).map(|(rule, _)| *rule)
}

/// Names a rule that stands alone. True, unless a test has switched it off.
pub fn is_on(name: &str) -> bool {
    !mutant::is(name)
}
