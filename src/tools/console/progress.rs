//! The progress bars of `send`, `receive` and `import`. They appear only if standard error is a terminal, and vanish when dropped.

use std::io;

use holdfast_edge::stream::{Frame, Head};
use indicatif::{ProgressBar, ProgressStyle};
use nix::sys::stat::fstat;

const TEMPLATE: &str = "{msg} [{wide_bar}] {percent}% of {total_bytes}, {bytes_per_sec}, {eta} left";

pub(crate) fn bar(what: String, total_bytes: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(total_bytes).with_style(style.progress_chars("=> ")).with_message(what)
}

/// For a stream on standard input. A stream does not state its length, so in a pipe the position in the volume counts.
pub(crate) fn of_input(volume: &str, head: &Head) -> impl FnMut(&Frame) + use<> {
    let file_bytes =
        fstat(io::stdin()).ok().and_then(|stat| u64::try_from(stat.st_size).ok()).filter(|bytes| *bytes > 0);
    let (devices, what, mut shown) = (head.devices.clone(), format!("receiving {volume:.14}"), None);
    let total_bytes = file_bytes.unwrap_or(devices.values().copied().fold(0, u64::saturating_add));
    move |frame| {
        // From the first frame on: creating the volume is no part of the rate.
        let bar = shown.get_or_insert_with(|| bar(what.clone(), total_bytes));
        match file_bytes {
            Some(_) => bar.inc(frame.data.as_ref().map_or(0, |data| data.len() as u64)),
            None => bar.set_position(
                devices
                    .range(..frame.device)
                    .fold(frame.range.end, |sum, (_, length)| sum.saturating_add(*length)),
            ),
        }
    }
}
