//! Each kind of request on a 50G volume while a box stays dead: it finishes, or is refused at once. The volume's copies
//! are on box2 and box3, and box1 leads. Thick and thin pools alternate.

use holdfast_sim::{Command, Session, simulate::finish};

/// A full sync takes 25 s, so it outlasts `heal-after`, as real ones do.
const SYNC_KIB_PER_S: u64 = 2 << 20;

/// When the box dies.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Death {
    Before,
    Evicted,
    Halfway,
}

struct Request {
    boxes: usize,
    majors: &'static [u8],
    thin_only: bool,
    before: &'static str,
    ask: &'static str,
    /// Commands, each with the start of what it prints when the request is done.
    done: &'static [(&'static str, &'static str)],
    /// It may be refused if one of these boxes is dead.
    refused_without: &'static [usize],
    /// If one of these boxes dies halfway, the volume may wait for it: see docs/boxes.md.
    waits_for: &'static [usize],
    /// Says `failed` if the box dies while a snapshot is taken. The request is then repeated, after `cancel`.
    failure: &'static str,
    cancel: &'static str,
}

const READY: (&str, &str) = ("cat volumes/db/state", "ready");
const SETTLED: (&str, &str) = ("cat volumes/db/pending", "-");
const GONE: (&str, &str) = ("cat volumes/db/state", "volumes/db/state: no such file");
const SNAPSHOT: &str = "mkdir volumes/db/snapshots/s";
const CHANGE: Request = Request {
    boxes: 3,
    majors: &[9, 8],
    thin_only: false,
    before: "",
    ask: "",
    done: &[READY, SETTLED],
    refused_without: &[],
    waits_for: &[],
    failure: "",
    cancel: "",
};
const NEW: Request =
    Request { before: "mkdir volumes/new", done: &[("cat volumes/new/state", "ready")], ..CHANGE };

/// Runs commands between semicolons, and returns what they print.
fn say(session: &mut Session, lines: &str) -> String {
    let lines = lines.split(';').filter(|line| !line.trim().is_empty());
    lines.flat_map(|line| session.command(&Command::parse(line).unwrap())).collect::<Vec<_>>().join(" ")
}

/// Whether all these outputs appear within three minutes.
fn reaches(session: &mut Session, outputs: &[(&str, &str)]) -> bool {
    (0..60).any(|_| {
        say(session, "run 3s");
        outputs.iter().all(|(line, start)| say(session, line).starts_with(start))
    })
}

impl Request {
    fn prepare(&self, major: u8, is_thin: bool) -> Session {
        let mut session = Session::new();
        say(&mut session, &format!("cluster {} {major} 400G", self.boxes));
        session.world.kernels.set_sync_rate(SYNC_KIB_PER_S);
        // Wiping 50G on a hard disk takes longer than `finish` waits.
        let mut lines = "write trash-keep 1d; write pools/main/wipe none; write heal-after 20s;".to_owned();
        if is_thin {
            lines += "mkdir pools/t; write pools/t/kind thin; write pools/main/claim none; write pools/t/claim blank;";
            lines.extend((1..=self.boxes).map(|n| format!("plug box{n} sdc 400G;")));
            lines += "quiet; write groups/default/pool t;";
        }
        lines += "mkdir volumes/db; write volumes/db/spec size=50G place=box2,box3; quiet; write volumes/db/place auto";
        assert_eq!(say(&mut session, &format!("{lines}; {}; quiet", self.before)), "");
        session
    }

    fn run(&self, session: &mut Session, dead: usize, death: Death) -> Result<(), String> {
        let off = format!("power-off box{dead}; run 15s");
        let answer = match death {
            Death::Before => say(session, &format!("{off}; {}", self.ask)),
            Death::Evicted => say(session, &format!("{off}; run 45s; {}", self.ask)),
            Death::Halfway => say(session, &format!("{}; run 400ms; {off}", self.ask)),
        };
        if !answer.is_empty() {
            let is_expected = death != Death::Halfway && self.refused_without.contains(&dead);
            return if is_expected { Ok(()) } else { Err(answer) };
        }
        if death == Death::Halfway && say(session, self.failure).contains("failed") {
            assert_eq!(say(session, &format!("run 45s; {}; {}", self.cancel, self.ask)), "");
        }
        if !(death == Death::Halfway && self.waits_for.contains(&dead) || reaches(session, self.done)) {
            return Err(say(session, "show volumes; show plan"));
        }
        finish(session);
        session.world.check.broken.take().map_or(Ok(()), |broken| Err(broken.text))
    }

    fn check(&self) {
        let mut wrong = Vec::new();
        for (major, dead) in self.majors.iter().flat_map(|major| [1, 2, 3].map(|dead| (*major, dead))) {
            for death in [Death::Before, Death::Evicted, Death::Halfway] {
                let is_thin = self.thin_only || (dead + death as usize).is_multiple_of(2);
                if let Err(why) = self.run(&mut self.prepare(major, is_thin), dead, death) {
                    wrong.push(format!("DRBD {major}, thin: {is_thin}, box{dead} {death:?}: {why}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[test]
fn create() {
    Request { ask: "write volumes/new/spec size=50G filesystem=ext4", ..NEW }.check();
}

#[test]
fn grow() {
    Request { ask: "write volumes/db/size 52G", ..CHANGE }.check();
}

#[test]
fn add_a_copy() {
    Request {
        boxes: 4,
        before: "write volumes/db/spec replicas=1 place=box4; quiet; write volumes/db/place auto",
        ask: "write volumes/db/replicas 2",
        ..CHANGE
    }
    .check();
}

#[test]
fn drop_a_copy() {
    Request { ask: "write volumes/db/replicas 1", waits_for: &[2, 3], ..CHANGE }.check();
}

#[test]
fn move_a_copy() {
    Request {
        ask: "mv volumes/db/on/box3 volumes/db/on/box1",
        refused_without: &[1, 2, 3],
        waits_for: &[2, 3],
        ..CHANGE
    }
    .check();
}

#[test]
fn drain() {
    Request { boxes: 4, ask: "write nodes/box3/duty drain", waits_for: &[2, 3], ..CHANGE }.check();
}

#[test]
fn change_the_pool() {
    Request { boxes: 4, thin_only: true, ask: "write volumes/db/pool main", waits_for: &[2, 3], ..CHANGE }
        .check();
}

#[test]
fn tune_and_rename() {
    Request {
        before: "",
        ask: "write volumes/db/options max-buffers=8000; mv volumes/db volumes/new",
        ..NEW
    }
    .check();
}

#[test]
fn remove() {
    Request {
        before: "mkdir volumes/one; write volumes/one/spec size=50G place=box3",
        ask: "rmdir volumes/one; rmdir volumes/db",
        done: &[GONE],
        ..CHANGE
    }
    .check();
}

#[test]
fn restore() {
    Request { before: "rmdir volumes/db", ask: "mv trash/db@* volumes/db", waits_for: &[2, 3], ..CHANGE }
        .check();
}

#[test]
fn snapshot() {
    Request {
        ask: SNAPSHOT,
        done: &[("cat volumes/db/snapshots/s/state", "ready")],
        failure: "cat volumes/db/snapshots/s/state",
        cancel: "rmdir volumes/db/snapshots/s",
        ..CHANGE
    }
    .check();
}

#[test]
fn remove_a_snapshot_and_undeploy() {
    Request {
        before: SNAPSHOT,
        ask: "rmdir volumes/db/snapshots/s; write volumes/db/deployed 0",
        done: &[("cat volumes/db/state", "undeployed")],
        ..CHANGE
    }
    .check();
}

#[test]
fn clone_a_snapshot() {
    Request {
        thin_only: true,
        before: "mkdir volumes/db/snapshots/s; mkdir volumes/new",
        ask: "write volumes/new/from db@s",
        ..NEW
    }
    .check();
}

#[test]
fn clone_a_volume() {
    Request { thin_only: true, ask: "write volumes/new/from db@", failure: "cat volumes/new/state", ..NEW }
        .check();
}

#[test]
fn roll_back() {
    Request {
        thin_only: true,
        before: SNAPSHOT,
        ask: "write volumes/db/from s",
        done: &[READY, ("cat volumes/db/from", "none")],
        failure: "cat volumes/db/error",
        ..CHANGE
    }
    .check();
}

#[test]
fn verify() {
    Request {
        ask: "write volumes/db/check verify",
        done: &[READY, ("cat volumes/db/check", "none")],
        ..CHANGE
    }
    .check();
}

#[test]
fn attach() {
    Request {
        // Of four, the eviction would already give box4 a leg.
        boxes: 5,
        majors: &[9],
        ask: "mkdir volumes/db/on/box4",
        done: &[("on box4 cat debug/usable", "db")],
        ..CHANGE
    }
    .check();
}

#[test]
fn detach() {
    Request {
        boxes: 4,
        majors: &[9],
        before: "mkdir volumes/db/on/box4",
        ask: "rmdir volumes/db/on/box4",
        refused_without: &[2, 3],
        ..CHANGE
    }
    .check();
}

#[test]
fn serve() {
    Request {
        ask: "write volumes/db/serve mount=/srv/db",
        done: &[("cat volumes/db/serving", "running")],
        ..CHANGE
    }
    .check();
}
