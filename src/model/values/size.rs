//! Sizes as LVM writes them: binary units, exact.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::typed::Number;
use crate::refusal::{Errno, Refusal, quote};

/// A number of bytes. Reads `20G`, `512M` or plain bytes; prints the largest unit that is exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Size(pub u64);

/// Decimals that tell any two sizes apart: a byte is more than a 10^19th of the largest unit.
const FINEST: u32 = 19;
const UNITS: [(char, u32); 6] = [('E', 60), ('P', 50), ('T', 40), ('G', 30), ('M', 20), ('K', 10)];

impl Size {
    /// DRBD tracks a device in pages of 4 KiB.
    pub const PAGE: Self = Self(4 << 10);

    /// Takes `20G`, `20GiB`, `20Gi` or `20 g` (binary: 20 times 2^30), `1.5T`, or a number of bytes. A fraction
    /// that is no whole number of bytes is rounded up to the next M (of M: to the next K). EINVAL for anything
    /// else; where two things can be meant, like `20GB`, it says how each is written.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let refuse =
            |why: &str| Refusal::new(Errno::Invalid, format!("{} is not a size: {why}", quote(text)));
        let like = |why: &str| refuse(&format!("{why}; write it like 20G, 512M or a number of bytes"));
        let is_unit = |(_, unit): &(Number<'_>, &str)| unit.bytes().all(|b| b.is_ascii_alphabetic());
        let (number, unit) = Number::leading(text).filter(is_unit).ok_or_else(|| {
            like("it must be one number without thousands separators, and an optional unit")
        })?;
        let unit = unit.to_ascii_uppercase();
        let known = UNITS.iter().find_map(|(letter, shift)| Some((*shift, unit.strip_prefix(*letter)?)));
        let (shift, end) = match known {
            None if matches!(unit.as_str(), "" | "B" | "BYTES") => (0, ""),
            Some((shift, end @ ("" | "I" | "IB" | "B"))) => (shift, end),
            Some(_) | None => return Err(like("the units are K, M, G, T and P")),
        };
        let too_large = || like("the number is too large");
        let (bytes, exact) = number.times(1 << shift).ok_or_else(too_large)?;
        let step = if exact { 1 } else { 1 << shift.saturating_sub(10).min(20) };
        let size = Size(bytes.checked_next_multiple_of(step).ok_or_else(too_large)?);
        if let Some(thousands) = number.as_thousands() {
            let letter = if shift == 0 { "" } else { &unit[..1] };
            return Err(refuse(&format!("it is ambiguous; write {thousands}{letter} or {size}")));
        }
        if end == "B" {
            let (decimal, _) = number.times(1_000_u64.pow(shift / 10)).ok_or_else(too_large)?;
            return Err(refuse(&format!(
                "{unit} is ambiguous; write {size} for powers of 1024, or {decimal} for powers of 1000"
            )));
        }
        if shift == 0 && !exact { Err(like("it lacks a unit")) } else { Ok(size) }
    }

    /// The number of bytes.
    pub fn bytes(self) -> u64 {
        self.0
    }

    /// The sum, saturating.
    pub fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// The difference, or 0.
    pub fn minus(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// Rounded up to whole [pages](Self::PAGE).
    pub fn in_pages(self) -> Self {
        self.0.checked_next_multiple_of(Self::PAGE.0).map_or(self, Self)
    }

    /// For sentences and tables: rounded down to three digits, like `3.4G`. Not for values that are read
    /// back.
    pub fn about(self) -> String {
        self.with_decimals(1)
    }

    /// The same where it is compared with another size: with as many more digits as it takes to see which one
    /// is larger.
    pub fn beside(self, other: Size) -> String {
        let texts =
            (1..=FINEST).map(|decimals| (self.with_decimals(decimals), other.with_decimals(decimals)));
        let differ = |(own, other): &(String, String)| own != other;
        texts.filter(differ).map(|(own, _)| own).next().unwrap_or_else(|| self.about())
    }

    fn with_decimals(self, decimals: u32) -> String {
        let Some((unit, shift)) = UNITS.iter().find(|(_, shift)| self.0 >> shift > 0) else {
            return self.0.to_string();
        };
        let ten = 10_u128.pow(decimals);
        let scaled = (u128::from(self.0) * ten) >> shift;
        let (whole, rest) = (scaled / ten, scaled % ten);
        if rest == 0 || whole >= 100 && decimals == 1 {
            return format!("{whole}{unit}");
        }
        let rest = format!("{rest:0width$}", width = decimals as usize);
        format!("{whole}.{}{unit}", rest.trim_end_matches('0'))
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exact = UNITS.iter().find(|(_, shift)| self.0 > 0 && self.0.trailing_zeros() >= *shift);
        match exact {
            Some((unit, shift)) => f.pad(&format!("{}{unit}", self.0 >> shift)),
            None => f.pad(&self.0.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_reads_back_the_same() {
        for text in ["20G", "512M", "1T", "1025", "3K", "0", "1536M", "16P"] {
            assert_eq!(Size::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Size::parse("1024M").unwrap().to_string(), "1G");
        assert_eq!(Size::parse("20g").unwrap(), Size(20 << 30));
    }

    #[test]
    fn nonsense_is_refused_and_quoted() {
        for text in [
            "",
            "G",
            "ten",
            "1.500G",
            "10GB",
            "-1",
            "1.5",
            "99999999999999999999",
            "99999999P",
            "5X",
            "0x10",
            "1Gé",
        ] {
            let refusal = Size::parse(text).unwrap_err();
            assert!(refusal.text.contains(&format!("{text:?}")), "{}", refusal.text);
        }
    }

    /// Found by tests/fuzz: the whole value was quoted, with escapes for each of its bytes.
    #[test]
    fn a_long_bad_size_is_quoted_in_part() {
        assert!(Size::parse(&"\"".repeat(4_096)).unwrap_err().text.len() < 500);
        assert!(Size::parse(&"9".repeat(4_096)).unwrap_err().text.len() < 500);
    }

    #[test]
    fn about_is_short() {
        assert_eq!(Size(3_650_722_201).about(), "3.3G");
        assert_eq!(Size(4 << 30).about(), "4G");
        assert_eq!(Size(17).about(), "17");
        assert_eq!(Size(100 << 30 | 1 << 29).about(), "100G");
    }

    #[test]
    fn sizes_that_are_compared_are_told_apart() {
        let both = |a: u64, b: u64| (Size(a).beside(Size(b)), Size(b).beside(Size(a)));
        let two = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(both(1_980 << 20, 1_940 << 20), two("1.9G", "1.8G"));
        assert_eq!(both(1_884 << 20, 1_888 << 20), two("1.83G", "1.84G"));
        assert_eq!(both(20 << 30, 3 << 30), two("20G", "3G"));
        assert_eq!(both(500 << 30, (500 << 30) + (4 << 20)), two("500G", "500.003G"));
        assert_eq!(both(7 << 30, 7 << 30), two("7G", "7G"));
        assert_ne!(Size(u64::MAX).beside(Size(u64::MAX - 1)), Size(u64::MAX - 1).beside(Size(u64::MAX)));
    }
}
