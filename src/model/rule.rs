//! A decision as an ordered list of named rules. tests/rules.txt names a test that fails without each rule.
//!
//! A rule's comment says when it applies and what it does, and then which sequence of failures it prevents.
//! docs/architecture.md has the glossary.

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
