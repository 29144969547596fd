//! Faults that tests switch on, to show that each invariant is checked and each rule is needed.
//!
//! Only dev-dependencies enable the feature `mutants`. Without it all faults are off, and the compiler removes them.

/// Names a fault for all tests of a process.
#[cfg(feature = "mutants")]
pub const VARIABLE: &str = "HOLDFAST_MUTANT";

#[cfg(feature = "mutants")]
thread_local! {
    #[allow(clippy::disallowed_methods)]
    static ON: std::cell::Cell<&'static str> = std::env::var(VARIABLE).map_or("", |name| name.leak()).into();
}

/// Whether the fault of that name is switched on in this thread.
#[cfg(feature = "mutants")]
pub fn is(name: &str) -> bool {
    ON.get() == name
}

/// Whether the fault of that name is switched on: never.
#[cfg(not(feature = "mutants"))]
#[inline]
pub fn is(_name: &str) -> bool {
    false
}

/// Switches one on in this thread; none with the empty name.
#[cfg(feature = "mutants")]
pub fn set(name: &'static str) {
    ON.set(name);
}
