//! What a box waits for, where something is left to do and it is not this box's turn: a closed list.

use std::{collections::BTreeMap, fmt};

use holdfast_model::{
    drbd::numbers::META_NAME,
    report::Waits,
    step::Step,
    values::{
        names::{BoxName, PoolName},
        size::Size,
    },
};

use super::missing_disks;

/// What a rule of the plan answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// These steps, in this order.
    Do(Vec<Step>),
    /// Nothing before that is so.
    Wait(WaitsFor),
}

/// See the module. The text is what users read after "waits for"; docs/troubleshooting.md says what to do
/// about each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitsFor {
    /// What is known here of what is wanted may be old.
    Leader,
    /// What is there on this box cannot be told.
    Sight(Unseen),
    /// A disk of this pool is missing, or all are.
    Disk(PoolName),
    /// The pool has less room than this.
    Room(PoolName, Size),
    /// The space that it needs is being zeroed.
    Wipe(PoolName),
    /// The thin pool is full.
    Full(PoolName),
    /// The thin pool's metadata is being checked.
    Check(PoolName),
    /// The snapshot that its first copy is to be made of cannot be read here.
    Snapshot,
    /// The pool's disks have another sector size than the volume.
    Blocks(PoolName),
    /// An LV that is no part of this copy has the name.
    LvName(String),
    /// A DRBD resource that is no part of this volume has the name.
    ResourceName(String),
    /// It makes the first copy.
    FirstCopy(BoxName),
    /// Its first copy has to be there before one is declared good.
    Copy(BoxName),
    /// Its copy has data, and none was ever UpToDate: no daemon decides which is right.
    Data(BoxName),
    /// No UpToDate copy can be reached from here.
    GoodCopy,
    /// Its copy is lost, and may be the newest.
    Newest(BoxName),
    /// Its copy went on while the one here was without its disk, or may have.
    MissedWrites(BoxName),
    /// What is in the copy that leaves this box is not known to be in another.
    Replacement,
    /// Its copy leaves the volume, and is compared with the others before that.
    Compared(BoxName),
    /// Its copy is not connected, or not up to date.
    InStep(BoxName),
    /// All copies are to be compared, and some are not there.
    AllCopies,
    /// Its LV is smaller than asked.
    Larger(BoxName),
    /// One box tells DRBD that the LVs are larger: this one.
    Resize(BoxName),
    /// The volume is Primary there; None: on a box that has no part of it by what is known here.
    Closed(Option<BoxName>),
    /// DRBD 8.4 without votes: it kept the Primary role after that was moved, and then went out of reach.
    StillOpen(BoxName),
    /// It has a part of the volume that is to go, and that may be in use.
    Down(BoxName),
    /// Its kernel still counts a box that was removed or given up, or nobody knows.
    Told(BoxName),
    /// DRBD 8.4: which copy counts.
    Votes,
}

/// What cannot be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unseen {
    /// The kernel's DRBD, or its version.
    Drbd,
    /// The volume groups.
    Lvm,
    /// The .res files.
    Files,
    /// The disks: how large their blocks are, and which one is being emptied.
    Disks,
}

impl WaitsFor {
    /// The box whose turn it is, where it is one's.
    pub fn on(&self) -> Option<&BoxName> {
        match self {
            Self::FirstCopy(name)
            | Self::Copy(name)
            | Self::Data(name)
            | Self::Newest(name)
            | Self::MissedWrites(name)
            | Self::Compared(name)
            | Self::InStep(name)
            | Self::Larger(name)
            | Self::Resize(name)
            | Self::Down(name)
            | Self::Told(name) => Some(name),
            Self::Closed(name) => name.as_ref(),
            // It is the operator's turn.
            Self::StillOpen(_) => None,
            Self::Leader | Self::Sight(_) | Self::Disk(_) | Self::Room(..) | Self::Blocks(_) => None,
            Self::LvName(_) | Self::ResourceName(_) | Self::GoodCopy | Self::Replacement => None,
            Self::AllCopies | Self::Votes | Self::Snapshot => None,
            Self::Full(_) | Self::Check(_) | Self::Wipe(_) => None,
        }
    }

    /// As others are told.
    pub fn told(&self) -> Waits {
        Waits { on: self.on().cloned(), text: self.to_string() }
    }
}

impl fmt::Display for WaitsFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("a leader"),
            Self::Sight(Unseen::Drbd) => f.write_str("DRBD: its state cannot be read"),
            Self::Sight(Unseen::Lvm) => f.write_str("LVM: its state cannot be read"),
            Self::Sight(Unseen::Files) => f.write_str("the .res files: they cannot be read"),
            Self::Sight(Unseen::Disks) => f.write_str("udev: the disks cannot be listed"),
            Self::Disk(pool) => write!(f, "a missing disk of pool {pool}"),
            Self::Room(pool, size) => write!(f, "{size} of free space in pool {pool}"),
            Self::Wipe(pool) => write!(f, "freed space in pool {pool} to be wiped"),
            Self::Full(pool) => write!(f, "free space in pool {pool}, which is full"),
            Self::Check(pool) => write!(f, "thin_check to finish in pool {pool}"),
            Self::Snapshot => f.write_str("the snapshot to clone from"),
            Self::Blocks(pool) => write!(f, "a disk with the volume's sector size in pool {pool}"),
            Self::LvName(name) => write!(f, "removal of the conflicting LV {name}"),
            Self::ResourceName(name) => {
                write!(f, "removal of the conflicting DRBD resource {name}")
            }
            Self::FirstCopy(name) => write!(f, "{name}: it creates the first copy"),
            Self::Copy(name) => write!(f, "{name}: its copy must be created first"),
            Self::Data(name) => {
                write!(f, "an operator: the copy on {name} has data, but no copy was ever UpToDate")
            }
            Self::GoodCopy => f.write_str("an UpToDate copy to become reachable"),
            Self::Newest(name) => write!(f, "{name}: its lost copy may be the newest"),
            Self::MissedWrites(name) => {
                write!(f, "{name}: it may have writes that this copy missed while its disk was missing")
            }
            Self::Replacement => f.write_str("another copy that has all the data of this one"),
            Self::Compared(name) => write!(f, "{name}: its copy must be compared first"),
            Self::InStep(name) => write!(f, "{name}: its copy must be connected and UpToDate first"),
            Self::AllCopies => f.write_str("all copies to be connected"),
            Self::Larger(name) => write!(f, "{name}: its LV must grow first"),
            Self::Resize(name) => write!(f, "{name}: it resizes the DRBD device"),
            Self::Closed(Some(name)) => write!(f, "{name}: it is in use there"),
            Self::Closed(None) => f.write_str("another box: it is in use there"),
            Self::StillOpen(name) => write!(f, "{name}: it may still be in use there"),
            Self::Down(name) => write!(f, "{name}: it must take its old resource down first"),
            Self::Told(name) => {
                write!(f, "{name}: its DRBD may still count a removed or evicted box towards quorum")
            }
            Self::Votes => f.write_str("the other boxes' votes on which copy is current"),
        }
    }
}

/// A reason stands for so long before others are told: most pass by themselves. Nothing is done about a disk
/// that is gone before that.
const STANDS_MS: u64 = missing_disks::WAIT_MS;

/// Since when this box waits for what, by DRBD resource.
#[derive(Debug, Default)]
pub struct Standstills(BTreeMap<String, (WaitsFor, u64)>);

impl Standstills {
    /// It waits for this now; what others are to be told of it.
    pub fn look<'a>(
        &mut self,
        now: impl Iterator<Item = (&'a String, &'a WaitsFor)>,
        now_ms: u64,
    ) -> BTreeMap<String, Waits> {
        let mut before = std::mem::take(&mut self.0);
        let since = |(name, why): (&String, &WaitsFor)| {
            let same = before.remove(name).filter(|(old, _)| old == why);
            (name.clone(), same.unwrap_or_else(|| (why.clone(), now_ms)))
        };
        // Nobody reads more of the cluster's own state, and a volume's state says by itself that no copy is
        // good.
        let is_news = |(name, why): &(&String, &WaitsFor)| *name != META_NAME && **why != WaitsFor::GoodCopy;
        self.0 = now.filter(is_news).map(since).collect();
        let stands = self.0.iter().filter(|(_, (why, since_ms))| {
            now_ms >= since_ms + STANDS_MS || matches!(why, WaitsFor::Wipe(_) | WaitsFor::Check(_))
        });
        stands.map(|(name, (why, _))| (name.clone(), why.told())).collect()
    }

    /// Time alone changes what others are to be told.
    pub fn is_due(&self, told: &BTreeMap<String, Waits>, now_ms: u64) -> bool {
        self.0.iter().any(|(name, (_, since_ms))| now_ms >= since_ms + STANDS_MS && !told.contains_key(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of each kind: the first of them, or the one after this.
    fn example(after: Option<&WaitsFor>) -> Option<WaitsFor> {
        use WaitsFor as W;
        let (name, pool) = (|| BoxName::new("box3").ok(), || PoolName::new("main").ok());
        Some(match after {
            None => W::Leader,
            Some(W::Leader) => W::Sight(Unseen::Drbd),
            Some(W::Sight(Unseen::Drbd)) => W::Sight(Unseen::Lvm),
            Some(W::Sight(Unseen::Lvm)) => W::Sight(Unseen::Files),
            Some(W::Sight(Unseen::Files)) => W::Sight(Unseen::Disks),
            Some(W::Sight(Unseen::Disks)) => W::Disk(pool()?),
            Some(W::Disk(_)) => W::Room(pool()?, Size(68 << 20)),
            Some(W::Room(..)) => W::Wipe(pool()?),
            Some(W::Wipe(_)) => W::Full(pool()?),
            Some(W::Full(_)) => W::Check(pool()?),
            Some(W::Check(_)) => W::Snapshot,
            Some(W::Snapshot) => W::Blocks(pool()?),
            Some(W::Blocks(_)) => W::LvName("db.0".to_owned()),
            Some(W::LvName(_)) => W::ResourceName("db".to_owned()),
            Some(W::ResourceName(_)) => W::FirstCopy(name()?),
            Some(W::FirstCopy(_)) => W::Copy(name()?),
            Some(W::Copy(_)) => W::Data(name()?),
            Some(W::Data(_)) => W::GoodCopy,
            Some(W::GoodCopy) => W::Newest(name()?),
            Some(W::Newest(_)) => W::MissedWrites(name()?),
            Some(W::MissedWrites(_)) => W::Replacement,
            Some(W::Replacement) => W::Compared(name()?),
            Some(W::Compared(_)) => W::InStep(name()?),
            Some(W::InStep(_)) => W::AllCopies,
            Some(W::AllCopies) => W::Larger(name()?),
            Some(W::Larger(_)) => W::Resize(name()?),
            Some(W::Resize(_)) => W::Closed(name()),
            Some(W::Closed(Some(_))) => W::Closed(None),
            Some(W::Closed(None)) => W::StillOpen(name()?),
            Some(W::StillOpen(_)) => W::Down(name()?),
            Some(W::Down(_)) => W::Told(name()?),
            Some(W::Told(_)) => W::Votes,
            Some(W::Votes) => return None,
        })
    }

    #[test]
    fn the_manual_has_each_reason_in_order() {
        let manual = include_str!("../../../docs/troubleshooting.md");
        let rows = manual.lines().skip_while(|line| !line.starts_with("| `waits for` |")).skip(2);
        let rows = rows.take_while(|line| line.starts_with("| `"));
        let said: Vec<_> = rows.filter_map(|line| line.split('`').nth(1)).map(str::to_owned).collect();
        let all = std::iter::successors(example(None), |last| example(Some(last)));
        assert_eq!(said, all.map(|why| why.to_string()).collect::<Vec<_>>());
    }

    #[test]
    fn others_are_told_what_stands_and_only_once() {
        let (name, why, other) = ("db".to_owned(), WaitsFor::Leader, WaitsFor::AllCopies);
        let mut all = Standstills::default();
        let mut look = |why: &WaitsFor, now_ms| all.look([(&name, why)].into_iter(), now_ms);
        assert!(look(&why, 5).is_empty() && look(&why, 4 + STANDS_MS).is_empty());
        let told = look(&why, 5 + STANDS_MS);
        assert_eq!(told.get("db"), Some(&why.told()));
        assert_eq!(look(&why, 9 * STANDS_MS), told);
        assert!(look(&other, 9 * STANDS_MS).is_empty());
        assert!(!all.is_due(&BTreeMap::new(), 10 * STANDS_MS - 1));
        assert!(all.is_due(&BTreeMap::new(), 10 * STANDS_MS) && !all.is_due(&told, 10 * STANDS_MS));
    }
}
