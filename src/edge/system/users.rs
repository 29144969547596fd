//! The system's user database. A directory service may take long to answer.

use std::ffi::CString;

use nix::unistd::{Group, User, getgrouplist};

use crate::sink::Caller;

/// The name for `events`: a login name, a uid that has none, or `api:NAME`.
pub fn name(caller: Caller) -> String {
    match caller {
        Caller::User(uid) => find(uid).map_or_else(|| uid.to_string(), |user| user.name),
        Caller::Client(name) => format!("api:{name}"),
    }
}

/// Whether this is the user's primary group or a supplementary one. False if either is unknown.
pub fn is_member(uid: u32, group: &str) -> bool {
    let groups = find(uid).and_then(|user| getgrouplist(&CString::new(user.name).ok()?, user.gid).ok());
    groups.zip(Group::from_name(group).ok().flatten()).is_some_and(|(all, group)| all.contains(&group.gid))
}

fn find(uid: u32) -> Option<User> {
    User::from_uid(uid.into()).ok().flatten()
}
