//! PURE: lists, numbers and yes or no, as people type them. Each is read in one way for all files.

use crate::refusal::{Errno, Refusal, quote};

/// What may stand between the words of a list.
const BETWEEN: [char; 4] = [' ', '\t', ',', ';'];
/// More decimals say nothing, and would overflow.
const DECIMALS_MAX: usize = 18;

/// The words of a list with blanks, commas or semicolons between them.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(BETWEEN).filter(|word| !word.is_empty())
}

/// Without one pair of quotation marks around it.
pub fn unquoted(text: &str) -> &str {
    let inner = |mark| text.strip_prefix(mark)?.strip_suffix(mark).filter(|inner| !inner.contains(mark));
    ['"', '\''].into_iter().find_map(inner).map_or(text, str::trim)
}

/// The text with `_` for each byte of a quotation, so that separators are found only outside of them. A
/// quotation begins where a word or a value does.
pub fn masked(text: &str) -> String {
    let mut mask = String::with_capacity(text.len());
    while let Some(c) = text[mask.len()..].chars().next() {
        let opens =
            matches!(c, '"' | '\'') && (mask.is_empty() || mask.ends_with(BETWEEN) || mask.ends_with('='));
        match opens.then(|| text[mask.len() + 1..].find(c)).flatten() {
            Some(length) => mask += &"_".repeat(length + 2),
            None => mask.push(c),
        }
    }
    mask
}

/// The parts between the separators that are outside of quotations.
pub fn split_unquoted(text: &str, is_separator: fn(char) -> bool) -> Vec<&str> {
    let (mut parts, mut begin) = (Vec::new(), 0);
    for (at, separator) in masked(text).match_indices(is_separator) {
        parts.push(&text[begin..at]);
        begin = at + separator.len();
    }
    parts.push(&text[begin..]);
    parts
}

/// Also masks the `=` in an option of mkfs, like `-i size=512`: the shell has removed the quotes around it.
fn masked_with_options(text: &str) -> String {
    const OPTIONS: [&str; 8] = ["-E", "-b", "-d", "-i", "-l", "-m", "-n", "-s"];
    let (mut mask, quotes) = (String::new(), masked(text));
    for word in quotes.split_inclusive([' ', ';']) {
        let last = mask.split_ascii_whitespace().next_back();
        let is_option = OPTIONS.iter().any(|option| last == Some(option) || word.starts_with(option));
        // After a number, as in `-m 0,size=1G`, the next setting begins.
        let is_number =
            word.split(',').next().is_some_and(|it| !it.contains('=') && it.ends_with(char::is_numeric));
        mask += &word.replace('=', if is_option && !is_number { "_" } else { "=" });
    }
    mask
}

/// Names and values of a list like `size=20 G, place = box1,box2`: a value goes on up to the next name. The
/// error is a part that is not like NAME=VALUE.
pub fn pairs(text: &str) -> Result<Vec<(&str, &str)>, &str> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_matches(BETWEEN);
    let mask = masked_with_options(rest);
    while let Some((before, _)) = mask[..rest.len()].rsplit_once('=') {
        let begin = before.trim_end().rfind(BETWEEN).map_or(0, |at| at + 1);
        let (name, value) = rest[begin..].split_once('=').ok_or(rest)?;
        pairs.push((name.trim(), unquoted(value.trim_matches(BETWEEN))));
        rest = rest[..begin].trim_end_matches(BETWEEN);
    }
    pairs.reverse();
    if rest.is_empty() && !pairs.is_empty() { Ok(pairs) } else { Err(rest) }
}

/// `1`, `yes`, `on`, `true`, or their opposites, in any case; None for anything else.
pub fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "yes" | "y" | "on" | "true" => Some(true),
        "0" | "no" | "n" | "off" | "false" => Some(false),
        _ => None,
    }
}

/// A number that may have decimals.
#[derive(Clone, Copy, Debug)]
pub struct Number<'a> {
    whole: &'a str,
    decimals: &'a str,
}

impl<'a> Number<'a> {
    /// The number that a text begins with, like `20`, `1.5` or `1,5`, and what follows it after any blanks.
    pub fn leading(text: &'a str) -> Option<(Self, &'a str)> {
        let digits =
            |text: &'a str| text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let (whole, rest) = digits(text);
        let decimals = rest.strip_prefix(['.', ',']).map(digits).filter(|(decimals, _)| !decimals.is_empty());
        let (decimals, rest) = decimals.unwrap_or(("", rest));
        let is_one = !whole.is_empty() && decimals.len() <= DECIMALS_MAX;
        is_one.then(|| (Self { whole, decimals }, rest.trim_start_matches(' ')))
    }

    /// `1,500` and `1.500` are one and a half in some countries, and fifteen hundred in others: the latter's
    /// digits. None where only one thing can be meant.
    pub fn as_thousands(self) -> Option<String> {
        let may_be = self.decimals.len() == 3 && self.whole.len() <= 3 && !self.whole.starts_with('0');
        may_be.then(|| format!("{}{}", self.whole, self.decimals))
    }

    /// So many of a unit, rounded up, and whether that is exact. None: more than 64 bits hold.
    pub fn times(self, unit: u64) -> Option<(u64, bool)> {
        let digits: u128 = format!("{}{}", self.whole, self.decimals).parse().ok()?;
        let (all, ten) =
            (digits.checked_mul(unit.into())?, 10_u128.pow(self.decimals.len().try_into().ok()?));
        Some((all.div_ceil(ten).try_into().ok()?, all.is_multiple_of(ten)))
    }
}

/// EINVAL for a new volume, pool or group (`kind`) whose name means something else where it is written. Those
/// that older versions made keep their names.
pub fn check_is_no_word(kind: &str, name: &str) -> Result<(), Refusal> {
    if !["default", "none", "auto", "all"].contains(&name) {
        return Ok(());
    }
    let text = format!("{} is not a {kind} name: it is a reserved word; choose another", quote(name));
    Err(Refusal::new(Errno::Invalid, text))
}
