//! CHAP in a backup: the file says whether an iSCSI export has it, and never has the password.

use std::{fs, io, path::Path};

use holdfast_edge::random;
use holdfast_model::values::{
    service::{Chap, Export, Spec},
    typed::unquoted,
};
use holdfast_tree::inventory::ServiceState;

use crate::client::Tree;

/// The values of a line for `serve-chap`.
pub(super) const VALUES: [&str; 2] = ["none", REQUIRED];
const REQUIRED: &str = "required";

fn is_iscsi(line: &str) -> bool {
    Spec::parse(unquoted(line)).is_ok_and(|spec| matches!(spec.export, Some(Export::Iscsi { .. })))
}

/// By the size of `serve-chap`, since only root can read it.
fn is_set(file: &Path) -> io::Result<bool> {
    Ok(fs::metadata(file)?.len() > "none\n".len() as u64)
}

/// What is saved of this `serve-chap`.
pub(super) fn saved(file: &Path) -> io::Result<Option<&'static str>> {
    if is_set(file)? {
        return Ok(Some(REQUIRED));
    }
    Ok(is_iscsi(&fs::read_to_string(file.with_file_name("serve"))?).then_some("none"))
}

/// Restores a line for `serve-chap`, and returns whether that changes it. It never removes or replaces a password.
pub(super) fn restore(file: &Path, value: &str, dry_run: bool) -> io::Result<bool> {
    let changes = value == REQUIRED && !(file.exists() && is_set(file)?);
    if changes && !dry_run {
        let password = random::key().map_err(|error| io::Error::other(error.to_string()))?;
        fs::write(file, format!("{} {password}", Chap::PLACEHOLDER))?;
    }
    Ok(changes)
}

/// Refuses a line that would lock the clients of a running export out.
pub(super) fn check_not_running(tree: Tree<'_>, file: &Path, value: &str) -> io::Result<()> {
    let volume = file.parent().filter(|dir| dir.exists()).and_then(Path::file_name);
    let (Some(volume), true) = (volume, restore(file, value, true)?) else { return Ok(()) };

    let now = tree.volume(volume.to_string_lossy()).progress().map_err(|why| io::Error::other(why.text))?;
    if now.service.is_some_and(|it| it.state == ServiceState::Running) {
        return Err(io::Error::other(
            "the export is running without CHAP: write USER PASSWORD into that file",
        ));
    }
    Ok(())
}

/// Comes before `line` is written into `serve`. A new iSCSI export needs CHAP unless the backup says otherwise.
pub(super) fn protect(serve: &Path, line: &str, saved: Option<&str>) -> io::Result<()> {
    if is_iscsi(line) && !is_iscsi(&fs::read_to_string(serve)?) {
        restore(&serve.with_file_name("serve-chap"), saved.unwrap_or(REQUIRED), false)?;
    }
    Ok(())
}
