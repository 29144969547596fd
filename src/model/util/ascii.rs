//! Text that is safe in a file of the tree and on a terminal.

/// One line of printable ASCII: any other character is written like `\n` or `\u{e4}`.
pub fn line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            ' '..='~' => line.push(c),
            _ => line.extend(c.escape_default()),
        }
    }
    line
}

/// Whole lines of printable ASCII. A missing last newline is added; an empty text stays empty.
pub fn lines(text: impl Into<String>) -> Vec<u8> {
    let mut text = text.into();
    if !text.bytes().all(|byte| matches!(byte, b'\n' | b' '..=b'~')) {
        text = text.split('\n').map(line).collect::<Vec<_>>().join("\n");
    }
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_whole_lines_of_ascii() {
        assert_eq!(lines(""), b"");
        assert_eq!(lines("ready"), b"ready\n");
        assert_eq!(lines("a\nb\n"), b"a\nb\n");
        assert_eq!(
            lines("\u{e4}\t\u{1b}"),
            br"\u{e4}\t\u{1b}".iter().chain(b"\n").copied().collect::<Vec<_>>()
        );
    }
}
