//! Services, as far as they can be tested without boxes.
#![allow(clippy::unwrap_used)]

mod serve {
    mod isolated;
    mod line;
    mod mount;
    mod network;
    mod steps;
    mod supervisor;
    mod units;
    mod upgrades;
}
