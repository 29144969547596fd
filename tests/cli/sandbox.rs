//! `holdfast sandbox`, as a person uses it: the built program, real mounts. Where nothing can be mounted it
//! prints SKIPPED.

mod access;
mod backup;
mod balance;
mod import;
mod import_linstor;
mod lab;
mod lines;
mod monitoring;
mod offsite;
mod settings;

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Output, Stdio},
    sync::mpsc::{Receiver, channel},
    thread::{self},
};

use holdfast_testkit::poll::{TIMEOUT, until};

/// Who is nobody in Debian.
const NOBODY: &str = "65534";

/// Said past the capture of the test runner.
fn skip(test: &str, why: &str) {
    drop(writeln!(std::io::stderr(), "SKIPPED sandbox {test}: {why}"));
}

/// Whether nothing can be mounted here, and says so.
fn skipped(test: &str) -> bool {
    let opened = File::options().read(true).write(true).open("/dev/fuse");
    if let Err(error) = &opened {
        skip(test, &format!("/dev/fuse cannot be opened: {error}"));
    }
    opened.is_err()
}

/// An unused path: the sandbox removes only a directory that it has created.
fn place() -> PathBuf {
    tempfile::tempdir().unwrap().path().to_owned()
}

fn mounts_below(dir: &Path) -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    mounts.lines().filter(|line| line.contains(dir.to_str().unwrap())).map(str::to_owned).collect()
}

struct Sandbox {
    dir: PathBuf,
    child: Child,
    /// The lines that it prints.
    out: Receiver<String>,
}

impl Sandbox {
    fn start(options: &[&str], stdin: Stdio) -> Self {
        let dir = place();
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.arg("sandbox").arg(&dir).args(options);
        Self::spawn(dir, command, stdin)
    }

    fn spawn(dir: PathBuf, mut command: Command, stdin: Stdio) -> Self {
        let mut child = command.stdin(stdin).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (printed, out) = channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| printed.send(line)));
        let mut sandbox = Self { dir, child, out };
        sandbox.read_to("commands  ");
        sandbox
    }

    /// What it prints up to and with the next line that begins so.
    fn read_to(&mut self, begins: &str) -> String {
        let mut text = String::new();
        loop {
            let line = self.out.recv_timeout(TIMEOUT);
            let line = line.unwrap_or_else(|why| panic!("no line {begins:?} ({why}) after: {text}")) + "\n";
            text.push_str(&line);
            if line.starts_with(begins) {
                return text;
            }
        }
    }

    fn control(&self, command: &str) {
        let mut control = File::options().write(true).open(self.dir.join("control")).unwrap();
        control.write_all(format!("{command}\n").as_bytes()).unwrap();
    }

    /// A shell in the directory: exit code, output and errors.
    fn shell(&self, script: &str) -> (i32, String, String) {
        let shell = Command::new("bash").args(["-c", script]).current_dir(&self.dir).output();
        let Output { status, stdout, stderr } = shell.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (status.code().unwrap(), text(stdout), text(stderr))
    }

    fn good(&self, script: &str) -> String {
        let (code, out, err) = self.shell(script);
        assert_eq!((code, err.as_str()), (0, ""), "{script}: {out}");
        out
    }

    fn bad(&self, script: &str) -> String {
        let (code, out, err) = self.shell(script);
        assert_ne!(code, 0, "{script}: {out}");
        err
    }

    fn reads(&self, file: &str) -> String {
        fs::read_to_string(self.dir.join(file)).unwrap_or_default()
    }

    fn holdfast(&self, args: &str) -> String {
        self.good(&format!("{} {args}", env!("CARGO_BIN_EXE_holdfast")))
    }

    /// Until it has ended; nothing of it is left.
    fn ends(mut self) {
        let mut status: Option<ExitStatus> = None;
        until("it ends", || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        });
        assert!(status.unwrap().success(), "{status:?}");
        assert_eq!(mounts_below(&self.dir), Vec::<String>::new());
        assert!(!self.dir.exists());
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // Only where a test failed; SIGTERM, so that it unmounts.
        if self.child.try_wait().is_ok_and(|ended| ended.is_none()) {
            let id = self.child.id().to_string();
            drop(Command::new("kill").arg(id).status());
            drop(self.child.wait());
        }
    }
}

#[test]
fn a_volume_is_made_waited_for_and_seen_on_every_box() {
    if skipped("a_volume_is_made") {
        return;
    }
    let sandbox = Sandbox::start(&[], Stdio::null());
    sandbox.good("mkdir box2/volumes/db && echo 256M > box2/volumes/db/size");
    sandbox.holdfast("wait --synced --timeout 60 --mount box1 db");
    assert_eq!(sandbox.good("cat box1/volumes/db/state box1/volumes/db/size"), "ready\n256M\n");
    assert!(sandbox.holdfast("status --mount box2").starts_with("cluster sandbox "));
    let tree =
        |on: u8| sandbox.good(&format!("cd box{on} && find . && grep -r '' volumes nodes pools status"));
    until("all boxes show the same", || tree(1) == tree(2) && tree(2) == tree(3));

    let err = sandbox.bad("echo 900T > box3/volumes/db/size");
    assert!(err.contains("No space left on device"), "{err}");
    assert!(sandbox.reads("box3/volumes/db/error").starts_with("db cannot grow to \"900T\""));
    assert!(sandbox.bad("echo 1X > box1/volumes/db/size").contains("Invalid argument"));

    for on in ["box1", "box2", "box3"] {
        assert!(sandbox.reads(&format!("{on}/README")).starts_with("sandbox: "));
        let health = || sandbox.reads(&format!("{on}/health"));
        until("all is well", || health().starts_with("ok\nsandbox: "));
        assert!(health().contains("simulated boxes"), "{}", health());
    }
    assert_eq!(sandbox.good("readlink box1/volumes/db/device"), "/nonexistent/drbd1000\n");
    sandbox.good("rmdir box1/volumes/db");
    sandbox.control("quit");
    sandbox.ends();
}

#[test]
fn what_happens_to_boxes_is_said_in_the_control_file() {
    if skipped("what_happens_to_boxes") {
        return;
    }
    let mut sandbox = Sandbox::start(&["--boxes", "4"], Stdio::null());
    sandbox.good(
        "mkdir box1/volumes/db && echo box2 box3 > box1/volumes/db/place && echo 64M > box1/volumes/db/size",
    );
    sandbox.holdfast("wait --synced --timeout 60 --mount box1 db");

    sandbox.control("plug box4 sdc 4G");
    until("it is taken by itself", || sandbox.reads("box1/nodes/box4/disks/sdc/state") == "claimed\n");

    sandbox.control("power-off box3");
    until("the volume is degraded", || sandbox.reads("box1/volumes/db/state").starts_with("degraded"));
    until("a box without a daemon has no tree", || !sandbox.dir.join("box3/README").exists());
    sandbox.control("power-on box3");
    until("the volume is whole again", || sandbox.reads("box1/volumes/db/state") == "ready\n");
    until("the tree is there again", || sandbox.reads("box3/volumes/db/state") == "ready\n");

    sandbox.control("crash box1");
    until("the leader is missed", || sandbox.reads("box2/leader") == "-\n");
    assert!(sandbox.bad("mkdir box2/volumes/web").contains("Read-only file system"));
    sandbox.control("start box1");
    // Each box finds the leader in its own time.
    until("it leads again", || (1..=4).all(|n| sandbox.reads(&format!("box{n}/leader")) == "box1\n"));
    sandbox.good("mkdir box2/volumes/web");

    sandbox.control("show boxes");
    sandbox.read_to("> show boxes");
    assert_eq!(sandbox.read_to("box4: on, follows box1").lines().count(), 4);
    sandbox.control("dance");
    sandbox.read_to("\"dance\" is not a command");

    // Who sits in a tree does not hold it up.
    let mut sitter =
        Command::new("sleep").arg("60").current_dir(sandbox.dir.join("box2/volumes")).spawn().unwrap();
    assert!(Command::new("kill").arg(sandbox.child.id().to_string()).status().unwrap().success());
    sandbox.ends();
    sitter.kill().unwrap();
    sitter.wait().unwrap();
}

#[test]
fn a_script_on_standard_input_is_carried_out() {
    if skipped("a_script") {
        return;
    }
    let mut sandbox = Sandbox::start(&["--drbd", "8", "--boxes", "2"], Stdio::piped());
    let mut stdin = sandbox.child.stdin.take().unwrap();
    stdin.write_all(b"mkdir volumes/db\nwrite volumes/db/size 64M\nquiet\ncat volumes/db/state\n").unwrap();
    sandbox.read_to("> cat volumes/db/state");
    assert_eq!(sandbox.read_to(""), "ready\n");
    assert_eq!(sandbox.good("cat box2/nodes/box2/drbd"), "8.4.11\n");
    // Its end is not the end of the sandbox.
    drop(stdin);
    sandbox.control("show volumes");
    sandbox.read_to("cluster sandbox");
    sandbox.control("quit");
    sandbox.ends();
}

#[test]
fn no_root_is_needed() {
    if skipped("no_root") {
        return;
    }
    if !nix::unistd::geteuid().is_root() {
        return skip("no_root", "the other tests show it: this is not root");
    }
    let everybody = fs::metadata("/dev/fuse").unwrap().permissions().mode() & 0o6 == 0o6;
    let helper = Path::new("/usr/bin/fusermount3").exists() && Path::new("/usr/bin/setpriv").exists();
    if !everybody || !helper {
        return skip("no_root", "needs /dev/fuse with mode 0666, fusermount3 and setpriv");
    }
    // Nobody may not look into the build directory.
    let home = place();
    fs::create_dir(&home).unwrap();
    fs::set_permissions(&home, fs::Permissions::from_mode(0o777)).unwrap();
    let program = home.join("holdfast");
    fs::copy(env!("CARGO_BIN_EXE_holdfast"), &program).unwrap();
    let dir = home.join("sandbox");
    let nobody = |what: &Path| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"]).arg(what).current_dir("/");
        command
    };
    let mut command = nobody(&program);
    command.arg("sandbox").arg(&dir);
    let sandbox = Sandbox::spawn(dir.clone(), command, Stdio::null());
    assert_eq!(mounts_below(&dir).len(), 3);
    assert!(mounts_below(&dir).iter().all(|line| !line.contains("allow_other")));
    let shell = |script: &str| {
        let output =
            nobody(Path::new("bash")).arg("-c").arg(format!("cd {} && {script}", dir.display())).output();
        let Output { status, stdout, stderr } = output.unwrap();
        (status.code(), String::from_utf8(stdout).unwrap() + &String::from_utf8(stderr).unwrap())
    };
    let made = "mkdir box1/volumes/db && echo 64M > box1/volumes/db/size && ../holdfast wait --synced --timeout 60 --mount box1 db && cat box1/volumes/db/state";
    assert_eq!(shell(made), (Some(0), "ready\n".to_owned()));
    assert!(shell("echo x > box1/leader").1.contains("Operation not permitted"));
    assert_eq!(shell("echo quit > control").0, Some(0));
    sandbox.ends();
    fs::remove_dir_all(home).unwrap();
}

/// The commands that a page shows between two of its lines, and what is said behind each.
fn shown(page: &str, from: &str, to: &str) -> Vec<(String, String)> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
    let part = text.split_once(from).and_then(|(_, rest)| rest.split_once(to)).unwrap().0;
    let lines = part.lines().filter_map(|line| line.strip_prefix("    "));
    lines
        .map(|line| line.split_once(" # ").unwrap_or((line, "")))
        .map(|(a, b)| (a.trim().into(), b.into()))
        .collect()
}

/// As a newcomer does who types what the manual shows, line by line.
#[test]
fn what_the_manual_shows_works() {
    if skipped("what_the_manual_shows") {
        return;
    }
    let program = Path::new(env!("CARGO_BIN_EXE_holdfast")).parent().unwrap().display();
    for (page, from, to, least) in [
        ("README.md", "In another terminal:", "[tutorial]", 3),
        ("docs/try.md", "In another terminal:", "At the prompt", 10),
    ] {
        let sandbox = Sandbox::start(&[], Stdio::null());
        let lab = sandbox.dir.display().to_string();
        let (commands, mut folder) = (shown(page, from, to), lab.clone());
        assert!(commands.len() >= least, "{page}: {commands:?}");
        for (command, said) in commands {
            // What is shown after a pause is waited for instead.
            let command = command.replace("/tmp/lab", &lab).replace("; sleep 10", "");
            if let Some(to) = command.strip_prefix("cd ") {
                folder = to.to_owned();
            } else if !command.starts_with("export PATH") {
                let script = format!("export PATH={program}:$PATH; cd {folder} && {command}");
                let shows =
                    |out: &str| said.split(", or ").any(|word| out.starts_with(word.trim_end_matches(')')));
                let is_output = command.starts_with("cat ");
                until(&format!("{page}: {command} # {said}"), || {
                    let (code, out, _) = sandbox.shell(&script);
                    code == 0 && (!is_output || shows(&out))
                });
            }
        }
    }
}

#[test]
fn wait_ends_when_what_was_asked_is_so() {
    if skipped("wait_ends") {
        return;
    }
    for drbd in ["8", "9"] {
        let sandbox = Sandbox::start(&["--drbd", drbd], Stdio::null());
        let wait = |on: &str| format!("{} wait --timeout 60 --mount {on}", env!("CARGO_BIN_EXE_holdfast"));
        let (here, db) = (wait("box2"), "box2/volumes/db");
        sandbox.good(&format!(
            "mkdir {db} && echo size=64M place=box2,box3 > {db}/spec && {here} --primary {db}/"
        ));
        assert_eq!(sandbox.reads("box2/debug/usable"), "db\n");
        let after =
            |script: &str| sandbox.good(&format!("{script} && {here} db && cat {db}/state {db}/pending"));
        let grown = after(&format!("echo 128M > {db}/size"));
        assert!(!grown.contains("grow") && !grown.contains("size"), "{grown}");
        sandbox.good(&format!("{here} --synced db"));
        assert_eq!(after(&format!("echo box1 one-copy=yes > {db}/on/box3/move-to")), "ready\n-\n");
        if drbd == "9" {
            assert!(sandbox.reads(&format!("{db}/status")).contains("any 1 can be lost now"));
        } else {
            assert!(sandbox.bad(&format!("{} --primary db", wait("box1"))).contains("box2 was made Primary"));
            assert!(sandbox.bad(&format!("{} --primary db", wait("box3"))).contains("db is not on box3"));
        }
        sandbox.control("quit");
        sandbox.ends();
    }
}

#[test]
fn wait_ends_with_the_new_device_after_a_rollback() {
    if skipped("wait_rollback") {
        return;
    }
    for (drbd, option) in [("8", "--primary"), ("9", "--primary"), ("9", "--here")] {
        let sandbox = Sandbox::start(&["--drbd", drbd], Stdio::null());
        let wait = format!("{} wait --timeout 60 --mount ../..", env!("CARGO_BIN_EXE_holdfast"));
        sandbox.good("cd box2/pools; echo none > main/claim; mkdir fast; echo thin > fast/kind; echo blank > fast/claim");
        for on in ["box2", "box3"] {
            sandbox.control(&format!("plug {on} sdc 1G"));
            until("the disk is claimed", || {
                sandbox.shell(&format!("grep '^[1-9]' box1/nodes/{on}/pools/fast/room")).0 == 0
            });
        }
        let devices = sandbox.good(&format!(
            "mkdir box2/volumes/db && cd box2/volumes/db && echo size=64M pool=fast > spec && {wait} --synced db && \
             mkdir snapshots/s && {wait} db@s && readlink device && echo s > from && {wait} {option} db && readlink device"
        ));
        assert_eq!(devices, "/nonexistent/drbd1000\n/nonexistent/drbd1001\n", "DRBD {drbd} {option}");
        sandbox.control("quit");
        sandbox.ends();
    }
}

#[test]
fn wait_says_what_can_never_end_well_and_shows_progress_on_a_terminal() {
    if skipped("wait_says") {
        return;
    }
    let sandbox = Sandbox::start(&[], Stdio::null());
    let wait = format!("{} wait --timeout 60 --mount ..", env!("CARGO_BIN_EXE_holdfast"));
    sandbox.good("cd box1/volumes; mkdir a db; echo 64M > db/size");
    for (script, why) in [
        (format!("{wait} --synced db a"), "a has no size yet: echo 20G > "),
        (format!("{wait} bd@s"), "there is no volume \"bd\""),
        (format!("{wait} bd"), "the volumes are: db a"),
        (format!("echo 9T > db/size; {wait} db"), "was refused: db cannot grow to \"9T\""),
    ] {
        let (code, _, err) = sandbox.shell(&format!("cd box1/volumes; {script}"));
        assert!(code == 1 && err.contains(why), "{script}: {err}");
    }
    sandbox.good(&format!("cd box1/volumes; echo 64M > db/size; {wait} --synced db"));
    sandbox.control("power-off box2");
    until("it is missed", || sandbox.reads("box1/volumes/db/state").starts_with("degraded"));
    let (_, shown, _) =
        sandbox.shell(&format!("cd box1/volumes; script -qc '{wait} --synced --timeout 3 db' /dev/null"));
    assert!(shown.contains("\x1b[?7ldb is still degraded"), "{shown:?}");
    sandbox.control("quit");
    sandbox.ends();
}

#[test]
fn settings_are_restored_in_another_cluster() {
    if skipped("settings_are_restored") {
        return;
    }
    let [old, new] = [(); 2].map(|()| Sandbox::start(&[], Stdio::null()));
    old.good(
        "set -e; cd box1; echo 2h >heal-after; echo rack=a >nodes/box2/labels; mkdir pools/ssd groups/one
         echo 1 >groups/one/replicas; cd volumes; mkdir db unsized; echo size=64M group=one place=rack:a >db/spec
         echo 1 >db/hold; echo protocol=B >db/options; mkdir db/on/box3
         echo always >db/two-primaries; for key in a b; do echo $key=%23$(printf %03000d 0) >db/properties; done
         mkdir later; echo 0 >later/deployed; echo size=8M filesystem=ext4 >later/spec; echo key=secret >../credentials",
    );
    let file = place().display().to_string();
    old.holdfast(&format!("backup --mount box1 {file}"));
    let saved = fs::read_to_string(&file).unwrap();
    assert!(saved.contains("\nheal-after:2h\n") && saved.contains("/box3/kind:client\n"), "{saved}");
    assert!(
        ["/properties:b=%2300", "/two-primaries:always", "/deployed:0"]
            .iter()
            .all(|line| saved.contains(line))
    );
    assert!(!saved.contains("secret") && !saved.contains("ext4"), "{saved}");
    let holdfast = env!("CARGO_BIN_EXE_holdfast");
    old.bad(&format!("{holdfast} backup --mount nowhere {file}"));

    let (code, _, said) =
        new.shell(&format!("sed s/group=one/group=two/ {file} | {holdfast} restore --mount box1 -"));
    assert!(code == 1 && said.contains("volumes/db/spec is refused: there is no group two"), "{said}");
    new.holdfast(&format!("restore --mount box1 {file}"));
    assert_eq!(new.holdfast("backup --mount box1"), saved);
    new.good("echo 96M > box1/volumes/db/size; echo 1 > box1/volumes/later/deployed");
    let (_, said, _) = new.shell(&format!("sed s/:2h/:120min/ {file} | {holdfast} restore --mount box1 -"));
    assert_eq!(said, "volumes/db/spec keeps its size of 96M: volumes cannot shrink\n0 written\n");
    fs::remove_file(file).unwrap();
    for sandbox in [old, new] {
        sandbox.control("quit");
        sandbox.ends();
    }
}
