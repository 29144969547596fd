//! The files `nodes/BOX/use` and `nodes/BOX/storage`.

use std::collections::BTreeMap;

use holdfast_core::world::view::View;
use holdfast_model::{
    refusal::{Refusal, quote},
    values::{
        names::{BoxName, PoolName},
        properties::{Owner, Properties},
        typed::pairs,
    },
    wish::Wish,
};

use super::{
    args::Args,
    read_volume::{Text, or_none},
    value::invalid,
};

pub fn storage(view: &View, args: &Args<'_>) -> Text {
    let candidates =
        view.reports.get(&args.member(view)?.name).into_iter().flat_map(|report| &report.candidates);
    or_none(Some(Vec::from_iter(candidates.map(ToString::to_string)).join("\n")))
}

pub fn read(view: &View, args: &Args<'_>) -> Text {
    let uses = args.member(view)?.uses.iter().map(|(pool, backing)| format!("{pool}={}", backing.name));
    or_none(Some(Vec::from_iter(uses).join(" ")))
}

pub fn write(view: &View, args: &Args<'_>, value: &str) -> Result<Wish, Refusal> {
    let on = BoxName::new(args.on)?;
    if read(view, args).is_some_and(|now| now == value) {
        // This changes nothing, also while the storage is absent.
        return Ok(Wish::SetProperties(Owner::Member(on), Properties::default()));
    }
    let malformed = |part: &str| {
        invalid(format!(
            "{} is not of the form POOL=STORAGE: write it like fast=pve/data, or fast=none",
            quote(part)
        ))
    };
    let mut changes = BTreeMap::new();
    for (pool, storage) in pairs(value).map_err(malformed)? {
        // An unset shell variable must not release a backing.
        if storage.is_empty() {
            return Err(malformed(value));
        }
        let storage = (!storage.eq_ignore_ascii_case("none")).then(|| storage.to_owned());
        if changes.insert(PoolName::new(pool)?, storage).is_some() {
            return Err(invalid(format!("{} appears twice: name each pool once", quote(pool))));
        }
    }
    if changes.is_empty() { Err(malformed(value)) } else { Ok(Wish::Use(on, changes)) }
}
