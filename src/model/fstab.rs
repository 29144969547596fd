//! PURE: which lines of /etc/fstab depend on a volume, and how.
//!
//! Why: systemd mounts ordinary lines before `local-fs.target`, and holdfast starts after it. The generator
//! (`boot_units`) and `health` (`findings`) both work from this one classification, so they cannot disagree.
//! What must not go in: the text of units, and sentences.

pub mod devices;
pub mod findings;
pub mod line;
pub mod paths;
pub mod tags;

use std::collections::{BTreeMap, BTreeSet};

use super::report::mounts::Cause;
use devices::{Device, Resources, Wait};
use line::Line;
use paths::{Links, ancestors, is_within, resolve, unit_name};

/// Directories that holdfast needs itself, or that units before `basic.target` wait for on Debian 12 and 13.
const EARLY_PATHS: [&str; 16] = [
    "/cluster",
    "/dev/shm",
    "/etc/drbd.d",
    "/etc/lvm",
    "/proc",
    "/run/holdfast",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/sbin",
    "/var/cache/apparmor",
    "/var/lib/holdfast",
    "/var/lib/systemd",
    "/var/log/journal",
    "/var/tmp",
];

/// systemd replaces the end of a longer unit name with a hash (unit-name.h).
pub const UNIT_NAME_MAX: usize = 255;

/// What decides the meaning of a line, besides symbolic links.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The DRBD resources that are configured on the box.
    pub resources: Resources,
    /// The volumes that `UUID=` and `LABEL=` are known to stand for.
    pub tags: tags::Tags,
    /// The text of the administrator's own mount and swap units, by name. A masked one has none.
    pub own_units: BTreeMap<String, String>,
}

/// How a line depends on another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bond {
    /// Its mount point lies on the other.
    Below,
    /// Its source lies on the other, or an option requires the other.
    Needs,
    /// An option asks for the other, but allows it to fail.
    Wants,
    /// An option only orders it after the other.
    After,
}

impl Bond {
    /// The line must not be mounted without the other.
    pub fn is_required(self) -> bool {
        matches!(self, Self::Below | Self::Needs)
    }
}

/// What becomes of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It depends on no volume, and is left to systemd.
    Unrelated,
    /// It is mounted after holdfast has started.
    Late,
    /// It depends on a volume, and no boot can mount it.
    Refused(Cause),
}

/// Who defines the unit of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Its line.
    Fstab,
    /// An earlier line with the same mount point: systemd ignores this one.
    Duplicate,
    /// The administrator's own unit, which takes precedence over the line.
    Overridden,
    /// The administrator's own unit for a volume. There is no line.
    OwnUnit,
}

/// A line, and all that follows from it.
#[derive(Clone, Debug)]
pub struct Entry {
    /// As written.
    pub line: Line,
    /// The mount point without symbolic links. Empty for swap.
    pub place: String,
    /// systemd's name for it.
    pub unit: String,
    /// Who defines that unit.
    pub origin: Origin,
    /// The device in its first field, if that is holdfast's.
    pub device: Option<Device>,
    /// The files and directories that it reads, and the symbolic links on the way to them and to `place`.
    pub paths: Vec<String>,
    /// holdfast's units that it waits for.
    pub waits: BTreeSet<Wait>,
    /// The entries that it depends on, by their index.
    pub bonds: BTreeSet<(usize, Bond)>,
    /// What becomes of it.
    pub verdict: Verdict,
}

/// All lines of one /etc/fstab in their order, and then the administrator's own units for volumes.
#[derive(Clone, Debug)]
pub struct Table {
    /// The bonds between those that are [`Verdict::Late`] form no cycle.
    pub entries: Vec<Entry>,
}

impl Entry {
    fn new(line: Line, origin: Origin, around: &Surroundings, links: Links<'_>) -> Self {
        let (place, mut paths) =
            if line.is_swap() { Default::default() } else { resolve(&line.place, links) };
        let unit = if line.is_swap() { unit_name(&line.node(), "swap") } else { unit_name(&place, "mount") };

        let node = line.node();
        let source = around.tags.device(&node).unwrap_or(&node);
        let device =
            source.starts_with('/').then(|| around.resources.device(&resolve(source, links).0)).flatten();

        let mut waits: BTreeSet<_> = device.iter().map(Device::wait).collect();
        for path in line.read_paths() {
            let (target, passed) = resolve(path, links);
            waits.extend(around.resources.wait_for(&target));
            paths.extend(passed.into_iter().chain([target]));
        }
        for (name, bond) in line.dependencies() {
            waits.extend(around.resources.wait_for(name).or_else(|| Wait::on_unit(name, bond.is_required())));
        }

        Self {
            line,
            place,
            unit,
            origin,
            device,
            paths,
            waits,
            bonds: BTreeSet::new(),
            verdict: Verdict::Unrelated,
        }
    }

    /// It is mounted after holdfast has started.
    pub fn is_late(&self) -> bool {
        self.verdict == Verdict::Late
    }

    /// The initramfs mounts it.
    pub fn is_root_or_usr(&self) -> bool {
        ["/", "/usr"].contains(&self.place.as_str())
    }

    fn is_needed_early(&self) -> bool {
        let is_below_systemd = is_within(&self.place, "/var/lib/systemd");
        !self.line.is_swap()
            && (is_below_systemd || EARLY_PATHS.iter().any(|path| is_within(path, &self.place)))
    }

    fn fits_into_a_unit(&self) -> bool {
        let texts = [&self.line.source, &self.place, &self.line.kind].map(String::as_str);
        // A unit file would end the line there, or join the next one to it.
        let breaks_line = |text: &str| {
            text.contains(['\n', '\r', '\0', '\u{fffd}']) || text.trim_end_matches('"').ends_with('\\')
        };
        self.unit.len() <= UNIT_NAME_MAX && !texts.into_iter().chain(self.line.words()).any(breaks_line)
    }
}

impl Table {
    /// Classifies the text of an fstab(5).
    pub fn read(fstab: &str, around: &Surroundings, links: Links<'_>) -> Self {
        let links = &|path: &str| if devices::is_drbd_name(path) { None } else { links(path) };
        let mut table = Self { entries: entries(fstab, around, links) };
        table.bind(links);

        // One at a time: a refusal frees the lines that only lie below the refused one.
        table.mark_late();
        while let Some((index, cause)) = table.next_refusal() {
            table.entries[index].verdict = Verdict::Refused(cause);
            for entry in &mut table.entries {
                entry.bonds.retain(|(other, bond)| *other != index || *bond == Bond::Needs);
            }
            table.mark_late();
        }
        table
    }

    /// For each entry, whether it is a `seed`, or depends on one through bonds that `count`.
    pub fn spread(&self, seed: impl Fn(&Entry) -> bool, count: impl Fn(Bond) -> bool) -> Vec<bool> {
        let mut reached: Vec<_> = self.entries.iter().map(seed).collect();
        loop {
            let is_next = |index: &usize| {
                let mut bonds = self.entries[*index].bonds.iter();
                !reached[*index] && bonds.any(|(other, bond)| reached[*other] && count(*bond))
            };
            let next: Vec<_> = (0..reached.len()).filter(is_next).collect();
            if next.is_empty() {
                return reached;
            }
            next.into_iter().for_each(|index| reached[index] = true);
        }
    }

    /// Finds the bonds: those that systemd adds itself (mount.c, swap.c), and those that it misses.
    fn bind(&mut self, links: Links<'_>) {
        let defined =
            || self.entries.iter().enumerate().filter(|(_, entry)| entry.origin != Origin::Duplicate);
        let by_unit: BTreeMap<_, _> = defined().map(|(index, entry)| (entry.unit.as_str(), index)).collect();
        let by_place: BTreeMap<_, _> =
            defined().map(|(index, entry)| (entry.place.as_str(), index)).collect();
        let holding = |path: &str| -> Vec<usize> {
            ancestors(path).filter_map(|dir| by_place.get(dir).copied()).collect()
        };
        // A branch of mergerfs, like `/mnt/disk*`.
        let matching = |path: &str| -> Vec<usize> {
            let Some((prefix, _)) = path.split_once('*') else { return Vec::new() };
            by_place.iter().filter(|(place, _)| place.starts_with(prefix)).map(|(_, index)| *index).collect()
        };
        let named = |name: &str| by_unit.get(paths::unit_for(name).as_str()).copied();

        let mut found = Vec::new();
        for (index, entry) in defined() {
            let mut add =
                |others: Vec<usize>, bond| found.extend(others.into_iter().map(|other| (index, other, bond)));
            add(holding(&entry.place), Bond::Below);
            entry.paths.iter().for_each(|path| add([holding(path), matching(path)].concat(), Bond::Needs));
            for path in entry.line.values("x-systemd.wants-mounts-for") {
                add(holding(&resolve(path, links).0), Bond::Wants);
            }
            for (name, bond) in entry.line.dependencies() {
                add(named(name).into_iter().collect(), bond);
            }

            let later = entry.line.values("x-systemd.before").filter_map(named);
            let movable = later.filter(|later| !self.entries[*later].is_needed_early());
            found.extend(movable.map(|later| (later, index, Bond::After)));
        }

        for (index, other, bond) in found.into_iter().filter(|(index, other, _)| index != other) {
            self.entries[index].bonds.insert((other, bond));
        }
    }

    fn mark_late(&mut self) {
        let is_refused = |entry: &Entry| matches!(entry.verdict, Verdict::Refused(_));
        let late = self.spread(|entry| !entry.waits.is_empty() || is_refused(entry), |_| true);
        for (entry, is_late) in self.entries.iter_mut().zip(late).filter(|(entry, _)| !is_refused(entry)) {
            entry.verdict = if is_late { Verdict::Late } else { Verdict::Unrelated };
        }
    }

    /// The outermost late entry that no boot can mount.
    fn next_refusal(&self) -> Option<(usize, Cause)> {
        let late = (0..self.entries.len()).filter(|index| self.entries[*index].is_late());
        let refusals = late.filter_map(|index| Some((index, self.obstacle(index)?)));
        refusals.min_by_key(|(index, _)| self.entries[*index].place.len())
    }

    fn obstacle(&self, index: usize) -> Option<Cause> {
        let entry = &self.entries[index];
        // Every cycle has a bond that is not `Below`. Refusing its line saves the volume's own mount.
        let mut chosen = entry.bonds.iter().filter(|(_, bond)| *bond != Bond::Below).map(|(other, _)| *other);

        if entry.origin == Origin::Duplicate {
            Some(Cause::Duplicate)
        } else if entry.is_needed_early() {
            Some(Cause::NeededEarly)
        } else if !entry.fits_into_a_unit() {
            Some(Cause::Unrepresentable)
        } else if chosen.clone().any(|other| matches!(self.entries[other].verdict, Verdict::Refused(_))) {
            Some(Cause::NeedsRefused)
        } else {
            chosen.any(|other| self.leads_to(other, index)).then_some(Cause::Cycle)
        }
    }

    fn leads_to(&self, from: usize, to: usize) -> bool {
        let (mut seen, mut open) = (BTreeSet::from([from]), vec![from]);
        while let Some(index) = open.pop() {
            let others = self.entries[index].bonds.iter().map(|(other, _)| *other);
            open.extend(others.filter(|other| seen.insert(*other)));
        }
        seen.contains(&to)
    }
}

fn entries(fstab: &str, around: &Surroundings, links: Links<'_>) -> Vec<Entry> {
    let (mut all, mut units) = (Vec::new(), BTreeSet::new());
    for line in fstab.lines().filter_map(Line::parse) {
        let mut entry = Entry::new(line, Origin::Fstab, around, links);
        if !units.insert(entry.unit.clone()) {
            entry.origin = Origin::Duplicate;
        } else if around.own_units.contains_key(&entry.unit) {
            entry.origin = Origin::Overridden;
        }
        all.push(entry);
    }

    let without_line = around.own_units.iter().filter(|(unit, _)| !units.contains(*unit));
    let own = without_line.filter_map(|(_, text)| Line::of_mount_unit(text));
    all.extend(
        own.map(|line| Entry::new(line, Origin::OwnUnit, around, links))
            .filter(|entry| entry.device.is_some()),
    );
    all
}
