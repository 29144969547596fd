//! A sandbox with `--api`, a `holdfast api` process for its box2, and clients.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
};

use holdfast_testkit::{poll::TIMEOUT, skip::skip};
use nix::{
    sys::{
        signal::{Signal, kill},
        wait::{WaitPidFlag, waitpid},
    },
    unistd::Pid,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_holdfast");

pub struct Process(pub Child);

impl Process {
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.0.id().cast_signed());
        kill(pid, signal).unwrap();
        if signal == Signal::SIGSTOP {
            waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
        }
    }

    /// Also returns the addresses of the first URLs that it prints.
    fn listening<const N: usize>(command: &mut Command) -> (Self, [String; N]) {
        let mut process = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        let mut addresses = lines.filter_map(|line| Some(line.unwrap().split_once("://")?.1.to_owned()));
        (process, [(); N].map(|()| addresses.next().unwrap()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::SIGTERM);
        self.signal(Signal::SIGCONT);
        drop(self.0.wait());
    }
}

pub struct Lab {
    pub sandbox: Process,
    pub server: Process,
    dir: tempfile::TempDir,
    /// The sandbox's own listener.
    pub any: String,
    pub http: String,
    /// IPv4 too, where the machine has no IPv6.
    pub http6: String,
    pub https: String,
}

impl Lab {
    pub fn start() -> Option<Self> {
        Self::start_under(&[])
    }

    /// The server runs under `env` with these arguments: variables, then a wrapper.
    pub fn start_under(env: &[&str]) -> Option<Self> {
        let fuse = File::options().read(true).write(true).open("/dev/fuse");
        fuse.inspect_err(|error| skip(&format!("/dev/fuse cannot be opened: {error}"))).ok()?;
        let dir = tempfile::tempdir_in("/tmp").unwrap();
        let command = |env: &[&str], line: &str| {
            let mut command = Command::new("env");
            command.current_dir(dir.path()).args(env).arg(PROGRAM).args(line.split(' '));
            command
        };
        let (sandbox, [any]) = Process::listening(&mut command(&[], "sandbox lab --api 127.0.0.1:0"));
        let six = TcpListener::bind("[::1]:0").map_or("127.0.0.1:0", |_| "[::1]:0");
        let mut api = command(
            env,
            &format!("api --socket lab/sockets/box2 --http 127.0.0.1:0 --http {six} --https 127.0.0.1:0"),
        );
        let (server, [http, http6, https]) =
            Process::listening(api.stderr(File::create(dir.path().join("log")).unwrap()));
        Some(Self { sandbox, server, dir, any, http, http6, https })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Sandbox commands, separated by semicolons.
    pub fn model(&self, script: &str) {
        writeln!(self.sandbox.0.stdin.as_ref().unwrap(), "{}", script.replace("; ", "\n")).unwrap();
    }

    pub fn try_on(&self, on: &str, line: &str) -> Output {
        let mut command = Command::new(PROGRAM);
        command
            .current_dir(self.dir.path())
            .args(line.split(' '))
            .arg(format!("--mount=lab/{on}"))
            .output()
            .unwrap()
    }

    /// Runs holdfast on box2.
    pub fn run(&self, line: &str) -> String {
        let output = self.try_on("box2", line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// A request over HTTPS. Files are relative to the lab.
    pub fn curl(&self, options: &str, path: &str) -> Answer {
        curl(
            Command::new("curl").current_dir(self.dir.path()),
            &format!("{options} https://{}{path}", self.https),
        )
    }
}

/// The status, or 0 without an answer, and the body.
pub type Answer = (u16, String);

pub fn curl(command: &mut Command, line: &str) -> Answer {
    command
        .args(["-q", "-sg", "--noproxy", "*", "-m", "120", "-w", "%{http_code}"])
        .args(line.split_whitespace());
    let mut body = String::from_utf8(command.output().unwrap().stdout).unwrap();
    (body.split_off(body.len() - 3).parse().unwrap(), body)
}

pub fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// `call` is like `GET /`; each of `headers` ends with its line end.
pub fn request(call: &str, headers: &str, body: &str) -> String {
    format!("{call} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n{headers}\r\n{body}", body.len())
}

pub fn exchange(mut stream: impl Read + Write, request: &str) -> Answer {
    stream.write_all(request.as_bytes()).unwrap();
    let mut reader = BufReader::new(stream);
    let head: Vec<_> =
        reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
    (head[0][9..12].parse().unwrap(), std::io::read_to_string(reader.take(length.parse().unwrap())).unwrap())
}

pub fn ask(address: &str, call: &str, body: &str) -> Answer {
    exchange(connect(address), &request(call, "", body))
}
