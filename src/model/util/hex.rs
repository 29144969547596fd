//! Keys and ids as text.

use std::fmt::Write;

/// Lower-case hexadecimal digits.
pub fn text(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}"); // writing to a String cannot fail
        text
    })
}

/// The bytes that pairs of hexadecimal digits stand for, in either case.
pub fn bytes(digits: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    digits.as_ref().chunks(2).map(|pair| Some(digit(&pair[0])? << 4 | digit(pair.get(1)?)?)).collect()
}

/// The 32 bytes that 64 hexadecimal digits stand for.
pub fn key(digits: &str) -> Option<[u8; 32]> {
    bytes(digits)?.try_into().ok()
}

/// The checksum by which a box compares the file it has with the one it should have.
pub fn crc(text: &str) -> u32 {
    crc32fast::hash(text.as_bytes())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn keys_read_back() {
        let digits = "0123456789abcdef".repeat(4);
        assert_eq!(text(&key(&digits).unwrap()), digits);
        for bad in ["", "00", &digits[1..], &"+1".repeat(32), &"g".repeat(64), &"é".repeat(32)] {
            assert!(key(bad).is_none());
        }
    }
}
