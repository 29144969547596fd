//! Properties change by key, so that writers of different keys do not undo each other.

use holdfast_model::{
    intent::{Intent, Record, Txn},
    refusal::{Errno, Refusal, quote},
    values::properties::{ALL_MAX_BYTES, Owner, PAIR_MAX_BYTES, Properties},
};

use super::{find_box, find_group, find_volume, put, refuse};

pub(super) fn set(intent: &Intent, owner: &Owner, changes: &Properties) -> Result<Txn, Refusal> {
    if let Some(key) = changes.unfit_key() {
        let text = format!(
            "property {} does not fit: the key must not be empty, and key and value together can have at \
             most {PAIR_MAX_BYTES} bytes",
            quote(key)
        );
        return refuse(Errno::Invalid, text);
    }
    let cluster = || {
        intent.cluster.as_ref().ok_or_else(|| Refusal::new(Errno::ReadOnly, "this box belongs to no cluster"))
    };
    match owner {
        Owner::Volume(name) => {
            change(changes, Record::Volume, find_volume(intent, name)?, |it| &mut it.properties)
        }
        Owner::Group(name) => {
            change(changes, Record::Group, find_group(intent, name)?, |it| &mut it.properties)
        }
        Owner::Member(name) => {
            change(changes, Record::Member, find_box(intent, name)?, |it| &mut it.properties)
        }
        Owner::Cluster => change(changes, Record::Cluster, cluster()?, |it| &mut it.properties),
        Owner::Credentials => {
            check_none_replaced(&cluster()?.credentials, changes)?;
            change(changes, Record::Cluster, cluster()?, |it| &mut it.credentials)
        }
    }
}

/// Of two boxes that each generate the same key at once, one has to lose.
fn check_none_replaced(now: &Properties, changes: &Properties) -> Result<(), Refusal> {
    if changes.iter().any(|(key, new)| !new.is_empty() && now.get(key).is_some_and(|old| old != new)) {
        return refuse(
            Errno::Exists,
            "a credential of this name exists: write KEY= with no value to remove it first",
        );
    }
    Ok(())
}

fn change<T: Clone>(
    changes: &Properties,
    record: fn(T) -> Record,
    owner: &T,
    field: fn(&mut T) -> &mut Properties,
) -> Result<Txn, Refusal> {
    let mut owner = owner.clone();
    let old = field(&mut owner);
    let new = old.with(changes);
    if new == *old {
        return Ok(Txn::new());
    }
    if new.bytes() > old.bytes().max(ALL_MAX_BYTES) {
        let why = format!(
            "one file holds at most {ALL_MAX_BYTES} bytes of properties; write KEY= with no value to \
                 remove a property"
        );
        let (key, _) = changes.iter().max_by_key(|(_, value)| value.len()).unwrap_or_default();
        return refuse(Errno::NoSpace, format!("property {} does not fit: {why}", quote(key)));
    }
    *old = new;
    Ok(put(record(owner)))
}
