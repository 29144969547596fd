//! Does a damaged store ever open as if nothing were?
//!
//! A store with a life behind it (openings, long records, removals; closed properly, and as a kill leaves it)
//! is damaged in one place: a byte of one of its files is another, a file ends too early, a file or the whole
//! store is gone. Opening it must then give exactly what was committed last, or put it aside and give exactly
//! what a good export has, and say so. Its exports are damaged, too. Positions are drawn from a seed:
//! `HOLDFAST_SEED`, and `HOLDFAST_DAMAGES` how many of each kind.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::mpsc::channel,
    time::Duration,
};

use holdfast_daemon::own_store::{self, Identity, Ledger, Local, OWN_CARE};
use holdfast_edge::{
    peer,
    store::{
        StoreEvent, StoreThread,
        db::Store,
        export_paths, read_export,
        types::{Care, Op, Rebuilt, Records},
        write_export,
    },
};
use holdfast_model::{
    drbd::vote::{Grant, Vote},
    intent::{Change, Intent, Pool, Record},
    values::names::{BoxName, PoolName, VolumeId},
};
use holdfast_sim::Rng;

/// As old as the record `n` says.
const CARE: Care = Care { age, last_resort: |_| None, only_newest: |_| false };
const WITH_COPIES: Care = Care { last_resort: |_| Some((Records::new(), None)), ..CARE };

fn age(records: &Records) -> (u64, u64) {
    (records.get("n").map_or(0, |n| String::from_utf8_lossy(n).parse().unwrap_or(0)), 0)
}

fn from_env(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(otherwise)
}

/// The bytes of files, by their path from the store's directory.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Every file below.
fn files(dir: &Path) -> Files {
    let mut found = BTreeMap::new();
    let mut folders = vec![dir.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else {
                found.insert(path.strip_prefix(dir).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    found
}

fn put_back(dir: &Path, files: &Files) {
    drop(fs::remove_dir_all(dir));
    fs::create_dir_all(dir.join("db/blobs")).unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(dir.join(path).parent().unwrap()).unwrap();
        fs::write(dir.join(path), bytes).unwrap();
    }
}

struct Life {
    files: Files,
    /// After each transaction: by `n`.
    states: BTreeMap<u64, Records>,
    last: u64,
}

/// `killed`: as the files are while it is open, like after a power cut; its exports are then some commits
/// old.
fn life(killed: bool) -> Life {
    let place = tempfile::tempdir().unwrap();
    let (mut model, mut states, mut n) = (Records::new(), BTreeMap::new(), 0);
    let mut found = BTreeMap::new();
    for session in 0..3 {
        let (mut store, _) = Store::open(place.path()).unwrap();
        for _ in 0..40 {
            n += 1;
            let mut ops = vec![
                Op::Put("n".to_owned(), n.to_string().into_bytes()),
                Op::Put(
                    format!("volume/{}", n % 17),
                    format!("{n}:{}", "x".repeat(n as usize * 3)).into_bytes(),
                ),
            ];
            match n % 9 {
                3 => ops.push(Op::Delete(format!("volume/{}", (n + 5) % 17))),
                5 => ops.push(Op::Put("long".to_owned(), n.to_string().repeat(5_000).into_bytes())),
                _ => {}
            }
            store.commit(&ops).unwrap();
            for op in ops {
                match op {
                    Op::Put(key, payload) => drop(model.insert(key, payload)),
                    Op::Delete(key) => drop(model.remove(&key)),
                }
            }
            states.insert(n, model.clone());
            if n % 40 == 35 || !killed && n % 40 == 0 {
                write_export(place.path(), &model).unwrap();
            }
        }
        if killed && session == 2 {
            found = files(place.path());
        }
        store.close().unwrap();
    }
    let files = if killed { found } else { files(place.path()) };
    Life { files, states, last: n }
}

/// One thing that is wrong: what it is, and the files as they then are.
type Damage = (String, Files);

fn damages(life: &Life, random: &mut Rng, each: u64) -> Vec<Damage> {
    let mut all = Vec::new();
    let mut with = |what: String, change: &dyn Fn(&mut Files)| {
        let mut files = life.files.clone();
        change(&mut files);
        all.push((what, files));
    };
    let of_store = |path: &PathBuf| path.starts_with("db");
    for (path, bytes) in life.files.iter().filter(|(path, _)| of_store(path)) {
        let shown = path.display();
        with(format!("{shown} is gone"), &|files| drop(files.remove(path)));
        let length = bytes.len() as u64;
        // Of a file that is mostly empty space: half of the places where something is.
        let full: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        for turn in 0..each {
            let anywhere = random.below(length) as usize;
            let at = if turn % 2 == 0 { anywhere } else { full[random.below(full.len() as u64) as usize] };
            let mask = 1 << random.below(8);
            with(format!("{shown}: byte {at} of {length} ^ {mask:02x}"), &|files| {
                files.get_mut(path).unwrap()[at] ^= mask;
            });
        }
        // The newest commits are at the end of what was written.
        let end = full.last().map_or(0, |at| at + 1);
        for back in 1..each.min(end as u64) {
            let at = end - back as usize * 7 % end - 1;
            with(format!("{shown}: byte {at}, near its end, ^ 10"), &|files| {
                files.get_mut(path).unwrap()[at] ^= 0x10;
            });
        }
        for cut in 0..each / 2 {
            let to = if cut == 0 { 0 } else { random.below(end as u64) as usize };
            with(format!("{shown} ends after {to} of {length}"), &|files| {
                files.get_mut(path).unwrap().truncate(to);
            });
        }
    }
    with("the store is gone".to_owned(), &|files| files.retain(|path, _| !of_store(path)));
    all
}

/// Opens it; the error as a sentence.
fn open(dir: &Path, care: Care) -> Result<(Records, Option<Rebuilt>), String> {
    let (store, records, rebuilt) = Store::open_or_rebuild(dir, care).map_err(|e| e.to_string())?;
    store.close().unwrap();
    Ok((records, rebuilt))
}

/// What an export of a life is as old as.
fn exported(dir: &Path) -> Option<Records> {
    export_paths(dir).iter().find_map(|path| read_export(path).ok())
}

#[test]
fn no_damage_is_taken_for_a_store() {
    let (seed, each) = (from_env("HOLDFAST_SEED", 1), from_env("HOLDFAST_DAMAGES", 24));
    let mut random = Rng::new(seed);
    let place = tempfile::tempdir().unwrap();
    let (mut cases, mut whole, mut older) = (0, 0, 0);
    for killed in [false, true] {
        let life = life(killed);
        for (what, mut files) in damages(&life, &mut random, each) {
            cases += 1;
            // Now and then the newest export is damaged as well.
            let second = cases % 3 == 0;
            if second {
                let newest = files.get_mut(Path::new("export.txt")).unwrap();
                let at = random.below(newest.len() as u64) as usize;
                newest[at] ^= 1;
            }
            put_back(place.path(), &files);
            let what = format!("seed {seed}, killed {killed}, export damaged {second}: {what}");
            let good = exported(place.path()).unwrap();
            let (records, rebuilt) = open(place.path(), CARE).unwrap_or_else(|e| panic!("{what}: {e}"));
            match &rebuilt {
                Some(rebuilt) => {
                    assert_eq!(records, good, "{what}: rebuilt, and not what the export has");
                    assert!(rebuilt.from.is_some(), "{what}");
                    let kept = rebuilt.broken.as_ref().is_none_or(|path| path.join("why").exists());
                    assert!(kept && !what.is_empty(), "{what}: the damaged one is kept");
                }
                None if records == life.states[&life.last] => whole += 1,
                // Sled took the damage for a commit that was cut short. Nobody but who knows a newer state
                // can tell.
                None => {
                    older += 1;
                    let n = age(&records).0;
                    assert_eq!(records, life.states[&n], "{what}: half a transaction");
                    assert!(n >= age(&good).0, "{what}: older than an export, unnoticed");
                }
            }
            let (again, rebuilt) = open(place.path(), CARE).unwrap();
            assert_eq!((again, rebuilt), (records, None), "{what}: opened once more");
        }
    }
    println!(
        "{cases} damages: {whole} without effect, {older} opened with an older state that no export contradicts"
    );
    assert!(cases > 200 && whole < cases / 2, "it damages what counts");
}

#[test]
fn without_any_good_export_a_damaged_store_is_left_or_begun_empty_and_never_half() {
    let life = life(false);
    let place = tempfile::tempdir().unwrap();
    let mut random = Rng::new(7);
    for (what, mut files) in damages(&life, &mut random, 6) {
        for (path, bytes) in &mut files {
            if path.starts_with("export.txt") || path.starts_with("export.1") || path.starts_with("export.2")
            {
                let at = random.below(bytes.len() as u64) as usize;
                bytes[at] ^= 4;
            }
        }
        put_back(place.path(), &files);
        match open(place.path(), CARE) {
            Ok((records, rebuilt)) => {
                assert_eq!(rebuilt, None, "{what}: there is nothing to build from");
                assert!(life.states.values().any(|state| *state == records), "{what}");
            }
            Err(why) => {
                assert!(!why.contains('\n') && why.len() < 1_000, "{what}: {why}");
                let left: Vec<_> = files.keys().filter(|path| !place.path().join(path).exists()).collect();
                assert!(
                    left.iter().all(|path| path.to_string_lossy().contains("snap")),
                    "{what}: {left:?} are gone"
                );
                let (records, rebuilt) =
                    open(place.path(), WITH_COPIES).unwrap_or_else(|e| panic!("{what}: {e}"));
                assert!(records.is_empty() && rebuilt.is_some_and(|r| r.from.is_none()), "{what}");
            }
        }
    }
}

/// A box's own store after it granted something, as its files are while it is open; and where the box's state
/// lies. `noted`: as the daemon does it.
fn granted(place: &tempfile::TempDir, id: &VolumeId, noted: bool) -> Files {
    let keys = peer::Identity { secret_key: [1; 32], public_key: [2; 32] };
    let local = Local::new(Identity::new(BoxName::new("box1").unwrap(), &keys), Intent::default());
    own_store::create(place.path(), &local).unwrap();
    let mut keeper = Ledger::new(&local);
    let (sender, events) = channel();
    let tell = move |event| sender.send(event).unwrap();
    let thread = StoreThread::start(own_store::store_dir(place.path()), OWN_CARE, tell).unwrap();
    let next = || events.recv_timeout(Duration::from_secs(20)).unwrap();
    assert!(matches!(next(), StoreEvent::Opened(Ok((_, None)))));
    let mut commit = |ops, is_vote| {
        let ops = keeper.counted(ops);
        assert!(match is_vote && noted {
            true => thread.commit_counted(1, ops, keeper.count()),
            false => thread.commit(1, ops),
        });
        assert!(matches!(next(), StoreEvent::Committed { result: Ok(()), .. }));
    };
    let pool = |n: u64| Record::Pool(Pool::new(PoolName::new(format!("p{n}")).unwrap()));
    let grant = Some(Grant { side: BoxName::new("box2").unwrap(), round: 7 });
    for grant in [None, grant] {
        commit(Ledger::vote(id, Some(&Vote { grant, asked: 0, known: true, behind: false })), true);
        (0..20).for_each(|n| commit(own_store::ops(&vec![Change::Put(pool(n))]), false));
    }
    let found = files(&own_store::store_dir(place.path()));
    thread.stop().unwrap();
    found
}

#[test]
fn a_grant_that_is_lost_with_the_end_of_the_log_is_noticed() {
    let id = VolumeId::parse("0123456789abcdef").unwrap();
    let (place, work) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for noted in [true, false] {
        drop(fs::remove_dir_all(place.path()));
        let whole = granted(&place, &id, noted);
        let log = Path::new("db/db");
        let end = whole[log].iter().rposition(|byte| *byte != 0).unwrap() + 1;
        let (mut noticed, mut unnoticed) = (0, 0);
        for to in (0..end).rev().step_by(end / 60 + 1) {
            let mut files = whole.clone();
            files.get_mut(log).unwrap()[to..].fill(0);
            put_back(work.path(), &files);
            let Ok((records, rebuilt)) = open(work.path(), OWN_CARE) else { continue };
            let votes = records.keys().filter(|key| key.starts_with("vote/")).count();
            let grant = records.get(&format!("vote/{id}")).is_some_and(|vote| {
                serde_json::from_slice::<Vote>(vote).is_ok_and(|vote| vote.grant.is_some())
            });
            match rebuilt {
                Some(rebuilt) => {
                    assert_eq!(votes, 0, "after {to}: it is not known what was granted");
                    noticed += usize::from(rebuilt.why.contains("lost its newest"));
                }
                None => unnoticed += usize::from(!grant),
            }
            assert_eq!(open(work.path(), OWN_CARE), Ok((records, None)), "after {to}: opened once more");
        }
        // Without the note sled opens with what was before the grant: nothing granted, and the box takes it
        // for all that it did.
        assert_eq!((noticed > 0, unnoticed > 0), (noted, !noted), "{noticed} noticed, {unnoticed} not");
    }
}
