//! One box's mind, told anything by anybody in any order: it never panics, commits only what it may, answers
//! each writer once and in time, and what it shows can be read.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use holdfast_core::node::{Facts, Input, Node, Output};
use holdfast_model::{
    drbd::res_file::{self, ConfFile},
    intent::{Change, Intent, Record, Stamp, Txn},
    message::Message,
    report::{Known, Report, Source},
    step::{Job, Step, StepClass, StepError},
    values::names::BoxName,
};
use holdfast_testkit::{
    random::Random,
    runs::{Run, runs},
};

use super::{make, paths, sample_cluster as world};

/// A write is answered in 10 s; and a second for the clock's tick.
const ANSWERED_WITHIN_MS: u64 = 11_000;

struct Mind {
    node: Node,
    me: BoxName,
    now_ms: u64,
    commits: VecDeque<u64>,
    jobs: Vec<Job>,
    opening: bool,
    tickets: u64,
    open_tickets: BTreeSet<u64>,
    /// Its newest commit.
    newest: String,
}

impl Mind {
    fn new(me: &str) -> Self {
        let view = world::world();
        let report = Report::clone(&view.reports[&world::on(me)]);
        let node = Node::new(world::on(me), Intent::clone(&view.intent), false, report, 1);
        let (commits, jobs) = (VecDeque::new(), Vec::new());
        let open_tickets = BTreeSet::new();
        let me = world::on(me);
        Self {
            node,
            me,
            now_ms: 1,
            commits,
            jobs,
            opening: false,
            tickets: 0,
            open_tickets,
            newest: String::new(),
        }
    }

    /// box1, with its store open and its first commit durable.
    fn leader() -> Self {
        let mut mind = Self::new("box1");
        let intent = Arc::clone(mind.node.intent());
        let meta = intent.meta().unwrap();
        let drbd = mind.node.view().reports[&mind.me].drbd_version.unwrap();
        let file = ConfFile::of(&res_file::render(meta, &intent.members, drbd), true);
        let files = BTreeMap::from([(meta.resource.clone(), file)]);
        mind.take(Input::Facts(Facts::Conf(Known::Known(files))));
        assert!(mind.opening, "the meta resource is good");
        mind.open();
        let seq = mind.commits.pop_front().unwrap();
        mind.take(Input::Committed { seq, result: Ok(()) });
        assert!(mind.node.leads());
        mind
    }

    fn open(&mut self) {
        self.opening = false;
        let records = self.node.intent().records();
        self.take(Input::StoreOpened(Ok(records)));
    }

    fn take(&mut self, input: Input) {
        let led = self.node.leads();
        let before = Arc::clone(self.node.intent());
        let opened = matches!(input, Input::StoreOpened(Ok(_)));
        // Of two that lead, the one that began earlier gives up; in one epoch, the one that is last by name.
        let outdoes = |from, message| {
            led_in(message).is_some_and(|epoch| (epoch, &self.me) > (before.stamp.epoch, from))
        };
        let said = matches!(&input, Input::Message(from, message) if !outdoes(from, message));
        for output in self.node.take(self.now_ms, 1_772_366_400, input) {
            match output {
                Output::Commit { seq, txn } => {
                    assert!(
                        led || opened || self.node.leads(),
                        "a commit of one that does not lead: {txn:?}"
                    );
                    assert!(matches!(txn.last(), Some(Change::Put(Record::Stamp(_)))), "{txn:?}");
                    let kept = serde_json::to_string(&txn).unwrap();
                    let read = serde_json::from_str::<Txn>(&kept);
                    assert!(read.is_ok_and(|read| read == txn), "no store can be read with this: {kept}");
                    self.commits.push_back(seq);
                    self.newest = kept;
                }
                Output::OpenStore { .. } => self.opening = true,
                Output::CloseStore => {
                    self.opening = false;
                    self.commits.clear();
                }
                Output::Run(job) => {
                    job.steps.iter().for_each(check_step);
                    self.jobs.push(job);
                }
                Output::Answer { ticket, .. } => {
                    assert!(self.open_tickets.remove(&ticket), "{ticket} was answered or never asked");
                }
                _ => {}
            }
        }
        if said && led {
            assert!(self.node.leads(), "only a later leader takes the lead away");
            assert_eq!(
                **self.node.intent(),
                *before,
                "nobody but the store tells the leader what is committed"
            );
            assert_eq!(self.node.view().leader.as_ref(), Some(&self.me), "the leader follows nobody");
        }
    }
}

/// The epoch in which its sender says that it leads.
fn led_in(message: &Message) -> Option<u64> {
    let of = |record: &Record| if let Record::Stamp(stamp) = record { Some(stamp.epoch) } else { None };
    match message {
        Message::Hello { stamp, leads: true }
        | Message::Current(stamp)
        | Message::Commit { from: stamp, .. } => Some(stamp.epoch),
        Message::State(records) => records.iter().find_map(of),
        _ => None,
    }
}

/// What goes into the names of files is a name, and what goes into a file leaves no line or quotes of its
/// own.
fn check_step(step: &Step) {
    let is_name = |name: &str| {
        !name.is_empty()
            && !name.starts_with('.')
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b))
    };
    match step {
        Step::WriteConf { resource, text } => {
            assert!(is_name(resource), "{step:?}");
            assert!(text.bytes().all(|b| (b' '..=b'~').contains(&b) || b == b'\n'), "{text}");
            assert_eq!(text.matches('{').count(), text.matches('}').count(), "{text}");
            assert!(text.lines().all(|line| line.matches('"').count().is_multiple_of(2)), "{text}");
            assert_eq!(text.matches("shared-secret").count(), 1, "{text}");
        }
        Step::Adjust { resource, .. }
        | Step::Seed { resource, .. }
        | Step::Promote { resource }
        | Step::Demote { resource }
        | Step::Disconnect { resource }
        | Step::Connect { resource }
        | Step::EndAttach { resource }
        | Step::LinkAnew { resource, .. }
        | Step::ResyncOverlooked { resource, .. }
        | Step::DropQuorum { resource }
        | Step::RegainQuorum { resource }
        | Step::StrictQuorum { resource, .. }
        | Step::Link { resource, .. }
        | Step::Verify { resource, .. }
        | Step::Format { resource, .. }
        | Step::PauseSync { resource, .. }
        | Step::InvalidateRemote { resource, .. }
        | Step::Detach { resource }
        | Step::DetachByForce { resource }
        | Step::ResumeIo { resource }
        | Step::DualPrimary { resource, .. }
        | Step::Resize { resource, .. }
        | Step::Down { resource, .. }
        | Step::RemoveConf { resource } => assert!(is_name(resource), "{step:?}"),
        Step::Service(step) => assert!(is_name(step.resource()), "{step:?}"),
        Step::CreateLv { lv, volume, .. } => assert!(is_name(&lv.name) && is_name(volume), "{step:?}"),
        Step::EmptyDisk { .. }
        | Step::ReleaseDisk { .. }
        | Step::AdoptVg { .. }
        | Step::TakeBack { .. }
        | Step::Snap(_)
        | Step::RepairVg { .. }
        | Step::Share { .. }
        | Step::Wipe { .. }
        | Step::ActivateLv { .. }
        | Step::RefreshLv { .. } => {}
        Step::ClaimDisk { .. }
        | Step::CreateMd { .. }
        | Step::GrowLv { .. }
        | Step::Tail { .. }
        | Step::RemoveLv { .. }
        | Step::RelabelLv { .. } => {}
        Step::WipeDisk { .. } => {}
    }
}

/// Any other box.
fn sender(random: &mut Random, me: &BoxName) -> BoxName {
    let name = make::on(random);
    if &name == me || random.one_in(12) { BoxName::new("stranger").unwrap() } else { name }
}

/// A message as it comes over a link, perhaps damaged and a message all the same.
fn message(random: &mut Random) -> Message {
    let message = make::any_message(random);
    if random.one_in(2) {
        return message;
    }
    let damaged = random.damage(&serde_json::to_vec(&message).unwrap(), &[]);
    serde_json::from_slice(&damaged).unwrap_or(message)
}

/// A message that fits what the node knows, so that it gets further than the first look.
fn fitting_message(random: &mut Random, mind: &Mind) -> Message {
    let stamp = mind.node.intent().stamp;
    match (random.below(3), message(random)) {
        (0, Message::Hello { leads, .. }) => Message::Hello { stamp, leads },
        (0, Message::Current(_)) => Message::Current(stamp),
        (0, Message::Commit { txn, .. }) => Message::Commit { from: stamp, txn },
        (_, message) => message,
    }
}

fn facts(random: &mut Random, mind: &Mind) -> Facts {
    match random.below(6) {
        0 => Facts::Disks(make::disks(random)),
        1 => Facts::Vgs(make::vgs(random), Vec::new()),
        2 => {
            let file = ConfFile {
                two_primaries: false,
                crc: 7,
                crc_but_addresses: 7,
                adjusted: random.below(2) == 0,
                majority: random.below(2) == 0,
                disks: 0,
                pinned: None,
                strict: false,
                fenced: 0,
                name_crc: None,
                evidence: None,
            };
            Facts::Conf(Known::Known(make::resources(random).into_keys().map(|name| (name, file)).collect()))
        }
        3 => Facts::Drbd(Known::Unknown("lost".to_owned())),
        4 => {
            let view = mind.node.view();
            let mine = view.reports.get(&mind.me).and_then(|report| report.drbd.known().cloned());
            Facts::Drbd(Known::Known(mine.map_or_else(
                || make::resources(random),
                |mine| mine.iter().map(|(name, r)| (name.clone(), r.clone())).collect(),
            )))
        }
        _ => {
            let name = random.pick(&["db", "web", "holdfast-meta", "placed"]);
            let resource = make::resource(random, name);
            Facts::Resource((*name).to_owned(), (!random.one_in(3)).then_some(resource))
        }
    }
}

fn error(random: &mut Random) -> StepError {
    let classes = [StepClass::Busy, StepClass::Refused, StepClass::Gone, StepClass::Wedged];
    StepError { class: *random.pick(&classes), text: make::text(random) }
}

/// One thing that happens. What is told by the box's own parts (store, jobs) fits what they were asked for.
fn happen(run: &mut Run, mind: &mut Mind) {
    let random = &mut run.random;
    mind.now_ms += [0, 1, 50, 700, 3_500][random.below(5)];
    let input = match random.below(16) {
        0 => Input::Tick,
        1 | 2 => {
            mind.tickets += 1;
            mind.open_tickets.insert(mind.tickets);
            Input::Wish {
                ticket: mind.tickets,
                about: "volumes/db".to_owned(),
                request: make::request(random),
            }
        }
        3 => Input::LinkUp(sender(random, &mind.me)),
        4 => Input::LinkDown(sender(random, &mind.me)),
        5 if random.one_in(2) => {
            let source = *random.pick(&[Source::Disks, Source::Vgs, Source::Conf, Source::Counters]);
            Input::Looked(source, u64::MAX)
        }
        5 => Input::Facts(facts(random, mind)),
        6 if !mind.jobs.is_empty() => {
            let Job { lane, steps } = mind.jobs.swap_remove(random.below(mind.jobs.len()));
            let failed = steps.first().filter(|_| random.one_in(2)).cloned();
            let result = match failed {
                Some(step) => Err((step, error(random))),
                None => Ok(()),
            };
            Input::JobDone { lane, steps, result }
        }
        7 | 8 if !mind.commits.is_empty() => {
            let result = if random.one_in(12) { Err("no space".to_owned()) } else { Ok(()) };
            Input::Committed { seq: mind.commits.pop_front().unwrap(), result }
        }
        9 if random.one_in(2) => Input::WrittenAlone,
        9 => Input::Committed { seq: random.number(), result: Ok(()) },
        10 if mind.opening => {
            mind.opening = false;
            let records = if random.one_in(4) { Vec::new() } else { mind.node.intent().records() };
            Input::StoreOpened(if random.one_in(4) { Err("it is broken".to_owned()) } else { Ok(records) })
        }
        _ => {
            let (from, message) = (sender(random, &mind.me), fitting_message(random, mind));
            Input::Message(from, message)
        }
    };
    run.note(format!("{input:?}"));
    mind.take(input);
}

fn live(run: &mut Run, mut mind: Mind, happenings: usize) {
    for _ in 0..happenings {
        happen(run, &mut mind);
    }
    paths::check_all(&mind.node.view());
    for _ in 0..ANSWERED_WITHIN_MS / 500 {
        mind.now_ms += 500;
        mind.take(Input::Tick);
    }
    assert!(mind.open_tickets.is_empty(), "never answered: {:?}", mind.open_tickets);
}

#[test]
fn a_leader_stays_sound_whatever_others_say() {
    runs(240, |run| live(run, Mind::leader(), 50));
}

#[test]
fn a_box_that_does_not_lead_never_commits_whatever_others_say() {
    runs(240, |run| live(run, Mind::new("box2"), 50));
}

fn a_leader_is_told(message: fn(&Mind) -> Message) {
    let mut mind = Mind::leader();
    mind.take(Input::LinkUp(world::on("box2")));
    let message = message(&mind);
    mind.take(Input::Message(world::on("box2"), message));
}

#[test]
fn a_leader_takes_no_commit_of_another_box() {
    a_leader_is_told(|mind| Message::Commit { from: mind.node.intent().stamp, txn: Vec::new().into() });
}

#[test]
fn a_leader_does_not_follow_who_calls_it_current() {
    a_leader_is_told(|mind| Message::Current(mind.node.intent().stamp));
}

#[test]
fn a_device_of_any_size_is_looked_at() {
    let mut mind = Mind::leader();
    let mut resource = mind.node.view().reports[&mind.me].resource("db").unwrap().clone();
    resource.devices.get_mut(&0).unwrap().size_kib = u64::MAX;
    mind.now_ms += 5_000;
    mind.take(Input::Facts(Facts::Resource("db".to_owned(), Some(resource))));
}

#[test]
fn the_last_stamp_there_can_be_is_no_end() {
    let mut mind = Mind::new("box1");
    let last = Stamp { epoch: u64::MAX, revision: u64::MAX };
    let mut records = mind.node.intent().records();
    records.push(Record::Stamp(last));
    mind.take(Input::Message(world::on("box2"), Message::State(records.into())));
    mind.opening = true;
    mind.open();
}

/// A state that differs from what the box has in a few records, as it comes over a link.
fn odd_state(run: &mut Run, mind: &Mind) -> Message {
    let (random, intent) = (&mut run.random, mind.node.intent());
    let mut records = intent.records();
    records.extend((0..random.below(4)).map(|_| make::record(random)));
    let Stamp { epoch, revision } = intent.stamp;
    let later = |random: &mut Random, than: u64| if random.one_in(2) { random.number() } else { than };
    let epoch = later(random, epoch.saturating_add(1));
    records.push(Record::Stamp(Stamp { epoch, revision: later(random, revision) }));
    let message = Message::State(records.into());
    let text = serde_json::to_string(&message).unwrap();
    // Each volume's secret is copied into its assignment, and from there into a file.
    let odd = *random.pick(&["", "00\\\";\\n} handlers { split-brain \\\"/bin/true", "../x", "00ff"]);
    let secret = intent.volumes.values().next().map(|volume| format!("\"secret\":\"{}\"", volume.secret));
    let text = secret.map_or(text.clone(), |secret| text.replace(&secret, &format!("\"secret\":\"{odd}\"")));
    run.note(&text);
    serde_json::from_str(&text).unwrap_or(message)
}

#[test]
fn who_was_told_odd_things_and_then_leads_takes_writes() {
    runs(200, |run| {
        let mut mind = Mind::new("box1");
        for _ in 0..1 + run.random.below(4) {
            let (from, message) = (world::on("box2"), odd_state(run, &mind));
            mind.take(Input::Message(from, message));
        }
        mind.opening = true;
        mind.open();
        for _ in 0..8 {
            for _ in 0..200 {
                let Some(seq) = mind.commits.pop_front() else { break };
                mind.take(Input::Committed { seq, result: Ok(()) });
            }
            assert!(mind.commits.is_empty(), "it decides the same again and again: {}", mind.newest);
            mind.tickets += 1;
            mind.open_tickets.insert(mind.tickets);
            let request = make::request(&mut run.random);
            run.note(format!("{request:?}"));
            mind.take(Input::Wish { ticket: mind.tickets, about: "volumes/db".to_owned(), request });
        }
    });
}

#[test]
fn a_commit_that_there_cannot_be_is_not_believed() {
    let mut mind = Mind::new("box1");
    let before = mind.node.intent().stamp;
    for stamp in [Stamp { epoch: u64::MAX, ..before }, Stamp { revision: u64::MAX, ..before }] {
        let mut records = mind.node.intent().records();
        records.push(Record::Stamp(stamp));
        let txn = vec![Change::Put(Record::Stamp(stamp))];
        for message in [Message::State(records.into()), Message::Commit { from: before, txn: txn.into() }] {
            mind.take(Input::Message(world::on("box2"), message));
            assert_eq!(mind.node.intent().stamp, before);
        }
    }
}
