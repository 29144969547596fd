//! The lines of a `.res` file that pin the sizes of its devices.
//!
//! DRBD truncates a device that is attached with a smaller `size` than it had, so a pin in a file never decreases.

use std::collections::BTreeMap;

use crate::values::size::Size;

/// Begins the line that asks the handler for [evidence](crate::storage::evidence). It does not count for checksums, since
/// the kernel needs no adjustment for it.
pub(super) const EVIDENCE: &str = "# Snapshot before any resync: ";
const START: &str = "            disk { size ";
const END: &str = "s; }";
const SECTOR: u64 = 512;

/// The line for a `volume` section.
pub(super) fn line(pin: Size) -> String {
    format!("{START}{}{END}\n", pin.bytes() / SECTOR)
}

pub(super) fn parse(line: &str) -> Option<Size> {
    let sectors: u64 = line.strip_prefix(START)?.trim_end().strip_suffix(END)?.parse().ok()?;
    sectors.checked_mul(SECTOR).map(Size)
}

/// Each line with its end, and with the number of the last `volume` section that began.
fn lines(text: &str) -> impl Iterator<Item = (u16, &str)> {
    text.split_inclusive('\n').scan(0, |nr, line| {
        let begins =
            line.strip_prefix("        volume ").and_then(|rest| rest.split(' ').next()?.parse().ok());
        *nr = begins.unwrap_or(*nr);
        Some((*nr, line))
    })
}

/// The pins in a file's text, by the number of the device.
pub fn pins(text: &str) -> BTreeMap<u16, Size> {
    lines(text).filter_map(|(nr, line)| Some((nr, parse(line)?))).collect()
}

/// The text `new`, with the pins of `old` where these are larger and both are of one volume. After a power cut a
/// box's own store can be older than its files.
pub fn keep_pins(old: &str, new: &str) -> String {
    let id = |text| Some(str::split_once(text, "(id ")?.1.split_once(')')?.0);
    let before = if id(old) == id(new) { pins(old) } else { BTreeMap::new() };
    let keep = |(nr, text): (u16, &str)| match parse(text).zip(before.get(&nr)) {
        Some((pin, old)) => line(pin.max(*old)),
        None => text.to_owned(),
    };
    lines(new).map(keep).collect()
}

/// CRC-32 of a file's text without the values of its pins and a request for evidence, which are no matter for `drbdadm adjust`.
pub fn crc(text: &str) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for line in text.split_inclusive('\n') {
        hasher.update(without_value(line).as_bytes());
    }
    hasher.finalize()
}

pub(super) fn without_value(line: &str) -> &str {
    match parse(line) {
        Some(_) => START,
        None if line.starts_with(EVIDENCE) => "",
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(id: &str, [first, second]: [u64; 2]) -> String {
        let [first, second] = [first, second].map(|mib| line(Size(mib << 20)));
        format!("# (id {id})\n        volume 0 {{\n{first}        volume 2 {{\n{second}")
    }

    #[test]
    fn a_pin_decreases_only_for_another_volume() {
        assert_eq!(keep_pins(&file("a", [8, 4]), &file("a", [4, 8])), file("a", [8, 8]));
        assert_eq!(keep_pins(&file("a", [8, 4]), &file("b", [4, 8])), file("b", [4, 8]));
    }

    #[test]
    fn the_checksum_tells_whether_a_device_is_pinned_but_not_where() {
        let text = file("a", [4, 8]);
        assert_eq!(crc(&text), crc(&file("a", [16, 32])));
        assert_ne!(crc(&text), crc(&text.replace(&line(Size(4 << 20)), "")));
    }
}
