//! `make bench`: the tree beside the simplest file system that fuser can make, as a ratio; and the memory of a
//! sandbox with many volumes. `tree HOLDFAST` names the program whose sandbox is mounted.
//!
//! As in the tree, the kernel may keep nothing of what the simple one tells it. Each figure is the median of
//! many tries, in turns.

use std::{
    ffi::OsStr,
    fs,
    io::Write,
    ops::Range,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant, UNIX_EPOCH},
};

use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, Generation, INodeNo, LockOwner, OpenFlags,
    ReplyAttr, ReplyData, ReplyEntry, Request,
};

const VOLUMES: usize = 400;
const FEW_VOLUMES: usize = 50;
/// So many are created one by one, to find the cost of one more.
const SINGLES: usize = 10;
const TRIES: usize = 1_001;
const TEXT: &[u8] = b"Hello World!\n";
/// Of `volumes/v10/state`, by the number of the inode from 2 on: as deep as in the tree.
const NAMES: [&str; 3] = ["volumes", "v10", "state"];
const FILE: INodeNo = INodeNo(4);

struct Hello;

fn attr(ino: INodeNo) -> FileAttr {
    FileAttr {
        ino,
        size: TEXT.len() as u64,
        blocks: 0,
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind: if ino == FILE { FileType::RegularFile } else { FileType::Directory },
        perm: 0o555,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        flags: 0,
        blksize: 512,
    }
}

impl Filesystem for Hello {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match NAMES.get(parent.0 as usize - 1).filter(|there| name == **there) {
            Some(_) => reply.entry(&Duration::ZERO, &attr(INodeNo(parent.0 + 1)), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&Duration::ZERO, &attr(ino));
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        _: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        reply.data(TEXT.get(offset as usize..).unwrap_or_default());
    }
}

/// It ends when this is dropped.
struct Sandbox(Child);

impl Sandbox {
    fn tell(&mut self, line: &str) -> std::io::Result<()> {
        writeln!(self.0.stdin.as_mut().expect("a pipe"), "{line}")
    }

    /// Of the thread that runs the model boxes and their daemons.
    fn cpu_ms(&self) -> f64 {
        let stat = fs::read_to_string(format!("/proc/{}/schedstat", self.0.id())).expect("it runs");
        stat.split(' ').next().and_then(|ns| ns.parse::<f64>().ok()).expect("a number") / 1e6
    }

    fn resident_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("VmRSS");
        line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") >> 10
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        drop(self.tell("quit"));
        drop(self.0.wait());
    }
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(600);
    while !is_so() {
        assert!(Instant::now() < end, "not within ten minutes: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn create(tree: &Path, numbers: Range<usize>) {
    for nr in numbers.clone() {
        fs::create_dir(tree.join(format!("volumes/v{nr}"))).expect("mkdir");
        fs::write(tree.join(format!("volumes/v{nr}/size")), "4M").expect("a size");
    }
    let is_ready = |nr| fs::read(tree.join(format!("volumes/v{nr}/state"))).is_ok_and(|s| s == b"ready\n");
    until("all volumes are ready", || numbers.clone().all(is_ready));
}

/// How much longer a write takes on average while `metrics` and `status.json` are read once a second. Seconds with and
/// without a scrape alternate.
fn scrape_delay(tree: &Path) -> f64 {
    let mut writes = [0_u32; 2];
    for scrapes in [false, true].repeat(30) {
        std::thread::scope(|scope| {
            if scrapes {
                scope.spawn(|| {
                    ["metrics", "status.json"].map(|name| fs::read(tree.join(name)).expect("it is there"))
                });
            }
            let (began, count) = (Instant::now(), &mut writes[usize::from(scrapes)]);
            while began.elapsed() < Duration::from_secs(1) {
                *count += 1;
                fs::write(tree.join("volumes/v2/hold"), (*count % 2).to_string()).expect("granted");
            }
        });
    }
    f64::from(writes[0]) / f64::from(writes[1])
}

/// How much longer `echo` into `size` takes than `printf` without a newline, which needs no staging.
fn echo_delay(tree: &Path) -> f64 {
    let volume = tree.join("volumes/echo");
    fs::create_dir(&volume).expect("mkdir");
    fs::write(volume.join("deployed"), "0").expect("granted");

    let mut times = [Vec::new(), Vec::new()];
    for (nr, end) in ["", "\n"].repeat(TRIES).into_iter().enumerate() {
        let began = Instant::now();
        fs::write(volume.join("size"), format!("{}K{end}", 4096 + 4 * nr)).expect("a size");
        times[end.len()].push(began.elapsed());
    }
    let [plain, echo] = times.map(median_us);
    echo / plain
}

fn median_us(mut times: Vec<Duration>) -> f64 {
    times.select_nth_unstable(TRIES / 2).1.as_secs_f64() * 1e6
}

fn main() {
    let holdfast = std::env::args().nth(1).expect("the path of holdfast as the first word");
    let folder = std::env::temp_dir().join(format!("holdfast-bench-{}", std::process::id()));
    let (lab, simple) = (folder.join("lab"), folder.join("hello"));
    fs::create_dir_all(&simple).expect("a folder");
    let hello = fuser::spawn_mount(Hello, &simple, &Config::default()).expect("FUSE, as root");
    let mut command = Command::new(holdfast);
    command.arg("sandbox").arg(&lab).stdin(Stdio::piped()).stdout(Stdio::null());
    let sandbox = Sandbox(command.spawn().expect("it runs"));
    let tree = lab.join("box1");
    until("the sandbox is mounted", || tree.join("volumes").exists());
    let [few, many] = [(0, FEW_VOLUMES), (FEW_VOLUMES, VOLUMES)].map(|(from, to)| {
        create(&tree, from..to - SINGLES);
        // The monitors catch up with the burst.
        std::thread::sleep(Duration::from_secs(2));
        let before_ms = sandbox.cpu_ms();
        (to - SINGLES..to).for_each(|nr| create(&tree, nr..nr + 1));
        (sandbox.cpu_ms() - before_ms) / SINGLES as f64
    });

    println!("| µs for a volume's `state`, one of {VOLUMES} | holdfast | hello | speed, holdfast / hello |");
    println!("|---|---|---|---|");
    let stat: fn(&Path) = |path| assert!(fs::metadata(path).expect("it is there").is_file());
    let read: fn(&Path) = |path| assert!(!fs::read(path).expect("it is there").is_empty());
    let paths = [&tree, &simple].map(|root| root.join(NAMES.join("/")));
    for (name, operation) in [("stat", stat), ("open, read, close", read)] {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..TRIES {
            for (path, times) in paths.iter().zip(&mut times) {
                let began = Instant::now();
                operation(path);
                times.push(began.elapsed());
            }
        }
        let [ours, theirs] = times.map(median_us);
        println!("| {name} | {ours:.0} | {theirs:.0} | {:.2} |", theirs / ours);
    }
    println!("\nThe sandbox has {} MiB with these {VOLUMES} volumes.", sandbox.resident_mib());
    println!("CPU for one more volume: {many:.0} ms, and {few:.0} ms among {FEW_VOLUMES}: {:.2}", many / few);
    println!("A write with a scrape every second / without: {:.2}", scrape_delay(&tree));
    println!("`echo` into `size` / the same without a newline: {:.2}", echo_delay(&tree));
    drop((sandbox, hello));
    fs::remove_dir_all(folder).expect("nothing is mounted there any more");
}
