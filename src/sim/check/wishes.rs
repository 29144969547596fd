//! What operators asked for, and what they were answered (invariant 3).

#![allow(clippy::wildcard_enum_match_arm)] // most records and steps do not concern a check

use holdfast_core::leader::snapshots::is_rolling_back;
use holdfast_model::{
    backup::BackupWish,
    intent::{Change, Checking, Cluster, DiskWish, Duty, Member, Pool, Record, Staged, Stamp, Volume},
    refusal::{Errno, Refusal},
    values::{names::VolumeName, properties::Owner},
    wish::{KEY_LOST, Request, ServeWish, SnapWish, VolumeChange, Wish},
};

use super::{Checker, assignment, stamp_of, volumes};
use crate::{
    drbd::BoxId,
    machine::{Machine, Records, apply},
};

/// A write that somebody waits for, or waited.
pub(super) struct Asked {
    pub(super) wish: Wish,
    pub(super) seed: String,
    pub(super) answered: bool,
    /// Answered, and surely not done.
    pub(super) refused: bool,
    /// Answered, and surely done.
    pub(super) granted: bool,
    /// How many commits were durable then.
    pub(super) since: usize,
    /// Where, and in which life of the daemon there.
    pub(super) at: BoxId,
    pub(super) life: u64,
}

impl Checker {
    /// Somebody wrote.
    pub fn asked(&mut self, ticket: u64, at: BoxId, life: u64, request: &Request) {
        let durable = stamp_of(&self.durable);
        let since = self.history.iter().rposition(|(stamp, _)| *stamp <= durable).unwrap_or(0);
        self.tickets.insert(request.seed.clone(), ticket);
        self.asked.insert(
            ticket,
            Asked {
                wish: request.wish.clone(),
                seed: request.seed.clone(),
                answered: false,
                refused: false,
                granted: false,
                since,
                at,
                life,
            },
        );
    }

    /// A leader hands a commit to its store.
    pub fn commit(&mut self, at: BoxId, txn: &[Change]) {
        let stamp = txn.iter().find_map(|change| match change {
            Change::Put(Record::Stamp(stamp)) => Some(*stamp),
            Change::Put(_) | Change::Delete(_) => None,
        });
        let Some(stamp) = stamp else { return self.fail(3, "a commit has no stamp".to_owned()) };
        if self.durable.is_empty() {
            let tip = self.tips.entry(at).or_default();
            apply(tip, false, txn);
            self.history.push((stamp, tip.clone()));
            return; // the founding one
        }
        let tip = self.tips.entry(at).or_default();
        self.moved |= txn.iter().any(|change| match change {
            Change::Put(record @ Record::Member(new)) => {
                matches!(tip.get(&record.key()), Some(Record::Member(old)) if old.address != new.address)
            }
            _ => false,
        });
        let mut strange = None;
        let joins_or_goes = txn.iter().any(|change| match change {
            Change::Put(record) => matches!(record, Record::Member(_)),
            Change::Delete(key) => key.starts_with("member/"),
        });
        let is_creating = |v: &Volume| assignment(tip, &v.id).is_some_and(|a| a.creator().is_some());
        let is_role_returned = |old: &Volume, new: &Volume| {
            assignment(tip, &old.id).is_some_and(|a| a.two_primaries)
                && old.primary.is_some()
                && *new == Volume { primary: new.primary.clone().or(old.primary.clone()), ..old.clone() }
        };
        let by_itself = |change: &Change| match change {
            // It has nothing left.
            Change::Delete(key) => matches!(tip.get(key), Some(Record::Member(m)) if m.leaving),
            // The next token.
            Change::Put(Record::Cluster(_)) => {
                let known =
                    self.history.iter().map(|(_, records)| records).filter(|_| self.behind.contains(&at));
                joins_or_goes
                    || [&*tip, &self.durable].into_iter().chain(known).any(|old| names_leader(change, old))
            }
            // The time for which two boxes might have it open is over, or a move is, or its way back.
            Change::Put(Record::Volume(new)) => match tip.get(&format!("volume/{}", new.name)) {
                Some(Record::Volume(old)) => {
                    *new == Volume { two_primaries_s: 0, ..old.clone() }
                        || is_move_revised(old, new)
                        || is_following(tip, old, new)
                        || is_cloned(old, new)
                        || is_creating(old) && is_recreated(old, new)
                        || is_service_placed(old, new)
                        || is_role_returned(old, new)
                        || is_rolling_back(old)
                            && *new
                                == Volume {
                                    id: new.id.clone(),
                                    was: new.was.clone(),
                                    secret: new.secret.clone(),
                                    rollback: new.rollback.clone(),
                                    aim: new.aim.clone(),
                                    aim_is_automatic: new.aim_is_automatic,
                                    ..old.clone()
                                }
                }
                _ => false,
            },
            // It has the new key that it was to make; or it has been away for long, or is back.
            Change::Put(Record::Member(new)) => match tip.get(&format!("member/{}", new.name)) {
                Some(Record::Member(old)) => {
                    let renewed =
                        Member { public_key: new.public_key.clone(), new_key: false, ..old.clone() };
                    old.new_key && *new == renewed
                        || *new == Member { evicted: new.evicted, level: new.level, ..old.clone() }
                }
                Some(_) | None => false,
            },
            // An order to wipe it was for that once; or a pool takes it, of which nothing was said before.
            Change::Put(Record::Disk(new)) => match tip.get(&DiskWish::key(&new.on, &new.ident)) {
                Some(Record::Disk(old)) => {
                    let DiskWish { name, serial, path, .. } = new.clone();
                    let seen = DiskWish { name, serial, path, ..old.clone() };
                    *new == seen || *new == DiskWish { wipe: None, adopt: None, ..old.clone() }
                }
                Some(_) | None => new.wipe.is_none() && new.adopt.is_none() && new.pool.is_some(),
            },
            // It was there for longer, or one of its copies is gone; or it is what a volume had before it went back.
            Change::Put(Record::Trash(new)) => {
                let rolls_back = matches!(tip.get(&format!("volume/{}", new.volume.name)), Some(Record::Volume(v)) if is_rolling_back(v));
                let is_its = |v: &Volume| v.name == new.volume.name || is_dropped(&new.volume, &v.name);
                let is_origin = |it: &Record| matches!(it, Record::Trash(old) if is_dropped(&new.volume, &old.volume.name));
                rolls_back
                    || new.unseen && tip.values().any(is_origin)
                    || volumes(tip).any(|v| is_creating(v) && is_its(v))
                    || tip.contains_key(&Record::Trash(new.clone()).key())
            }
            Change::Put(Record::Pool(new)) => {
                matches!(tip.get(&format!("pool/{}", new.name)), Some(Record::Pool(old)) if *new == Pool { filled: new.filled.clone(), purged: new.purged.clone(), ..old.clone() })
            }
            Change::Put(_) => false,
        };
        // A leader of old that takes over what another has committed since; its own commit will fail.
        let is_so = |change: &Change| match change {
            Change::Put(record) => self.durable.get(&record.key()) == Some(record),
            Change::Delete(key) => !self.durable.contains_key(key),
        };
        let was_so = |change: &Change| match change {
            Change::Put(record) => {
                self.history.iter().any(|(_, records)| records.get(&record.key()) == Some(record))
            }
            Change::Delete(key) => {
                let gone =
                    |pair: &[(Stamp, Records)]| pair[0].1.contains_key(key) && !pair[1].1.contains_key(key);
                self.history.windows(2).any(gone)
            }
        };
        // What it is shown may be some commits old by then.
        let is_behind = self.behind.contains(&at) || stamp_of(tip).epoch < stamp_of(&self.durable).epoch;
        let is_so = |change: &Change| is_so(change) || is_behind && was_so(change);
        let wished: Vec<_> = txn.iter().filter(|c| is_wish(c) && !by_itself(c) && !is_so(c)).collect();
        let seed = txn.iter().find_map(|change| match change {
            Change::Put(Record::Done(done)) => Some(done.seed.as_str()),
            _ => None,
        });
        // A copy that is taken over, in an epoch of its own, brings its notes of requests along.
        if let Some(seed) = seed.filter(|seed| was_done(tip, seed) && stamp.epoch == stamp_of(tip).epoch) {
            strange = Some(format!("request {seed} is carried out twice"));
        }
        // Who was told that it may or may not be made is not lied to.
        let asked = seed.and_then(|seed| self.asked.get(self.tickets.get(seed)?));
        // A leader of old may get a request late that the next one has answered; its own commit will fail.
        let is_deposed = stamp.epoch < stamp_of(&self.durable).epoch;
        let is_ended = txn.contains(&Change::Delete(Staged::KEY.to_owned()));
        let staged = match tip.get(Staged::KEY) {
            Some(Record::Staged(staged)) => self
                .asked
                .values()
                .find(|it| matches!(it.wish, Wish::Stage(token, _) if token == staged.token)),
            _ => None,
        };
        if staged.is_some() && !is_ended && stamp.epoch == stamp_of(tip).epoch && txn.len() > 1 {
            strange = Some(format!("{txn:?} is committed while a request is staged"));
        }
        let open = asked.filter(|asked| is_deposed || !asked.granted && !asked.refused);
        match staged.filter(|_| is_ended).or(open) {
            None => strange = strange.or(wished.first().map(|c| format!("nobody asked for {c:?}"))),
            Some(asked) => {
                let other = wished.iter().find(|change| !explains(&asked.wish, id_of(&asked.seed), change));
                strange =
                    strange.or(other.map(|change| format!("{:?} does not ask for {change:?}", asked.wish)));
            }
        }
        apply(tip, false, txn);
        self.history.push((stamp, tip.clone()));
        if let Some(text) = strange {
            self.fail(3, text);
        }
    }

    /// Somebody was answered.
    pub fn answered(&mut self, ticket: u64, result: &Result<(), Refusal>) {
        let Some(asked) = self.asked.get_mut(&ticket) else { return };
        asked.answered = true;
        asked.granted = result.is_ok();
        asked.refused = result.as_ref().is_err_and(|refusal| refusal.errno != Errno::TimedOut);
        let (wish, seed, since) = (asked.wish.clone(), asked.seed.clone(), asked.since);
        match result {
            // It was so when it was looked at, which was after it was asked.
            Ok(()) if !was_done(&self.durable, &seed) && !self.was_so(since, &wish, id_of(&seed)) => {
                self.fail(3, format!("{wish:?} was granted and is not durable"));
            }
            Err(refusal) if refusal.errno != Errno::TimedOut && was_done(&self.durable, &seed) => {
                self.fail(3, format!("{wish:?} was refused ({refusal}) and is committed"));
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Whether it was so in some durable commit after the first `since`, of which several may be one write to
    /// the disk.
    fn was_so(&self, since: usize, wish: &Wish, id: &str) -> bool {
        let durable = stamp_of(&self.durable);
        let then = self.history.iter().skip(since).filter(|(stamp, _)| *stamp <= durable);
        // Who took itself for the leader is in the history, too, and may have used the same stamps.
        holds(wish, id, &self.durable) || then.into_iter().any(|(_, records)| holds(wish, id, records))
    }

    /// A wish that was made on a box whose daemon lived on, and was not answered.
    pub fn unanswered(&self, boxes: &[Machine]) -> Option<String> {
        let open =
            self.asked.values().find(|a| !a.answered && boxes.get(a.at).is_some_and(|m| m.life == a.life))?;
        Some(format!("{:?}", open.wish))
    }
}

/// The request was carried out, as these records say.
pub(super) fn was_done(records: &Records, seed: &str) -> bool {
    records.under("done/").any(|(_, record)| matches!(record, Record::Done(done) if done.seed == seed))
}

fn id_of(seed: &str) -> &str {
    seed.get(..16).unwrap_or_default()
}

/// Only an operator, or a newcomer, changes these.
fn is_wish(change: &Change) -> bool {
    match change {
        Change::Put(record) => match record {
            Record::Assignment(_) | Record::Removal(_) | Record::Stamp(_) | Record::Done(_) => false,
            Record::Snapshot(_) | Record::Staged(_) => false,
            Record::Trash(_) => true,
            Record::Cluster(_) | Record::Member(_) | Record::Pool(_) | Record::Group(_) => true,
            Record::Disk(_) | Record::Volume(_) => true,
        },
        Change::Delete(key) => !["assignment/", "leave/", "trash/", "snapshot/", Staged::KEY]
            .iter()
            .any(|kind| key.starts_with(kind)),
    }
}

/// The leader's name, and nothing else of the cluster.
fn names_leader(change: &Change, tip: &Records) -> bool {
    let (Change::Put(Record::Cluster(new)), Some(Record::Cluster(old))) = (change, tip.get("cluster")) else {
        return false;
    };
    Cluster { leader: old.leader.clone(), named: old.named, ..new.clone() } == *old
}

/// Whether carrying out this wish may make this change.
fn explains(wish: &Wish, id: &str, change: &Change) -> bool {
    match (wish, change) {
        (Wish::Stage(_, wish), _) => explains(wish, id, change),
        (Wish::All(all), _) => {
            all.iter().enumerate().any(|(at, wish)| explains(wish, &Request::part_seed(id, at), change))
        }
        (Wish::SetProperties(owner, changes), Change::Put(record)) => {
            let now = match (owner, record) {
                (Owner::Volume(name), Record::Volume(it)) if &it.name == name => &it.properties,
                (Owner::Group(name), Record::Group(it)) if &it.name == name => &it.properties,
                (Owner::Member(name), Record::Member(it)) if &it.name == name => &it.properties,
                (Owner::Cluster, Record::Cluster(it)) => &it.properties,
                (Owner::Credentials, Record::Cluster(it)) => &it.credentials,
                _ => return false,
            };
            now.with(changes) == *now
        }
        (Wish::MakeVolume(name), Change::Put(Record::Volume(v))) => &v.name == name && v.id.as_str() == id,
        (Wish::ChangeVolume(name, c), Change::Put(Record::Volume(v))) => &v.name == name && agrees(c, v),
        (Wish::Backup(BackupWish::Plan(name, plan)), Change::Put(Record::Group(g))) => {
            (&g.name, &g.backup) == (name, plan)
        }
        (Wish::Backup(BackupWish::Secrets(name, secrets)), Change::Put(Record::Group(g))) => {
            (&g.name, &g.backup_secrets) == (name, secrets)
        }
        (Wish::Backup(BackupWish::State(name, state)), Change::Put(Record::Volume(v))) => {
            (&v.name, &v.backup) == (name, state)
        }
        (Wish::Serve(name, wish), Change::Put(Record::Volume(v))) => {
            &v.name == name
                && match wish {
                    ServeWish::Line(spec) => v.service.as_ref().map(|it| &it.spec) == spec.as_deref(),
                    ServeWish::Chap(chap) => &v.chap == chap,
                    ServeWish::Auto => !v.service_stopped,
                    ServeWish::Stop => v.service_stopped,
                    ServeWish::Move(on) => v
                        .wanted_service()
                        .is_some_and(|it| it.run.iter().chain(&it.next).any(|run| &run.on == on)),
                }
        }
        (Wish::SetRole(name, on, primary), Change::Put(Record::Volume(v))) => {
            &v.name == name && (v.primary.as_ref() == Some(on)) == *primary
        }
        (Wish::Check(_, Checking::Only(on) | Checking::Force(on)), Change::Put(Record::Trash(r))) => {
            !r.assignment.legs.contains_key(on)
        }
        (Wish::BringBack(_, name), Change::Put(Record::Trash(r))) => is_dropped(&r.volume, name),
        // Who else was to have it Primary is gone for good.
        (Wish::Check(name, Checking::Only(on) | Checking::Force(on)), Change::Put(Record::Volume(v))) => {
            &v.name == name && v.primary.as_ref().is_none_or(|primary| primary == on)
        }
        (Wish::RemoveVolume(name) | Wish::RenameVolume(name, _), Change::Delete(key)) => {
            key.strip_prefix("volume/") == Some(name.as_str())
        }
        (
            Wish::RemoveVolume(name) | Wish::ChangeVolume(name, VolumeChange { deployed: Some(false), .. }),
            Change::Put(Record::Trash(r)),
        ) => &r.volume.name == name || is_dropped(&r.volume, name),
        (Wish::RenameVolume(_, name) | Wish::BringBack(_, name), Change::Put(Record::Volume(v))) => {
            &v.name == name
        }
        (Wish::SetDiskPool(on, _, pool), Change::Put(Record::Disk(d))) => {
            (&d.on, &d.pool, &d.wipe) == (on, pool, &None)
        }
        // One that is missing is forgotten.
        (Wish::SetDiskPool(on, _, None), Change::Delete(key)) => key.starts_with(&format!("disk/{on}/")),
        (Wish::LoseDisk(_, _, named), Change::Delete(key)) if key.starts_with("volume/") => {
            named.contains(&key["volume/".len()..])
        }
        (Wish::LoseDisk(_, _, named), Change::Put(Record::Volume(v))) => {
            named.contains(v.name.as_str()) && v.undeployed
        }
        (Wish::LoseDisk(on, disk, _), _) => {
            explains(&Wish::SetDiskPool(on.clone(), disk.clone(), None), id, change)
        }
        (Wish::WipeDisk(on, _, pool, _), Change::Put(Record::Disk(d))) => {
            (&d.on, d.pool.as_ref()) == (on, Some(pool))
        }
        (Wish::AdoptGroup(on, _, pool, _), Change::Put(Record::Disk(d))) => {
            (&d.on, d.pool.as_ref()) == (on, Some(pool))
        }
        (Wish::Snap(wish), Change::Put(record)) => match (wish, record) {
            (SnapWish::SetKind(name, kind), Record::Pool(p)) => (&p.name, &p.kind) == (name, kind),
            (SnapWish::SetOvercommit(name, percent), Record::Pool(p)) => {
                &p.name == name && p.overcommit() == *percent
            }
            (SnapWish::SetAllFollow(all), Record::Cluster(c)) => c.all_snapshots_follow == *all,
            (SnapWish::SetPause(pause_s), Record::Cluster(c)) => c.pause_s() == *pause_s,
            (
                SnapWish::SetFrom(name, _)
                | SnapWish::RollBackWithoutUndo(name, _)
                | SnapWish::Clone(name, _),
                Record::Volume(v),
            ) => &v.name == name,
            (SnapWish::RollBackWithoutUndo(name, _), Record::Trash(r)) => &r.volume.name == name,
            (SnapWish::Make(_, name), Record::Snapshot(s)) => &s.name == name && s.round.as_str() == id,
            _ => false,
        },
        (Wish::MakePool(name), Change::Put(Record::Pool(p))) => &p.name == name,
        (Wish::SetPoolClaim(name, claim), Change::Put(Record::Pool(p))) => {
            &p.name == name && p.claim.to_string() == *claim
        }
        (Wish::SetPoolWipe(name, wipe), Change::Put(Record::Pool(p))) => (&p.name, &p.wipe) == (name, wipe),
        (Wish::SetPoolWarn(name, percent), Change::Put(Record::Pool(p))) => {
            (&p.name, &p.warn_percent) == (name, percent)
        }
        (Wish::SetOperators(None, who), Change::Put(Record::Cluster(c))) => &c.operators == who,
        (Wish::SetOperators(Some(name), who), Change::Put(Record::Group(g))) => {
            (&g.name, &g.operators) == (name, who)
        }
        (Wish::RenamePool(name, to), Change::Put(Record::Pool(p))) => {
            &p.name == name && p.alias.as_ref().unwrap_or(name) == to
        }
        (Wish::RenameBox(name, to), Change::Put(Record::Member(m))) => {
            &m.name == name && m.alias.as_ref().unwrap_or(name) == to
        }
        (Wish::RenameGroup(_, to), Change::Put(Record::Group(g))) => &g.name == to,
        (Wish::RenameGroup(_, to), Change::Put(Record::Volume(v))) => &v.group == to,
        (Wish::RemovePool(name), Change::Delete(key)) => key.strip_prefix("pool/") == Some(name.as_str()),
        (Wish::MakeGroup(name), Change::Put(Record::Group(g))) => &g.name == name,
        (Wish::RemoveGroup(name) | Wish::RenameGroup(name, _), Change::Delete(key)) => {
            key.strip_prefix("group/") == Some(name.as_str())
        }
        (Wish::ChangeGroup(name, c), Change::Put(Record::Group(g))) => {
            let mut same = g.clone();
            c.apply(&mut same);
            &g.name == name && &same == g
        }
        (Wish::ChangeGroup(name, c), Change::Put(Record::Volume(v))) => c.keeps_copies && &v.group == name,
        (Wish::SetClusterName(name), Change::Put(Record::Cluster(c))) => &c.name == name,
        (Wish::SetToken(_), Change::Put(Record::Cluster(_))) => true,
        (Wish::SetPreferredLeader(name), Change::Put(Record::Cluster(c))) => &c.preferred == name,
        (Wish::SetHealAfter(after_s), Change::Put(Record::Cluster(c))) => &c.heal_after_s == after_s,
        (Wish::SetTrashKeep(keep_s), Change::Put(Record::Cluster(c))) => &c.trash_keep_s == keep_s,
        (Wish::SetFencing(by), Change::Put(Record::Cluster(c))) => &c.fencing == by,
        (Wish::DrainWithOneCopy(name), Change::Put(Record::Member(m))) => {
            (&m.name, m.duty) == (name, Duty::Drain)
        }
        (Wish::SetDuty(name, duty), Change::Put(Record::Member(m))) => (&m.name, &m.duty) == (name, duty),
        (Wish::Use(on, uses), Change::Put(Record::Member(m))) => {
            &m.name == on && uses.iter().all(|(pool, typed)| m.uses.contains_key(pool) == typed.is_some())
        }
        (Wish::Use(_, uses), Change::Put(Record::Pool(p))) => uses.contains_key(&p.name),
        (Wish::SetLabels(name, labels), Change::Put(Record::Member(m))) => {
            (&m.name, &m.labels) == (name, labels)
        }
        (Wish::Bring(..), Change::Put(Record::Pool(p))) if p.kind.is_thin() => true,
        (Wish::Bring(_, _, records), Change::Put(record)) if records.contains(record) => true,
        (Wish::SetAddress(name, address), Change::Put(Record::Member(m))) => {
            (&m.name, &m.address) == (name, address)
        }
        (Wish::SetAddresses(all), Change::Put(Record::Member(m))) => all.get(&m.name) == Some(&m.address),
        (Wish::SetNextAddress(name, address), Change::Put(Record::Member(m))) if &m.name == name => {
            m.next_address.unwrap_or(m.address) == *address
        }
        (Wish::SetNextAddress(_, address), Change::Put(Record::Member(m))) => {
            m.address.is_ipv4() == address.is_ipv4()
        }
        (Wish::SetSecondAddress(name, address), Change::Put(Record::Member(m))) => {
            (&m.name, &m.second) == (name, address)
        }
        (Wish::SetKey(name, Some(key)), Change::Put(Record::Member(m))) if key == KEY_LOST => {
            &m.name == name && m.public_key.is_empty()
        }
        (Wish::SetKey(name, key), Change::Put(Record::Member(m))) => {
            &m.name == name
                && m.new_key == key.is_none()
                && key.as_ref().is_none_or(|key| &m.public_key == key)
        }
        (Wish::RemoveBox(name), Change::Put(Record::Member(m))) => &m.name == name && m.leaving,
        (Wish::RemoveBox(name), Change::Put(Record::Volume(v))) => !v.clients.contains(name),
        (Wish::RemoveBox(_), Change::Put(Record::Cluster(cluster))) => cluster.preferred.is_none(),
        (Wish::RemoveBox(name), Change::Delete(key)) => {
            key.strip_prefix("member/") == Some(name.as_str()) || key.starts_with(&format!("disk/{name}/"))
        }
        (Wish::Join(member, shown) | Wish::Bring(member, shown, _), Change::Put(Record::Member(m))) => {
            let same =
                (&m.name, &m.public_key, m.address) == (&member.name, &member.public_key, member.address);
            same && m.token.as_ref() == Some(shown)
        }
        _ => false,
    }
}

/// A move has ended, or an automatic one has turned back.
fn is_move_revised(old: &Volume, new: &Volume) -> bool {
    let aim = new.aim.clone().filter(|_| old.automatic_aim().is_some());
    *new == Volume { aim, aim_is_automatic: false, ..old.clone() }
        || *new == Volume { in_place: false, ..old.clone() }
}

/// A copy begins to move by its group's `local-after`.
fn is_following(records: &Records, old: &Volume, new: &Volume) -> bool {
    let Volume { aim, followed, .. } = new.clone();
    matches!(records.get(&format!("group/{}", old.group)), Some(Record::Group(it)) if it.local_after_s.is_some())
        && *new == Volume { aim, aim_is_automatic: true, followed, ..old.clone() }
}

/// A live clone has failed, or has got the layout of its source.
fn is_cloned(old: &Volume, new: &Volume) -> bool {
    let Volume { live_clone, undeployed, size, more, peers, pool, aim, aim_is_automatic, .. } = new.clone();
    old.live_clone.is_some()
        && *new
            == Volume {
                live_clone,
                undeployed,
                size,
                more,
                peers,
                pool,
                aim,
                aim_is_automatic,
                ..old.clone()
            }
}

/// It is made of a copy that the volume of this name goes on without.
fn is_dropped(volume: &Volume, name: &VolumeName) -> bool {
    volume.name.as_str() == format!("{:.40}.dropped", name.as_str())
}

/// It has a new resource, and the same settings.
fn is_recreated(old: &Volume, new: &Volume) -> bool {
    let primary = new.primary.as_ref().and(old.primary.clone());
    *new == Volume { aim: None, primary, ..old.start_over(&new.id).0 }
}

fn agrees(change: &VolumeChange, volume: &Volume) -> bool {
    let mut same = volume.clone();
    change.apply(&mut same);
    &same == volume
}

/// Whether what was asked for is so.
fn holds(wish: &Wish, id: &str, records: &Records) -> bool {
    let there = |change: &Change| explains(wish, id, change);
    match wish {
        // It may have been changed again since.
        Wish::Check(..)
        | Wish::Snap(SnapWish::Remove(..))
        | Wish::Unchanged(..)
        | Wish::Unstage { .. }
        | Wish::SettingsUnchanged(_) => true,
        Wish::Stage(_, wish) => holds(wish, id, records),
        Wish::All(all) => {
            all.iter().enumerate().all(|(at, wish)| holds(wish, &Request::part_seed(id, at), records))
        }
        Wish::Snap(_) | Wish::SetProperties(..) => records.values().any(|r| there(&Change::Put(r.clone()))),
        Wish::RemoveVolume(name) => !records.contains_key(&format!("volume/{name}")),
        Wish::RenameVolume(_, name) | Wish::BringBack(_, name) => {
            records.contains_key(&format!("volume/{name}"))
        }
        Wish::Purge(label) => !records.contains_key(&format!("trash/{label}")),
        Wish::RemovePool(name) => !records.contains_key(&format!("pool/{name}")),
        Wish::RemoveGroup(name) => !records.contains_key(&format!("group/{name}")),
        // Which disk was meant by its name is known only to the box.
        Wish::SetDiskPool(_, _, None) | Wish::LoseDisk(..) | Wish::SetToken(_) => true,
        // It has led since it was asked: what it committed first names it.
        Wish::TakeOver(name) => {
            matches!(records.get("cluster"), Some(Record::Cluster(c)) if &c.leader == name)
        }
        Wish::MakeVolume(_)
        | Wish::ChangeVolume(..)
        | Wish::SetRole(..)
        | Wish::Serve(..)
        | Wish::Backup(_)
        | Wish::SetDiskPool(..) => records.values().any(|r| there(&Change::Put(r.clone()))),
        Wish::WipeDisk(..) | Wish::AdoptGroup(..) | Wish::SetPoolClaim(..) | Wish::ChangeGroup(..) => {
            records.values().any(|r| there(&Change::Put(r.clone())))
        }
        Wish::MakePool(_) | Wish::MakeGroup(_) | Wish::RenamePool(..) | Wish::RenameBox(..) => {
            records.values().any(|r| there(&Change::Put(r.clone())))
        }
        Wish::Join(member, _) | Wish::Bring(member, ..) => {
            let key = format!("member/{}", member.name);
            records.get(&key).is_some_and(|r| there(&Change::Put(r.clone())))
        }
        Wish::SetAddress(name, address) => {
            matches!(records.get(&format!("member/{name}")), Some(Record::Member(m)) if &m.address == address)
        }
        Wish::SetAddresses(all) => {
            all.iter().all(|(on, ip)| holds(&Wish::SetAddress(on.clone(), *ip), id, records))
        }
        Wish::SetKey(name, _)
        | Wish::SetNextAddress(name, _)
        | Wish::SetDuty(name, _)
        | Wish::DrainWithOneCopy(name)
        | Wish::SetLabels(name, _)
        | Wish::Use(name, _)
        | Wish::SetSecondAddress(name, _) => {
            records.get(&format!("member/{name}")).is_some_and(|r| there(&Change::Put(r.clone())))
        }
        Wish::RemoveBox(name) => match records.get(&format!("member/{name}")) {
            Some(Record::Member(member)) => member.leaving,
            _ => true,
        },
        // It is not stored.
        Wish::ContinueWithout(_) => true,
        Wish::SetTrashKeep(_)
        | Wish::SetFencing(_)
        | Wish::SetPoolWarn(..)
        | Wish::SetPoolWipe(..)
        | Wish::SetOperators(..)
        | Wish::RenameGroup(..) => records.values().any(|r| there(&Change::Put(r.clone()))),
        Wish::SetPreferredLeader(_) | Wish::SetClusterName(_) | Wish::SetHealAfter(_) => {
            records.values().any(|r| there(&Change::Put(r.clone())))
        }
    }
}

/// Only where and how its service runs has changed.
fn is_service_placed(old: &Volume, new: &Volume) -> bool {
    old.wanted_service().zip(new.wanted_service()).is_some_and(|(old, new)| old.spec == new.spec)
        && *new == Volume { service: new.service.clone(), primary: new.primary.clone(), ..old.clone() }
}
