//! DRBD options of the controller and of groups.
//!
//! The daemon knows only a group's options. So the controller's are copied into each group that has no value of its own,
//! and are not shown there: CSI fails if a group shows any other text for a property than its class has.

use holdfast_model::{
    drbd::options::Options,
    intent::{Group, GroupChange},
    values::properties::Properties,
    wish::Wish,
};
use holdfast_tree::inventory::Inventory;

use super::{
    call::Plan,
    failure::Result,
    names::{DEFAULT_GROUP, Find},
    properties::{Edit, Props, take_options, with_options},
    property_rules::{AUTO_DISKFUL, applied, setting_of},
};

/// With an option's key: a client has set it on this group, in this spelling.
const WRITTEN: &str = "linstor/written/";

fn by_key(group: &Group) -> Props {
    with_options(&Properties::default(), &group.options)
}

/// None also if the option was changed in the tree since.
fn written<'a>(seen: &Inventory, group: &'a Group, key: &str, value: &str) -> Option<&'a str> {
    let text = group.properties.get(&format!("{WRITTEN}{key}"))?;
    (applied(seen, setting_of(key)?, text).ok()? == value).then_some(text)
}

/// A group's properties, without the options that it has from the controller or the default group.
pub fn props(seen: &Inventory, group: &Group) -> Props {
    let model =
        seen.group(DEFAULT_GROUP).ok().filter(|it| it.name != group.name).map(by_key).unwrap_or_default();
    let mut props = with_options(&group.properties, &Options::default());
    props.extend(group.local_after_s.map(|after_s| (AUTO_DISKFUL.into(), after_s.div_ceil(60).to_string())));
    for (key, value) in by_key(group) {
        if let Some(text) = written(seen, group, &key, &value) {
            props.insert(key, text.to_owned());
        } else if seen.properties.get(&key) != Some(&value) && model.get(&key) != Some(&value) {
            props.insert(key, value);
        }
    }
    props
}

/// The group's options after `changes`, which result from `edit`. A deleted one follows the controller again.
pub fn take(seen: &Inventory, group: &Group, edit: &Edit, changes: &mut Props) -> Result<Option<Options>> {
    let mut marks = Props::new();
    for (key, value) in changes.iter_mut().filter(|(key, _)| setting_of(key).is_some()) {
        marks.insert(format!("{WRITTEN}{key}"), edit.changes.get(key).unwrap_or(value).clone());
        if value.is_empty() {
            seen.properties.get(key).unwrap_or_default().clone_into(value);
        }
    }
    changes.append(&mut marks);
    take_options(changes, &group.options)
}

/// The group's `local-after` in seconds if `changes` set it, or 0 if they end it. The stored property, which never has an
/// effect, is then deleted.
pub fn take_local_after(seen: &Inventory, changes: &mut Props) -> Option<u64> {
    let minutes = changes.get_mut(AUTO_DISKFUL).filter(|_| !seen.manual_roles)?;
    Some(std::mem::take(minutes).parse().map_or(0, |minutes: u64| minutes * 60))
}

/// Plans to pass changes of the controller's properties on to the groups.
pub fn pass_on(seen: &Inventory, plan: &mut Plan, changes: &Props) -> Result<()> {
    let mut changes = changes.clone();
    changes.retain(|key, _| setting_of(key).is_some());
    if changes.is_empty() {
        return Ok(());
    }
    plan.guard_settings(seen);
    for group in &seen.groups {
        let (now, mut changes) = (by_key(group), changes.clone());
        changes.retain(|key, _| {
            now.get(key).is_none_or(|value| {
                seen.properties.get(key) == Some(value) && written(seen, group, key, value).is_none()
            })
        });
        let options = take_options(&mut changes, &group.options)?;
        plan.wishes
            .push(Wish::ChangeGroup(group.name.clone(), GroupChange { options, ..GroupChange::default() }));
    }
    Ok(())
}
