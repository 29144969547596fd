//! `make bench`: the REST API with many volumes against few, against the tree, and its memory. `api HOLDFAST` names the program.
//!
//! Lists go through `holdfast api` and the daemon's socket, which serves a multiplied cluster. Volumes are created in a sandbox,
//! where LVM and DRBD take the model's times. Each time is the median of many tries, in turns.

#[path = "support/multiplied.rs"]
mod multiplied;

use std::{
    env, fs,
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, mpsc::sync_channel},
    time::{Duration, Instant},
};

use holdfast_core::world::view::View;
use holdfast_daemon::{
    event_loop::{monitor::Notes, sink::Sink},
    socket::Socket,
};
use nix::{
    sys::signal::{SIGTERM, kill},
    unistd::{Pid, mkdtemp},
};

const TRIES: usize = 31;
const LIST: &str = "GET /v1/view/resources";

/// The program, with the environment of the API's unit.
fn holdfast(words: &str) -> Command {
    let unit = include_str!("../systemd/holdfast-api.service").lines();
    let mut command = Command::new(env::args().nth(1).expect("the path of holdfast as the first word"));
    command
        .args(words.split(' '))
        .envs(unit.filter_map(|line| line.strip_prefix("Environment=")?.split_once('=')));
    command
}

/// A process and its address. It ends when this is dropped.
struct Server(Child, String);

impl Server {
    fn start(words: &str, path: &Path) -> Self {
        let mut child =
            holdfast(words).arg(path).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it runs");
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        Self(child, lines.find_map(|line| Some(line.split_once("://")?.1.to_owned())).expect("a URL"))
    }

    fn ask(&self, call: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(&self.1).expect("it listens");
        let request =
            format!("{call} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let answer = stream
            .write_all(request.as_bytes())
            .and_then(|()| io::read_to_string(stream))
            .expect("an answer");
        assert!(answer.starts_with("HTTP/1.0 20"), "{answer}");
        answer
    }

    /// Without the program's file, whose pages it shares with the daemon.
    fn own_mib(&self) -> f64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("RssAnon");
        line.trim_end_matches("kB").trim().parse::<f64>().expect("a number") / 1024.0
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        kill(Pid::from_raw(self.0.id().cast_signed()), SIGTERM).expect("it is a child");
        drop(self.0.wait());
    }
}

fn compare(what: &str, goal: f64, operations: [&dyn Fn(usize); 2]) {
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..TRIES {
        for (operation, times) in operations.iter().zip(&mut times) {
            let began = Instant::now();
            operation(number);
            times.push(began.elapsed());
        }
    }
    let [one, other] = times.map(|mut times| times.select_nth_unstable(TRIES / 2).1.as_secs_f64() * 1e3);
    println!("| {what} | {:.2} ({one:.1} ms / {other:.1} ms) | at most {goal} |", one / other);
}

fn serve(dir: &Path, volumes: usize) -> (Server, Socket) {
    let (intent, reports) = multiplied::cluster(volumes);
    let (me, alive) = (reports.keys().next().cloned(), reports.keys().cloned().collect());
    let reports = reports.into_iter().map(|(name, report)| (name, Arc::new(report))).collect();
    let view = View { leader: me.clone(), me, intent: intent.into(), reports, alive, ..View::default() };
    let (path, no_loop) = (dir.join(volumes.to_string()), Sink(sync_channel(0).0, Notes::channel().0));
    let socket = Socket::listen(&path, view.into(), no_loop).expect("a socket");
    (Server::start("api --http 127.0.0.1:0 --socket", &path), socket)
}

fn compare_creates(lab: &Path) {
    let (sandbox, tree) = (Server::start("sandbox --api 127.0.0.1:0", lab), lab.join("box1"));
    let by_api = |number| {
        let body = format!(r#"{{"resource_definition_name":"a{number}","volume_sizes":[4096]}}"#);
        sandbox.ask("POST /v1/resource-groups/DfltRscGrp/spawn", &body);
    };
    let by_tree = |number| {
        let volume = tree.join(format!("volumes/t{number}"));
        fs::create_dir(&volume).and_then(|()| fs::write(volume.join("size"), "4M")).expect("granted");
        assert!(
            holdfast(&format!("wait t{number} --mount"))
                .arg(&tree)
                .output()
                .expect("it runs")
                .status
                .success()
        );
    };
    compare("a create: `spawn` / `mkdir`, `size` and `holdfast wait`", 1.1, [&by_api, &by_tree]);
}

fn main() {
    let dir = mkdtemp("/tmp/holdfast-bench-XXXXXX").expect("a directory");
    println!("| the REST API | measured | goal |\n|---|---|---|");
    let [many, few] = [1_000, 100].map(|volumes| serve(&dir, volumes));
    let fresh = many.0.own_mib();
    assert!(many.0.ask(LIST, "").contains("\"v999\""));
    compare(
        "`view/resources`: 1,000 volumes / 100",
        12.0,
        [&|_| drop(many.0.ask(LIST, "")), &|_| drop(few.0.ask(LIST, ""))],
    );
    let listed = Instant::now();
    compare_creates(&dir.join("lab"));
    // tokio ends idle threads after 10 s.
    std::thread::sleep(Duration::from_secs(12).saturating_sub(listed.elapsed()));
    println!(
        "| its own memory when idle | {fresh:.1} MiB; {:.1} MiB after those lists | under 10 MiB |",
        many.0.own_mib()
    );
    fs::remove_dir_all(dir).expect("nothing is mounted there any more");
}
