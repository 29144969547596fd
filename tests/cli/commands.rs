//! The command line, as a person uses it.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    path::Path,
    process::{Command, Stdio},
};

use holdfast_core::leader::assign::found_meta;
use holdfast_daemon::own_store::{self, Identity, Local};
use holdfast_edge::{peer, store::db::Store};
use holdfast_model::{
    intent::{Cluster, Intent, Member, Record},
    values::{
        names::{BoxName, PoolName},
        token::Token,
    },
};
use holdfast_testkit::poll::until;
use holdfast_tree::inventory::{Progress, VolumeState};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

#[test]
fn what_could_not_be_said_is_an_error_but_a_closed_pipe_is_none() {
    let holdfast = || Command::new(env!("CARGO_BIN_EXE_holdfast"));
    let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    let output = holdfast().arg("--help").stdout(full).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.starts_with("holdfast: standard output: No space left on device"), "{said}");

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = holdfast().arg("--help").stdout(writer).output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
}

#[test]
fn help_man_pages_and_completion_have_the_public_commands() {
    let (binary, share) = (Path::new(env!("CARGO_BIN_EXE_holdfast")), tree(""));
    let path = format!("{}:/usr/bin:/bin", binary.parent().unwrap().display());
    let bash = |script: &str| {
        let output = Command::new("bash")
            .args(["-c", script])
            .env("PATH", &path)
            .current_dir(&share)
            .output()
            .unwrap();
        assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
        String::from_utf8(output.stdout).unwrap()
    };
    let complete = |line: &str| {
        let ask = "COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _clap_complete_holdfast holdfast \"${COMP_WORDS[-1]}\"; echo \"${COMPREPLY[@]}\"";
        bash(&format!(". bash-completion/completions/holdfast; COMP_WORDS=(holdfast {line}); {ask}"))
    };
    let help = bash("holdfast manuals . && holdfast");
    assert!(help.lines().count() <= 44 && help.lines().all(|line| line.len() <= 80), "{help}");
    let commands = complete("''");
    assert!(
        commands.contains("takeover") && !commands.contains("fence-peer") && !help.contains("fence-peer")
    );
    for command in commands.split_whitespace().filter(|word| !word.starts_with('-') && *word != "help") {
        assert!(bash(&format!("holdfast help {command}")).contains("Examples:"));
        let page = bash(&format!("cat man/man8/holdfast-{command}.8")).replace("\\-", "-");
        assert!(page.contains(&format!("holdfast {command}")));
    }
    assert_eq!([complete("wa"), complete("wait --sy")], ["wait\n", "--synced\n"]);
    assert_eq!(bash("grep -rl HOLDFAST_COMPLETE zsh fish | wc -l"), "2\n");
}

/// Its exit code and its one sentence.
fn leave(state_dir: &Path, more: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    let output = command.arg("leave").arg("--state-dir").arg(state_dir).args(more).output().unwrap();
    assert_eq!(output.stdout, b"");
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(said.lines().count(), 1, "{said}");
    (output.status.code(), said)
}

/// A box that founded a cluster, and leads it.
fn found_cluster(dir: &Path) {
    let me = BoxName::new("box1").unwrap();
    let identity = Identity::new(me.clone(), &peer::Identity::generate().unwrap());
    let intent = Intent::from_records([
        Record::Cluster(Cluster::new(
            "c".repeat(16),
            "lab".to_owned(),
            "1".repeat(64),
            "2".repeat(64),
            me.clone(),
        )),
        Record::Member(Member::new(
            me.clone(),
            identity.first.public_key.clone(),
            "10.77.0.1".parse().unwrap(),
        )),
        Record::Assignment(found_meta(&me, &PoolName::new("main").unwrap(), "5".repeat(32))),
    ]);
    own_store::create(dir, &Local::new(identity, intent)).unwrap();
}

#[test]
fn who_cannot_leave_is_told_why_and_keeps_everything() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    found_cluster(dir);
    assert_eq!(leave(dir, &["now"]).0, Some(2));
    if !nix::unistd::geteuid().is_root() {
        let (code, said) = leave(dir, &[]);
        assert!(code == Some(1) && said.contains("needs root"), "{said}");
        return;
    }
    let nobody = dir.join("nobody");
    let (code, said) = leave(&nobody, &[]);
    assert!(code == Some(1) && said.contains("belongs to no cluster"), "{said}");
    assert!(!nobody.exists(), "looking made a store");
    // It leads a cluster of one.
    let (code, said) = leave(dir, &[]);
    assert!(code == Some(1) && said.contains("box1 led its cluster most recently"), "{said}");
    // A daemon has its store open.
    let (store, _) = Store::open(&own_store::store_dir(dir)).unwrap();
    let (code, said) = leave(dir, &[]);
    assert!(code == Some(1) && said.contains("runs on this box already"), "{said}");
    store.close().unwrap();
    assert_eq!(own_store::whose(dir).unwrap().unwrap().identity.name.as_str(), "box1");
    // The same where only the folder beside the store is left: it is a member all the same.
    fs::remove_dir_all(own_store::store_dir(dir)).unwrap();
    let (code, said) = leave(dir, &[]);
    assert!(code == Some(1) && said.contains("box1 led its cluster most recently"), "{said}");
    assert!(!own_store::store_dir(dir).exists(), "looking made a store");
    own_store::forget(dir).unwrap();
    let (_, said) = leave(dir, &[]);
    assert!(said.contains("belongs to no cluster"), "{said}");
}

#[test]
fn a_box_without_a_host_name_is_told_how_to_give_it_one() {
    if !nix::unistd::geteuid().is_root() {
        drop(
            std::io::stderr().write_all(b"SKIPPED cli: only root can have another host name for a moment\n"),
        );
        return;
    }
    let token = Token {
        cluster: "c".repeat(16),
        server: "box1".to_owned(),
        addresses: vec!["127.0.0.1:9".parse().unwrap()],
        server_key: [1; 32],
        secret: [2; 32],
    };
    let (dir, token) = (tempfile::tempdir().unwrap(), token.to_text().unwrap());
    let named = |name: &str, args: &[&str]| {
        let mut command = Command::new("unshare");
        let script = "echo \"$0\" >/proc/sys/kernel/hostname && exec \"$@\"";
        command.args(["--uts", "sh", "-c", script, name, env!("CARGO_BIN_EXE_holdfast")]).args(args);
        let output = command.arg("--state-dir").arg(dir.path()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    for name in ["localhost", "localhost.localdomain", "(none)"] {
        for args in [&["init"][..], &["join", &token]] {
            let (code, said) = named(name, args);
            assert_eq!((code, said.lines().count()), (Some(1), 1), "{said}");
            assert!(said.starts_with("holdfast: this box cannot be named after its host name: "), "{said}");
            assert!(said.ends_with("hostnamectl set-hostname NAME\n"), "{said}");
        }
    }
    assert!(!named("box1", &["init"]).1.contains("host name"));
}

#[test]
fn a_token_can_be_given_where_other_users_do_not_see_it() {
    if !nix::unistd::geteuid().is_root() {
        drop(std::io::stderr().write_all(b"SKIPPED cli: only root joins\n"));
        return;
    }
    let mut join = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    join.args(["join", "-", "--state-dir", "/nowhere"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut join = join.spawn().unwrap();
    join.stdin.take().unwrap().write_all(b"hf2.00\n").unwrap();
    let said = String::from_utf8(join.wait_with_output().unwrap().stderr).unwrap();
    assert!(said.contains("the token is of another version (hf2)"), "{said}");
}

const DB_STATE: &str = "debug/volumes/db/state.json";

/// A tree of plain files, as far as `holdfast takeover` looks.
fn tree(risks: &str) -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    fs::create_dir_all(dir.join("debug")).unwrap();
    fs::write(dir.join("debug/takeover"), risks).unwrap();
    fs::write(dir.join("takeover"), "box1\n").unwrap();
    temp
}

/// Gives that tree a volume db, which is ready and cannot be opened here, unless `change` says otherwise.
fn show_db(dir: &Path, change: impl FnOnce(&mut Progress)) {
    let ready = serde_json::json!({
        "name": "db", "state": "ready", "detail": "ready", "pending": [], "error": "", "users": [],
        "two_primaries": false, "may_move": false, "promotes_by_opening": true, "opens_here": false,
        "checked_here": false,
        "unverified": false,
    });
    let mut db = serde_json::from_value(ready).unwrap();
    change(&mut db);

    fs::create_dir_all(dir.join("volumes/db")).unwrap();
    fs::create_dir_all(dir.join("debug/volumes/db")).unwrap();
    // One write of a fixed length, so that no reader sees a part of it.
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(dir.join(DB_STATE));
    file.unwrap().write_all(format!("{:4000}", serde_json::to_string(&db).unwrap()).as_bytes()).unwrap();
}

#[test]
fn takeover_says_what_it_risks_and_without_a_terminal_wants_the_name() {
    let takeover = |dir: &Path, more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        let output = command.arg("takeover").arg("--mount").arg(dir).args(more).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    };
    let asked = |dir: &Path| fs::read_to_string(dir.join("takeover")).unwrap();
    let risky = tree("box2 can lead, instead of box1\nrisk: some\n");
    let (code, said, why) = takeover(risky.path(), &[]);
    assert_eq!((code, asked(risky.path()).as_str()), (1, "box1\n"), "{said}{why}");
    assert!(said.contains("risk: some") && why.contains("--yes=box2"), "{said}{why}");
    assert_eq!(takeover(risky.path(), &["--yes=box1"]).0, 2, "not this box's name");
    assert_eq!(takeover(risky.path(), &["--yes"]).0, 2, "the name is to be spelled out");
    assert_eq!(asked(risky.path()), "box1\n");
    let (code, said, why) = takeover(risky.path(), &["--yes=box2"]);
    assert_eq!((code, asked(risky.path()).as_str()), (0, "box2\n"), "{said}{why}");

    let refused = tree("no: box1 leads and is there\n");
    let (code, _, why) = takeover(refused.path(), &["--yes=box2"]);
    assert_eq!((code, why.as_str()), (1, "holdfast: box1 leads and is there\n"));
    assert_eq!(asked(refused.path()), "box1\n");
}

#[test]
fn wait_here_ends_when_all_is_there_and_says_what_is_not_after_its_time() {
    let temp = tree("");
    let dir = temp.path();
    let wait = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        let output =
            command.args(["wait", "--here", "--timeout", "1", "--mount"]).arg(dir).args(more).output();
        let output = output.unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(wait(&[]).0, 1, "there is no daemon");
    fs::write(dir.join("debug/down"), "").unwrap();
    assert_eq!(wait(&[]), (0, String::new()));
    fs::write(dir.join("debug/down"), "db: not in the kernel\nweb: Attaching\n").unwrap();
    let (code, why) = wait(&[]);
    assert!(code == 1 && why.contains("db: not in the kernel; web: Attaching"), "{why}");
    let (code, why) = wait(&["db"]);
    assert!(code == 1 && why.contains("cannot be read"), "{why}");
    show_db(dir, |_| {});
    let (code, why) = wait(&["db"]);
    assert!(code == 1 && why.contains("db cannot be opened on this box"), "{why}");
    show_db(dir, |db| db.opens_here = true);
    assert_eq!(wait(&["db"]), (0, String::new()));
    assert!(wait(&["none"]).1.contains("there is no volume"));
    assert_eq!(wait(&["db", "--synced"]).0, 2);
}

#[test]
fn wait_plus_check_outlasts_its_timeout_only_during_a_check() {
    let temp = tree("");
    let dir = temp.path();
    show_db(dir, |db| (db.state, db.checked_here) = (VolumeState::Stopped, true));
    let wait = |options: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["wait", "db", "--here", "--mount"]).arg(dir).args(options).spawn().unwrap()
    };

    let mut patient = wait(&["--timeout", "1", "--plus-check"]);
    assert_eq!(wait(&["--timeout", "3"]).wait().unwrap().code(), Some(1));
    assert_eq!(patient.try_wait().unwrap(), None);
    show_db(dir, |db| db.opens_here = true);
    assert!(patient.wait().unwrap().success());

    show_db(dir, |_| {});
    assert_eq!(wait(&["--timeout", "1", "--plus-check"]).wait().unwrap().code(), Some(1));
}

#[test]
fn wait_boot_needs_a_leader_and_the_volumes() {
    let temp = tree("");
    for (leader, awaited, code, why) in
        [("-", "-", 1, "no leader"), ("box1", "db", 1, "cannot use db"), ("box1", "-", 0, "")]
    {
        fs::write(temp.path().join("leader"), leader).unwrap();
        fs::write(temp.path().join("debug/awaited"), awaited).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        let output =
            command.args(["wait", "--boot", "--timeout", "1", "--mount"]).arg(temp.path()).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(why), "{said}");
    }
}

#[test]
fn wait_goes_on_when_a_box_failed_once_since_it_tries_again() {
    let temp = tree("");
    let dir = temp.path();
    let detail = "failed: box2: adjust db: no answer within 5 seconds".to_owned();
    show_db(dir, |db| (db.state, db.detail) = (VolumeState::Failed, detail));
    let wait = |timeout: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["wait", "--timeout", timeout, "--mount"]).arg(dir).arg("db");
        command.stderr(Stdio::piped()).spawn().unwrap()
    };
    let output = wait("1").wait_with_output().unwrap();
    let why = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && why.contains("db is still failed: box2: adjust db"), "{why}");
    let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC).unwrap();
    // The opens keep the kernel from merging the first three reads into one event.
    inotify.add_watch(&dir.join(DB_STATE), AddWatchFlags::IN_ACCESS | AddWatchFlags::IN_OPEN).unwrap();
    let (mut waits, mut reads) = (wait("60"), 0);
    until("it finds the volume, sees the failure and reads again", || {
        assert!(waits.try_wait().unwrap().is_none(), "it waits");
        let events = inotify.read_events().unwrap_or_default();
        reads += events.iter().filter(|event| event.mask == AddWatchFlags::IN_ACCESS).count();
        reads >= 4
    });
    show_db(dir, |_| {});
    assert!(waits.wait().unwrap().success());
}
