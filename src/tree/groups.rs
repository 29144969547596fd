//! The plain settings of a group: what a read prints, and what a write asks for.

use holdfast_core::world::view::View;
use holdfast_model::{
    drbd::options::Options,
    intent::GroupChange,
    refusal::{Refusal, quote},
    values::{
        date::span_text,
        labels::Spread,
        names::{GroupName, PoolName},
    },
    wish::Wish,
};

use super::{
    args::Args,
    read::Text,
    value::{self, invalid, span_or_off},
};

type Wished = Result<Wish, Refusal>;

/// Copies are compared so often at most.
const CHECK_EVERY_LEAST_S: u64 = 3_600;

fn change(args: &Args<'_>, change: GroupChange) -> Wished {
    Ok(Wish::ChangeGroup(GroupName::new(args.group)?, change))
}

pub fn replicas(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.replicas.to_string())
}

pub fn set_replicas(_: &View, args: &Args<'_>, value: &str) -> Wished {
    change(args, GroupChange { replicas: Some(value::replicas(value)?), ..GroupChange::default() })
}

pub fn pool(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.pool.to_string())
}

pub fn set_pool(_: &View, args: &Args<'_>, value: &str) -> Wished {
    change(args, GroupChange { pool: Some(PoolName::new(value)?), ..GroupChange::default() })
}

pub fn options(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.options.to_string())
}

pub fn set_options(_: &View, args: &Args<'_>, value: &str) -> Wished {
    change(args, GroupChange { options: Some(Options::parse(value)?), ..GroupChange::default() })
}

pub fn spread(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.spread.to_string())
}

pub fn set_spread(_: &View, args: &Args<'_>, value: &str) -> Wished {
    change(args, GroupChange { spread: Some(Spread::parse(value)?), ..GroupChange::default() })
}

pub fn check_every(view: &View, args: &Args<'_>) -> Text {
    let every_s = args.group(view)?.check_every_s.unwrap_or_default();
    Some(if every_s == 0 { "never".to_owned() } else { span_text(every_s) })
}

pub fn set_check_every(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let check_every_s = match span_or_off(value, "never")? {
        Some(seconds) if seconds < CHECK_EVERY_LEAST_S => {
            return Err(invalid(format!(
                "{} is too often: verification reads every copy in full; write 1h or more",
                quote(value)
            )));
        }
        every => Some(every.unwrap_or_default()),
    };
    change(args, GroupChange { check_every_s, ..GroupChange::default() })
}

pub fn local_after(view: &View, args: &Args<'_>) -> Text {
    Some(args.group(view)?.local_after_s.map_or_else(|| "never".to_owned(), span_text))
}

pub fn set_local_after(_: &View, args: &Args<'_>, value: &str) -> Wished {
    let after_s = span_or_off(value, "never")?.unwrap_or_default();
    change(args, GroupChange { local_after_s: Some(after_s), ..GroupChange::default() })
}
