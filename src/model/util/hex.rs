//! Keys and ids as text.

pub use ::hex::{decode, encode};

/// The 32 bytes that 64 hexadecimal digits stand for.
pub fn key(digits: &str) -> Option<[u8; 32]> {
    ::hex::FromHex::from_hex(digits).ok()
}

/// The checksum by which a box compares the file it has with the one it should have.
pub fn crc(text: &str) -> u32 {
    crc32fast::hash(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_read_back() {
        let digits = "0123456789abcdef".repeat(4);
        assert_eq!(encode(key(&digits).unwrap()), digits);
        for bad in ["", "00", &digits[1..], &"+1".repeat(32), &"g".repeat(64), &"é".repeat(32)] {
            assert!(key(bad).is_none());
        }
    }
}
