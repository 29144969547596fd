//! Translates between LINSTOR's properties and holdfast's settings and properties.
//!
//! A setting is never stored twice: its property is derived from it. What only LINSTOR has lives under `linstor/` in the
//! properties of the nearest volume, group or cluster, where clients cannot name it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    drbd::options::{Options, TABLE},
    values::{
        names::{BoxName, VolumeName},
        properties::{Owner, Properties},
        typed::flag,
    },
    wish::{Or, Wish},
};
use holdfast_tree::inventory::{Inventory, Volume};

use super::{
    body::Field,
    call::Plan,
    failure::{Code, Note, Result, all},
    names::Find,
    property_lists::is_bookkeeping,
    property_rules::{
        self, AUTO_QUORUM, FILESYSTEM, Level, ON_NO_QUORUM, POOL, TWO_PRIMARIES, applied, key_of, setting_of,
    },
};

/// Properties, or changes to them, in which an empty value deletes.
pub type Props = BTreeMap<String, String>;

/// The fields of a body that [`Edit::read`] reads.
pub const EDIT: &str = "override_props delete_props delete_namespaces";
const INTERNAL: &str = "linstor/";
pub const EXTERNAL_NAME: &str = "linstor/external-name";
/// Two Primaries are allowed only until `unmake-available`.
pub const MIGRATING: &str = "linstor/migrating";
/// A client's choice of two Primaries has been applied. On DRBD 8.4 versions before 0.4.0 discarded it.
pub const CHOSE_TWO_PRIMARIES: &str = "linstor/chose-two-primaries";
pub const DEVICES: &str = "linstor/device/";
/// The prefix of all resources' properties.
pub const LEGS: &str = "linstor/on/";

/// The prefix of a volume definition's or volume group's properties.
pub fn of_device(nr: u16) -> String {
    format!("{DEVICES}{nr}/")
}

/// The prefix of a resource's properties. Those of its volumes are nested in them.
pub fn of_leg(on: &BoxName) -> String {
    format!("{LEGS}{on}/")
}

/// The properties of the object with this prefix, which is empty for the owner itself.
pub fn under(all: &Properties, prefix: &str) -> Props {
    let own = all.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    own.filter(|(key, _)| !key.starts_with(INTERNAL)).map(|(key, value)| (key.into(), value.into())).collect()
}

pub fn with_options(all: &Properties, options: &Options) -> Props {
    let mut props = under(all, "");
    // Written into the tree's `properties`, these keys have no effect.
    props.retain(|key, _| {
        !key.starts_with("DrbdOptions/") || key != TWO_PRIMARIES && setting_of(key).is_none()
    });
    props.extend(options.all().map(|(setting, value)| (key_of(setting), value.to_owned())));
    props
}

pub fn of_definition(volume: &Volume) -> Props {
    let mut props = with_options(&volume.properties, &volume.options);
    props.extend(volume.two_primaries.then(|| (TWO_PRIMARIES.into(), "yes".into())));
    props
}

impl Plan {
    pub fn store(&mut self, owner: Owner, prefix: &str, changes: Props) {
        if !changes.is_empty() {
            let changes = changes.into_iter().map(|(key, value)| (format!("{prefix}{key}"), value));
            self.wishes.push(Wish::SetProperties(owner, changes.collect()));
        }
    }

    pub fn set(&mut self, owner: Owner, key: &str, value: &str) {
        self.store(owner, "", [(key.into(), value.into())].into());
    }

    /// Deletes all properties with this prefix.
    pub fn forget(&mut self, owner: Owner, all: &Properties, prefix: &str) {
        let keys = all.iter().map(|(key, _)| key).filter(|key| key.starts_with(prefix));
        self.store(owner, "", keys.map(|key| (key.into(), String::new())).collect());
    }
}

/// The changes that a client requests.
#[derive(Default)]
pub struct Edit {
    pub changes: Props,
    namespaces: BTreeSet<String>,
}

impl Edit {
    pub fn read(body: Field<'_>) -> Result<Self> {
        let mut changes = body.get("override_props").map()?;
        changes.extend(body.get("delete_props").names()?.into_iter().map(|key| (key, String::new())));
        let namespaces = body.get("delete_namespaces").names()?;
        Ok(Self {
            changes,
            namespaces: namespaces.iter().map(|it| it.trim_matches('/').to_owned()).collect(),
        })
    }

    pub fn setting(changes: Props) -> Self {
        Self { changes, ..Self::default() }
    }

    /// Checks the changes to an object that has the properties `now`, and lists them by key. DRBD options get the
    /// values that take effect.
    pub fn resolve(&self, seen: &Inventory, plan: &mut Plan, level: Level, now: &Props) -> Result<Props> {
        let is_deleted =
            |key: &&String| key.match_indices('/').any(|(at, _)| self.namespaces.contains(&key[..at]));
        let mut changes: Props =
            now.keys().filter(is_deleted).map(|key| (key.clone(), String::new())).collect();
        all(self.changes.iter().map(|(key, value)| {
            let key = key.trim_start_matches('/');
            if key.starts_with(INTERNAL) {
                let text = format!("keys that begin with \"{INTERNAL}\" are reserved: use another");
                return Err(Code::InvalidProperty.because(text));
            }
            if !value.is_empty() {
                let warning = property_rules::check(seen, level, key, value)?;
                plan.notes.extend(warning.map(|text| (Note::NoEffect, text)));
            }
            if level == Level::Store || value.is_empty() || !is_bookkeeping(key) {
                changes.insert(key.to_owned(), value.clone());
            }
            Ok(())
        }))?;
        if level.has_options() {
            if let Some(policy) =
                changes.get(AUTO_QUORUM).filter(|it| !matches!(it.as_str(), "" | "disabled")).cloned()
            {
                changes.entry(ON_NO_QUORUM.into()).or_insert(policy);
            }
            for (key, value) in changes.iter_mut().filter(|(_, value)| !value.is_empty()) {
                if let Some(setting) = setting_of(key) {
                    *value = applied(seen, setting, value)?;
                }
            }
        }
        Ok(changes)
    }

    /// For an object whose properties are only stored: with `prefix` among `all` those of `owner`.
    pub fn store(
        &self,
        seen: &Inventory,
        plan: &mut Plan,
        level: Level,
        owner: Owner,
        all: &Properties,
        prefix: &str,
    ) -> Result<()> {
        let changes = self.resolve(seen, plan, level, &under(all, prefix))?;
        plan.store(owner, prefix, changes);
        Ok(())
    }

    /// For the definition `name`. `old` is that volume, the one that it is cloned from, or None for an empty one.
    pub fn apply(
        &self,
        seen: &Inventory,
        plan: &mut Plan,
        name: &VolumeName,
        old: Option<&Volume>,
    ) -> Result<()> {
        let mut changes =
            self.resolve(seen, plan, Level::Definition, &old.map(of_definition).unwrap_or_default())?;
        let options = take_options(&mut changes, &old.map(|old| old.options.clone()).unwrap_or_default())?;
        if let Some(old) = old {
            options.iter().for_each(|_| plan.guard(old));
            self.warn_if_late(plan, old);
        }
        let two_primaries = changes.remove(TWO_PRIMARIES).map(|it| flag(&it) == Some(true));
        let two_primaries = two_primaries.filter(|is_on| !is_on || seen.allows_two_primaries);
        let may_be_restored = seen.manual_roles || old.is_some_and(|old| !old.exact_name);
        let is_marked = two_primaries.is_some() && may_be_restored && seen.allows_two_primaries;
        changes.extend(is_marked.then(|| (CHOSE_TWO_PRIMARIES.into(), "yes".into())));
        changes.extend(two_primaries.map(|_| (MIGRATING.into(), String::new())));
        let pool = changes.remove(POOL).filter(|pool| !pool.is_empty());
        let pool = pool.map(|pool| seen.pool(&pool).cloned().map(Or::Set)).transpose()?;
        plan.change(name, |it| {
            (it.options, it.two_primaries_always, it.pool) = (options, two_primaries, pool)
        });
        plan.store(Owner::Volume(name.clone()), "", changes);
        Ok(())
    }

    pub fn warn_if_late(&self, plan: &mut Plan, volume: &Volume) {
        if volume.is_deployed() && self.changes.get(FILESYSTEM).is_some_and(|kind| !kind.is_empty()) {
            let text = format!("{} is already deployed, so no file system is created.", volume.name);
            plan.notes.push((Note::NoEffect, text));
        }
    }
}

/// Takes DRBD's options out of `changes`, and applies them to `old`. None: there are none among them.
pub fn take_options(changes: &mut Props, old: &Options) -> Result<Option<Options>> {
    let (mut new, count) = (Options::default(), changes.len());
    for setting in TABLE {
        let old = old.all().find(|(it, _)| it.name == setting.name).map(|(_, value)| value.to_owned());
        if let Some(value) = changes.remove(&key_of(setting)).or(old).filter(|value| !value.is_empty()) {
            // A value must not bring a second option along.
            let one = Options::parse(&format!("{}={}", setting.name, value.replace('=', "?")));
            new = one.map_err(|refusal| Code::InvalidProperty.because(refusal))?.over(&new);
        }
    }
    Ok((changes.len() < count).then_some(new))
}
