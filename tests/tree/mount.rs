//! The tree over a real mount, used as an operator's shell uses it. Needs root and /dev/fuse, else prints
//! SKIPPED.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Read, Seek},
    os::{fd::AsFd, unix::fs::FileExt},
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_core::world::view::View;
use holdfast_model::{
    values::{names::VolumeName, size::Size},
    wish::Wish,
};
use holdfast_testkit::poll::until;
use holdfast_tree::{self as tree};
use nix::poll::{PollFd, PollFlags, poll};

use crate::support::{
    mounted_tree::{Site, place, skipped},
    sample_cluster as world,
};

fn site(test: &str) -> Option<Site> {
    (!skipped(test)).then(|| Site::new(world::world()))
}

fn name(name: &str) -> VolumeName {
    VolumeName::new(name).unwrap()
}

fn is_size(wish: &Wish, volume: &str, size: u64) -> bool {
    matches!(wish, Wish::ChangeVolume(n, c) if *n == name(volume) && c.size == Some(Size(size)))
}

#[test]
fn a_volume_is_made_sized_read_and_removed_from_either_shell() {
    let Some(site) = site("a_volume_is_made") else { return };
    for shell in ["bash", "dash"] {
        let (code, out, err) = site.run(
            shell,
            "mkdir volumes/new && echo 20G > volumes/new/size && cat volumes/new/size && ls volumes && rmdir volumes/new && ls volumes",
        );
        assert_eq!((code, err.as_str()), (0, ""), "{shell}");
        assert_eq!(out, "20G\ndb\nfresh\nnew\nplaced\nweb\ndb\nfresh\nplaced\nweb\n", "{shell}");
        let wishes = site.wishes();
        assert_eq!(wishes.len(), 3, "{wishes:?}");
        assert_eq!(wishes[0], Wish::MakeVolume(name("new")));
        assert!(is_size(&wishes[1], "new", 20 << 30), "{wishes:?}");
        assert_eq!(wishes[2], Wish::RemoveVolume(name("new")));
        site.asked.lock().unwrap().clear();
    }
}

#[test]
fn modes_owners_and_links_are_the_tables() {
    let Some(site) = site("modes") else { return };
    let out = site
        .good("stat -c '%A %u %g %h %s %n' . volumes/db volumes/db/size volumes/db/state volumes/db/device");
    assert_eq!(
        out,
        "dr-xr-xr-x 0 0 1 0 .\ndr-xr-xr-x 0 0 1 0 volumes/db\n-rw-r--r-- 0 0 1 4 volumes/db/size\n\
         -r--r--r-- 0 0 1 6 volumes/db/state\nlrwxrwxrwx 0 0 1 13 volumes/db/device\n"
    );
    assert_eq!(
        site.good("readlink volumes/db/device nodes/box1/volumes/db"),
        "/dev/drbd1000\n../../../volumes/db\n"
    );
    assert_eq!(site.good("cat nodes/box1/volumes/db/size"), "20G\n");
    assert!(site.bad("readlink -e volumes/fresh/device; cat volumes/fresh/device").contains("No such file"));
    assert_eq!(
        site.good("stat -c %i volumes/db/size; stat -c %i volumes/db/size; ls -i volumes/db | grep ' size'")
            .lines()
            .count(),
        3
    );
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let line = mounts.lines().find(|line| line.contains(site.at.to_str().unwrap())).unwrap();
    assert!(line.contains("fuse.holdfast") && line.contains("allow_other"), "{line}");
    let (code, out, _) = site.run("bash", "setpriv --reuid 65534 --clear-groups cat volumes/db/size; setpriv --reuid 65534 --clear-groups bash -c 'echo 1G > volumes/db/size'");
    assert_eq!((code, out.as_str()), (1, "20G\n"));
    assert_eq!(site.wishes(), []);
}

#[test]
fn df_shows_the_room_of_all_pools() {
    let Some(site) = site("df") else { return };
    let (size, free) = tree::room(&world::world());
    assert_eq!(
        site.good("df -B1 --output=size,avail . | tail -n 1 | xargs"),
        format!("{} {}\n", size.bytes(), free.bytes())
    );
    assert_eq!(site.good("cat pools/main/size pools/main/free"), format!("{size}\n{free}\n"));
}

#[test]
fn what_is_read_is_written_back_by_a_shell() {
    let Some(site) = site("what_is_read") else { return };
    let before = site.good("grep -r . volumes/*/spec volumes/*/size volumes/*/place");
    site.good("for f in volumes/*/{spec,size,place,replicas,pool,group} name; do v=$(cat $f); echo \"$v\" > $f || exit 1; done");
    assert_eq!(site.good("grep -r . volumes/*/spec volumes/*/size volumes/*/place"), before);
    assert_eq!(site.wishes().len(), 25);
    site.good("cp volumes/db/spec /tmp/holdfast-spec.$$ && cp /tmp/holdfast-spec.$$ volumes/db/spec && rm /tmp/holdfast-spec.$$");
    site.good("echo 40G | tee volumes/db/size > /dev/null");
    assert!(is_size(site.wishes().last().unwrap(), "db", 40 << 30));
}

#[test]
fn refusals_reach_the_shell_and_their_sentence_is_there_at_once() {
    let Some(site) = site("refusals") else { return };
    let cases = [
        ("echo 1X > volumes/db/size", "Invalid argument", "\"1X\" is not a size"),
        ("printf '1G\\n2G\\n' > volumes/db/size", "", "more than one line"),
        ("echo 1G >> volumes/db/size", "Invalid argument", "line, with > instead of >>"),
        (
            "printf '' | dd of=volumes/db/size bs=1 status=none; head -c 5000 /dev/zero | dd of=volumes/db/size bs=8192 iflag=fullblock status=none",
            "Invalid argument",
            "5000 bytes",
        ),
        ("echo x > volumes/db/state", "Operation not permitted", "is a read-only file"),
        ("echo primary > volumes/db/on/box1/role", "Operation not supported", "promotes by opening"),
        ("mv volumes/db groups/main", "Operation not permitted", "within volumes/"),
        ("mv volumes/db/on/box1 volumes/db/on/box2", "resource busy", "already has a copy"),
        ("echo disk > volumes/db/on/box1/kind", "Invalid argument", "is not a kind"),
        ("touch volumes/db/new", "Operation not permitted", "cannot be made"),
        ("ln volumes/db/size volumes/db/new", "Operation not permitted", "cannot be made"),
        ("ln -s size volumes/db/new", "Operation not permitted", "cannot be made"),
        ("mkfifo volumes/db/new", "Operation not permitted", "cannot be made"),
        ("sed -i s/20G/30G/ volumes/db/size", "Operation not permitted", "cannot be made"),
    ];
    for (script, message, sentence) in cases {
        let err = site.bad(script);
        assert!(err.contains(message), "{script}: {err}");
        let error = site.good("cat volumes/db/error");
        assert!(error.contains(sentence), "{script}: {error}");
        assert!(site.good("tail -1 errors").contains(sentence), "{script}");
    }
    assert!(site.bad("mkdir 'volumes/a b'").contains("Invalid argument"));
    assert!(
        site.good("tail -1 errors").contains(" volumes: \"a b\" is not a volume name"),
        "{}",
        site.good("tail -1 errors")
    );
    assert_eq!(site.wishes(), []);
}

#[test]
fn a_program_that_keeps_a_file_open_writes_one_value_after_another() {
    let Some(site) = site("keeps_open") else { return };
    let path = site.at.join("volumes/db/size");
    let size = || fs::read_to_string(&path).unwrap();
    let mut file = File::options().read(true).write(true).open(&path).unwrap();

    file.write_all_at(b"21G\n", 0).unwrap();
    file.write_all_at(b"22G\n", 0).unwrap();
    assert_eq!(text(&mut file), "22G\n");
    file.write_all_at(b"23G\n", 0).unwrap();
    until("a pause ends the value", || size() == "23G\n");

    file.write_all_at(b"24X\n", 0).unwrap_err();
    file.sync_all().unwrap();
    file.write_all_at(b"24X", 0).unwrap_err();
    file.write_all_at(b"24G", 0).unwrap();
    assert_eq!(size(), "24G\n");
    assert_eq!(site.wishes().len(), 4);
}

#[test]
fn a_writers_next_request_ends_its_value() {
    let Some(site) = site("next_request") else { return };
    let open = |name: &str| File::options().write(true).open(site.at.join(name)).unwrap();
    let files = ["volumes/db/size", "volumes/web/size"].map(open);
    files.iter().for_each(|file| file.write_all_at(b"30G\n", 0).unwrap());
    assert_eq!(fs::read_to_string(site.at.join("volumes/db/size")).unwrap(), "30G\n");
}

#[test]
fn a_writer_that_is_killed_has_ended_its_value() {
    let Some(site) = site("killed_writer") else { return };
    site.run("bash", "({ echo 30G; kill -9 $BASHPID; } >volumes/db/size)");
    assert_eq!(site.good("cat volumes/db/size"), "30G\n");
}

#[test]
fn mv_never_begins_to_copy_and_rm_removes_nothing() {
    let Some(site) = site("mv_never") else { return };
    let all = site.good("find . | sort");
    for script in [
        "mv volumes/db volumes/web",
        "mv volumes/db groups/",
        "mv volumes/db/size volumes/web/size",
        "mv /etc/hostname volumes/",
        "mv pools/main groups/x",
        "rm -rf volumes/fresh",
        "rm -rf volumes",
        "rm -rf pools groups nodes",
        "rm volumes/db/device",
        "rmdir volumes/db/on",
        "chmod 777 volumes/db",
        "chown 1 volumes/db/size",
    ] {
        site.bad(script);
    }
    // To another file system mv copies by itself; what it then removes here stays.
    site.bad("d=$(mktemp -d); mv volumes/db $d/; code=$?; rm -r $d; exit $code");
    assert!(site.good("find . | sort") == all, "something came or went");
    assert_eq!(site.wishes(), []);
}

#[test]
fn find_tar_grep_and_cp_read_the_whole_tree() {
    let Some(site) = site("find_tar") else { return };
    assert!(site.good("find . -type f | wc -l").trim().parse::<u32>().unwrap() > 120);
    assert_eq!(site.good("grep -rl 20G volumes/*/size"), "volumes/db/size\n");
    assert!(site.good("grep -r ready .").contains("volumes/db/state:ready"));
    // Two files have size 0, as in /proc: they change all the time, so with real sizes tar would fail.
    let out = site.good(
        "d=$(mktemp -d); tar cf $d/all.tar . && mkdir $d/tar $d/cp && tar xf $d/all.tar -C $d/tar && cp -r . $d/cp && \
         diff -r --no-dereference -x metrics -x status.json $d/tar . && diff -r --no-dereference $d/cp . && cat $d/tar/volumes/db/state; rm -r $d",
    );
    assert_eq!(out, "ready\n");
    site.good("ls -laR . > /dev/null; du -s . > /dev/null; df . > /dev/null; stat -f . > /dev/null; wc -c README > /dev/null");
    site.good("test $(stat -c %s README) = $(cat README | wc -c)");
    assert_eq!(site.good("dd if=volumes/db/state bs=1 status=none; head -c 2 volumes/db/state"), "ready\nre");
    site.good("touch volumes/db/size; truncate -s 0 volumes/db/size; sync volumes/db/size");
    assert_eq!(site.good("cat volumes/db/size"), "20G\n");
    assert_eq!(site.wishes(), []);
}

/// What poll(2) says within that many milliseconds; no bits if nothing.
fn polled(file: &File, timeout_ms: u16) -> PollFlags {
    let mut fds = [PollFd::new(file.as_fd(), PollFlags::POLLIN | PollFlags::POLLPRI)];
    poll(&mut fds, timeout_ms).unwrap();
    fds[0].revents().unwrap()
}

fn text(file: &mut File) -> String {
    let mut text = String::new();
    file.rewind().unwrap();
    file.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn poll_on_state_wakes_when_its_text_changes_and_only_then() {
    let Some(site) = site("poll") else { return };
    let mut file = File::open(site.at.join("volumes/placed/state")).unwrap();
    assert!(polled(&file, 10_000).contains(PollFlags::POLLIN), "nothing was read yet");
    assert_eq!(text(&mut file), "syncing 43%\n");
    assert!(polled(&file, 100).is_empty());
    // Something else changes.
    site.change(|view| view.notes.push("a note".to_owned()));
    assert!(polled(&file, 200).is_empty());
    let begin = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            sleep(Duration::from_millis(200));
            site.change(|view| world::syncing(view, "placed", "box2", "box3", Some(5000)));
        });
        let events = polled(&file, 20_000);
        assert!(events.contains(PollFlags::POLLIN | PollFlags::POLLPRI), "{events:?}");
    });
    assert!(begin.elapsed() >= Duration::from_millis(150));
    assert_eq!(text(&mut file), "syncing 50%\n");
    assert!(polled(&file, 100).is_empty());
    // The volume goes.
    site.change(|view| world::change_intent(view, |intent| intent.volumes.remove("placed")));
    let events = polled(&file, 20_000);
    assert!(events.contains(PollFlags::POLLHUP), "{events:?}");
}

#[test]
fn other_users_have_an_end_of_open_files_and_root_has_none() {
    let Some(site) = site("other_users") else { return };
    let hold = "exec 2>&1; ulimit -n 4096; n=0; while { exec {fd}<README; } 2>/dev/null; do n=$((n+1)); done; echo $n; \
                cat README; [ $n = 1024 ] && exec sleep 60";
    let nobody = |script: &str| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", "65534", "--regid", "65534", "--clear-groups", "bash", "-c", script]);
        command.current_dir(&site.at).stdout(Stdio::piped()).spawn().unwrap()
    };
    let mut holder = nobody(hold);
    let mut said = BufReader::new(holder.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(said.next().unwrap(), "1024");
    assert!(said.next().unwrap().contains("Too many open files in system"));
    site.good("cat README volumes/*/size && ls volumes");
    holder.kill().unwrap();
    holder.wait().unwrap();
    let mut later = nobody("until cat README; do sleep 0.1; done >/dev/null 2>&1");
    assert!(later.wait().unwrap().success(), "what was closed does not count");
}

#[test]
fn an_open_file_is_one_snapshot_until_it_is_read_from_the_beginning_again() {
    let Some(site) = site("snapshot") else { return };
    let mut file = File::open(site.at.join("volumes/placed/state")).unwrap();
    let mut begin = [0; 8];
    file.read_exact(&mut begin).unwrap();
    site.change(|view| world::syncing(view, "placed", "box2", "box3", Some(5000)));
    until("the state changes", || {
        fs::read_to_string(site.at.join("volumes/placed/state")).unwrap() == "syncing 50%\n"
    });
    let mut rest = String::new();
    file.read_to_string(&mut rest).unwrap();
    assert_eq!((&begin, rest.as_str()), (b"syncing ", "43%\n"));
    assert_eq!(text(&mut file), "syncing 50%\n");
}

#[test]
fn a_write_that_is_never_answered_holds_nobody_else_up() {
    let Some(site) = site("never_answered") else { return };
    site.change(|view| world::add(view, world::volume("stuck", 55, None)));
    until("the volume appears", || site.at.join("volumes/stuck").exists());
    let mut child = Command::new("bash")
        .args(["-c", "echo 1G > volumes/stuck/size"])
        .current_dir(&site.at)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    until("the request arrives", || !site.wishes().is_empty());
    assert_eq!(
        site.good(
            "cat volumes/stuck/size volumes/db/size; ls volumes | wc -l; mkdir volumes/n; rmdir volumes/n"
        ),
        "none\n20G\n5\n"
    );
    site.good("echo 2 > volumes/db/replicas; find . > /dev/null");
    assert!(child.try_wait().unwrap().is_none());
    // The daemon goes: who waits is told, and does not hang.
    drop(site);
    assert!(!child.wait().unwrap().success());
    let mut err = String::new();
    child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
    assert!(err.contains("Input/output error"), "{err}");
}

#[test]
fn a_busy_tree_is_taken_away_and_a_new_one_mounted_at_the_same_place() {
    let Some(site) = site("busy") else { return };
    let at = site.at.clone();
    let mut child = Command::new("sleep").arg("60").current_dir(at.join("volumes")).spawn().unwrap();
    drop(site);
    assert_eq!(mounts(&at), 0);
    let site = Site::at(&at, world::world_84());
    assert_eq!(site.good("cat volumes/db/on/box2/role"), "primary\n");
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Somebody is in the volume's directory and below it while the volume is removed and made again, here or by
/// another box.
#[test]
fn a_volume_that_comes_back_is_alive_where_somebody_stood_in_the_removed_one() {
    let Some(site) = site("comes_back") else { return };
    let look = "ls -a volumes/new; ls volumes/new/on";
    for by in ["here", "another box"] {
        let all = site.good(&format!("mkdir volumes/new; {look}"));
        let stands =
            |place: &str| Command::new("sleep").arg("60").current_dir(site.at.join(place)).spawn().unwrap();
        let mut children = ["volumes/new", "volumes/new/on"].map(stands);
        if by == "here" {
            site.good("rmdir volumes/new; mkdir volumes/new");
        } else {
            site.change(|view| world::change_intent(view, |intent| intent.volumes.remove("new")));
            until("the volume disappears", || !site.at.join("volumes/new").exists());
            site.change(|view| world::add(view, world::volume("new", 78, None)));
            until("the volume reappears", || site.at.join("volumes/new").exists());
        }
        assert_eq!(site.good(look), all, "{by}");
        assert_eq!(site.good("cat volumes/new/state; echo 1G > volumes/new/size"), "unsized\n", "{by}");
        site.good("rmdir volumes/new");
        for child in &mut children {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

fn mounts(at: &Path) -> usize {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    mounts.lines().filter(|line| line.split(' ').nth(1) == at.to_str()).count()
}

const PLACE: &str = "HOLDFAST_TEST_MOUNT_AT";

/// Not a test: the process that the next one kills.
#[test]
fn child_that_mounts_and_waits() {
    let Ok(at) = std::env::var(PLACE) else { return };
    let _site = Site::at(Path::new(&at), View::default());
    sleep(Duration::from_secs(60));
}

#[test]
fn after_a_killed_daemon_the_tree_is_mounted_again() {
    if skipped("after_a_killed_daemon") {
        return;
    }
    let at = place().join("cluster");
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "tree::mount::child_that_mounts_and_waits"])
        .env(PLACE, &at)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    until("the child mounts", || fs::read_to_string(at.join("name")).ok().as_deref() == Some("-\n"));
    child.kill().unwrap();
    child.wait().unwrap();
    let error = fs::read_to_string(at.join("name")).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(nix::errno::Errno::ENOTCONN as i32));
    let site = Site::at(&at, world::world());
    assert_eq!(mounts(&at), 1);
    assert_eq!(site.good("cat name"), "lab\n");
}

#[test]
fn what_is_no_verb_leaves_one_sentence_in_errors() {
    let Some(site) = site("no_verb") else { return };
    for (script, sentence) in [
        ("rm -r volumes/db", "rmdir volumes/db"),
        ("chmod -R 777 volumes/db", "keeps its mode and owner"),
        ("chown 1 volumes/db/size", "keeps its mode and owner"),
        ("mv pools/main groups/hdd", "within pools/"),
        ("mv nodes/box3 groups/boxc", "within nodes/"),
        ("mv volumes/db volumes/web", "there is a volume of that name"),
        ("mkdir shop", "mkdir volumes/shop"),
    ] {
        let before = site.good("cat errors").lines().count();
        site.bad(script);
        let errors = site.good("cat errors");
        assert_eq!(errors.lines().count(), before + 1, "{script}: {errors}");
        assert!(errors.lines().last().unwrap().contains(sentence), "{script}: {errors}");
    }
    site.good("chmod 644 volumes/db/size");
}

#[test]
fn an_empty_line_in_a_write_of_its_own_is_no_error() {
    let Some(site) = site("empty_line") else { return };
    assert_eq!(site.good("{ echo 1.5T; echo; } > volumes/db/size && cat volumes/db/size"), "1536G\n");
}

/// Debian has the groups staff and users on every system.
#[test]
fn operators_write_what_is_theirs_and_root_stays_root() {
    let Some(site) = site("operators") else { return };
    let by = |group: &str, script: &str| {
        format!("setpriv --reuid 65534 --regid 65534 --groups {group} bash -c '{script}'")
    };
    let denied = |group: &str, script: &str| {
        assert!(site.bad(&by(group, script)).contains("Permission denied"), "{script}")
    };
    let owns = |group: &str| {
        site.good(&format!("until [ $(stat -c %G volumes/db/size) = {group} ]; do sleep 0.05; done"))
    };
    denied("staff", "mkdir volumes/new");
    site.good("echo staff > operators");
    owns("staff");
    site.good(&by(
        "staff",
        "mkdir volumes/new && echo 1G > volumes/new/size && rmdir volumes/new && echo away > nodes/box1/duty",
    ));
    for file in [
        "operators",
        "groups/default/operators",
        "token",
        "takeover",
        "volumes/db/serve",
        "volumes/db/serve-chap",
        "pools/main/claim",
        "nodes/box1/address",
        "nodes/box1/key",
        "nodes/box1/disks/vdd/pool",
    ] {
        denied("staff", &format!("echo none > {file}"));
    }
    denied("staff", "cat token");
    denied("staff", "cat volumes/db/serve-chap");
    denied("staff", "rmdir nodes/box2");
    denied("users", "echo 30G > volumes/db/size");

    site.good("echo users > groups/default/operators");
    owns("users");
    site.good(&by("users", "echo 30G > volumes/db/size"));
    denied("users", "rmdir volumes/db");
    denied("users", "echo 1 > groups/default/replicas");
    // A file that was opened while the volume was theirs.
    denied("users,staff", "exec 3> volumes/db/size; echo other > volumes/db/group; echo 40G >&3");
    assert_eq!(site.good("cat volumes/db/size"), "30G\n");

    site.good("echo no-such-group > operators; until grep -q 'knows no Unix group no-such-group' health; do sleep 0.05; done");
    denied("staff", "mkdir volumes/new");
}
