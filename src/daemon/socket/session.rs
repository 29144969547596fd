//! Answers the queries of one connection.

use std::{
    io::{self, BufReader, Write},
    os::unix::net::UnixStream,
    sync::{Arc, mpsc::sync_channel},
    time::Duration,
};

use holdfast_core::{status::problem::CLUSTER, world::view::View};
use holdfast_edge::{
    sink::{Answer, Caller, Sink},
    system::users,
};
use holdfast_model::{
    refusal::Refusal,
    values::properties::Owner,
    wish::{SnapWish, Whose, Wish},
};
use holdfast_tree::{self as tree, Role, inventory::Inventory};
use nix::unistd::geteuid;

use super::{
    protocol::{Access, File, Query, encode, receive},
    views::{Seen, Views},
};

/// Several times the API's largest request body.
const QUERY_BYTES: u64 = 4 << 20;
/// A peer that has died or does not read holds a thread this long.
const PATIENCE: Duration = Duration::from_secs(30);
const LAST_EVENTS: usize = 100;

pub(super) struct Session {
    views: Arc<Views>,
    sink: Arc<dyn Sink>,
    seen: Seen,
}

impl Session {
    pub fn new(views: Arc<Views>, sink: Arc<dyn Sink>) -> Self {
        Self { views, sink, seen: Seen::default() }
    }

    pub fn serve(mut self, mut stream: &UnixStream) -> io::Result<()> {
        stream.set_write_timeout(Some(PATIENCE))?;
        let mut reader = BufReader::new(stream);
        while let Some(answer) = self.answer(receive(&mut reader, QUERY_BYTES)?) {
            stream.write_all(&answer?)?;
        }
        Ok(())
    }

    /// None: the loop is gone or has dropped the request.
    fn answer(&mut self, query: Query) -> Option<io::Result<Vec<u8>>> {
        match query {
            Query::Access => Some(encode(&access(&self.views.newest()?.1))),
            Query::Read(file) => self.views.render(&mut self.seen, |view| encode(&read(view, file))),
            Query::Look(scope) => {
                self.views.render(&mut self.seen, |view| encode(&Inventory::of(view, &scope)))
            }
            Query::Wait(at_most) => {
                self.views.wait(&mut self.seen, at_most.min(PATIENCE));
                Some(encode(&()))
            }
            Query::Commit { caller, command, wishes } => Some(encode(&self.commit(caller, command, wishes)?)),
        }
    }

    fn commit(&self, caller: Caller, command: String, wishes: Vec<Wish>) -> Option<Result<(), Refusal>> {
        let about = wishes.iter().find_map(object).unwrap_or_else(|| CLUSTER.to_owned());
        let (sender, result) = sync_channel(1);
        let answer: Answer = Box::new(move |result| drop(sender.try_send(result)));
        let role = role(&self.views.newest()?.1, &caller);
        // The user database may have taken long.
        let view = self.views.newest()?.1;
        let asked = tree::transaction(&view, wishes);
        match asked.and_then(|wish| tree::authorised(&view, &role, wish)) {
            Ok(wish) => self.sink.wish(about.clone(), wish, answer),
            Err(refusal) => self.sink.refused(about.clone(), refusal, answer),
        }
        Some(result.recv().ok()?.inspect(|()| self.sink.accepted(caller, about, command)))
    }
}

/// Even root is only a client here: the API's process names the caller, and is not trusted with more.
fn role(view: &View, caller: &Caller) -> Role {
    match *caller {
        Caller::User(uid) if ![0, geteuid().as_raw()].contains(&uid) => Role::User(
            tree::all_operators(view)
                .into_iter()
                .filter(|it| users::is_member(uid, it.as_str()))
                .cloned()
                .collect(),
        ),
        Caller::User(_) | Caller::Client(_) => Role::Client,
    }
}

fn access(view: &View) -> Access {
    view.intent.cluster.as_ref().map_or_else(Access::default, |cluster| Access {
        operators: cluster.operators.clone(),
        // A removed box no longer learns of revocations.
        credentials: if view.removed.is_none() { cluster.credentials.clone() } else { Default::default() },
    })
}

fn read(view: &View, file: File) -> String {
    let text = |path| String::from_utf8(tree::read(view, path).unwrap_or_default()).unwrap_or_default();
    match file {
        File::Metrics => text("metrics"),
        File::Status => text("status.json"),
        File::Events => {
            // Counted apart, so that many volumes do not push out the line that says which box died.
            let (all, mut counts) = (text("events"), [0; 2]);
            let is_recent = |line: &&str| {
                let of_volume = line.split(' ').nth(5).is_some_and(|path| path.starts_with("volumes/"));
                counts[usize::from(of_volume)] += 1;
                counts[usize::from(of_volume)] <= LAST_EVENTS
            };
            let recent: Vec<_> = all.split_inclusive('\n').rev().filter(is_recent).collect();
            recent.into_iter().rev().collect()
        }
    }
}

/// The directory under which `events` and `errors` list a wish.
#[allow(clippy::wildcard_enum_match_arm)] // only shown
fn object(wish: &Wish) -> Option<String> {
    match wish {
        Wish::MakeVolume(name)
        | Wish::RemoveVolume(name)
        | Wish::ChangeVolume(name, _)
        | Wish::Unchanged(name, _)
        | Wish::SetRole(name, ..)
        | Wish::Snap(
            SnapWish::Make(Whose::Volume(name), _)
            | SnapWish::Remove(Whose::Volume(name), _)
            | SnapWish::SetFrom(name, _)
            | SnapWish::RollBackWithoutUndo(name, _)
            | SnapWish::Clone(name, _),
        )
        | Wish::SetProperties(Owner::Volume(name), _) => Some(format!("volumes/{name}")),
        Wish::MakeGroup(name)
        | Wish::RemoveGroup(name)
        | Wish::ChangeGroup(name, _)
        | Wish::SetProperties(Owner::Group(name), _) => Some(format!("groups/{name}")),
        Wish::SetDuty(name, _) | Wish::SetLabels(name, _) | Wish::SetProperties(Owner::Member(name), _) => {
            Some(format!("nodes/{name}"))
        }
        _ => None,
    }
}
