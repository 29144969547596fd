//! PURE: the few moves that bring the boxes' parts of each pool within ten points of each other.
//!
//! Each goes from the fullest box to the emptiest that can take a copy, and must improve the volume's [rating](Layout::rate).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use holdfast_model::{
    backup::is_temporary,
    layout::{EVEN, Layout, POINT, Site, Usage},
    values::{
        labels::{Labels, Zones},
        size::Size,
    },
};
use holdfast_tree::inventory::{self, Inventory, LegKind, PoolPart, VolumeState};

/// A plan ends a little below the limit, so that the next run finds nothing to do.
const AIM: u64 = EVEN - POINT;

/// Copies, as (volume, box).
pub type Copies = BTreeSet<(String, String)>;

/// One copy's move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The volume.
    pub volume: String,
    /// The box that gives it up.
    pub from: String,
    /// The box that gets it.
    pub to: String,
    /// What the sync writes. In a thin pool this is an estimate.
    pub bytes: Size,
}

/// What is to be done in one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The pool.
    pub pool: String,
    /// Its copies take only the space that is written.
    pub is_thin: bool,
    /// Each active box, with its usage before and after.
    pub boxes: Vec<(String, Usage, Usage)>,
    /// In the order in which they fit.
    pub moves: Vec<Move>,
}

impl Plan {
    /// The difference between the fullest and the emptiest box afterwards, in [`POINT`]s.
    pub fn difference(&self) -> u64 {
        let shares = || self.boxes.iter().map(|(.., after)| after.share());
        shares().max().unwrap_or_default() - shares().min().unwrap_or_default()
    }
}

/// A plan for each pool. No move starts or ends at one of the `fixed` copies.
pub fn all(status: &Inventory, fixed: &Copies) -> Vec<Plan> {
    let pools = BTreeSet::from_iter(status.boxes.iter().flat_map(|it| &it.pools).map(|it| it.name.as_str()));
    let labels =
        status.boxes.iter().map(|it| (it.name.as_str(), Labels::parse(&it.labels_text).unwrap_or_default()));
    let labels = BTreeMap::from_iter(labels);
    pools.into_iter().map(|pool| Planner::new(status, pool, &labels, fixed).run(pool)).collect()
}

/// Whether the cluster runs DRBD 8.4.
pub fn is_on_8(status: &Inventory) -> bool {
    status.boxes.iter().any(|it| it.drbd.as_ref().is_some_and(|version| version.starts_with('8')))
}

/// An active box's part of the pool.
struct Part<'a> {
    site: Site<'a>,
    pool: &'a PoolPart,
    usage: Usage,
    available: Size,
    /// Its copies that have not moved, smallest first: the space that each takes, and an index of `volumes`.
    copies: Vec<(Size, usize)>,
}

/// A volume of the pool, and where its copies are after the moves so far.
struct Volume<'a> {
    facts: &'a inventory::Volume,
    boxes: Vec<Site<'a>>,
    zones: Option<Zones>,
    /// It is a Kubernetes claim on DRBD 8.4, whose pods run only on the boxes of its first copies.
    is_pinned: bool,
}

struct Planner<'a> {
    parts: Vec<Part<'a>>,
    volumes: Vec<Volume<'a>>,
    fixed: &'a Copies,
    is_thin: bool,
}

impl<'a> Planner<'a> {
    fn new(status: &'a Inventory, pool: &str, labels: &'a BTreeMap<&str, Labels>, fixed: &'a Copies) -> Self {
        let site = |name: &'a str| Some(Site { name, labels: labels.get(name)? });
        let is_on_8 = is_on_8(status);
        let volumes =
            status.volumes.iter().filter(|it| it.pool.as_ref().is_some_and(|its| its.as_str() == pool)).map(
                |facts| Volume {
                    facts,
                    boxes: facts
                        .copies
                        .iter()
                        .filter(|it| it.kind == LegKind::Replica)
                        .filter_map(|it| site(it.on.as_str()))
                        .collect(),
                    zones: Zones::parse(&Vec::from_iter(facts.place_text.split(' '))).ok(),
                    is_pinned: is_on_8 && facts.name.as_str().starts_with("pvc-"),
                },
            );
        let volumes = Vec::from_iter(volumes);

        let active = status.boxes.iter().filter(|it| it.is_active());
        let parts = active.filter_map(|it| {
            Part::new(site(it.name.as_str())?, it.pools.iter().find(|it| it.name.as_str() == pool)?, &volumes)
        });
        let parts = Vec::from_iter(parts);
        Self { is_thin: parts.iter().any(|it| it.pool.kind.is_thin()), parts, volumes, fixed }
    }

    fn run(mut self, pool: &str) -> Plan {
        let before = Vec::from_iter(self.parts.iter().map(|it| it.usage));
        let mut moves = Vec::new();
        while let Some(next) = self.next(if moves.is_empty() { EVEN } else { AIM }) {
            moves.push(next);
        }

        let boxes =
            self.parts.iter().zip(before).map(|(it, before)| (it.site.name.to_owned(), before, it.usage));
        Plan { pool: pool.to_owned(), is_thin: self.is_thin, boxes: boxes.collect(), moves }
    }

    /// Makes the best move between two boxes that differ by more than `limit`.
    fn next(&mut self, limit: u64) -> Option<Move> {
        let share = |at: usize| self.parts[at].usage.share();
        let all = 0..self.parts.len();
        let pairs = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        let mut pairs = Vec::from_iter(pairs.filter(|(from, to)| share(*from) > share(*to) + limit));
        pairs.sort_by_key(|(from, to)| Reverse(share(*from) - share(*to)));

        let floor = self.floor();
        let (from, to, at) =
            pairs.into_iter().find_map(|(from, to)| Some((from, to, self.pick(from, to, floor)?)))?;
        let (bytes, index) = self.parts[from].copies.remove(at);
        let (source, target) = (self.parts[from].site, self.parts[to].site);
        let volume = &mut self.volumes[index];
        volume.boxes.iter_mut().filter(|it| it.name == source.name).for_each(|it| *it = target);

        self.parts[from].usage.used = self.parts[from].usage.used.minus(bytes);
        self.parts[to].usage.used = self.parts[to].usage.used.plus(bytes);
        self.parts[to].available = self.parts[to].available.minus(volume.size());
        Some(Move {
            volume: volume.facts.name.to_string(),
            from: source.name.to_owned(),
            to: target.name.to_owned(),
            bytes,
        })
    }

    /// The usage that the emptiest box reaches if the least is copied: the bytes missing below it equal the bytes in excess
    /// above it plus [`AIM`].
    fn floor(&self) -> u64 {
        let (mut low, mut high) = (0, 100 * POINT);
        while high - low > POINT / 100 {
            let middle = low.midpoint(high);
            let sum =
                |bytes: &dyn Fn(&Part<'_>) -> Size| self.parts.iter().map(bytes).fold(Size(0), Size::plus);
            if sum(&|it| it.below(middle)) < sum(&|it| it.above(middle + AIM)) {
                low = middle
            } else {
                high = middle
            }
        }
        high
    }

    /// The largest copy that overshoots on neither box, or else the smallest that does. An index into the source's `copies`.
    fn pick(&self, from: usize, to: usize, floor: u64) -> Option<usize> {
        let (source, target) = (&self.parts[from], &self.parts[to]);
        let amounts = [source.above(floor + AIM), target.below(floor)];
        let amount = amounts.into_iter().filter(|it| *it > Size(0)).min().unwrap_or_default();

        let split = source.copies.partition_point(|(bytes, _)| *bytes <= amount);
        (0..split).rev().chain(split..source.copies.len()).find(|at| {
            let (bytes, index) = source.copies[*at];
            self.may_move(&self.volumes[index], bytes, source, target)
        })
    }

    fn may_move(&self, volume: &Volume<'a>, bytes: Size, source: &Part<'a>, target: &Part<'a>) -> bool {
        let (from, to) = (source.site.name, target.site.name);
        let after = target.usage.with_copy(bytes, bytes);
        let is_fixed = |on: &str| {
            !self.fixed.is_empty() && self.fixed.contains(&(volume.facts.name.to_string(), on.to_owned()))
        };

        // Like the leader, it leaves space for DRBD's metadata.
        let has_space = target.available > volume.size().max(bytes) && after.share() < source.usage.share();
        has_space
            && bytes > Size(0)
            && source.pool.sector_bytes == target.pool.sector_bytes
            && volume.can_leave(from, self.is_thin)
            && volume.allows(from, target.site)
            && volume.can_be_served_on(to)
            && volume.layout(from, (target.site, after)).rate()
                < volume.layout(from, (source.site, source.usage)).rate()
            && !is_fixed(from)
            && !is_fixed(to)
    }
}

impl<'a> Part<'a> {
    fn new(site: Site<'a>, pool: &'a PoolPart, volumes: &[Volume<'_>]) -> Option<Self> {
        let (size, available) = (Size(pool.size_bytes), Size(pool.available_bytes?));
        let own = volumes.iter().enumerate().filter_map(|(at, it)| Some((it.bytes_on(site.name)?, at)));
        let mut copies = Vec::from_iter(own);
        copies.sort();
        if !pool.kind.is_thin() {
            let usage = Usage { size, used: size.minus(available), unwritten: Size(0) };
            return Some(Self { site, pool, usage, available, copies });
        }

        // A thin copy's size is an upper bound, and clones share space. Together they take no more than is written.
        let bounds = u128::from(copies.iter().map(|(bytes, _)| *bytes).fold(Size(0), Size::plus).bytes());
        let written = u128::from(pool.used_bytes).min(bounds);
        let scale = |bound: Size| Size((u128::from(bound.bytes()) * written / bounds.max(1)) as u64);
        copies.iter_mut().for_each(|(bytes, _)| *bytes = scale(*bytes));

        let usage = Usage { size, used: Size(pool.used_bytes), unwritten: Size(0) };
        Some(Self { site, pool, usage, available, copies })
    }

    fn bytes_at(&self, share: u64) -> Size {
        Size((u128::from(self.usage.size.bytes()) * u128::from(share) / u128::from(100 * POINT)) as u64)
    }

    fn above(&self, share: u64) -> Size {
        self.usage.used.minus(self.bytes_at(share))
    }

    fn below(&self, share: u64) -> Size {
        self.bytes_at(share).minus(self.usage.used)
    }
}

impl<'a> Volume<'a> {
    fn size(&self) -> Size {
        Size(self.facts.size_bytes.unwrap_or_default())
    }

    fn bytes_on(&self, on: &str) -> Option<Size> {
        self.facts.copies.iter().find(|it| it.on.as_str() == on)?.used_bytes.map(Size)
    }

    /// A snapshot in a thick pool keeps its copy.
    fn can_leave(&self, on: &str, is_thin: bool) -> bool {
        let facts = self.facts;
        facts.state == VolumeState::Ready
            && (facts.place_text == "auto" || self.zones.is_some())
            && !is_temporary(facts.name.as_str())
            && !self.is_pinned
            && !facts.copies.iter().any(|it| it.on.as_str() == on && it.primary)
            && (is_thin || !facts.snapshots.iter().any(|it| it.boxes.contains(on)))
    }

    /// A move to a box that cannot run the service would cost a failover.
    fn can_be_served_on(&self, on: &str) -> bool {
        self.facts.service.is_none() || self.facts.service_boxes.iter().any(|it| it.as_str() == on)
    }

    /// Whether `place` and `spread` allow the copy of `from` on that box.
    fn allows(&self, from: &str, to: Site<'_>) -> bool {
        let beside = || self.boxes.iter().filter(|it| it.name != from);
        let sharing = |label| beside().filter(|it| it.labels.get(label) == to.labels.get(label)).count();
        let has_place = |zones: &'_ Zones| to.labels.get(&zones.label).map_or(0, |value| zones.most(value));

        beside().all(|it| it.name != to.name)
            && self
                .facts
                .spread
                .as_ref()
                .is_none_or(|label| to.labels.get(label).is_some() && sharing(label) == 0)
            && self.zones.as_ref().is_none_or(|zones| sharing(&zones.label) < has_place(zones))
    }

    /// With this copy in place of that of `from`. The usage of the others is the same either way.
    fn layout<'s>(&'s self, from: &str, copy: (Site<'s>, Usage)) -> Layout<'s> {
        let beside = self.boxes.iter().filter(|it| it.name != from).map(|it| (*it, Usage::default()));
        let labels = self.facts.spread.iter().chain(self.zones.iter().map(|it| &it.label)).collect();
        Layout { copies: beside.chain([copy]).collect(), labels, ..Layout::default() }
    }
}
