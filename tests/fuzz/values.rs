//! What is written into files: refused in a sentence, or taken, and then it reads back and may be written
//! again.

use holdfast_core::{
    leader::admit::admit,
    world::{World, view::View},
};
use holdfast_model::{
    backup::BackupWish,
    intent::{Change, Check, Checking, DiskWish, Intent, PoolKind, Record, moved},
    refusal::Refusal,
    service::{self, Service},
    storage::claim_policy::Policy,
    values::{
        names::{BoxName, DiskName, PoolName},
        properties::Owner,
        service::Spec,
    },
    wish::{Request, ServeWish, SnapWish, Wish},
};
use holdfast_testkit::runs::{Run, is_sentence, runs};
use holdfast_tree::{self as tree, Kind};

use super::{
    make,
    sample_cluster::{self as world, walk},
};

const SCRAPS: [&[u8]; 28] = [
    b"zone:a",
    b"zone:a:2,zone:b:1",
    b"blank size>=1G rotational=0",
    b"main wipe=S-vdd",
    b"20G",
    b"21G",
    b"512M",
    b"none",
    b"default",
    b"auto",
    b"1",
    b"2",
    b"3",
    b"7",
    b"255",
    b"256",
    b"box1",
    b"box2 box3",
    b"box1,box2,box3",
    b"main",
    b"primary",
    b"secondary",
    b"size=30G",
    b"replicas=2",
    b"place=box1,box2",
    b"pool=main",
    b"group=default",
    b"new",
];

/// Something that somebody might write, more or less.
fn value(run: &mut Run, view: &View, path: &str) -> Vec<u8> {
    let random = &mut run.random;
    let mut value = match random.below(6) {
        0 => tree::read(view, path).unwrap_or_default(),
        1 => random.token().to_vec(),
        2 => {
            let byte = *random.pick(b"x9\"\\\0 ,=\xc3");
            vec![byte; random.below(4_200)]
        }
        _ => (0..=random.below(3)).flat_map(|_| [*random.pick(&SCRAPS), &b" "[..]].concat()).collect(),
    };
    if random.one_in(3) {
        value = random.damage(&value, &[SCRAPS.concat()]);
    }
    if random.one_in(2) {
        value.push(b'\n');
    }
    value
}

pub fn check_refusal(refusal: &Refusal) {
    assert!(is_sentence(&refusal.text), "{} {:?}", refusal.text.len(), refusal.text);
    assert!(refusal.errno.name().starts_with('E'));
}

fn handed_over(view: &View, on: &BoxName, name: &DiskName, pool: Option<PoolName>) -> Change {
    let ident = view.reports[on].disks.known().unwrap()[name].ident.clone();
    Change::Put(Record::Disk(DiskWish::new(on.clone(), ident, name.clone(), pool)))
}

/// What would be wanted if all were granted.
fn granted(view: &View, wish: &Wish) -> Intent {
    let mut intent = Intent::clone(&view.intent);
    match wish {
        Wish::ChangeVolume(name, change) => {
            let volume = intent.volumes.get_mut(name).unwrap();
            change.apply(volume);
            if volume.undeployed {
                intent.assignments.remove(&volume.id);
            }
        }
        Wish::Backup(BackupWish::Plan(name, plan)) => {
            intent.groups.get_mut(name).unwrap().backup.clone_from(plan)
        }
        Wish::Backup(BackupWish::Secrets(name, secrets)) => {
            intent.groups.get_mut(name).unwrap().backup_secrets.clone_from(secrets)
        }
        Wish::Backup(BackupWish::State(name, state)) => {
            intent.volumes.get_mut(name).unwrap().backup.clone_from(state)
        }
        Wish::Serve(name, wish) => {
            let volume = intent.volumes.get_mut(name).unwrap();
            match wish {
                ServeWish::Line(spec) => volume.service = spec.clone().map(|spec| Service::new(*spec).into()),
                ServeWish::Chap(chap) => volume.chap.clone_from(chap),
                ServeWish::Auto | ServeWish::Stop => volume.service_stopped = *wish == ServeWish::Stop,
                ServeWish::Move(on) => {
                    let run = Some(service::Run {
                        on: on.clone(),
                        number: 1,
                        ordered: true,
                        alone: false,
                        started: false,
                    });
                    volume.service =
                        Some(Service { run, ..Service::new(Spec::parse("mount=/srv/db").unwrap()) }.into());
                }
            }
        }
        Wish::SetRole(name, on, primary) => {
            let volume = intent.volumes.get_mut(name).unwrap();
            if *primary {
                volume.primary = Some(on.clone());
            } else if volume.primary.as_ref() == Some(on) {
                volume.primary = None;
            }
        }
        Wish::Check(name, what) => {
            let id = &intent.volumes[name].id;
            if let Some(a) = intent.assignments.get_mut(id) {
                let check = Check::new(what.clone(), 1, 0);
                a.check = Some(check).filter(|check| check.what != Checking::None);
            }
        }
        Wish::SetPoolClaim(name, claim) => {
            intent.pools.get_mut(name).unwrap().claim = Policy::parse(claim).unwrap();
        }
        Wish::SetDiskPool(on, name, pool) => intent.apply(&[handed_over(view, on, name, pool.clone())]),
        Wish::WipeDisk(on, name, pool, _) | Wish::AdoptGroup(on, name, pool, _) => {
            intent.apply(&[handed_over(view, on, name, Some(pool.clone()))]);
        }
        Wish::ChangeGroup(name, change) => change.apply(intent.groups.get_mut(name).unwrap()),
        Wish::SetLabels(name, labels) => intent.members.get_mut(name).unwrap().labels = labels.clone(),
        Wish::SetPreferredLeader(name) => intent.cluster.as_mut().unwrap().preferred.clone_from(name),
        Wish::TakeOver(name) => intent.cluster.as_mut().unwrap().leader.clone_from(name),
        Wish::SetClusterName(name) => intent.cluster.as_mut().unwrap().name.clone_from(name),
        Wish::SetHealAfter(after_s) => intent.cluster.as_mut().unwrap().heal_after_s = *after_s,
        Wish::SetFencing(by) => intent.cluster.as_mut().unwrap().fencing = *by,
        Wish::SetTrashKeep(keep_s) => intent.cluster.as_mut().unwrap().trash_keep_s = *keep_s,
        Wish::DrainWithOneCopy(name) => {
            intent.members.get_mut(name).unwrap().duty = holdfast_model::intent::Duty::Drain
        }
        Wish::Snap(SnapWish::SetAllFollow(all)) => {
            intent.cluster.as_mut().unwrap().all_snapshots_follow = *all
        }
        Wish::SetDuty(name, duty) => intent.members.get_mut(name).unwrap().duty = *duty,
        Wish::SetAddresses(all) => intent.members = moved(&intent.members, all).into_owned(),
        Wish::SetNextAddress(name, address) => {
            intent.members.get_mut(name).unwrap().next_address = Some(*address)
        }
        Wish::SetAddress(name, address) => intent.members.get_mut(name).unwrap().address = *address,
        Wish::SetSecondAddress(name, address) => intent.members.get_mut(name).unwrap().second = *address,
        Wish::SetToken(Some(secret)) => intent.cluster.as_mut().unwrap().join_secret.clone_from(secret),
        Wish::SetKey(name, key) => {
            let member = intent.members.get_mut(name).unwrap();
            member.new_key = key.is_none();
            member.public_key = key.clone().unwrap_or(member.public_key.clone());
        }
        Wish::SetPoolWipe(name, wipe) => intent.pools.get_mut(name).unwrap().wipe = *wipe,
        Wish::SetPoolWarn(name, percent) => intent.pools.get_mut(name).unwrap().warn_percent = *percent,
        Wish::SetOperators(Some(name), who) => intent.groups.get_mut(name).unwrap().operators.clone_from(who),
        Wish::SetOperators(None, who) => intent.cluster.as_mut().unwrap().operators.clone_from(who),
        Wish::Snap(SnapWish::SetKind(name, kind)) => intent.pools.get_mut(name).unwrap().kind = *kind,
        Wish::Snap(SnapWish::SetOvercommit(name, percent)) => {
            let pool = intent.pools.get_mut(name).unwrap();
            (pool.kind, pool.overcommit_percent) = (PoolKind::Thin, Some(*percent));
        }
        Wish::Snap(SnapWish::SetPause(pause_s)) => {
            intent.cluster.as_mut().unwrap().snapshot_pause_s = Some(*pause_s)
        }
        Wish::SetProperties(owner, changes) => {
            let now = match owner {
                Owner::Volume(name) => &mut intent.volumes.get_mut(name).unwrap().properties,
                Owner::Group(name) => &mut intent.groups.get_mut(name).unwrap().properties,
                Owner::Member(name) => &mut intent.members.get_mut(name).unwrap().properties,
                Owner::Cluster => &mut intent.cluster.as_mut().unwrap().properties,
                Owner::Credentials => &mut intent.cluster.as_mut().unwrap().credentials,
            };
            *now = now.with(changes);
        }
        Wish::SetToken(None)
        | Wish::ContinueWithout(_)
        | Wish::Use(..)
        | Wish::Snap(SnapWish::SetFrom(..) | SnapWish::Clone(..) | SnapWish::Make(..)) => {}
        other => panic!("no write asks for {other:?}"),
    }
    intent
}

/// With the same facts, another intent.
fn wanting(view: &View, intent: Intent) -> View {
    View { intent: intent.into(), ..view.clone() }
}

/// The file reads what was asked, and that may be written again and changes nothing.
fn reads_back(view: &View, path: &str, wish: &Wish) {
    let after = wanting(view, granted(view, wish));
    let text = tree::read(&after, path).unwrap();
    let again = tree::write(&after, path, &text, 0);
    let again = again.unwrap_or_else(|why| panic!("{path} reads {text:?}, which it refuses: {why}"));
    assert_eq!(granted(&after, &again), *after.intent, "{path}: {text:?} is {again:?}, not {wish:?}");
    let is_order = matches!(
        wish,
        Wish::Snap(SnapWish::SetFrom(..) | SnapWish::Clone(..) | SnapWish::Make(..))
            | Wish::WipeDisk(..)
            | Wish::AdoptGroup(..)
            | Wish::Use(..)
            | Wish::SetToken(None)
            | Wish::ContinueWithout(_)
            | Wish::Check(..)
            | Wish::DrainWithOneCopy(_)
    ) || path.ends_with("/move-to");
    // These read all, and a write names only a part.
    if !path.ends_with("/spec")
        && path != "addresses"
        && !matches!(wish, Wish::SetProperties(..))
        && !is_order
    {
        assert_eq!(&again, wish, "{path} reads {text:?}");
    }
}

/// What the leader makes of it: a refusal in a sentence, or what is wanted then.
fn ask(view: &View, request: &Request) -> Option<Intent> {
    let me = world::on("box1");
    let world = World { intent: &view.intent, reports: &view.reports, alive: &view.alive };
    match admit(&world, &me, request) {
        Err(refusal) => {
            check_refusal(&refusal);
            None
        }
        Ok(txn) => {
            let mut intent = Intent::clone(&view.intent);
            intent.apply(&txn);
            Some(intent)
        }
    }
}

/// Everyone may read the errors.
fn tells_of_a_token(path: &str, bytes: &[u8], refusal: &Refusal) -> bool {
    let mut digits = bytes.windows(12).filter(|part| part.iter().all(u8::is_ascii_hexdigit));
    path == "token" && digits.any(|part| refusal.text.contains(std::str::from_utf8(part).unwrap()))
}

#[test]
fn a_value_is_refused_in_a_sentence_or_reads_back_and_changes_nothing_when_written_again() {
    let views = [world::world(), world::world_84()];
    let paths = views.each_ref().map(walk);
    let (mut taken, mut granted) = (0, 0);
    let mut all = 0;
    runs(24_000, |run| {
        let which = run.random.below(2);
        let (view, paths) = (&views[which], &paths[which]);
        let writable: Vec<_> =
            paths.iter().filter(|(_, kind)| matches!(kind, Kind::Wish | Kind::Secret)).collect();
        let any = run.random.pick(paths);
        let (path, kind) = if run.random.one_in(20) { any } else { run.random.pick(&writable) };
        let value = value(run, view, path);
        run.note(path);
        run.note(&value);
        all += 1;
        match tree::write(view, path, &value, 0) {
            Ok(wish) => {
                assert!(matches!(kind, Kind::Wish | Kind::Secret), "{path} is {kind:?}");
                taken += 1;
                let request = Request { at_s: 0, seed: "5".repeat(64), wish };
                if matches!(&request.wish, Wish::SetProperties(_, it) if it.unfit_key().is_some()) {
                    assert_eq!(ask(view, &request), None, "a pair that no write could restore is refused");
                } else {
                    reads_back(view, path, &request.wish);
                }
                if let Some(intent) = ask(view, &request) {
                    let after = wanting(view, intent);
                    assert_eq!(ask(&after, &request).as_ref(), Some(&*after.intent), "the second time");
                    granted += 1;
                }
            }
            Err(refusal) => {
                check_refusal(&refusal);
                assert!(!tells_of_a_token(path, &value, &refusal), "it tells of the token: {refusal}");
            }
        }
        let refused = tree::write(view, path, &value, 1 + run.random.number() / 2);
        let refusal = refused.expect_err("only what is written at the beginning is a value");
        check_refusal(&refusal);
        assert!(!tells_of_a_token(path, &value, &refusal), "it tells of the token: {refusal}");
    });
    assert!(
        all < 1_000 || (taken > all / 10 && granted > all / 50),
        "{all} values, {taken} taken, {granted} granted"
    );
}

#[test]
fn what_a_box_asks_of_the_leader_is_refused_in_a_sentence_or_changes_nothing_the_second_time() {
    let views = [world::world(), world::world_84()];
    runs(3_000, |run| {
        let which = run.random.below(2);
        let request = make::request(&mut run.random);
        run.note(serde_json::to_vec(&request).unwrap());
        let Some(intent) = ask(&views[which], &request) else { return };
        let after = wanting(&views[which], intent);
        super::paths::check_all(&after);
        let again = ask(&after, &request);
        // The others of these are refused: the name is taken, or there is no such thing any more.
        assert!(
            again.is_some() || !matches!(request.wish, Wish::MakeVolume(_)),
            "a request that is granted once"
        );
        assert!(again.is_none_or(|intent| intent == *after.intent));
    });
}

/// Found by the test above: such a name was two lines in the file `name`.
#[test]
fn a_box_cannot_ask_for_a_cluster_name_that_nobody_could_write() {
    let view = world::world();
    for name in ["two\nlines", "", "a b", "../x"] {
        let request = Request { at_s: 0, seed: "5".repeat(64), wish: Wish::SetClusterName(name.to_owned()) };
        assert_eq!(ask(&view, &request), None, "{name:?}");
    }
}

/// Found by the test above: what was too long, cut in lines or written at the end was quoted.
#[test]
fn a_refused_token_is_not_quoted() {
    let secret = "5".repeat(64);
    for value in
        [format!("{secret}\nx"), format!("{secret}\u{e4}"), secret.repeat(65), format!("hf1.{secret}")]
    {
        for offset in [0, 7] {
            let refusal = tree::write(&world::world(), "token", value.as_bytes(), offset).unwrap_err();
            assert!(!refusal.text.contains("5555"), "{refusal}");
            check_refusal(&refusal);
        }
    }
}
