//! One running call: its arguments, its transaction with retries, its waits and its answer.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use holdfast_model::{
    refusal::{Errno, Kind},
    values::{
        names::{BoxName, VolumeName},
        typed::flag,
    },
    wish::{VolumeChange, Wish},
};
use holdfast_tree::inventory::{Inventory, Pending, Scope, Volume, VolumeState};
use serde_json::{Value, json};

use super::{
    Cluster, Response,
    body::Field,
    failure::{A_WHILE, Code, DEADLINE, ERROR, Failure, Note, Result},
    names::{self, Find},
    properties::Props,
};

/// The daemon answers a commit within this time.
const COMMIT: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

/// What a call commits, and the remarks that the client gets if that succeeds.
#[derive(Default)]
pub struct Plan {
    pub wishes: Vec<Wish>,
    pub notes: Vec<(Note, String)>,
}

impl Plan {
    /// The transaction is planned again if the volume has changed since the look.
    pub fn guard(&mut self, volume: &Volume) {
        self.wishes.insert(0, Wish::Unchanged(volume.name.clone(), volume.fingerprint));
    }

    /// The same for the options, labels and properties of the cluster, its groups and its boxes.
    pub fn guard_settings(&mut self, seen: &Inventory) {
        self.wishes.splice(..0, seen.settings.map(Wish::SettingsUnchanged));
    }

    pub fn change(&mut self, name: &VolumeName, edit: impl FnOnce(&mut VolumeChange)) {
        let mut change = VolumeChange::default();
        edit(&mut change);
        if change != VolumeChange::default() {
            self.wishes.push(Wish::ChangeVolume(name.clone(), change));
        }
    }

    /// To delete what is not there succeeds with a warning.
    pub fn if_found<T>(&mut self, found: Result<T>) -> Option<T> {
        found.map_err(|failure| self.notes.push((Note::NotFound, failure.message))).ok()
    }
}

/// The decoded query string. Keys repeat for lists.
pub struct Query(pub BTreeMap<String, BTreeSet<String>>);

impl Query {
    pub fn all(&self, key: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.0.get(key).into_iter().flatten()
    }

    /// Whether the switch with this key is on.
    pub fn is_on(&self, key: &str) -> bool {
        self.all(key).any(|value| flag(value) == Some(true))
    }

    /// Whether a name passes the filter with this key, in any case.
    pub fn names(&self, key: &str) -> impl Fn(&str) -> bool + use<> {
        let names: BTreeSet<_> = self.all(key).map(|name| name.to_ascii_lowercase()).collect();
        move |name| names.is_empty() || names.contains(&name.to_ascii_lowercase())
    }

    /// The properties pass every filter `props=KEY` and `props=KEY=VALUE`.
    pub fn admits(&self, props: &Props) -> bool {
        self.all("props").all(|filter| match filter.split_once('=') {
            Some((key, value)) => props.get(key).is_some_and(|it| it == value),
            None => props.contains_key(filter),
        })
    }

    /// The volumes that the filter with this key names.
    pub fn scope(&self, key: &str) -> Scope {
        self.0.get(key).map_or(Scope::All, |names| Scope::Named(names.iter().cloned().collect()))
    }

    /// The page that `offset` and `limit` select. Items are written one by one, which keeps a long list small.
    pub fn list(&self, items: impl IntoIterator<Item = Value>) -> Result<Response> {
        let number = |key| self.all(key).find_map(|text| text.parse().ok()).filter(|number| *number > 0);
        let page = items.into_iter().skip(number("offset").unwrap_or(0));
        let mut body = vec![b'['];
        for item in page.take(number("limit").unwrap_or(usize::MAX)) {
            body.extend((body.len() > 1).then_some(b','));
            body.extend(respond(200, item).body);
        }
        body.push(b']');
        Ok(Response { status: 200, body })
    }
}

/// Leaves out fields that are null, on which the `linstor` command crashes.
pub fn respond(status: u16, mut value: Value) -> Response {
    fn prune(value: &mut Value) {
        if let Value::Object(fields) = value {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(prune);
        }
        value.as_array_mut().into_iter().flatten().for_each(prune);
    }
    prune(&mut value);
    Response { status, body: value.to_string().into_bytes() }
}

pub struct Call<'a> {
    pub cluster: &'a mut dyn Cluster,
    pub query: Query,
    pub body: Field<'a>,
    /// The operation and object bits of each `ret_code`.
    pub mask: i64,
    /// The names in the path, under their keys in `obj_refs`.
    pub refs: BTreeMap<&'static str, String>,
    pub notes: Vec<(Note, String)>,
}

impl Call<'_> {
    /// A name in the path; empty if this route has none of that kind.
    pub fn arg(&self, key: &str) -> String {
        self.refs.get(key).cloned().unwrap_or_default()
    }

    /// The same for each repetition of this request.
    pub fn identity(&self) -> String {
        names::uuid(&format!("{:?} {}", self.refs, self.body.json()))
    }

    /// The boxes with their free space. A call keeps this while it waits, so the properties are left out.
    pub fn storage(&mut self) -> Result<Inventory> {
        self.change(&Scope::Storage, |seen, _| {
            let mut storage =
                Inventory { groups: Vec::new(), properties: Default::default(), ..seen.clone() };
            storage.boxes.iter_mut().for_each(|member| member.properties = Default::default());
            Ok(storage)
        })
    }

    pub fn look(&mut self, scope: &Scope) -> Result<Inventory> {
        let seen = self.cluster.look(scope)?;
        // An empty list or a 404 would tell a client that its volumes are gone.
        if seen.id.is_empty() {
            let text = "this box belongs to no cluster: run holdfast init or holdfast join";
            return Err(Failure { status: 503, ..Code::Unknown.because(text) });
        }
        Ok(seen)
    }

    /// Plans a transaction and commits it. Both are repeated for as long as a failure's patience allows.
    pub fn change<T>(
        &mut self,
        scope: &Scope,
        mut make: impl FnMut(&Inventory, &mut Plan) -> Result<T>,
    ) -> Result<T> {
        let (mut unconfirmed, mut pause) = (None, SECOND / 8);
        self.retry(scope, DEADLINE - COMMIT, |call, seen, delay| {
            let mut plan = Plan::default();
            let value = match make(seen, &mut plan) {
                Ok(value) => value,
                // "It exists" confirms a commit whose answer was lost.
                Err(failure) if (500..600).contains(&(failure.code as i64)) => {
                    return unconfirmed.take().ok_or(failure);
                }
                Err(failure) => return Err(failure),
            };
            if !plan.wishes.is_empty()
                && let Err(refusal) = call.cluster.commit(plan.wishes)
            {
                if refusal.errno == Errno::TimedOut {
                    unconfirmed = Some(value);
                }
                let is_conflict = refusal.is(Kind::Conflict);
                let failure = Failure::from(refusal);
                // A guard has failed, so another call has succeeded: this one's turn will come.
                if is_conflict {
                    *delay = SECOND / 16;
                    return Err(failure.after(DEADLINE));
                }
                // A refusal changes the view, so waiting for a newer one would not slow the retries down.
                *delay = pause.min(failure.patience);
                pause = (pause * 2).min(SECOND * 2);
                return Err(failure);
            }
            call.notes.append(&mut plan.notes);
            Ok(value)
        })
    }

    /// Waits until `check` accepts the volume, for as long as its failure's patience allows.
    pub fn until<T>(&mut self, name: &str, check: impl Fn(&Volume) -> Result<T>) -> Result<T> {
        self.retry(&names::scope(name), DEADLINE, |_, seen, _| check(seen.volume(name)?))
    }

    /// Waits until the device has its data, its file system and its links, on this box or on any.
    pub fn until_usable(&mut self, name: &str, on: Option<&BoxName>) -> Result<()> {
        self.until(name, |volume| expect(volume, is_usable(volume, on), "usable"))
    }

    /// Waits for work that no client depends on, and only warns if it takes long.
    pub fn linger(&mut self, name: &str, what: &str, is_done: impl Fn(&Volume) -> bool) {
        let check = |volume: &Volume| expect(volume, is_done(volume), what).map_err(|it| it.after(A_WHILE));
        if let Err(failure) = self.until(name, check) {
            self.notes.push((Note::Unfinished, failure.message));
        }
    }

    /// A failed attempt may set a delay, which passes after its inventory is dropped.
    fn retry<T>(
        &mut self,
        scope: &Scope,
        deadline: Duration,
        mut attempt: impl FnMut(&mut Self, &Inventory, &mut Duration) -> Result<T>,
    ) -> Result<T> {
        let mut first_seen = BTreeMap::new();
        loop {
            let mut delay = Duration::ZERO;
            let failure = match self.look(scope).and_then(|seen| attempt(self, &seen, &mut delay)) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            self.sleep(delay);
            let now = self.cluster.elapsed();
            let end = deadline.min(*first_seen.entry(failure.patience).or_insert(now) + failure.patience);
            if now >= end {
                return Err(failure);
            }
            self.cluster.wait((end - now).min(SECOND / 4));
        }
    }

    pub fn sleep(&mut self, time: Duration) {
        let end = self.cluster.elapsed() + time;
        while self.cluster.elapsed() < end && self.cluster.look(&Scope::Cluster).is_ok() {
            self.cluster.wait(end.saturating_sub(self.cluster.elapsed()));
        }
    }

    fn entry(&self, code: i64, message: &str) -> Value {
        json!({"ret_code": self.mask | code, "message": message, "obj_refs": self.refs})
    }

    /// The success and the remarks. A remark that there was nothing to do replaces the success.
    pub fn entries(&self, success: Note, message: &str) -> Value {
        let is_idle = |(note, _): &(Note, String)| {
            matches!(
                note,
                Note::NotFound | Note::AlreadyDeployed | Note::AlreadyExists | Note::TieBreakerStays
            )
        };
        let success = (!self.notes.iter().any(is_idle)).then(|| self.entry(success as i64, message));
        success
            .into_iter()
            .chain(self.notes.iter().map(|(note, text)| self.entry(*note as i64, text)))
            .collect()
    }

    pub fn done(&self, status: u16, success: Note, message: &str) -> Result<Response> {
        Ok(respond(status, self.entries(success, message)))
    }

    pub fn failed(&self, failure: &Failure) -> Response {
        respond(failure.status, json!([self.entry(ERROR | failure.code as i64, &failure.message)]))
    }
}

/// See [`Call::until_usable`].
pub fn is_usable(volume: &Volume, on: Option<&BoxName>) -> bool {
    ![Pending::From, Pending::Filesystem, Pending::Link].into_iter().any(|change| volume.awaits(change))
        && volume.copies.iter().any(|leg| leg.usable && on.is_none_or(|on| *on == leg.on))
}

/// Has a call wait until the volume is `what`.
pub fn expect(volume: &Volume, is_so: bool, what: &str) -> Result<()> {
    if is_so {
        return Ok(());
    }
    let Volume { name, detail, .. } = volume;
    let pending = Vec::from_iter(volume.pending.iter().map(|change| change.as_str()));
    let pending =
        if pending.is_empty() { String::new() } else { format!(", pending: {}", pending.join(" ")) };
    let text = format!(
        "{name} is not {what} yet ({detail}{pending}): run holdfast wait --synced {name}, then try again"
    );
    Err(Code::Unknown.because(text).after(if volume.state == VolumeState::Failed {
        A_WHILE
    } else {
        DEADLINE
    }))
}
