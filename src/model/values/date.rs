//! Times as people write them.

use time::{Date, Month, UtcDateTime};

use super::typed::Number;
use crate::refusal::{Errno, Refusal, quote};

/// Seconds since 1970 as UTC: `2026-03-01T12:00:00Z`. The last is that of the year 9999.
pub fn utc(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|seconds| UtcDateTime::from_unix_timestamp(seconds).ok());
    let at = at.unwrap_or(UtcDateTime::MAX);
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.as_hms());
    let month = u8::from(month);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

/// The same for a name: `20260301T120000Z`.
pub fn stamp(seconds: u64) -> String {
    utc(seconds).replace(['-', ':'], "")
}

/// The last second of a day, minute or second in ISO 8601, like `2027-01-31`, `2027-01-31 14:00+01:00` or
/// `20270131T140000Z`, in seconds since 1970. Without a zone it is in UTC. None if there is no such time.
pub fn end_of(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let text = text.trim_end_matches("UTC").trim_end_matches('Z').trim_end();
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    let (time, zone) = time.split_at(time.find(['+', '-']).unwrap_or(time.len()));

    let day = match two_digit_numbers(date, '-')?[..] {
        [century, year, month, day] => midnight(century * 100 + year, month, day)?,
        _ => return None,
    };
    let second = match two_digit_numbers(time.trim(), ':')?[..] {
        [] => 86_399,
        [hour @ ..24, minute @ ..60] => hour * 3_600 + minute * 60 + 59,
        [hour @ ..24, minute @ ..60, second @ ..60] => hour * 3_600 + minute * 60 + second,
        _ => return None,
    };
    let offset = match two_digit_numbers(zone.get(1..).unwrap_or_default(), ':')?[..] {
        [] if zone.is_empty() => 0,
        [hours @ ..24] => hours * 3_600,
        [hours @ ..24, minutes @ ..60] => hours * 3_600 + minutes * 60,
        _ => return None,
    };

    let local = day + second;
    if zone.starts_with('-') { Some(local + offset) } else { local.checked_sub(offset) }
}

fn two_digit_numbers(text: &str, separator: char) -> Option<Vec<u64>> {
    let number = |digits: &[u8]| match *digits {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => Some(u64::from((tens - b'0') * 10 + (ones - b'0'))),
        _ => None,
    };
    text.split(separator).flat_map(|part| part.as_bytes().chunks(2)).map(number).collect()
}

/// The first second of a day, since 1970. None if there is no such date.
fn midnight(year: u64, month: u64, day: u64) -> Option<u64> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date(year.try_into().ok()?, month, day.try_into().ok()?).ok()?;
    date.midnight().as_utc().unix_timestamp().try_into().ok()
}

/// Seconds in each unit of a span of time, the largest first.
const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

/// A span of time like `90m`, `1h30m`, `1.5 hours` or `2w`, in seconds. EINVAL for anything else, also for a
/// number without a unit, and for `M`, which may be months.
pub fn span(text: &str) -> Result<u64, Refusal> {
    let refuse =
        |why: &str| Refusal::new(Errno::Invalid, format!("{} is not a duration: {why}", quote(text)));
    let unlike = || refuse("write one like 90m, 1h30m or 7d (the units are s, m, h, d and w)");
    if let Ok(number) = text.parse::<u32>() {
        return Err(refuse(&format!("it lacks a unit; write {number}s, {number}m, {number}h or {number}d")));
    }
    let (mut rest, mut sum, mut before) = (text, 0_u64, u64::MAX);
    loop {
        let (number, after) =
            Number::leading(rest).filter(|(n, _)| n.as_thousands().is_none()).ok_or_else(unlike)?;
        let (unit, after) =
            after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        if unit == "M" && before > 86_400 {
            return Err(refuse("M may be minutes or months; write m for minutes, or 30d for a month"));
        }
        before = seconds_in(unit).filter(|unit| *unit < before).ok_or_else(unlike)?;
        let (seconds, _) = number.times(before).filter(|(_, exact)| *exact).ok_or_else(unlike)?;
        sum = sum.checked_add(seconds).ok_or_else(unlike)?;
        rest = after.trim_start_matches([' ', ',']);
        if rest.is_empty() {
            return Ok(sum);
        }
    }
}

fn seconds_in(unit: &str) -> Option<u64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        "s" | "sec" | "secs" | "second" | "seconds" => 1,
        "m" | "min" | "mins" | "minute" | "minutes" => 60,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600,
        "d" | "day" | "days" => 86_400,
        "w" | "week" | "weeks" => 7 * 86_400,
        _ => return None,
    })
}

/// A span as text, in the largest unit that is exact.
pub fn span_text(seconds: u64) -> String {
    let fitting = UNITS.into_iter().find(|(_, unit)| seconds > 0 && seconds.is_multiple_of(*unit));
    let (name, unit) = fitting.unwrap_or(("s", 1));
    format!("{}{name}", seconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_reads_back_in_its_largest_unit() {
        for (text, same) in [("3600s", "1h"), ("90m", "90m"), ("48h", "2d"), ("0d", "0s"), ("61s", "61s")] {
            assert_eq!(span_text(span(text).unwrap()), same);
        }
        for bad in ["", "h", "5", "1h30", "0.5s", "-1h", "1M", "1m 1h", "99999999999999999d"] {
            assert!(span(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dates_are_those_of_date_1() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_735_689_600, "2025-01-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(utc(seconds), text);
            assert_eq!((end_of(text), end_of(&stamp(seconds))), (Some(seconds), Some(seconds)));
        }
    }

    #[test]
    fn a_time_is_read_as_programs_print_it() {
        for text in [
            "2027-01-03",
            " 2027-01-03t23:59z",
            "2027-01-03 23:59:59 UTC",
            "2027-01-03T23:59:59+00:00",
            "2027-01-04 00:59:59 +0100",
            "2027-01-03T18:59-05",
        ] {
            assert_eq!(end_of(text).map(utc).as_deref(), Some("2027-01-03T23:59:59Z"), "{text}");
        }
        for bad in
            ["", "2027-02-31", "2027-00-10", "2027-31-01", "2027-1-3", "2027-01-03T24:00", "1969-12-31", "é"]
        {
            assert_eq!(end_of(bad), None, "{bad}");
        }
    }
}
