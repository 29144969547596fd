//! What the error messages of LVM, ZFS and DRBD mean, for the edges and for the simulator's tools alike.
//!
//! These programs say most of what matters only in words, and all such words are here. What is not known is `Refused`,
//! which is tried again and claims nothing.

use super::{StepClass, StepError};

/// Somebody has it open. DRBD's state -12 and 8.4's words, and what 9 adds to a refusal of another name
/// (down, while a Secondary is open for reading: -2); LVM's; ZFS's; the kernel's EBUSY.
const BUSY: [&str; 10] = [
    "held open",
    "(-12)",
    " opened by ",
    "Can't remove open logical volume",
    "contains a filesystem in use",
    "in use",
    "is used by another device",
    "dataset is busy",
    "resource busy",
    "Resource temporarily unavailable",
];

/// It is not there. drbdsetup's and drbdadm's words; LVM's.
const GONE: [&str; 7] = [
    "No such resource",
    "Unknown resource",
    "unknown resource",
    "not defined in your config",
    "Failed to find logical volume",
    "(127) Device minor not allocated",
    "No such file or directory",
];

/// 8.4 does not resize what is Primary nowhere.
const NEEDS_PRIMARY: &str = "(131) Need one Primary node to resize";

/// Whether a resize failed only because nobody is Primary.
pub fn needs_primary(error: &StepError) -> bool {
    error.text.contains(NEEDS_PRIMARY)
}

/// DRBD 9 refuses a state change after which a Primary would have no quorum.
pub const NO_QUORUM: &str = "(-25) No quorum";

/// Whether a state change was refused for lack of quorum.
pub fn lacks_quorum(error: &StepError) -> bool {
    error.text.contains(NO_QUORUM)
}

/// DRBD resizes nothing while a resync runs: the one that the resize before this began, or another's.
const RESYNCS: &str = "(130) Resize not allowed during resync";

/// Whether a resize failed only because it is too early: the size that is observed after the resync tells.
pub fn too_early(error: &StepError) -> bool {
    error.text.contains(RESYNCS)
}

/// Whether `new-current-uuid --clear-bitmap` has found a copy with a generation, or a busy link (`should_skip_initial_sync` in
/// drbd_nl.c).
pub fn cannot_skip_sync(error: &StepError) -> bool {
    error.text.contains("(151) Need to be StandAlone")
}

/// SS_IN_TRANSIENT_STATE in drbd.h: a link comes up or goes down just now.
const IN_TRANSIT: &str = "(-18) In transient state";

/// Whether DRBD only wants to be asked again a moment later.
pub fn is_in_transit(error: &StepError) -> bool {
    error.text.contains(IN_TRANSIT)
}

/// DRBD 9 changes `al-extents` of a Primary only in a moment in which nothing is on its way to the disk:
/// `drbd_suspend_io` in drbd_nl.c does not wait for writes (9.0 to 9.3.3).
const IS_WRITTEN: &str = "Try again without changing current al-extents setting";

/// Whether an adjust ended because the device is being written.
pub fn is_written(error: &StepError) -> bool {
    error.text.contains(IS_WRITTEN)
}

/// drbdsetup has waited a second for another one on the same minor, and did nothing (`dt_lock_drbd` in drbd-utils).
pub fn is_locked(error: &StepError) -> bool {
    error.text.contains("currently held by pid")
}

/// A refusal of our own.
pub fn refused(text: impl Into<String>) -> StepError {
    StepError { class: StepClass::Refused, text: text.into() }
}

/// What the words of a tool, or of the system, mean.
pub fn class_of(words: &str) -> StepClass {
    let says = |list: &[&str]| list.iter().any(|known| words.contains(known));
    if says(&BUSY) {
        StepClass::Busy
    } else if says(&GONE) {
        StepClass::Gone
    } else {
        StepClass::Refused
    }
}
