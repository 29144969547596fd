//! The files `backup`, `backup-secrets`, `backup-state` and `backed-up`.

use holdfast_core::{status::backups, world::view::View};
use holdfast_model::{
    backup::{BackupWish, Plan, Secrets},
    refusal::Refusal,
    values::names::{GroupName, VolumeName},
    wish::Wish,
};

use super::{
    args::Args,
    read_volume::{Text, or_none},
    value::{invalid, is_off},
};

pub fn plan(view: &View, args: &Args<'_>) -> Text {
    or_none(args.group(view)?.backup.as_ref())
}

pub fn set_plan(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let old = args.group(view).and_then(|group| group.backup.as_deref());
    let new = if is_off(value) { None } else { Some(Plan::parse(value)?.replacing(old).into()) };
    Ok(Wish::Backup(BackupWish::Plan(GroupName::new(args.group)?, new)))
}

pub fn group_id(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.id().to_owned())
}

pub fn secrets(view: &View, args: &Args<'_>) -> Text {
    or_none(Some(&args.group(view)?.backup_secrets))
}

/// Variables that are not named stay, so that new keys for S3 do not erase the password.
pub fn set_secrets(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let mut new = Secrets::default();
    if let Some(group) = args.group(view).filter(|_| !value.eq_ignore_ascii_case("none")) {
        new.clone_from(&group.backup_secrets);
        new.assign(value)?;
    }
    Ok(Wish::Backup(BackupWish::Secrets(GroupName::new(args.group)?, new)))
}

pub fn state(view: &View, args: &Args<'_>) -> Text {
    or_none(args.volume(view)?.backup.as_ref().and_then(|state| serde_json::to_string(state).ok()))
}

pub fn set_state(_: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let unfit =
        |_| invalid("\"backup-state\" is written by holdfast offsite: write none to reset it".to_owned());
    let new = if is_off(value) { None } else { Some(serde_json::from_str(value).map_err(unfit)?) };
    Ok(Wish::Backup(BackupWish::State(VolumeName::new(args.volume)?, new)))
}

pub fn backed_up(view: &View, args: &Args<'_>) -> Text {
    let lines = backups::of_volume(view, args.volume(view)?).into_iter().map(|it| it.detail);
    or_none(Some(Vec::from_iter(lines).join("\n")))
}
