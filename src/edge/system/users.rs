//! The system's user database.

use nix::unistd::User;

/// The login name, or the number if it has none. A directory service may take long to answer.
pub fn name(uid: u32) -> String {
    User::from_uid(uid.into()).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}
