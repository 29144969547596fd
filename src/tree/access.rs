//! Authorises a request from the tree or the API by everything that it reads, replaces or destroys.
//!
//! File modes cover only the path that is written; [`operators`](super::operators) gives those.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use holdfast_core::world::view::View;
use holdfast_model::{
    backup::is_own_snapshot,
    intent::{Intent, Volume},
    refusal::{Errno, Refusal},
    values::{
        names::{UnixGroup, VolumeName},
        properties::Owner,
    },
    wish::{ServeWish, SnapWish, VolumeChange, Whose, Wish},
};

/// Whose rights a request has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// Root in the tree, or the owner of a sandbox.
    Root,
    /// Read-write credentials of the API: an operator of the cluster and of every group.
    Client,
    /// A local user who is in these Unix groups.
    User(BTreeSet<UnixGroup>),
}

type Verdict = Result<(), Refusal>;

/// EPERM unless `role` may make the whole request; ENOENT if it names a volume whose owner is unknown here.
pub fn authorise(intent: &Intent, role: &Role, wish: &Wish) -> Verdict {
    if *role == Role::Root { Ok(()) } else { Check { intent, role, changed: BTreeMap::new() }.wish(wish) }
}

/// The request to send to the leader, if [`authorise`] allows it. This box's view may be behind, so a request that
/// clones, replaces or removes data fails with EBUSY if one of its names now stands for something else.
pub fn authorised(view: &View, role: &Role, wish: Wish) -> Result<Wish, Refusal> {
    authorise(&view.intent, role, &wish)?;
    let parts = if let Wish::All(all) = &wish { all.as_slice() } else { slice::from_ref(&wish) };
    let volumes = parts.iter().flat_map(data_at_stake).filter_map(|name| view.intent.volumes.get(name));
    let guards = Vec::from_iter(volumes.map(|it| Wish::Unchanged(it.name.clone(), it.fingerprint())));
    if *role == Role::Root || guards.is_empty() {
        return Ok(wish);
    }
    Ok(Wish::All([&guards[..], parts].concat()))
}

#[allow(clippy::wildcard_enum_match_arm)] // `Check::wish` decides about every kind
fn data_at_stake(wish: &Wish) -> Vec<&VolumeName> {
    match wish {
        Wish::RemoveVolume(name) => vec![name],
        Wish::ChangeVolume(name, change) if change.deployed.is_some() || change.group.is_some() => vec![name],
        Wish::Snap(SnapWish::SetFrom(name, Some((of, _))) | SnapWish::Clone(name, of)) => vec![name, of],
        _ => Vec::new(),
    }
}

fn deny(text: String) -> Verdict {
    Err(Refusal::new(Errno::NotPermitted, text))
}

/// What a volume's name stands for.
#[derive(Clone, Copy)]
struct Named<'a> {
    group: &'a str,
    /// Its record, if it has a service, even a stopped one.
    served: Option<&'a Volume>,
}

struct Check<'a> {
    intent: &'a Intent,
    role: &'a Role,
    /// The volumes that earlier parts of a transaction create, rename or move to another group.
    changed: BTreeMap<&'a VolumeName, Named<'a>>,
}

impl<'a> Check<'a> {
    fn wish(&mut self, wish: &'a Wish) -> Verdict {
        match wish {
            Wish::All(all) => all.iter().try_for_each(|wish| self.wish(wish)),
            Wish::MakeVolume(name) => {
                self.changed.insert(name, Named { group: "default", served: None });
                self.cluster()
            }
            Wish::RenameVolume(name, to) => {
                self.changed.insert(to, self.volume(name)?);
                self.cluster()
            }
            Wish::RemoveVolume(name) => self.cluster().and(self.replace(name, |_| true)),
            Wish::BringBack(label, _) | Wish::Purge(label) => self.cluster().and(self.removed(label)),
            Wish::ChangeVolume(name, change) => self.change(name, change),
            Wish::Snap(wish) => self.snapshot(wish),
            Wish::Check(name, _)
            | Wish::SetRole(name, ..)
            | Wish::SetProperties(Owner::Volume(name), _)
            | Wish::Serve(name, ServeWish::Auto | ServeWish::Stop | ServeWish::Move(_)) => {
                self.volume(name).map(drop)
            }
            Wish::ChangeGroup(name, _)
            | Wish::RenameGroup(name, _)
            | Wish::RemoveGroup(name)
            | Wish::SetProperties(Owner::Group(name), _) => self.group(name.as_str()),
            Wish::SetTrashKeep(keep_s) => self.cluster().and(self.trash_keep(*keep_s)),
            Wish::MakeGroup(_)
            | Wish::Unchanged(..)
            | Wish::SettingsUnchanged(_)
            | Wish::SetPoolWarn(..)
            | Wish::SetPreferredLeader(_)
            | Wish::SetHealAfter(_)
            | Wish::SetDuty(..)
            | Wish::DrainWithOneCopy(_)
            | Wish::SetLabels(..)
            | Wish::SetProperties(Owner::Member(_) | Owner::Cluster, _) => self.cluster(),
            Wish::Serve(_, ServeWish::Line(_) | ServeWish::Chap(_))
            | Wish::SetProperties(Owner::Credentials, _)
            | Wish::Backup(_)
            | Wish::SetDiskPool(..)
            | Wish::LoseDisk(..)
            | Wish::WipeDisk(..)
            | Wish::AdoptGroup(..)
            | Wish::Use(..)
            | Wish::MakePool(_)
            | Wish::RemovePool(_)
            | Wish::RenamePool(..)
            | Wish::SetPoolClaim(..)
            | Wish::SetPoolWipe(..)
            | Wish::SetOperators(..)
            | Wish::RenameBox(..)
            | Wish::RemoveBox(_)
            | Wish::TakeOver(_)
            | Wish::ContinueWithout(_)
            | Wish::SetFencing(_)
            | Wish::SetClusterName(_)
            | Wish::SetToken(_)
            | Wish::SetAddress(..)
            | Wish::SetNextAddress(..)
            | Wish::SetAddresses(_)
            | Wish::SetSecondAddress(..)
            | Wish::SetKey(..)
            | Wish::Stage(..)
            | Wish::Unstage { .. }
            | Wish::Join(..)
            | Wish::Bring(..) => only_root(),
        }
    }

    fn snapshot(&self, wish: &SnapWish) -> Verdict {
        match wish {
            SnapWish::SetKind(..)
            | SnapWish::SetOvercommit(..)
            | SnapWish::SetPause(_)
            | SnapWish::SetAllFollow(_) => only_root(),
            // A run would store it under the time in its name, and let real backups expire.
            SnapWish::Make(_, name) if is_own_snapshot(name.as_str()) => {
                deny(format!("the name \"{name}\" is reserved for holdfast offsite: choose another"))
            }
            SnapWish::Make(whose, _) | SnapWish::Remove(whose, _) => match whose {
                Whose::Volume(name) => self.volume(name).map(drop),
                Whose::Volumes(all) => all.iter().try_for_each(|name| self.volume(name).map(drop)),
                Whose::Group(name) => self.group(name.as_str()),
            },
            SnapWish::RollBackWithoutUndo(name, _) | SnapWish::Adopt(name, _) => self.volume(name).map(drop),
            SnapWish::SetFrom(name, None) => self.replace(name, |volume| volume.live_clone.is_some()),
            SnapWish::SetFrom(name, Some((of, _))) | SnapWish::Clone(name, of) => {
                self.volume(of).and(self.replace(name, |_| name != of))
            }
        }
    }

    fn change(&mut self, name: &'a VolumeName, change: &'a VolumeChange) -> Verdict {
        self.replace(name, |volume| change.deployed == Some(self.intent.is_undeployed(volume)))?;
        let Some(to) = &change.group else { return Ok(()) };
        self.changed.insert(name, Named { group: to.as_str(), ..self.volume(name)? });
        // The cluster's operators hand volumes out to any group.
        self.cluster().or(self.member(self.intent.operators_of(to.as_str()), &format!("group \"{to}\"")))
    }

    /// A request for a volume. `swaps_data`: whether its service would get other data, or lose it.
    fn replace(&self, name: &VolumeName, swaps_data: impl Fn(&Volume) -> bool) -> Verdict {
        if !self.volume(name)?.served.is_some_and(swaps_data) {
            return Ok(());
        }
        deny(format!(
            "\"{name}\" has a service, so only root may replace or remove its data, and not through the API: \
             ask root to do it, or to write none into volumes/{name}/serve"
        ))
    }

    fn volume(&self, name: &VolumeName) -> Result<Named<'a>, Refusal> {
        let stored = self.intent.volumes.get(name);
        let stored =
            stored.map(|it| Named { group: it.group.as_str(), served: it.service.as_ref().map(|_| it) });
        let named = self.changed.get(name).copied().or(stored);
        let named =
            named.ok_or_else(|| Refusal::new(Errno::NotFound, format!("there is no volume {name}")))?;
        self.member(self.intent.operators_of(named.group), &format!("volume \"{name}\"")).map(|()| named)
    }

    fn removed(&self, label: &str) -> Verdict {
        let Some(removed) = self.intent.trash.get(label) else {
            return Err(Refusal::new(Errno::NotFound, format!("there is no {label:?} in the trash")));
        };
        self.member(self.intent.operators_of(removed.volume.group.as_str()), &format!("volume {label:?}"))
    }

    /// A group's settings drop copies and snapshots of its volumes.
    fn group(&self, name: &str) -> Verdict {
        self.cluster().and(self.member(self.intent.operators_of(name), &format!("group {name:?}")))
    }

    /// A shorter time purges the trash of every group.
    fn trash_keep(&self, keep_s: u64) -> Verdict {
        if self.intent.cluster.as_ref().is_some_and(|cluster| keep_s >= cluster.trash_keep_s) {
            return Ok(());
        }
        self.intent.groups.keys().try_for_each(|name| {
            self.member(self.intent.operators_of(name.as_str()), &format!("the trash of group \"{name}\""))
        })
    }

    fn cluster(&self) -> Verdict {
        self.member(self.intent.cluster.as_ref().and_then(|it| it.operators.as_ref()), "this request")
    }

    fn member(&self, operators: Option<&UnixGroup>, what: &str) -> Verdict {
        match (self.role, operators) {
            (Role::Root | Role::Client, _) => Ok(()),
            (Role::User(groups), Some(group)) if groups.contains(group) => Ok(()),
            (Role::User(_), Some(group)) => deny(format!(
                "{what} is reserved for the Unix group {group}: ask root to do it, or to run adduser USER {group}"
            )),
            (Role::User(_), None) => deny(format!("{what} is reserved for root: ask root to do it")),
        }
    }
}

fn only_root() -> Verdict {
    deny("only root may request this, and not through the API: use the files in /cluster".to_owned())
}

/// The API's process runs without root and faces the network, so it gets only the kinds of request that it needs.
pub(super) fn check_api_needs(wish: &Wish) -> Verdict {
    let is_needed = matches!(
        wish,
        Wish::MakeVolume(_)
            | Wish::RemoveVolume(_)
            | Wish::RenameVolume(..)
            | Wish::ChangeVolume(..)
            | Wish::Unchanged(..)
            | Wish::SettingsUnchanged(_)
            | Wish::SetRole(..)
            | Wish::MakeGroup(_)
            | Wish::RemoveGroup(_)
            | Wish::ChangeGroup(..)
            | Wish::SetDuty(..)
            | Wish::DrainWithOneCopy(_)
            | Wish::SetLabels(..)
            | Wish::SetProperties(Owner::Volume(_) | Owner::Group(_) | Owner::Member(_) | Owner::Cluster, _)
            | Wish::Snap(
                SnapWish::Make(..)
                    | SnapWish::Remove(..)
                    | SnapWish::SetFrom(..)
                    | SnapWish::RollBackWithoutUndo(..)
                    | SnapWish::Clone(..)
                    // It reaches only LVs that root has tagged for this volume.
                    | SnapWish::Adopt(..)
            )
    );
    if is_needed { Ok(()) } else { only_root() }
}
