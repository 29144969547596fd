//! PURE: the credentials with which iSCSI clients log in. No refusal quotes them: refusals are logged.

use std::{fmt, ops::RangeInclusive};

use serde::{Deserialize, Serialize};

use super::word::is_plain;
use crate::{
    refusal::{Errno, Refusal},
    values::typed::unquoted,
};

/// LIO's buffers hold 256 bytes with the terminator.
const MAX_BYTES: usize = 255;
/// RFC 7143, 9.2.1, asks for at least 96 bits.
pub(super) const PASSWORD_BYTES: RangeInclusive<usize> = 12..=MAX_BYTES;

/// `USER PASSWORD`. `Display` shows the password, `Debug` does not.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Chap {
    user: String,
    password: String,
}

impl Chap {
    /// The user that `holdfast restore` sets, with a random password.
    pub const PLACEHOLDER: &str = "holdfast-not-restored";

    /// The real credentials have yet to be written.
    pub fn is_placeholder(&self) -> bool {
        self.user == Self::PLACEHOLDER
    }

    /// EINVAL unless it is a plain name and a password of 12 to 255 printable ASCII characters.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let why = match text.split_ascii_whitespace().take(3).map(unquoted).collect::<Vec<_>>()[..] {
            [user, _] if !is_plain(user, "._-:@", MAX_BYTES) => {
                "the CHAP user name is invalid: use at most 255 letters, digits and ._-:@"
            }
            [_, it] if !PASSWORD_BYTES.contains(&it.len()) || !it.bytes().all(|b| b.is_ascii_graphic()) => {
                "the CHAP password is invalid: use 12 to 255 printable ASCII characters"
            }
            [_, password] if unquoted(password) != password => {
                "the CHAP password is quoted twice: quote it once"
            }
            [user, password] if user.starts_with("NULL") || password.starts_with("NULL") => {
                "the kernel treats a CHAP user or password that begins with NULL as unset: choose another"
            }
            [user, password] => return Ok(Self { user: user.to_owned(), password: password.to_owned() }),
            _ => "CHAP takes two words: write USER PASSWORD, or none to disable CHAP",
        };
        Err(Refusal::new(Errno::Invalid, why))
    }

    /// The name, which a shell takes literally.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The secret.
    pub fn password(&self) -> &str {
        &self.password
    }
}

impl fmt::Debug for Chap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chap").field("user", &self.user).finish_non_exhaustive()
    }
}

impl fmt::Display for Chap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.user, self.password)
    }
}

impl TryFrom<String> for Chap {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Self, Refusal> {
        Self::parse(&text)
    }
}

impl From<Chap> for String {
    fn from(chap: Chap) -> Self {
        chap.to_string()
    }
}
