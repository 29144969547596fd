use std::os::unix::fs::PermissionsExt;

use holdfast_edge::peer;
use holdfast_model::{
    intent::{Cluster, Member, Pool, Stamp},
    util::hex,
    values::names::{BoxName, PoolName},
};

use super::*;

fn pool(name: &str) -> Change {
    Change::Put(Record::Pool(Pool::new(PoolName::new(name).unwrap())))
}

fn applied(records: &mut Records, ops: Vec<Op>) {
    for op in ops {
        match op {
            Op::Put(key, payload) => drop(records.insert(key, payload)),
            Op::Delete(key) => drop(records.remove(&key)),
        }
    }
}

fn identity(name: &str, key: &str) -> Identity {
    let first = KeyPair { secret_key: key.to_owned(), public_key: key.to_owned(), number: 0 };
    Identity { name: BoxName::new(name).unwrap(), first, later: Vec::new() }
}

/// What a box knows that knows no more than who it is.
fn nothing(identity: Identity) -> Local {
    Local::new(identity, Intent::default())
}

/// A box with a store, its exports and a wish; and what it holds.
fn box_with_a_store(dir: &Path) -> Intent {
    let cluster = Cluster::new(
        "c".repeat(16),
        "home".to_owned(),
        "1".repeat(64),
        "2".repeat(64),
        BoxName::new("box1").unwrap(),
    );
    let member = Member::new(BoxName::new("box1").unwrap(), "3".repeat(64), "10.0.0.1".parse().unwrap());
    let main = PoolName::new("main").unwrap();
    let meta = holdfast_core::leader::assign::found_meta(&member.name, &main, "4".repeat(32));
    let mut intent = Intent::from_records([
        Record::Stamp(Stamp { epoch: 2, revision: 7 }),
        Record::Cluster(cluster),
        Record::Member(member),
        Record::Assignment(meta),
    ]);
    intent.apply(&[pool("main")]);
    let identity = identity("box1", &"5".repeat(64));
    let local = Local { rebuilt: Some("id".to_owned()), ..Local::new(identity, intent.clone()) };
    create(dir, &local).unwrap();
    intent
}

fn spoil(paths: &[PathBuf]) {
    for path in paths.iter().filter(|path| path.exists()) {
        let mut bytes = fs::read(path).unwrap();
        let at = bytes.len() / 2;
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
    }
}

/// What the daemon starts from, and whether it was rebuilt.
fn start(dir: &Path) -> Result<(Local, bool), LocalError> {
    let opened = Store::open_or_rebuild(&store_dir(dir), OWN_CARE);
    let (store, records, rebuilt) = opened.map_err(|error| lost(dir, error))?;
    store.close().unwrap();
    Ok((read(&records)?, rebuilt.is_some()))
}

#[test]
fn a_box_whose_store_is_lost_is_itself_again_and_has_as_much_as_is_left() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    let intent = box_with_a_store(dir);
    let (store, exports) = (store_dir(dir), export_paths(&store_dir(dir)));
    assert_eq!(fs::metadata(&exports[0]).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::metadata(identity_dir(dir)).unwrap().permissions().mode() & 0o777, 0o700);
    let (local, rebuilt) = start(dir).unwrap();
    assert_eq!((&local.intent, rebuilt), (&intent, false));
    let identity = local.identity;
    fs::write(store.join("db/db"), "gone").unwrap();
    let (local, rebuilt) = start(dir).unwrap();
    assert_eq!((&local.identity, local.intent, rebuilt), (&identity, intent.clone(), true), "the export");
    let member = |error| matches!(error, LocalError::Member(name) if name == "home");
    for all in [false, true] {
        spoil(&exports);
        fs::write(store.join("db/db"), "gone").unwrap();
        if all {
            fs::remove_dir_all(&store).unwrap();
        }
        assert!(check_new(dir).is_err_and(member), "it is a member all the same");
        let (local, rebuilt) = start(dir).unwrap();
        assert_eq!((&local.identity, rebuilt), (&identity, true), "who it is");
        assert_eq!(local.rebuilt.as_deref(), Some("id"));
        assert_eq!(local.intent.members, intent.members);
        assert_eq!(
            (local.intent.cluster, &local.intent.assignments),
            (intent.cluster.clone(), &intent.assignments)
        );
        assert_eq!(
            (local.intent.pools.len(), local.intent.stamp),
            (0, Stamp::default()),
            "all else is newer"
        );
    }
}

/// All files and directories below, and how large they are.
fn listed(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let meta = entry.metadata().unwrap();
        all.push((entry.path(), if meta.is_dir() { 0 } else { meta.len() }));
        if meta.is_dir() {
            all.extend(listed(&entry.path()));
        }
    }
    all.sort();
    all
}

#[test]
fn looking_makes_no_store() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    let intent = box_with_a_store(dir);
    let member = |error| matches!(error, LocalError::Member(name) if name == "home");
    // Only its exports are left, then only its directory, then not even that.
    fs::remove_dir_all(store_dir(dir).join("db")).unwrap();
    for left in ["exports", "its directory", "nothing"] {
        let before = listed(dir);
        assert!(check_new(dir).is_err_and(member), "{left}");
        let whole = whose(dir).unwrap().unwrap().intent == intent;
        assert_eq!(whole, left == "exports", "{left}");
        assert_eq!(listed(dir), before, "{left}");
        if left == "exports" {
            export_paths(&store_dir(dir)).iter().for_each(|path| drop(fs::remove_file(path)));
        } else {
            drop(fs::remove_dir_all(store_dir(dir)));
        }
    }
    assert_eq!(start(dir).unwrap().0.intent.members, intent.members, "nothing hides who it is");
    let nobody = dir.join("nobody");
    assert!(whose(&nobody).unwrap().is_none() && !nobody.exists());
}

#[test]
fn a_box_that_left_is_new() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    box_with_a_store(dir);
    begin_join(dir, identity("box1", "a")).unwrap();
    forget(dir).unwrap();
    check_new(dir).unwrap();
    assert!(listed(dir).is_empty(), "no key is left behind");
    // Its store was lost before.
    box_with_a_store(dir);
    fs::remove_dir_all(store_dir(dir)).unwrap();
    assert!(check_new(dir).is_err());
    forget(dir).unwrap();
    check_new(dir).unwrap();
    forget(dir).unwrap();
}

fn pair(digit: char) -> peer::Identity {
    let key = hex::key(&digit.to_string().repeat(64)).unwrap();
    peer::Identity { secret_key: key, public_key: key }
}

fn firsts(identity: &Identity) -> String {
    identity.public_keys().iter().filter_map(|key| key.chars().next()).collect()
}

#[test]
fn pairs_are_added_and_forgotten_and_none_is_lost_with_a_store() {
    let mut identity = Identity::new(BoxName::new("box1").unwrap(), &pair('a'));
    let old = json(&identity);
    assert!(!String::from_utf8(old.clone()).unwrap().contains("later"), "as it always was");
    identity.add(&pair('b'));
    identity.add(&pair('c'));
    assert_eq!((firsts(&identity), &identity.newest().public_key[..1]), ("abc".to_owned(), "c"));
    let known = |digit: char| identity.keys(Some(&digit.to_string().repeat(64)));
    assert_eq!(known('b'), [pair('b'), pair('c'), pair('a')]);
    assert_eq!(known('d'), [pair('c'), pair('b'), pair('a')]);
    let read: Identity = serde_json::from_slice(&json(&identity)).unwrap();
    assert_eq!(read, identity);
    let mut rolled_back: Identity = serde_json::from_slice(&old).unwrap();
    rolled_back.merge(&identity);
    assert_eq!(rolled_back, identity);
    identity.forget_before(&"d".repeat(64));
    assert_eq!(firsts(&identity), "abc", "there is no such pair");
    identity.forget_before(&"b".repeat(64));
    assert_eq!(firsts(&identity), "bc");
    identity.merge(&rolled_back);
    assert_eq!(firsts(&identity), "abc", "in order");
    assert!(!format!("{identity:?}").contains("secret_key: \""));
}

#[test]
fn a_store_without_the_newest_pair_has_it_from_the_folder_beside_it() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    let intent = box_with_a_store(dir);
    let (mut local, _) = start(dir).unwrap();
    local.identity.add(&pair('b'));
    let keeper = Ledger::new(&local);
    write_export(&identity_dir(dir), &keeper.who(&intent)).unwrap();
    let (store, records) = Store::open(&store_dir(dir)).unwrap();
    store.close().unwrap();
    assert_eq!(read(&records).unwrap().identity.pairs().count(), 1);
    assert_eq!(read_own(dir, &records).unwrap().identity, local.identity);
    // Who it was in another cluster is not who it is.
    let mut other = intent.clone();
    other.cluster.as_mut().unwrap().id = "d".repeat(16);
    write_export(&identity_dir(dir), &keeper.who(&other)).unwrap();
    assert_eq!(read_own(dir, &records).unwrap().identity.pairs().count(), 1);
}

#[test]
fn a_box_that_does_not_know_who_it_is_says_what_to_do() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    box_with_a_store(dir);
    spoil(&export_paths(&store_dir(dir)));
    spoil(&export_paths(&identity_dir(dir)));
    fs::write(store_dir(dir).join("db/db"), "gone").unwrap();
    for error in [start(dir).map(drop).unwrap_err(), check_new(dir).unwrap_err()] {
        assert!(matches!(error, LocalError::Lost { .. }), "{error}");
        assert!(error.to_string().contains("holdfast join TOKEN"), "{error}");
    }
    assert!(store_dir(dir).join("db/db").exists(), "it is left as it is");
}

#[test]
fn a_join_that_is_tried_again_shows_the_same_keys() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    assert_eq!(begin_join(dir, identity("box2", "a")).unwrap(), identity("box2", "a"));
    assert_eq!(begin_join(dir, identity("box2", "b")).unwrap(), identity("box2", "a"));
    assert_eq!(begin_join(dir, identity("box3", "c")).unwrap(), identity("box3", "c"));
    end_join(dir).unwrap();
    assert_eq!(begin_join(dir, identity("box3", "d")).unwrap(), identity("box3", "d"));
}

#[test]
fn votes_are_kept_beside_the_intent_and_outlast_a_whole_new_one() {
    use holdfast_model::drbd::vote::Grant;
    let id = VolumeId::parse("0123456789abcdef").unwrap();
    let side = BoxName::new("box2").unwrap();
    let vote = Vote { grant: Some(Grant { side, round: 7 }), asked: 3, known: true, behind: true };
    let mut records = Records::new();
    let identity = identity("box1", "");
    records.insert(IDENTITY.to_owned(), json(&identity));
    let mut keeper = Ledger::new(&nothing(identity));
    applied(&mut records, keeper.ops(false, &vec![pool("main")]));
    applied(&mut records, Ledger::vote(&id, Some(&vote)));
    let missed_writes = MissedWrites {
        copies: [2].into(),
        whole: true,
        unwitnessed: true,
        used: true,
        apart: true,
        voted_for: [2].into(),
        primary: Some(2),
    };
    applied(&mut records, Ledger::missed_writes(&id, Some(&missed_writes)));
    for (resource, alone) in [("db", true), ("web", true), ("web", false)] {
        applied(&mut records, Ledger::alone(resource, alone));
    }
    applied(&mut records, keeper.ops(true, &vec![pool("ssd")]));
    let local = read(&records).unwrap();
    assert_eq!(local.alone, BTreeSet::from(["db".to_owned()]));
    assert_eq!(local.missed_writes, BTreeMap::from([(id.clone(), missed_writes)]));
    assert_eq!(local.intent.pools.len(), 1);
    assert_eq!(local.votes, BTreeMap::from([(id.clone(), vote)]));
    records.insert(format!("{VOTE}{id}"), b"{".to_vec());
    assert_eq!(read(&records).unwrap().votes, BTreeMap::new(), "what cannot be understood is not known");
    applied(&mut records, Ledger::vote(&id, None));
    assert_eq!(read(&records).unwrap().votes, BTreeMap::new());
}

#[test]
fn a_store_that_lost_a_vote_is_rebuilt_and_knows_of_none() {
    use holdfast_model::drbd::vote::Grant;
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    let intent = box_with_a_store(dir);
    let id = VolumeId::parse("0123456789abcdef").unwrap();
    let grant = Some(Grant { side: BoxName::new("box2").unwrap(), round: 7 });
    let vote = |grant| Vote { grant, asked: 0, known: true, behind: false };
    let (mut store, records, _) = Store::open_or_rebuild(&store_dir(dir), OWN_CARE).unwrap();
    let mut keeper = Ledger::new(&read(&records).unwrap());
    store.commit(&keeper.counted(Ledger::vote(&id, Some(&vote(None))))).unwrap();
    write_export(&store_dir(dir), &keeper.whole(&intent)).unwrap();
    store.close().unwrap();
    let (local, rebuilt) = start(dir).unwrap();
    assert_eq!((local.votes, rebuilt), (BTreeMap::from([(id.clone(), vote(None))]), false));
    // The next one is in the export's count, and not in the store.
    keeper.counted(Ledger::vote(&id, Some(&vote(grant))));
    write_export(&store_dir(dir), &keeper.whole(&intent)).unwrap();
    let (local, rebuilt) = start(dir).unwrap();
    assert_eq!((local.votes, local.intent, rebuilt), (BTreeMap::new(), intent, true));
}

#[test]
fn where_a_daemon_runs_it_is_said_so_and_nothing_of_locks() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("state");
    let (store, _) = Store::open(&store_dir(dir)).unwrap();
    let error = check_new(dir).unwrap_err();
    assert!(matches!(error, LocalError::Runs), "{error}");
    assert!(error.to_string().contains("runs on this box already"), "{error}");
    store.close().unwrap();
    check_new(dir).unwrap();
}

#[test]
fn the_copy_follows_commits_and_whole_states() {
    let mut records = Records::new();
    let identity = identity("box1", "");
    let mut keeper = Ledger::new(&nothing(identity.clone()));
    records.insert(IDENTITY.to_owned(), json(&identity));
    applied(&mut records, keeper.ops(false, &vec![pool("a"), pool("b")]));
    applied(&mut records, keeper.ops(false, &vec![Change::Delete("pool/a".to_owned())]));
    assert_eq!(read(&records).unwrap().intent.pools.len(), 1);
    let stamp = Change::Put(Record::Stamp(Stamp { epoch: 1, revision: 2 }));
    applied(&mut records, keeper.ops(true, &vec![stamp, pool("c")]));
    let local = read(&records).unwrap();
    assert_eq!(local.identity, identity);
    assert_eq!(local.intent.pools.keys().map(PoolName::as_str).collect::<Vec<_>>(), ["c"]);
    assert_eq!(local.intent.stamp.revision, 2);
    assert!(!local.founding);
    let lost = keeper.ops(false, &vec![Change::Delete("pool/c".to_owned())]);
    keeper.not_taken(Ledger::removed(&lost));
    applied(&mut records, keeper.ops(true, &vec![pool("d")]));
    let pools = read(&records).unwrap().intent.pools;
    assert_eq!(pools.keys().map(PoolName::as_str).collect::<Vec<_>>(), ["d"]);
}
