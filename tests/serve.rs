//! Services, as far as they can be tested without boxes.
#![allow(clippy::unwrap_used)]

mod serve {
    mod line;
}
