//! A thin LV whose `lvcreate` was interrupted, as by a power cut.
//!
//! LVM first records the LV, with a message for the kernel's pool, and then sends that. If it gets no further, the LV is
//! listed but cannot be activated, until the next `lvcreate` or `lvremove` in the pool sends the message (2.03.16).
//! A snapshot whose origin is removed before that becomes an empty LV.

use holdfast_model::step::StepError;

use super::{Lvm, activation::SKIP, site::Site};
use crate::tags::INCOMING;

/// `ENODATA`: the pool has no device with the LV's id.
const NO_DEVICE: &str = "No data available";
/// An incoming LV that no record names, so the next plan removes it.
const SCRATCH: &str = "0000000000000000+in00000000.0";

impl Lvm {
    /// Has LVM send its pending messages, if the command with this error has failed for lack of one.
    pub(super) fn complete_after(&self, error: &StepError, site: &Site) {
        if !error.text.contains(NO_DEVICE) {
            return;
        }

        let vg = &site.vg;
        let create = self.lvm("lvcreate").args(["-y", "-an", SKIP, "-Wn", "-V", "4m", "--addtag", INCOMING]);
        match create.in_thin_pool(vg).group(vg).arg("-n").name(vg, SCRATCH).run() {
            Ok(()) => log::warn!("{vg}: an interrupted lvcreate was completed"),
            Err(error) => log::error!("{vg}: an interrupted lvcreate cannot be completed: {}", error.text),
        }
    }
}
