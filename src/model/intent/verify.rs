//! Verifications and repairs. A scheduled verification proceeds in slices, so that an interruption costs only the current one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::volume::Assignment;
use crate::values::{names::BoxName, size::Size};

/// About two minutes on an idle hard disk.
const SLICE: Size = Size(16 << 30);

/// An unfinished scheduled verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyPass {
    /// When it began, in seconds since 1970.
    pub at_s: u64,
    /// All devices are verified up to this offset.
    pub done: Size,
    /// Identifies this attempt at the current slice in the verifying box's report.
    pub number: u32,
    /// It has given way, and DRBD is to stop.
    pub paused: bool,
}

impl VerifyPass {
    /// Where the current slice ends. None: it is the last of a device of this size.
    pub fn slice_end(&self, size: Size) -> Option<Size> {
        Some(self.done.plus(SLICE)).filter(|end| *end < size)
    }
}

/// The part of each device that DRBD verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifyRange {
    /// The first byte.
    pub from: Size,
    /// None: the end of the device.
    pub to: Option<Size>,
}

impl VerifyRange {
    /// The whole device.
    pub const ALL: Self = Self { from: Size(0), to: None };
}

/// What the operator wants done about copies that may differ though DRBD takes them for equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Checking {
    /// Nothing.
    None,
    /// All of them are read and compared.
    Verify,
    /// The others get what this box has, where they differ.
    From(BoxName),
    /// What is missing is gone for good: it goes on with the copy on this box alone, however old that is.
    Only(BoxName),
    /// The same, even if that copy is Inconsistent. It is stored as `Only` with [`Check::force`].
    Force(BoxName),
}

/// One such wish, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// What is to be done.
    pub what: Checking,
    /// Random: what a box says of another says nothing of this one.
    pub number: u32,
    /// When it was asked, in seconds since 1970.
    pub at_s: u64,
    /// How much differs after it, in KiB; None: it is not through.
    pub differs_kib: Option<u64>,
    /// See [`Checking::Force`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// A disk below a copy was failing when the differences were found. Moving the copy off it does not undo them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_failing_disk: bool,
    /// It is the verification of an [unverified](Assignment::unverified) copy, or the repair that follows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
    /// The boxes whose copy a resync has written to after the differences were found.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub overwritten: BTreeSet<BoxName>,
}

impl Check {
    /// One that has no result yet.
    pub fn new(what: Checking, number: u32, at_s: u64) -> Self {
        Self {
            what,
            number,
            at_s,
            differs_kib: None,
            force: false,
            on_failing_disk: false,
            automatic: false,
            overwritten: BTreeSet::new(),
        }
    }

    /// It has found differences.
    pub fn differs(&self) -> bool {
        self.differs_kib.is_some_and(|kib| kib > 0)
    }

    /// It is this scheduled verification's result so far, or its cancellation.
    pub fn is_of(&self, pass: VerifyPass) -> bool {
        self.at_s == pass.at_s
    }
}

impl Assignment {
    /// What is still to be done about copies that may differ, and the box that does it.
    pub fn to_check(&self) -> Option<(&Check, &BoxName)> {
        let check = self.check.as_ref().filter(|check| check.differs_kib.is_none())?;
        let by = match &check.what {
            Checking::From(name) | Checking::Only(name) | Checking::Force(name) => Some(name),
            Checking::None | Checking::Verify => self.replicas().next(),
        };
        Some((check, by?))
    }

    /// What DRBD is to verify now: the number under which the result is reported, the range, and the box that does it.
    pub fn to_verify(&self) -> Option<(u32, VerifyRange, &BoxName)> {
        let Some(pass) = self.pass else {
            return self.to_check().map(|(check, by)| (check.number, VerifyRange::ALL, by));
        };
        let range = VerifyRange { from: pass.done, to: pass.slice_end(self.largest_device()) };
        (!pass.paused).then_some((pass.number, range, self.replicas().next()?))
    }

    /// The differences that this verification finds are to be overwritten.
    pub fn is_repairing(&self) -> bool {
        self.pass.is_none() && self.to_check().is_some_and(|(check, _)| check.what != Checking::Verify)
    }

    /// When the verification began whose findings DRBD may hold as marks, in seconds since 1970. None: none is under way, and
    /// no differences are known.
    pub fn marked_since_s(&self) -> Option<u64> {
        let may_have_marks =
            |check: &&Check| !matches!(check.what, Checking::Only(_)) && check.differs_kib != Some(0);
        self.pass.map(|pass| pass.at_s).or(self.check.as_ref().filter(may_have_marks).map(|check| check.at_s))
    }

    /// The copy on this box was interrupted in a resync, and is not yet to be verified from the start.
    pub fn awaits_note_of(&self, on: &BoxName) -> bool {
        let is_noted = self.unverified.contains(on) && self.pass.is_none_or(|pass| pass.done == Size(0));
        self.replicas().any(|it| it == on) && !is_noted
    }

    /// Where the copy on this box differs, it is meant to be overwritten.
    pub fn is_to_be_repaired(&self, on: &BoxName) -> bool {
        let has_other_source =
            |(check, by): (&Check, &BoxName)| matches!(check.what, Checking::From(_)) && by != on;
        self.unverified.contains(on) || self.to_check().is_some_and(has_other_source)
    }
}
