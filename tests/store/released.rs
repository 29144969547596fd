//! This version reads everything that a released one stored or sent. tests/released/COMMIT has a box's state directory, the
//! cluster store, `.res` files, and the records and identity as plain JSON. The keys are those of discarded test clusters.
//!
//! 43a7046 also has votes and messages. 14cf50a comes from vm-tests/long/capture-release.sh, and also has the tags of LVM and
//! ZFS. Its stream and backup file are restored in tests/cli/sandbox/backup.rs.
//!
//! 7107538 comes from the same script, without ZFS. It adds the event log, the files of running services, and the credentials of
//! API clients, which log in in tests/api_server/access.rs.
//!
//! 57e2fa4d adds pools in a shared volume group and in its thin pool, the groups' tags, and the settings, secrets and state of
//! off-site backups. Its target, written with restic 0.14, is restored in tests/offsite/recovery.sh.
//!
//! b02d74eb adds a set, a guest, and the sizes of LVs with headroom. Its target has the backups of a set.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use holdfast_core::monitor::Monitor;
use holdfast_daemon::{
    own_store,
    serve::{files::Files, supervisor::Stage},
};
use holdfast_edge::{
    lvm::report::MARKER,
    store::{db::Store, export_paths, read_export},
    tags,
};
use holdfast_model::{
    activity::Event,
    backup::{self, Plan, Secrets},
    drbd::res_file::ResFile,
    intent::{Intent, Record},
    message::Message,
    service::Phase,
    storage::{backing::Form, lv, lv_sizes::lvs_size_for, thin::THIN_LV},
    values::{names::PoolName, size::Size},
};
use serde_json::Value;

use crate::support::builders::EIGHT;

const RELEASES: [&str; 5] = ["43a7046", "14cf50a", "7107538", "57e2fa4d", "b02d74eb"];
/// Those with an event log and services.
const WITH_SERVICES: [&str; 3] = ["7107538", "57e2fa4d", "b02d74eb"];

/// A copy to open: opening writes.
struct Copy(PathBuf);

impl Copy {
    fn of(part: &str) -> Self {
        let copy = std::env::temp_dir().join(format!(
            "holdfast-released-{}-{}",
            std::process::id(),
            part.replace('/', "-")
        ));
        let _ = fs::remove_dir_all(&copy);
        copy_all(&released().join(part), &copy);
        Self(copy)
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_all(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

fn released() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

fn lines(release: &str, name: &str) -> Vec<Value> {
    let text = fs::read_to_string(released().join(release).join(name)).unwrap();
    let lines: Vec<_> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(!lines.is_empty());
    lines
}

/// Nothing that was there is lost or other. What says nothing may be left out, and there may be more.
fn check_whole(old: &Value, new: Option<&Value>, about: &str) {
    let says_nothing = match old {
        Value::Null => true,
        Value::Bool(is) => !is,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    };
    match (old, new) {
        (_, None) => assert!(says_nothing, "{about} is lost: {old}"),
        (Value::Object(old), Some(Value::Object(new))) => {
            // The one migration: a resource that is voted about asks for fencing, which the first releases could leave unset.
            let mut old = old.clone();
            if old.get("fenced") == Some(&Value::Bool(true)) {
                old.insert("asks".to_owned(), Value::Bool(true));
            }
            old.iter().for_each(|(key, value)| check_whole(value, new.get(key), &format!("{about}.{key}")));
        }
        (Value::Array(old), Some(Value::Array(new))) if old.len() == new.len() => {
            old.iter().zip(new).for_each(|(old, new)| check_whole(old, Some(new), about));
        }
        (old, Some(new)) => assert_eq!(old, new, "{about}"),
    }
}

fn check_records(new: &[Record], release: &str, about: &str) {
    let text = |record: &Record| serde_json::to_value(record).unwrap();
    let new: BTreeMap<String, Value> = new.iter().map(|record| (record.key(), text(record))).collect();
    let old = lines(release, "records.json");
    assert_eq!(old.len(), new.len(), "{about}");
    for old in old {
        let key = serde_json::from_value::<Record>(old.clone()).unwrap().key();
        check_whole(&old, new.get(&key), &format!("{about}: {key}"));
    }
}

#[test]
fn a_boxs_store_opens_whole() {
    for release in RELEASES {
        let copy = Copy::of(&format!("{release}/box"));
        let local = own_store::whose(&copy.0).unwrap().unwrap();
        check_records(&local.intent.records(), release, "the box's store");
        check_whole(
            &lines(release, "identity.json")[0],
            Some(&serde_json::to_value(&local.identity).unwrap()),
            "identity",
        );
        if release == "43a7046" {
            let votes: serde_json::Map<_, _> = local
                .votes
                .iter()
                .map(|(id, vote)| (id.to_string(), serde_json::to_value(vote).unwrap()))
                .collect();
            check_whole(&lines(release, "votes.json")[0], Some(&Value::Object(votes)), "votes");
            assert!(local.founding);
        }
    }
}

#[test]
fn the_clusters_store_and_its_export_open_whole() {
    for release in RELEASES {
        let copy = Copy::of(&format!("{release}/cluster"));
        let (store, records) = Store::open(&copy.0).unwrap();
        store.close().unwrap();
        check_records(&own_store::read_records(&records).unwrap(), release, "the cluster's store");
        let exports = export_paths(&copy.0);
        let there: Vec<_> = exports.iter().filter(|path| path.exists()).collect();
        assert!(!there.is_empty());
        for export in there {
            check_records(
                &own_store::read_records(&read_export(export).unwrap()).unwrap(),
                release,
                "its export",
            );
        }
    }
}

#[test]
fn who_a_box_is_is_found_without_its_store() {
    for release in RELEASES {
        let copy = Copy::of(&format!("{release}/box/identity"));
        let records = export_paths(&copy.0).iter().find_map(|path| read_export(path).ok()).unwrap();
        let local = own_store::read(&records).unwrap();
        check_whole(
            &lines(release, "identity.json")[0],
            Some(&serde_json::to_value(&local.identity).unwrap()),
            "identity",
        );
    }
}

#[test]
fn messages_are_understood() {
    for old in lines("43a7046", "messages.json") {
        let new: Message = serde_json::from_value(old.clone()).unwrap();
        check_whole(&old, Some(&serde_json::to_value(&new).unwrap()), "a message");
    }
}

#[test]
fn res_files_are_ours_and_read() {
    let files: Vec<_> = RELEASES
        .iter()
        .flat_map(|release| fs::read_dir(released().join(release).join("res")).unwrap())
        .map(|entry| entry.unwrap().path())
        .collect();
    assert!(files.len() > 10);
    for path in files {
        let text = fs::read_to_string(&path).unwrap();
        let file = ResFile(&text);
        let name =
            text.lines().find_map(|line| line.strip_prefix("resource \"")?.strip_suffix("\" {")).unwrap();
        let content = file.content(name).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        assert!(file.is_ours() && file.minors()[&0] == content.minor, "{}", path.display());
        for (host, leg) in &content.hosts {
            assert_eq!(file.has_disk_on(host.as_str()), leg.pool.is_some(), "{}", path.display());
        }
    }
}

#[test]
fn the_tags_of_thick_thin_and_zfs_storage_match_their_records() {
    check_tags("14cf50a", &["lvm-tags.txt", "zfs-list.txt"], (4, 3, 1));
    check_tags("7107538", &["lvm-tags.txt"], (8, 2, 1));
    check_tags("57e2fa4d", &["lvm-tags.txt"], (11, 5, 1));
    check_tags("b02d74eb", &["lvm-tags.txt"], (12, 5, 1));
}

fn intent_of(release: &str) -> Intent {
    Intent::from_records(
        lines(release, "records.json").into_iter().map(|json| serde_json::from_value(json).unwrap()),
    )
}

/// The words of each line of an LVM listing, by its first word.
fn listing(release: &str, name: &str) -> BTreeMap<String, Vec<String>> {
    let text = fs::read_to_string(released().join(release).join(name)).unwrap();
    let rows = text.lines().map(|line| Vec::from_iter(line.split_whitespace().map(str::to_owned)));
    rows.map(|words| (words[0].clone(), words)).collect()
}

#[test]
fn own_groups_and_shared_pools_are_found_by_their_names_and_tags() {
    let intent = intent_of("57e2fa4d");
    let (lvs, vgs) = (listing("57e2fa4d", "lvm-tags.txt"), listing("57e2fa4d", "vg-tags.txt"));
    let is_ours = |row: &[String]| tags::parse(row.last().unwrap()).contains(tags::OURS);
    let uses = &intent.members["box1"].uses;
    assert_eq!((intent.pools.len(), uses.len()), (5, 3));

    for pool in intent.pools.keys() {
        let vg = lv::vg_name(pool);
        let Some(backing) = uses.get(pool) else {
            assert!(is_ours(&vgs[&vg]), "{pool}");
            continue;
        };
        let group = &vgs[backing.group()];
        assert!(is_ours(&lvs[&lv::shared_name(&vg, MARKER)]) && !is_ours(group), "{pool}");
        assert_eq!(backing.id == group[1], backing.form == Form::Group, "{pool}");
    }
    assert!(is_ours(&lvs[&lv::shared_name("holdfast-vg-thin", THIN_LV)]));
}

#[test]
fn offsite_backups_keep_their_settings_secrets_and_state() {
    let intent = intent_of("57e2fa4d");
    let group = &intent.groups["offsite"];
    let settings = fs::read_to_string(released().join("57e2fa4d/backup/settings")).unwrap();
    let saved = settings.lines().find_map(|line| line.strip_prefix("groups/offsite/backup:")).unwrap();
    assert_eq!(group.backup.as_deref(), Some(&Plan::parse(saved).unwrap()));
    assert!(group.backup_secrets.iter().any(|secret| secret == (Secrets::PASSWORD, "example-password")));

    let state = intent.volumes["in-thin"].backup.as_ref().unwrap();
    assert!(backup::is_own_snapshot(state.stored.base.as_ref().unwrap()));
}

#[test]
fn a_set_and_a_guest_keep_their_settings() {
    let intent = intent_of("b02d74eb");
    let in_set = intent.volumes.values().filter(|volume| volume.set().is_some_and(|set| set == "shop"));
    assert_eq!(Vec::from_iter(in_set.map(|volume| volume.name.as_str())), ["clone", "guest"]);
    assert_eq!(intent.volumes["guest"].service.as_ref().unwrap().spec.to_string(), "vm=web");
}

#[test]
fn an_lv_that_grew_into_its_headroom_has_the_size_of_its_volume() {
    let (intent, name) = (intent_of("b02d74eb"), lv::lv_name("guest", 0));
    let tags = tags::parse(&listing("b02d74eb", "lvm-tags.txt")[&name][1]);
    let size_bytes = listing("b02d74eb", "lvm-sizes.txt")[&name][1].parse().unwrap();
    let counted = tags::counted_size(&tags, size_bytes);

    let needed = lvs_size_for(&intent.assignments[&intent.volumes["guest"].id], EIGHT);
    assert_eq!(counted.bytes(), needed.bytes().next_multiple_of(4 << 20));
    assert!(size_bytes > counted.bytes() + (1000 << 20));
}

/// `counts`: of volumes, snapshots and volumes in the trash.
fn check_tags(release: &str, listings: &[&str], counts: (usize, usize, usize)) {
    let intent = intent_of(release);
    let listed: String = listings
        .iter()
        .map(|name| fs::read_to_string(released().join(release).join(name)).unwrap())
        .collect();
    let named = |line: &str| {
        let mut words = line.split_whitespace();
        let (name, tags) = (words.next().unwrap(), tags::parse(words.last().unwrap()));
        (tags::value(&tags, "holdfast.name=").unwrap_or(name).to_owned(), tags)
    };
    let found: BTreeMap<_, _> = listed.lines().map(named).collect();
    assert_eq!((intent.volumes.len(), intent.snapshots.len(), intent.trash.len()), counts);
    let tags_of = |pool: &PoolName, name: String| {
        let is_shared = intent.members["box1"].uses.contains_key(pool);
        &found[&if is_shared { lv::shared_name(&lv::vg_name(pool), &name) } else { name }]
    };

    for a in intent.assignments.values().filter(|a| !a.is_meta()) {
        let tags = tags_of(a.legs["box1"].pool.as_ref().unwrap(), lv::lv_name(&a.resource, 0));
        let lv = tags::copy(tags, "", Size(0), true).unwrap();
        assert_eq!((&lv.id, lv.life, lv.fresh), (&a.id, a.legs["box1"].life, false));
    }
    for snapshot in intent.snapshots.values() {
        let tags = tags_of(&snapshot.on["box1"], snapshot.lv_name(0));
        assert_eq!(tags::value(tags, tags::ROUND), Some(snapshot.round.as_str()));
    }
}

#[test]
fn every_captured_release_is_tested() {
    for entry in fs::read_dir(released()).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(RELEASES.iter().any(|release| name == *release), "{name:?} is not in RELEASES");
    }
}

#[test]
fn the_event_log_resumes_with_all_events_and_open_problems() {
    WITH_SERVICES.into_iter().for_each(check_event_log);
}

fn check_event_log(release: &str) {
    let log = fs::read_to_string(released().join(release).join("box/events")).unwrap();
    let problems = &lines(release, "box/problems.json")[0];
    let monitor = Monitor::resume(log.lines(), serde_json::from_value(problems.clone()).unwrap());
    let resumed: String = monitor.activity().events.values().flat_map(|line| [line, "\n"]).collect();
    assert_eq!(resumed, log);
    let kinds: Vec<_> = log.lines().map(|line| Event::parse(line).unwrap().kind).collect();
    for kind in ["daemon", "request", "state", "serving", "problem"] {
        assert!(kinds.contains(&kind), "no {kind} event");
    }
    let open: Vec<_> = monitor.open_problems().collect();
    assert!(!open.is_empty());
    check_whole(problems, Some(&serde_json::to_value(open).unwrap()), "open problems");
}

#[test]
fn the_files_of_services_are_read_whole() {
    WITH_SERVICES.into_iter().for_each(check_services);
}

fn check_services(release: &str) {
    let root = released().join(release).join("serve");
    for (name, phase) in
        [("app", Phase::Running), ("nfs", Phase::Running), ("iscsi", Phase::Running), ("nvme", Phase::Ended)]
    {
        let files = Files::new(&root, name);
        let (config, state) = (files.config().unwrap(), files.state().unwrap());
        let old = |file| lines(release, &format!("serve/{name}/{file}")).remove(0);
        check_whole(&old("config"), Some(&serde_json::to_value(&config).unwrap()), name);
        check_whole(&old("state"), Some(&serde_json::to_value(&state).unwrap()), name);
        assert_eq!((state.phase, config.chap.is_some()), (phase, name == "iscsi"), "{name}");
        // A stop undoes only the stages whose marks it recognizes.
        for stage in [Stage::Volume, Stage::Mount, Stage::Addresses, Stage::Export, Stage::Units, Stage::Open]
        {
            assert!(stage.is_begun(&files), "{name}: {stage:?}");
        }
    }
}
