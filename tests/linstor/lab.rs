//! The API on simulated boxes, in simulated time.

use std::time::Duration;

use holdfast_api::linstor::{Cluster, Request, serve};
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Wish,
};
use holdfast_sim::{Command, Session};
use holdfast_tree::{
    self as tree,
    inventory::{Inventory, Scope},
};
use serde_json::Value;

/// What happens to each call that [`Lab::ok`] makes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    None,
    /// The client sends it twice.
    Repeat,
    /// The API dies after the first commit, and again after the next. The client retries.
    CutOff,
    /// Its first commit is made, and reported as timed out.
    LostAnswer,
    /// The leader's daemon crashes during its first commit.
    LeaderCrash,
}

pub struct Lab {
    session: Session,
    pub fault: Fault,
    /// Of the last call.
    pub commits: usize,
    pub volumes_seen: usize,
    armed: Fault,
    is_dead: bool,
    at: usize,
    start_ms: u64,
    pub crashes: u64,
    /// Commands that run between the next commit and the look that it is based on.
    pub meanwhile: &'static str,
    /// Commands that run whenever a call waits.
    pub throughout: &'static str,
    /// No device is reported as usable.
    pub is_stalled: bool,
}

impl Cluster for Lab {
    fn look(&mut self, scope: &Scope) -> Result<Inventory, Refusal> {
        let view = self.session.world.view(self.at).filter(|_| !self.is_dead);
        let mut seen = Inventory::of(&view.ok_or_else(no_daemon)?, scope);
        seen.volumes.iter_mut().flat_map(|it| &mut it.copies).for_each(|leg| leg.usable &= !self.is_stalled);
        self.volumes_seen = self.volumes_seen.max(seen.volumes.len());
        Ok(serde_json::from_slice(&serde_json::to_vec(&seen).unwrap()).unwrap())
    }

    fn commit(&mut self, wishes: Vec<Wish>) -> Result<(), Refusal> {
        std::mem::take(&mut self.meanwhile).lines().for_each(|lines| self.run(lines));
        let world = &mut self.session.world;
        let view = world.view(self.at).filter(|_| !self.is_dead).ok_or_else(no_daemon)?;
        let ticket = world.wish(self.at, "", tree::transaction(&view, wishes)?);
        if let Some(leader) = world.leader().filter(|at| self.armed == Fault::LeaderCrash && *at != self.at) {
            // Before, during or after the commit.
            world.run(self.crashes * 3 % 20);
            world.crash(leader);
            world.run(500);
            world.start(leader);
            (self.armed, self.crashes) = (Fault::None, self.crashes + 1);
        }
        let limit = world.now_ms + 15_000;
        while !world.answers.contains_key(&ticket) && world.step(limit) {}
        self.check_invariants();
        self.session.world.answers[&ticket].clone()?;
        self.commits += 1;
        self.is_dead = self.armed == Fault::CutOff;
        if std::mem::replace(&mut self.armed, Fault::None) == Fault::LostAnswer {
            return Err(Refusal::new(Errno::TimedOut, "no leader answered in time"));
        }
        Ok(())
    }

    /// Short steps at first, so that a call which returns too early is caught.
    fn wait(&mut self, at_most: Duration) {
        self.throughout.lines().for_each(|lines| self.run(lines));
        let step = at_most.min(self.elapsed() / 16);
        self.session.world.run(step.as_millis().max(1) as u64);
        self.check_invariants();
    }

    fn elapsed(&self) -> Duration {
        Duration::from_millis(if self.is_dead { 60_000 } else { self.session.world.now_ms - self.start_ms })
    }
}

fn no_daemon() -> Refusal {
    Refusal::new(Errno::ReadOnly, "the daemon does not answer")
}

/// The low bits of the first entry's `ret_code`.
pub fn code(answer: &Value) -> i64 {
    answer[0]["ret_code"].as_i64().unwrap() & 0xffff
}

/// One field of each item, joined by blanks.
pub fn column(list: &Value, key: &str) -> String {
    list.as_array().unwrap().iter().map(|item| item[key].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

impl Lab {
    /// Boxes with the pools `main` and `thin`.
    pub fn bare(boxes: usize, drbd: u8) -> Self {
        let (session, fault) = (Session::new(), Fault::None);
        let mut lab = Self {
            session,
            fault,
            commits: 0,
            volumes_seen: 0,
            armed: fault,
            is_dead: false,
            at: 0,
            start_ms: 0,
            crashes: 0,
            meanwhile: "",
            throughout: "",
            is_stalled: false,
        };
        lab.run(&format!("cluster {boxes} {drbd}; write pools/main/claim none; mkdir pools/thin; write pools/thin/kind thin"));
        for n in 1..=boxes {
            lab.run(&format!("plug box{n} sdc 4G; quiet; write nodes/box{n}/disks/sdc/pool thin"));
        }
        lab.run("write trash-keep 1d; quiet");
        lab
    }

    /// The same with the group `g` of two thin copies.
    pub fn new(boxes: usize, drbd: u8) -> Self {
        let mut lab = Self::bare(boxes, drbd);
        lab.ok("POST RG {'name':'g','select_filter':{'place_count':'2','storage_pool_list':['thin']}}");
        lab
    }

    /// The same with the volume `db` on box1 and box2.
    pub fn with_db(boxes: usize, drbd: u8) -> Self {
        let mut lab = Self::new(boxes, drbd);
        lab.spawn("g", "db");
        lab
    }

    pub fn spawn(&mut self, group: &str, name: &str) {
        let rest = "'volume_sizes':[65536],'select_filter':{'node_name_list':['box1','box2']}";
        self.ok(&format!("POST RG/{group}/spawn {{'resource_definition_name':'{name}',{rest}}}"));
    }

    fn check_invariants(&self) {
        if let Some(broken) = &self.session.world.check.broken {
            panic!("invariant {} is broken: {}", broken.invariant, broken.text);
        }
    }

    /// What a command of a plan script prints.
    pub fn say(&mut self, line: &str) -> String {
        let said = self.session.command(&Command::parse(line).unwrap()).join("\n");
        self.check_invariants();
        said
    }

    /// Commands between semicolons, which print nothing if they succeed.
    #[track_caller]
    pub fn run(&mut self, lines: &str) {
        for line in lines.split("; ") {
            assert_eq!(self.say(line), "", "{line}");
        }
    }

    /// Opens the volume on a box, checks its data, writes and closes it.
    #[track_caller]
    pub fn write(&mut self, volume: &str, on: &str) {
        self.run(&["use", "get", "put", "unuse"].map(|verb| format!("{verb} {volume} {on}")).join("; "));
    }

    /// The last box that runs and does not lead answers.
    pub fn send(&mut self, method: &str, target: &str, body: &str) -> (u16, Value) {
        let world = &self.session.world;
        let running = (0..world.boxes.len()).filter(|at| world.view(*at).is_some());
        self.at = running.max_by_key(|at| world.leader() != Some(*at)).unwrap_or(0);
        (self.start_ms, self.commits, self.volumes_seen, self.is_dead) = (world.now_ms, 0, 0, false);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let response = serve(
            self,
            &Request { method: method.into(), path: path.into(), query: query.into(), body: body.into() },
        );
        self.armed = Fault::None;
        let took_ms = self.session.world.now_ms - self.start_ms;
        assert!(took_ms <= if method == "GET" { 0 } else { 55_000 }, "{method} {target} took {took_ms} ms");
        let text = String::from_utf8(response.body).unwrap();
        assert!(!text.contains("\":null"), "{text}");
        (response.status, serde_json::from_str(&text).unwrap())
    }

    /// `METHOD PATH [BODY]`, with `RD` and `RG` for the two long paths, and `'` for `"`.
    pub fn call(&mut self, line: &str) -> (u16, Value) {
        let line =
            line.replacen(" RD", " /v1/resource-definitions", 1).replacen(" RG", " /v1/resource-groups", 1);
        let parts: Vec<_> = line.splitn(3, ' ').collect();
        self.send(parts[0], parts[1], &parts.get(2).unwrap_or(&"").replace('\'', "\""))
    }

    /// The API dies after this call's first commit.
    pub fn cut_off(&mut self, line: &str) {
        self.armed = Fault::CutOff;
        self.call(line);
        assert_eq!(self.commits, 1, "{line}");
    }

    /// A call that has to succeed in spite of [`Lab::fault`].
    #[track_caller]
    pub fn ok(&mut self, line: &str) -> Value {
        let earlier = match self.fault {
            Fault::Repeat => 1,
            Fault::CutOff => 2,
            Fault::None | Fault::LostAnswer | Fault::LeaderCrash => 0,
        };
        for _ in 0..earlier {
            self.armed = self.fault;
            self.call(line);
        }
        self.armed = if earlier == 0 { self.fault } else { Fault::None };
        let (status, answer) = self.call(line);
        if earlier > 0 && status == 500 && (500..600).contains(&code(&answer)) {
            // As in LINSTOR, a second creation says that the object exists. The boxes finish the first by themselves.
            self.run("quiet");
        } else {
            assert!(matches!(status, 200 | 201), "{:?}: {line}: {status} {answer}", self.fault);
        }
        answer
    }

    /// A call that has to fail with this code. Returns its message.
    #[track_caller]
    pub fn fails(&mut self, line: &str, expected: i64) -> String {
        let (status, answer) = self.call(line);
        assert!(status >= 400 && code(&answer) == expected, "{line}: {status} {answer}");
        assert_eq!(status == 404, (300..400).contains(&expected), "{line}");
        column(&answer, "message")
    }

    /// The same, and it commits nothing.
    #[track_caller]
    pub fn refuses(&mut self, line: &str, expected: i64) -> String {
        let message = self.fails(line, expected);
        assert_eq!(self.commits, 0, "{line}");
        message
    }

    /// The boxes with a copy.
    pub fn copies(&mut self, volume: &str) -> String {
        let list = self
            .ok(&format!("GET /v1/view/resources?resources={volume}&storage_pools=main&storage_pools=thin"));
        column(&list, "node_name")
    }
}
