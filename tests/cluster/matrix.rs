//! Each verb on a volume, with each fault at each step that it takes, on the model: what is done while the
//! fault lasts is the table in docs/measured.md (`HOLDFAST_RENEW=1` writes it); once it is over, all is done
//! and nothing is left over.

mod dead_box;

use std::{fmt::Write, fs, path::Path, thread};

use holdfast_core::world::{replica::Replica, view::View};
use holdfast_model::{
    intent::Assignment,
    values::names::{BoxName, VolumeName},
};
use holdfast_sim::{Command, Session, simulate::finish};
use holdfast_tree::{self as tree};

/// So long a fault lasts, and after so much of it a box is given up.
const LASTS: &str = "run 120s";
const HEAL_AFTER: &str = "write heal-after 20s";

struct Verb {
    name: &'static str,
    /// What else is done before.
    before: &'static [&'static str],
    /// Asked on box4; `TRASH` stands for what is there.
    ask: &'static str,
    /// Whether it is done, as a box sees it that is there.
    done: fn(&View) -> bool,
    /// DRBD 8.4 can do it too.
    both: bool,
}

fn built<'v>(view: &'v View, name: &str) -> Option<&'v Assignment> {
    let volume = view.intent.volumes.get(&VolumeName::new(name).unwrap())?;
    view.intent.assignments.get(&volume.id)
}

/// The boxes whose copies of db are good.
fn good(view: &View) -> Vec<&str> {
    let Some(a) = built(view, "db") else { return Vec::new() };
    let good = Replica::copies(&view.world(), a).filter(Replica::is_up_to_date);
    good.map(|copy| copy.on.as_str()).collect()
}

fn has_copy(view: &View, on: &str) -> bool {
    built(view, "db").is_some_and(|a| a.replicas().any(|name| name.as_str() == on))
}

fn is_usable(view: &View, name: &str) -> bool {
    let state = tree::read(view, &format!("volumes/{name}/state")).unwrap_or_default();
    let state = String::from_utf8(state).unwrap();
    ["ready", "syncing", "moving", "degraded"].iter().any(|word| state.starts_with(word))
}

const VERBS: [Verb; 9] = [
    Verb {
        name: "make a volume on box3 and box4",
        before: &["mkdir volumes/new"],
        ask: "write volumes/new/spec size=64M place=box3,box4",
        done: |view| is_usable(view, "new"),
        both: true,
    },
    Verb {
        name: "make it larger",
        before: &[],
        ask: "write volumes/db/size 96M",
        done: |view| {
            let used = BoxName::new("box2").unwrap();
            let resource = view.current(&used).and_then(|report| report.resource("db"));
            resource.is_some_and(|resource| resource.devices[&0].size_kib >= 96 << 10)
        },
        both: true,
    },
    Verb {
        name: "a third copy",
        before: &[],
        ask: "write volumes/db/replicas 3",
        done: |view| good(view).iter().any(|name| ["box1", "box4"].contains(name)),
        both: false,
    },
    Verb {
        name: "one copy less",
        before: &[],
        ask: "write volumes/db/spec replicas=1 place=box2",
        done: |view| !has_copy(view, "box3"),
        both: true,
    },
    Verb {
        name: "move the copy on box3 to box4",
        before: &[],
        ask: "write volumes/db/on/box3/move-to box4 one-copy=yes",
        done: |view| !has_copy(view, "box3") && good(view).contains(&"box4"),
        both: true,
    },
    Verb {
        name: "empty box3",
        before: &[],
        ask: "write nodes/box3/duty drain one-copy=yes",
        done: |view| !has_copy(view, "box3") && good(view).len() > 1,
        both: true,
    },
    Verb {
        name: "another name",
        before: &[],
        ask: "mv volumes/db volumes/main",
        done: |view| is_usable(view, "main"),
        both: true,
    },
    Verb {
        name: "remove it",
        before: &["unuse db box2", "write volumes/db/on/box2/role secondary", "run 2s"],
        ask: "rmdir volumes/db",
        done: |view| tree::read(view, "volumes/db/id").is_none(),
        both: true,
    },
    Verb {
        name: "have it back from the trash",
        before: &[
            "unuse db box2",
            "write volumes/db/on/box2/role secondary",
            "write trash-keep 1d",
            "run 2s",
            "rmdir volumes/db",
            "quiet",
        ],
        ask: "mv trash/TRASH volumes/db",
        done: |view| is_usable(view, "db"),
        both: true,
    },
];

/// box2 uses the volume, box3 has the other copy, box1 leads.
const FAULTS: [(&str, &[&str]); 6] = [
    ("box3 is off", &["power-off box3"]),
    ("box3 is cut off", &["cut box3 box1", "cut box3 box2", "cut box3 box4"]),
    ("box3's disk is dead", &["break-disk box3 sdb"]),
    ("box3's daemon is dead", &["crash box3"]),
    ("box1, which leads, is off", &["power-off box1"]),
    ("a step on box3 fails", &["fail-step box3 after"]),
];

fn tell(session: &mut Session, line: &str) {
    session.command(&Command::parse(line).unwrap());
}

/// Up to the wish, which is asked and not answered yet.
fn asked(major: u8, verb: &Verb) -> Session {
    let mut session = Session::new();
    for line in [
        &format!("cluster 4 {major}"),
        "mkdir volumes/db",
        "write volumes/db/spec size=64M place=box2,box3",
        "quiet",
    ] {
        tell(&mut session, line);
    }
    // DRBD 9 refuses a role by hand, which is as well.
    for line in [
        "write volumes/db/on/box2/role primary",
        "run 2s",
        "use db box2",
        "put db box2",
        "write volumes/db/place auto",
        HEAL_AFTER,
    ] {
        tell(&mut session, line);
    }
    verb.before.iter().for_each(|line| tell(&mut session, line));
    tell(&mut session, "quiet");
    let trash = session.world.view(0).unwrap().intent.trash.keys().next().cloned().unwrap_or_default();
    tell(&mut session, &format!("ask box4 {}", verb.ask.replace("TRASH", &trash)));
    session
}

/// A box that is there sees that it is done.
fn is_done(session: &Session, verb: &Verb) -> bool {
    let at = session.world.leader().unwrap_or(3);
    session.world.view(at).is_some_and(|view| (verb.done)(&view))
}

/// The fault comes after so many steps: whether it was done all the same, and what was wrong in the end.
fn with_fault(major: u8, verb: &Verb, fault: &[&str], steps: u64) -> (bool, Option<String>) {
    let mut session = asked(major, verb);
    let (from, answers) = (session.world.steps_taken, session.world.answers.len());
    while session.world.steps_taken < from + steps && session.world.step(u64::MAX) {}
    fault.iter().for_each(|line| tell(&mut session, line));
    tell(&mut session, LASTS);
    let meanwhile = is_done(&session, verb);
    finish(&mut session);
    let refused = session.world.answers.values().skip(answers).any(Result::is_err);
    let wrong = session.world.check.broken.take().map(|broken| broken.text);
    let wrong = wrong.or_else(|| (!refused && !is_done(&session, verb)).then(|| "it is not done".to_owned()));
    (meanwhile, wrong)
}

/// A line of the table, how many runs it took, and what was wrong.
fn row(verb: &Verb) -> (String, u64, Vec<String>) {
    let (mut text, mut runs, mut wrong) = (format!("| {} |", verb.name), 0, Vec::new());
    for (name, fault) in FAULTS {
        let mut cells = Vec::new();
        for major in if verb.both { &[9, 8][..] } else { &[9] } {
            let mut session = asked(*major, verb);
            let from = session.world.steps_taken;
            tell(&mut session, "quiet");
            assert!(is_done(&session, verb), "{} with DRBD {major} and no fault", verb.name);
            let all = session.world.steps_taken - from + 1;
            let mut done = 0;
            for after in 0..all {
                let (meanwhile, why) = with_fault(*major, verb, fault, after);
                done += u64::from(meanwhile);
                let about = || format!("DRBD {major}: {}, {name} after {after} steps", verb.name);
                wrong.extend(why.map(|why| format!("{}: {why}", about())));
            }
            runs += all;
            cells.push(format!("{}%", done * 100 / all));
        }
        cells.dedup();
        write!(text, " {} |", cells.join(" / ")).unwrap();
    }
    (text, runs, wrong)
}

#[test]
fn what_is_asked_is_done_whatever_fails_and_leaves_nothing_over() {
    let rows: Vec<_> = thread::scope(|scope| {
        let rows: Vec<_> = VERBS.iter().map(|verb| scope.spawn(|| row(verb))).collect();
        rows.into_iter().map(|row| row.join().unwrap()).collect()
    });
    let names: Vec<_> = FAULTS.iter().map(|(name, _)| *name).collect();
    let mut table = format!("| while | {} |\n|---{}|\n", names.join(" | "), "|---".repeat(names.len()));
    rows.iter().for_each(|(text, ..)| table += &format!("{text}\n"));
    let runs: u64 = rows.iter().map(|(_, runs, _)| runs).sum();
    println!("{runs} runs\n{table}");
    let wrong: Vec<_> = rows.into_iter().flat_map(|(.., wrong)| wrong).collect();
    assert!(wrong.is_empty(), "{} of {runs}:\n{}", wrong.len(), wrong.join("\n"));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/measured.md");
    let said = fs::read_to_string(&path).unwrap();
    let (head, rest) = said.split_once("| while |").unwrap();
    let (_, tail) = rest.split_once("\n\n").unwrap();
    holdfast_testkit::golden::golden(path, &format!("{head}{table}\n{tail}"));
}
