//! PURE: how good a resource's layout is: by failure domains, then by free space, then by locality.
//!
//! Creation, clones, healing, draining, `holdfast balance` and `health` all ask here. Which boxes may have a copy at all
//! is for `leader::place`.

use std::fmt;

use super::values::{labels::Labels, names::LabelName, size::Size};

/// One percentage point of a [`Usage`].
pub const POINT: u64 = 10_000_000;

/// Pools whose usage differs by no more than this are even.
pub const EVEN: u64 = 10 * POINT;

/// A copy on the box that uses the volume is worth so much of a pool.
const LOCALITY: u64 = 5 * POINT;

/// How full one box's part of a pool is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// How much data it can hold.
    pub size: Size,
    /// Allocated in a thick pool, written in the others.
    pub used: Size,
    /// Promised to thin volumes, and not written yet.
    pub unwritten: Size,
}

impl Usage {
    /// With a further copy of this `size`, of which `data` takes space.
    #[must_use]
    pub fn with_copy(self, size: Size, data: Size) -> Self {
        Self { used: self.used.plus(data), unwritten: self.unwritten.plus(size.minus(data)), ..self }
    }

    /// The used part, in [`POINT`]s. A pool without space is full.
    pub fn share(self) -> u64 {
        part(100 * POINT, self.used.min(self.size), self.size).unwrap_or(100 * POINT)
    }

    /// The same, with promises counted for less than half of the free space. So new thin volumes spread out before they are
    /// written, and yet no number of them makes an empty pool rate worse than a half-full one.
    pub fn load(self) -> u64 {
        let half_of_free = (100 * POINT - self.share()) / 2;
        self.share() + part(half_of_free, self.unwritten, self.unwritten.plus(self.size)).unwrap_or_default()
    }
}

fn part(whole: u64, some: Size, of: Size) -> Option<u64> {
    (u128::from(whole) * u128::from(some.bytes())).checked_div(of.bytes().into())?.try_into().ok()
}

/// A box.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its labels.
    pub labels: &'a Labels,
}

/// Boxes that can fail together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain<'a> {
    /// The one with this name.
    Box(&'a str),
    /// All on which this label has this value.
    Label(&'a LabelName, &'a LabelName),
}

impl Domain<'_> {
    /// Whether the box is one of them.
    pub fn has(self, site: Site<'_>) -> bool {
        match self {
            Self::Box(name) => site.name == name,
            Self::Label(label, value) => site.labels.get(label) == Some(value),
        }
    }
}

impl fmt::Display for Domain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Box(name) => f.write_str(name),
            Self::Label(label, value) => write!(f, "{label}={value}"),
        }
    }
}

/// Where a resource is, or could be.
#[derive(Clone, Debug, Default)]
pub struct Layout<'a> {
    /// The boxes with a copy, each with the usage of its pool including that copy.
    pub copies: Vec<(Site<'a>, Usage)>,
    /// The boxes that vote without a copy.
    pub voters: Vec<Site<'a>>,
    /// The number of further voters that count towards a majority but cannot vote.
    pub absent: usize,
    /// DRBD 8.4: a lone copy needs a majority of all boxes. Otherwise the voters only break a tie between the copies.
    pub by_all_boxes: bool,
    /// The labels whose values are failure domains.
    pub labels: Vec<&'a LabelName>,
    /// The box that has the volume open.
    pub user: Option<&'a str>,
}

/// Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rating {
    /// The number of domains whose loss stops the resource.
    pub fatal: usize,
    /// The number of pairs of its boxes that share a domain.
    pub near: usize,
    /// The [loads](Usage::load) of its pools, and some more if its user has no copy.
    pub cost: u64,
}

impl Rating {
    /// The part that is about failures.
    pub fn risk(self) -> (usize, usize) {
        (self.fatal, self.near)
    }
}

/// Whether DRBD 9 keeps its quorum. Both arguments are how many are left, and of how many.
pub fn is_quorate(copies: (usize, usize), tie_breakers: (usize, usize)) -> bool {
    copies.0 * 2 > copies.1 || copies.0 * 2 == copies.1 && tie_breakers.0 * 2 > tie_breakers.1
}

impl<'a> Layout<'a> {
    /// The one measure of placement.
    pub fn rate(&self) -> Rating {
        let is_remote = self.user.is_some_and(|user| self.copies.iter().all(|(site, _)| site.name != user));
        let loads = self.copies.iter().map(|(_, usage)| usage.load());
        let pairs =
            |domain: Domain<'_>| (0..self.sites().filter(|site| domain.has(*site)).count()).sum::<usize>();

        let domains = self.domains();
        Rating {
            fatal: domains.iter().filter(|domain| !self.survives(**domain)).count(),
            near: domains.into_iter().map(pairs).sum(),
            cost: loads.sum::<u64>() + if is_remote { LOCALITY } else { 0 },
        }
    }

    /// The same with one more copy. The layout is unchanged afterwards.
    pub fn rate_with(&mut self, copy: (Site<'a>, Usage)) -> Rating {
        self.copies.push(copy);
        let rating = self.rate();
        self.copies.pop();
        rating
    }

    /// Whether the resource continues without these boxes.
    pub fn survives(&self, lost: Domain<'_>) -> bool {
        let copies = self.copies.iter().filter(|(site, _)| !lost.has(*site)).count();
        let voters = self.voters.iter().filter(|site| !lost.has(**site)).count();
        let all_voters = self.voters.len() + self.absent;

        let has_majority = match self.by_all_boxes {
            true => copies == self.copies.len() || (copies + voters) * 2 > self.copies.len() + all_voters,
            false => is_quorate((copies, self.copies.len()), (voters, all_voters)),
        };
        copies > 0 && (has_majority || !self.needs_majority())
    }

    /// A majority decides which copy continues. Among two boxes, either does.
    fn needs_majority(&self) -> bool {
        self.copies.len() + self.voters.len() + self.absent > 2
    }

    /// Each of its boxes, and each value that its labels have on them.
    pub fn domains(&self) -> Vec<Domain<'a>> {
        let mut domains = Vec::from_iter(self.sites().map(|site| Domain::Box(site.name)));
        for (site, label) in self.sites().flat_map(|site| self.labels.iter().map(move |it| (site, *it))) {
            let domain = site.labels.get(label).map(|value| Domain::Label(label, value));
            domains.extend(domain.filter(|it| !domains.contains(it)));
        }
        domains
    }

    fn sites(&self) -> impl Iterator<Item = Site<'a>> {
        self.copies.iter().map(|(site, _)| *site).chain(self.voters.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(used: u64, unwritten: u64) -> Usage {
        Usage { size: Size(100 << 40), used: Size(used << 40), unwritten: Size(unwritten << 40) }
    }

    #[test]
    fn promises_order_equally_full_pools_and_never_outweigh_half_of_one() {
        assert!(pool(10, 0).load() < pool(10, 1).load());
        assert!(pool(11, 0).load() < pool(10, 20).load());
        assert!(pool(0, 10_000).load() < pool(50, 0).load());
        assert_eq!([pool(100, 7).load(), pool(200, 0).load(), Usage::default().load()], [100 * POINT; 3]);
    }

    #[test]
    fn domains_come_before_space_and_space_before_locality() -> Result<(), Box<dyn std::error::Error>> {
        let (a, b, room) = (Labels::parse("room=a")?, Labels::parse("room=b")?, LabelName::new("room")?);
        let second = |name, labels, used| {
            let copies = vec![
                (Site { name: "first", labels: &a }, pool(0, 0)),
                (Site { name, labels }, pool(used, 0)),
            ];
            Layout { copies, labels: vec![&room], user: Some("user"), ..Layout::default() }.rate()
        };

        assert!(second("other", &b, 90) < second("user", &a, 0));
        assert!(second("other", &b, 10) < second("user", &b, 20));
        assert!(second("user", &b, 12) < second("other", &b, 10));
        Ok(())
    }
}
