//! The built program, run as users run it.
#![allow(clippy::unwrap_used)]

mod cli {
    mod commands;
    mod fence_peer;
    mod manual;
    mod replay;
    mod sandbox;
}
