use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, channel},
    time::Duration,
};

use tempfile::{TempDir, tempdir};

use super::{
    db::{Store, build, tamper},
    types::{Care, Op, Records, StoreError},
    *,
};

fn reopened(place: &TempDir) -> Records {
    let (store, records) = Store::open(place.path()).unwrap();
    store.close().unwrap();
    records
}

fn put(key: &str, payload: &str) -> Op {
    Op::Put(key.into(), payload.into())
}

/// As old as the record `age` says.
const CARE: Care = Care { age, last_resort: |_| None, only_newest: |_| false };

fn age(records: &Records) -> (u64, u64) {
    (records.get("age").map_or(0, |text| String::from_utf8_lossy(text).parse().unwrap()), 0)
}

fn records(pairs: &[(&str, &str)]) -> Records {
    pairs.iter().map(|(key, payload)| ((*key).to_owned(), payload.as_bytes().to_vec())).collect()
}

#[test]
fn what_was_committed_is_there_after_reopening() {
    let place = tempdir().unwrap();
    let (mut store, before) = Store::open(place.path()).unwrap();
    assert!(before.is_empty());
    store.commit(&[put("a", "1"), put("b", "2"), Op::Delete("none".into())]).unwrap();
    store.commit(&[put("a", "3"), Op::Delete("b".into()), put("c", "4"), put("c", "5")]).unwrap();
    store.commit(&[]).unwrap();
    store.close().unwrap();
    assert_eq!(reopened(&place), records(&[("a", "3"), ("c", "5")]));
}

#[test]
fn long_records_shrink_grow_and_go_without_a_trace() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    let long = "x".repeat(MAX_PAYLOAD_BYTES);
    for payload in ["", &long, "short", &long[..10_000]] {
        store.commit(&[put("k", payload), put("k2", "beside"), put("k/1", "beside")]).unwrap();
    }
    assert!(matches!(store.commit(&[put("k", &(long + "x"))]), Err(StoreError::TooLong { .. })));
    store.close().unwrap();
    let expected = records(&[("k", &"x".repeat(10_000)), ("k/1", "beside"), ("k2", "beside")]);
    assert_eq!(reopened(&place), expected);
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&["k", "k/1", "k2"].map(|key| Op::Delete(key.into()))).unwrap();
    store.close().unwrap();
    assert!(reopened(&place).is_empty());
    let blobs = fs::read_dir(place.path().join("db/blobs")).unwrap().count();
    assert_eq!(blobs, 0, "nothing went into files that are never synced");
}

#[test]
fn a_refused_commit_changes_nothing_and_the_next_one_works() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    assert!(matches!(store.commit(&[put("a", "1"), put("b b", "2")]), Err(StoreError::BadKey { .. })));
    store.commit(&[put("c", "3")]).unwrap();
    store.close().unwrap();
    assert_eq!(reopened(&place), records(&[("c", "3")]));
}

#[test]
fn a_store_that_failed_once_is_dead() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    // /dev/null cannot be synced: the simplest disk that fails.
    store.data = File::open("/dev/null").unwrap();
    assert!(matches!(store.commit(&[put("a", "1")]), Err(StoreError::Io { doing: "sync", .. })));
    store.data = File::open(&store.data_path).unwrap();
    let error = store.commit(&[put("a", "2")]).unwrap_err();
    assert!(matches!(&error, StoreError::Dead { since } if since.contains("sync")), "{error}");
    assert!(matches!(store.commit(&[]), Err(StoreError::Dead { .. })));
}

#[test]
fn a_second_opening_is_refused_and_is_no_reason_to_rebuild() {
    let place = tempdir().unwrap();
    let (store, _) = Store::open(place.path()).unwrap();
    write_export(place.path(), &Records::new()).unwrap();
    assert!(matches!(Store::open_or_rebuild(place.path(), CARE), Err(StoreError::Io { .. })));
    store.close().unwrap();
    assert!(place.path().join("db").exists() && dir::broken_copies(place.path()).unwrap().is_empty());
}

#[test]
fn a_wrong_record_fails_the_opening_by_name() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("volume/a", "1"), put("volume/b", "2")]).unwrap();
    store.close().unwrap();
    tamper(place.path(), "volume/b", |frame| {
        let mut frame = frame.unwrap();
        *frame.last_mut().unwrap() ^= 1;
        Some(frame)
    })
    .unwrap();
    let error = Store::open(place.path()).err().unwrap();
    assert!(matches!(&error, StoreError::BadRecord { key, .. } if key == "volume/b"), "{error}");
}

#[test]
fn a_lost_record_and_a_returned_old_one_are_found() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("a", "old"), put("b", "2")]).unwrap();
    store.close().unwrap();
    let (mut old, mut new) = (None, None);
    tamper(place.path(), "a", |frame| {
        old = frame.clone();
        frame
    })
    .unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("a", "new")]).unwrap();
    store.close().unwrap();
    tamper(place.path(), "a", |frame| {
        new = frame;
        old
    })
    .unwrap();
    assert!(matches!(Store::open(place.path()), Err(StoreError::Damaged { .. })), "an old value");
    tamper(place.path(), "a", |_| None).unwrap();
    assert!(matches!(Store::open(place.path()), Err(StoreError::Damaged { .. })), "no value");
    tamper(place.path(), "a", |_| new).unwrap();
    assert_eq!(reopened(&place), records(&[("a", "new"), ("b", "2")]));
}

#[test]
fn a_half_written_snapshot_is_deleted_before_opening() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("a", "1")]).unwrap();
    store.close().unwrap();
    fs::write(place.path().join("db/snap.FFFFFFFFFFFFFFFF.generating"), b"half").unwrap();
    assert_eq!(reopened(&place), records(&[("a", "1")]));
}

/// A store with one record, exported twice; the newest export has "new", the one before "old".
fn exported(place: &TempDir) {
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("a", "new")]).unwrap();
    store.close().unwrap();
    write_export(place.path(), &records(&[("a", "old")])).unwrap();
    write_export(place.path(), &records(&[("a", "new")])).unwrap();
}

fn break_data(place: &TempDir) {
    fs::write(place.path().join("db/db"), vec![0xA5; 4096]).unwrap();
}

#[test]
fn a_damaged_store_is_put_aside_and_rebuilt_from_the_newest_good_export() {
    let place = tempdir().unwrap();
    exported(&place);
    break_data(&place);
    assert!(Store::open(place.path()).is_err_and(|error| error.is_damage()));
    let (store, found, rebuilt) = Store::open_or_rebuild(place.path(), CARE).unwrap();
    let rebuilt = rebuilt.unwrap();
    assert_eq!(found, records(&[("a", "new")]));
    assert_eq!(rebuilt.from, Some(place.path().join("export.txt")));
    let broken = rebuilt.broken.unwrap();
    assert!(broken.file_name().unwrap().to_str().unwrap().starts_with("db.broken-1-20"), "{broken:?}");
    let why = fs::read_to_string(broken.join("why")).unwrap();
    assert!(why.trim_end().ends_with(&rebuilt.why), "{why}");
    store.close().unwrap();
    fs::write(place.path().join("export.txt"), "cut o").unwrap();
    for round in 2..=4 {
        break_data(&place);
        let (store, found, rebuilt) = Store::open_or_rebuild(place.path(), CARE).unwrap();
        assert_eq!(found, records(&[("a", "old")]));
        let broken = rebuilt.unwrap().broken.unwrap();
        assert!(broken.to_str().unwrap().contains(&format!("db.broken-{round}-")), "{broken:?}");
        store.close().unwrap();
    }
    let kept: Vec<u64> = dir::broken_copies(place.path()).unwrap().into_iter().map(|(n, _)| n).collect();
    assert_eq!(kept, [3, 4]);
    let (store, _, rebuilt) = Store::open_or_rebuild(place.path(), CARE).unwrap();
    assert_eq!(rebuilt, None);
    store.close().unwrap();
}

#[test]
fn damaged_stores_make_room_the_oldest_first() {
    let place = tempdir().unwrap();
    for name in ["db.broken-1-then", "db.broken-2-now"] {
        fs::create_dir_all(place.path().join(name)).unwrap();
        fs::write(place.path().join(name).join("db"), [0; 100]).unwrap();
    }
    let kept_with = |free_bytes| {
        dir::make_room(place.path(), free_bytes).unwrap();
        dir::broken_copies(place.path()).unwrap().into_iter().map(|(n, _)| n).collect::<Vec<_>>()
    };
    assert_eq!(kept_with(dir::free_bytes(place.path()).unwrap()), [1, 2]);
    assert_eq!(kept_with(100), [1, 2]);
    assert_eq!(kept_with(99), [2]);
    assert!(kept_with(0).is_empty());
}

#[test]
fn without_a_good_export_a_damaged_store_stays_as_it_is() {
    let place = tempdir().unwrap();
    exported(&place);
    break_data(&place);
    for path in export_paths(place.path()) {
        fs::write(path, "holdfast export 1 records 0\ncrc32 00000000\n").unwrap();
    }
    assert!(Store::open_or_rebuild(place.path(), CARE).is_err_and(|error| error.is_damage()));
    assert!(place.path().join("db").exists() && dir::broken_copies(place.path()).unwrap().is_empty());
}

#[test]
fn without_a_good_export_it_begins_with_the_last_resort() {
    let place = tempdir().unwrap();
    let kept = |_: &Path| Some((records(&[("a", "kept")]), Some(PathBuf::from("/kept"))));
    let empty = Care { last_resort: |_| Some((Records::new(), None)), ..CARE };
    let open = |care| {
        let (store, found, rebuilt) = Store::open_or_rebuild(place.path(), care).unwrap();
        store.close().unwrap();
        (found, rebuilt)
    };
    assert_eq!(open(empty), (Records::new(), None), "there never was one");
    exported(&place);
    for care in [Care { last_resort: kept, ..CARE }, empty] {
        break_data(&place);
        export_paths(place.path()).iter().for_each(|path| fs::write(path, "cut o").unwrap());
        let (found, rebuilt) = open(care);
        let rebuilt = rebuilt.unwrap();
        assert_eq!((found, rebuilt.from), (care.last_resort)(place.path()).unwrap());
        assert!(rebuilt.broken.unwrap().join("db").exists(), "the damaged one is kept");
    }
    fs::remove_dir_all(place.path()).unwrap();
    assert!(open(Care { last_resort: kept, ..CARE }).1.is_some(), "all of it was lost");
}

#[test]
fn a_store_that_is_older_than_its_export_is_rebuilt() {
    let place = tempdir().unwrap();
    let (mut store, _) = Store::open(place.path()).unwrap();
    store.commit(&[put("age", "4")]).unwrap();
    store.close().unwrap();
    for (age, newest) in [("3", "4"), ("4", "4"), ("5", "5")] {
        let exported = records(&[("age", age)]);
        write_export(place.path(), &exported).unwrap();
        let (store, found, rebuilt) = Store::open_or_rebuild(place.path(), CARE).unwrap();
        assert_eq!((found, rebuilt.is_some()), (records(&[("age", newest)]), age == "5"));
        assert!(rebuilt.is_none_or(|r| r.why.contains("older than") && r.broken.is_some()));
        store.close().unwrap();
    }
}

#[test]
fn all_that_is_there_is_put_aside_together() {
    let place = tempdir().unwrap();
    let dir = place.path().join("store");
    assert_eq!(Store::put_all_aside(&dir).unwrap(), None);
    for _ in 0..2 {
        let (mut store, _) = Store::open(&dir).unwrap();
        store.commit(&[put("a", "1")]).unwrap();
        store.close().unwrap();
        write_export(&dir, &Records::new()).unwrap();
        let aside = Store::put_all_aside(&dir).unwrap().unwrap();
        assert!(!dir.exists() && aside.join("db/db").exists() && aside.join("export.txt").exists());
    }
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 2, "none in the place of the other");
}

#[test]
fn a_missing_store_beside_an_export_is_damage_not_a_new_store() {
    let place = tempdir().unwrap();
    exported(&place);
    fs::remove_dir_all(place.path().join("db")).unwrap();
    let error = Store::open(place.path()).err().unwrap();
    assert!(error.is_damage() && error.to_string().contains("export.txt"), "{error}");
    let (store, found, rebuilt) = Store::open_or_rebuild(place.path(), CARE).unwrap();
    assert_eq!((found, rebuilt.unwrap().broken), (records(&[("a", "new")]), None));
    store.close().unwrap();
    fs::remove_file(place.path().join("db/db")).unwrap();
    assert!(Store::open(place.path()).is_err_and(|error| error.is_damage()));
    fs::write(place.path().join("db/db"), "").unwrap();
    assert!(Store::open(place.path()).is_err_and(|error| error.is_damage()));
}

#[test]
fn a_rebuild_may_be_cut_short_anywhere() {
    let place = tempdir().unwrap();
    exported(&place);
    let new = build(place.path(), &records(&[("a", "rebuilt")])).unwrap();
    assert_eq!(reopened(&place), records(&[("a", "new")]), "not yet put aside: the old one stays");
    assert!(!new.exists());
    build(place.path(), &records(&[("a", "rebuilt")])).unwrap();
    dir::put_aside(place.path(), "a test").unwrap();
    assert_eq!(reopened(&place), records(&[("a", "rebuilt")]), "put aside: the new one is taken");
    dir::put_aside(place.path(), "a test").unwrap();
    dir::make_unfinished(place.path()).unwrap();
    assert!(Store::open(place.path()).is_err(), "a half-built one is never taken");
}

fn start(place: &TempDir) -> (StoreThread, Receiver<StoreEvent>) {
    let (sender, events) = channel();
    let thread =
        StoreThread::start(place.path().to_owned(), CARE, move |event| sender.send(event).unwrap()).unwrap();
    (thread, events)
}

fn next(events: &Receiver<StoreEvent>) -> StoreEvent {
    events.recv_timeout(Duration::from_secs(20)).unwrap()
}

#[test]
fn the_thread_answers_each_commit_in_order_and_stops() {
    let place = tempdir().unwrap();
    let (thread, events) = start(&place);
    assert!(matches!(next(&events), StoreEvent::Opened(Ok((found, None))) if found.is_empty()));
    for seq in 0..100 {
        let key = if seq == 50 { "not a key".to_owned() } else { format!("k/{seq}") };
        assert!(thread.commit(seq, vec![put(&key, "x")]));
    }
    for expected in 0..100 {
        match next(&events) {
            StoreEvent::Committed { seq, result } => {
                assert_eq!((seq, result.is_ok()), (expected, expected != 50), "{result:?}");
            }
            other @ (StoreEvent::Opened(_) | StoreEvent::Exported(_)) => panic!("{other:?}"),
        }
    }
    assert!(thread.export(records(&[("a", "1")])));
    assert!(matches!(next(&events), StoreEvent::Exported(Ok(()))));
    assert!(read_export(&place.path().join("export.txt")).unwrap().contains_key("a"));
    thread.stop().unwrap();
    assert_eq!(reopened(&place).len(), 99);
}

#[test]
fn stopping_answers_what_still_waits_without_making_it() {
    let place = tempdir().unwrap();
    let (sender, events) = channel();
    let (go, gate) = channel::<()>();
    let thread = StoreThread::start(place.path().to_owned(), CARE, move |event| {
        sender.send(event).unwrap();
        let _ = gate.recv();
    })
    .unwrap();
    next(&events);
    assert!(thread.commit(1, vec![put("a", "1")]) && thread.commit(2, vec![put("b", "1")]));
    drop(thread);
    drop(go);
    for expected in [1, 2] {
        let event = next(&events);
        let stopped = matches!(&event, StoreEvent::Committed { seq, result: Err(StoreError::Stopped) } if *seq == expected);
        assert!(stopped, "{event:?}");
    }
    assert!(events.recv().is_err(), "the thread has ended");
    assert!(reopened(&place).is_empty());
}

#[test]
fn a_thread_whose_store_does_not_open_answers_that_it_is_dead() {
    let place = tempdir().unwrap();
    let (store, _) = Store::open(place.path()).unwrap();
    let (thread, events) = start(&place);
    assert!(matches!(next(&events), StoreEvent::Opened(Err(StoreError::Io { .. }))));
    assert!(thread.commit(7, vec![put("a", "1")]));
    assert!(matches!(next(&events), StoreEvent::Committed { seq: 7, result: Err(StoreError::Dead { .. }) }));
    thread.stop().unwrap();
    store.close().unwrap();
}

#[test]
fn a_closed_store_can_be_opened_at_once() {
    let place = tempdir().unwrap();
    for round in 0..40 {
        let dir = place.path().join(round.to_string());
        for n in 0..3 {
            let (mut store, _) = Store::open(&dir).unwrap_or_else(|error| panic!("round {round}: {error}"));
            store.commit(&[put("n", &n.to_string())]).unwrap();
            store.close().unwrap();
        }
    }
}
