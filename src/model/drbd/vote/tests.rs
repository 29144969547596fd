//! Votes under lost, repeated and reordered messages and boxes that forget what was not durable: never do two
//! sides rely on a majority at a time. What a box does with its votes over time is tried in the simulation
//! (src/sim).

use holdfast_testkit::random::Random;

use super::*;

fn name(at: usize) -> BoxName {
    BoxName::new(format!("box{}", at + 1)).unwrap_or_else(|_| unreachable!())
}

/// One of the two boxes with a copy.
#[derive(Default)]
struct Side {
    tally: Option<Tally>,
    /// Its kernel was told that the other is outdated, and has not met it since.
    goes_alone: bool,
    /// As far as its daemon knows.
    relied: bool,
}

struct Boxes {
    /// What each box has in its store, and what it thinks that it has.
    durable: Vec<Vote>,
    votes: Vec<Vote>,
    sides: [Side; 2],
    /// From, to, and what; delivered in any order, or twice, or never.
    wire: Vec<(usize, usize, VoteMessage)>,
    granted: usize,
}

impl Boxes {
    fn new(n: usize) -> Self {
        Self {
            durable: vec![Vote::default(); n],
            votes: vec![Vote::default(); n],
            sides: [Side::default(), Side::default()],
            wire: Vec::new(),
            granted: 0,
        }
    }

    fn send_all(&mut self, from: usize, message: &VoteMessage) {
        self.wire
            .extend((0..self.votes.len()).filter(|to| *to != from).map(|to| (from, to, message.clone())));
    }

    fn ask(&mut self, side: usize) {
        let members: BTreeSet<BoxName> = (0..self.votes.len()).map(name).collect();
        let vote = &mut self.votes[side];
        let tally = self.sides[side].tally.get_or_insert_with(|| Tally::new(vote.next_round()));
        let round = tally.round;
        match vote.ask(&name(side), round) {
            Ok(()) => tally.grants(name(side)),
            Err(holder) => tally.denies(name(side), Some(holder)),
        }
        self.durable[side] = vote.clone(); // before anybody hears of it
        self.send_all(
            side,
            &VoteMessage::Ask {
                id: VolumeId::meta(),
                round,
                members,
                stamp: Stamp::default(),
                primary: false,
            },
        );
    }

    fn give_back(&mut self, side: usize) {
        let round = self.votes[side].asked;
        (self.sides[side].tally, self.sides[side].relied) = (None, false);
        self.votes[side].release(&name(side), round);
        let (sides, stamp) = ([name(0), name(1)].into(), Stamp::default());
        self.send_all(side, &VoteMessage::Release { id: VolumeId::meta(), round, sides, stamp });
    }

    fn deliver(&mut self, (from, to, message): (usize, usize, VoteMessage)) {
        match message {
            VoteMessage::Ask { id, round, .. } => {
                let answer = match self.votes[to].ask(&name(from), round) {
                    Ok(()) => VoteMessage::Granted { id, round },
                    Err(holder) => VoteMessage::Denied { id, round, holder: Some(holder) },
                };
                if !mutant::is("answer before the grant is durable") {
                    self.durable[to] = self.votes[to].clone();
                }
                self.wire.push((to, from, answer));
            }
            VoteMessage::Granted { round, .. } => {
                if let Some(tally) = self.sides[to].tally.as_mut().filter(|tally| tally.round == round) {
                    tally.grants(name(from));
                }
            }
            VoteMessage::Denied { round, holder, .. } => {
                if let Some(tally) = self.sides[to].tally.as_mut().filter(|tally| tally.round == round) {
                    tally.denies(name(from), holder);
                }
            }
            VoteMessage::Release { round, .. } => drop(self.votes[to].release(&name(from), round)),
            VoteMessage::Free { .. } => {}
        }
    }

    /// The kernel of this side asks: it goes on alone if a majority is in hand.
    fn kernel_asks(&mut self, side: usize) {
        let boxes: Vec<BoxName> = (0..self.votes.len()).map(name).collect();
        let won = |tally: &Tally| tally.outcome(boxes.iter(), |_| true, &name(1 - side)) == Outcome::Won;
        if self.sides[side].tally.as_ref().is_some_and(won) {
            (self.sides[side].goes_alone, self.sides[side].relied) = (true, true);
            self.granted += 1;
        }
    }

    /// The two meet; each side's daemon sees it then, or later, or never.
    fn meet(&mut self, seen: [bool; 2]) {
        for (side, seen) in seen.into_iter().enumerate() {
            self.sides[side].goes_alone = false;
            if seen {
                self.give_back(side);
            }
        }
    }

    /// The daemon of a box dies; what was not durable is gone.
    fn die(&mut self, at: usize, random: &mut Random) {
        if random.below(2) == 0 {
            self.durable[at] = self.votes[at].clone();
        }
        self.votes[at] = self.durable[at].clone();
        if at < 2 {
            (self.sides[at].tally, self.sides[at].relied) = (None, self.votes[at].asked > 0);
        }
    }

    fn happen(&mut self, random: &mut Random) {
        let side = random.below(2);
        match random.below(20) {
            0..3 => self.ask(side),
            3 if !self.sides[side].relied => self.give_back(side),
            4 => self.meet([random.below(2) == 0, random.below(2) == 0]),
            5 => {
                let at = random.below(self.votes.len());
                self.die(at, random);
            }
            6 if !self.wire.is_empty() => drop(self.wire.swap_remove(random.below(self.wire.len()))),
            7 if !self.wire.is_empty() => self.wire.push(self.wire[random.below(self.wire.len())].clone()),
            8..10 => self.kernel_asks(side),
            _ if !self.wire.is_empty() => {
                let message = self.wire.swap_remove(random.below(self.wire.len()));
                self.deliver(message);
            }
            _ => {}
        }
    }
}

fn two_at_once(n: usize, seeds: u64) -> (bool, usize) {
    let mut granted = 0;
    for seed in 1..=seeds {
        let (mut boxes, mut random) = (Boxes::new(n), Random::new(seed));
        for _ in 0..150 * n {
            boxes.happen(&mut random);
            if boxes.sides.iter().all(|side| side.goes_alone) {
                return (true, granted);
            }
        }
        granted += boxes.granted;
    }
    (false, granted)
}

#[test]
fn never_two_sides_go_alone_whatever_becomes_of_messages_and_daemons() {
    for n in [3, 4, 5, 7] {
        let (found, granted) = two_at_once(n, 2_000);
        assert!(!found, "{n} voters");
        assert!(granted > 300, "{n} voters granted only {granted} times: that says nothing");
    }
}

#[test]
fn a_voter_that_grants_both_sides_or_answers_too_early_is_found() {
    for broken in ["grant both sides", "answer before the grant is durable"] {
        mutant::set(broken);
        let (found, _) = two_at_once(3, 2_000);
        mutant::set("");
        assert!(found, "{broken}");
    }
}

#[test]
fn a_release_takes_back_what_is_its_sides_and_not_newer() {
    let (a, b) = (name(0), name(1));
    let held =
        |round| Vote { grant: Some(Grant { side: a.clone(), round }), asked: 0, known: true, behind: false };
    for (side, upto, left) in [(&a, 4, true), (&a, 5, false), (&a, 6, false), (&b, 9, true)] {
        let mut vote = held(5);
        assert_eq!(vote.release(side, upto), !left);
        assert_eq!(vote.grant.is_some(), left, "{side} {upto}");
    }
    let mut vote = held(5);
    assert_eq!(vote.ask(&a, 3), Ok(()));
    assert_eq!(vote, held(5), "an older ask takes nothing away");
    assert_eq!(vote.ask(&b, 9), Err(a.clone()));
    assert_eq!(vote, held(5));
    assert_eq!(vote.ask(&a, 8), Ok(()));
    assert_eq!(vote, held(8));
}

#[test]
fn an_ask_is_decided_as_soon_as_it_is_certain() {
    let boxes: Vec<BoxName> = (0..5).map(name).collect();
    let other = name(1);
    // Granted, denied for the other side, denied for now; who of the rest may still answer.
    let outcome = |granted: usize, held: usize, denied: usize, open: usize| {
        let mut tally = Tally::new(1);
        let mut names = boxes.iter();
        names.by_ref().take(granted).for_each(|n| tally.grants(n.clone()));
        names.by_ref().take(held).for_each(|n| tally.denies(n.clone(), Some(other.clone())));
        names.by_ref().take(denied).for_each(|n| tally.denies(n.clone(), None));
        let may: Vec<_> = names.take(open).collect();
        tally.outcome(boxes.iter(), |n| may.contains(&n), &other)
    };
    for (counts, expected) in [
        ((3, 0, 0, 0), Outcome::Won),
        ((3, 2, 0, 0), Outcome::Won),
        ((2, 3, 0, 0), Outcome::Lost),
        ((1, 3, 0, 1), Outcome::Lost),
        ((2, 2, 1, 0), Outcome::Failed),
        ((2, 0, 0, 0), Outcome::Failed),
        ((1, 0, 3, 1), Outcome::Failed),
        ((2, 0, 0, 1), Outcome::Open),
        ((1, 2, 1, 1), Outcome::Open),
        ((0, 0, 0, 5), Outcome::Open),
    ] {
        assert_eq!(outcome(counts.0, counts.1, counts.2, counts.3), expected, "{counts:?}");
    }
    let mut tally = Tally::new(1);
    tally.grants(name(2));
    tally.denies(name(2), None);
    assert!(tally.granted.contains(&name(2)), "a late answer takes nothing back");
}

#[test]
fn a_majority_is_more_than_half() {
    assert_eq!([1, 2, 3, 4, 5, 6, 7].map(majority), [1, 2, 2, 3, 3, 4, 4]);
}
