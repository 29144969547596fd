//! From the bytes of a write to one value: one line of printable ASCII.

use std::collections::BTreeSet;

use holdfast_core::world::view::View;
use holdfast_model::{
    intent::Place,
    refusal::{Errno, Refusal, quote},
    values::{
        date::span,
        names::{BoxName, LabelName},
        typed::{flag, masked, pairs, unquoted, words},
    },
    wish::Or,
};

use super::args::VALUE_MAX_BYTES;

/// Bytes of a bad input that are looked at for a sentence: more than it quotes.
const QUOTE_MAX_BYTES: usize = 320;

/// EINVAL with that sentence.
pub fn invalid(text: String) -> Refusal {
    Refusal::new(Errno::Invalid, text)
}

/// The value in one write(2): blanks, empty lines and quotation marks around it do not belong to it, nor does
/// a byte order mark. A tab or a no-break space in it is a blank.
pub fn value(bytes: &[u8], offset: u64) -> Result<String, Refusal> {
    decode(bytes, offset, false)
}

/// Whether the file is a list of settings, which may have several lines and comments.
pub fn takes_lines(path: &str) -> bool {
    matches!(path.rsplit('/').next(), Some("spec" | "serve" | "options" | "properties" | "backup-secrets"))
}

/// The [`value`] for the file at `path`. If that [takes lines](takes_lines), they are joined.
pub fn value_for(path: &str, bytes: &[u8], offset: u64) -> Result<String, Refusal> {
    decode(bytes, offset, takes_lines(path))
}

/// After a setting, only a `#` between blanks begins a comment: `note=bug #123` must not lose its number.
fn without_comment(line: &str) -> &str {
    let line = line.trim_ascii();
    if line.starts_with('#') { "" } else { (masked(line) + " ").find(" # ").map_or(line, |at| &line[..at]) }
}

fn decode(bytes: &[u8], offset: u64, is_list: bool) -> Result<String, Refusal> {
    let lossy = || quote(&String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTE_MAX_BYTES)]));
    if offset != 0 {
        return Err(invalid(format!(
            "{} was written at offset {offset}, but a value must be a single write: write one line, with > \
             instead of >>",
            lossy()
        )));
    }
    if bytes.len() > VALUE_MAX_BYTES {
        return Err(invalid(format!(
            "{} has {} bytes, and the limit is {VALUE_MAX_BYTES}",
            lossy(),
            bytes.len()
        )));
    }
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err(invalid(format!(
            "{} is not plain ASCII text but UTF-16: iconv -f UTF-16 converts it",
            lossy()
        )));
    }
    let text = String::from_utf8_lossy(bytes).replace(['\t', '\u{a0}', '\u{202f}'], " ");
    let mut text = text.trim_start_matches('\u{feff}').to_owned();
    if is_list {
        text = text.split(['\n', '\r']).map(without_comment).collect::<Vec<_>>().join(" ");
    }
    let inner = unquoted(text.trim_ascii());
    if inner.contains(['\n', '\r']) {
        return Err(invalid(format!("{} has more than one line: write one line", lossy())));
    }
    if inner.is_empty() {
        return Err(invalid(format!("{} is empty: write a value; README describes each file", lossy())));
    }
    if !inner.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Err(invalid(format!(
            "{} is not plain ASCII text: write letters, digits and punctuation",
            lossy()
        )));
    }
    if is_list && ["=\"", "='"].iter().any(|opening| masked(inner).contains(opening)) {
        return Err(invalid(format!(
            "{} has a quotation mark that is not closed: close it, or leave it out",
            lossy()
        )));
    }
    Ok(inner.to_owned())
}

/// A write of empty lines after a value, as bash's `printf` and `echo` make it: it asks for nothing.
pub fn is_blank_rest(bytes: &[u8], offset: u64) -> bool {
    offset > 0 && bytes.trim_ascii().is_empty()
}

/// The words that files know.
const KEYWORDS: [&str; 16] = [
    "active",
    "auto",
    "away",
    "blank",
    "box",
    "client",
    "default",
    "drain",
    "external",
    "internal",
    "none",
    "primary",
    "replica",
    "secondary",
    "tie-breaker",
    "verify",
];

/// `Auto` is `auto`, unless a box, a pool, a group or a label is called so.
pub fn keyword<'a>(view: &View, value: &'a str) -> &'a str {
    let intent = &view.intent;
    let is_label = || {
        let label = LabelName::new(value);
        label.is_ok_and(|label| intent.members.keys().any(|on| intent.label(on, &label).is_some()))
    };
    let is_name = || {
        intent.members.contains_key(value)
            || intent.pools.contains_key(value)
            || intent.groups.contains_key(value)
    };
    let mut known = KEYWORDS.into_iter();
    known.find(|word| word.eq_ignore_ascii_case(value) && !is_name() && !is_label()).unwrap_or(value)
}

/// Any word that says "not at all".
pub fn is_off(value: &str) -> bool {
    flag(value) == Some(false) || ["never", "none"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// A span of time in seconds; None for any such word. `off`: the one that this file reads.
pub fn span_or_off(value: &str, off: &str) -> Result<Option<u64>, Refusal> {
    if is_off(value) {
        return Ok(None);
    }
    span(value).map(Some).map_err(|refusal| invalid(format!("{refusal}, or {off}")))
}

/// `default`, or what `parse` makes of the value.
pub fn or_default<'a, T>(
    value: &'a str,
    parse: impl Fn(&'a str) -> Result<T, Refusal>,
) -> Result<Or<T>, Refusal> {
    if value == "default" { Ok(Or::Default) } else { parse(value).map(Or::Set) }
}

/// How many copies: from 1 up. How many there can be is for the kernels to say.
pub fn replicas(value: &str) -> Result<u8, Refusal> {
    let refuse =
        |why| invalid(format!("{} is not a number of replicas: {why}; write it like 2", quote(value)));
    if value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(refuse("it has to be a whole number"));
    }
    match value.parse::<u8>() {
        Ok(0) => Err(refuse("a volume needs at least one copy; to remove the volume, use rmdir")),
        Ok(number) => Ok(number),
        Err(_) => Err(refuse("that is more than DRBD supports")),
    }
}

/// `auto`, or boxes with blanks or commas between them, each once.
pub fn place(view: &View, value: &str) -> Result<Place, Refusal> {
    match value.to_ascii_lowercase().as_str() {
        _ if value != "auto" && view.intent.members.contains_key(value) => {}
        "auto" | "any" | "default" => return Ok(Place::Auto),
        "all" | "none" => {
            let text = format!(
                "there is no box {}: write auto to let holdfast choose, or name the boxes",
                quote(value)
            );
            return Err(Refusal::new(Errno::NotFound, text));
        }
        _ => {}
    }
    let mut boxes = BTreeSet::new();
    for word in words(value) {
        if word == "auto" {
            return Err(invalid(format!("{} names boxes and auto: write one or the other", quote(value))));
        }
        let name = BoxName::new(word).map_err(|refusal| {
            invalid(format!(
                "{} is not a place setting: {}; write auto, or boxes like box1 box2",
                quote(value),
                refusal.text
            ))
        })?;
        if !boxes.insert(name) {
            return Err(invalid(format!(
                "{} names {word} twice: a box has one copy at most, name each once",
                quote(value)
            )));
        }
    }
    if boxes.is_empty() {
        return Err(invalid(format!("{} names no box: write auto, or boxes like box1 box2", quote(value))));
    }
    Ok(Place::Boxes(boxes))
}

/// A name, and whether `KEY=yes` follows it. `what`: like `a pool`, for the refusal.
pub fn with_consent<'v>(value: &'v str, what: &str, key: &str) -> Result<(&'v str, bool), Refusal> {
    let Some((name, rest)) = value.split_once(char::is_whitespace) else { return Ok((value, false)) };
    let consent = pairs(rest).ok().and_then(|pairs| match pairs[..] {
        [(written, value)] if written.eq_ignore_ascii_case(key) => flag(value),
        _ => None,
    });
    let wrong =
        || invalid(format!("{} is not {what}: write its name, and at most {key}=yes after it", quote(value)));
    consent.map(|consent| (name, consent)).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_lines_and_surrounding_blanks_do_not_count() {
        for bytes in [&b"20G"[..], b"20G\n", b"  20G \n", b"\t20G\t", b"20G\r\n", b"\n20G\n\n"] {
            assert_eq!(value(bytes, 0).unwrap(), "20G");
        }
        assert_eq!(value(b"box1  box2\n", 0).unwrap(), "box1  box2");
    }

    #[test]
    fn what_is_not_one_line_of_ascii_is_refused_and_quoted() {
        for bytes in [
            &b""[..],
            b"\n",
            b"  \n",
            b"20G\n30G\n",
            b"20\0G",
            b"20\x1bG",
            b"\xff\xfe",
            "2\u{e4}".as_bytes(),
            &[b'x'; VALUE_MAX_BYTES + 1],
        ] {
            let refusal = value(bytes, 0).unwrap_err();
            assert_eq!(refusal.errno, Errno::Invalid, "{bytes:?}");
            assert!(refusal.text.starts_with('"') && refusal.text.len() < 600, "{}", refusal.text);
        }
        assert!(value(&[b'x'; VALUE_MAX_BYTES], 0).is_ok());
        assert!(value(b"20G", 1).unwrap_err().text.contains("offset 1"));
    }
}
