//! One NFS-Ganesha process for one volume. What is said of Ganesha holds for the source of 4.3 and 6.5.
//!
//! Ganesha sees the volume through a bind mount that follows no symbolic links. Its client records lie inside
//! the export, where a link planted by a client would otherwise make it remove directories of the box.

mod conf;
mod records;
mod tickle;

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, PipeReader},
    path::Path,
    process::Child,
    sync::mpsc::{self, Receiver},
    thread,
    time::{Duration, Instant},
};

use holdfast_edge::{run, system::sockets};
use holdfast_model::{
    service::Config,
    values::service::{Export, Network, Squash},
};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    libc,
    mount::{MsFlags, mount, umount},
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use self::tickle::Tickler;

const PROGRAM: &str = "ganesha.nfsd";
/// Names in the service's run directory.
const VIEW: &str = "nfs";
const CONF_FILE: &str = "ganesha.conf";
const PID_FILE: &str = "ganesha.pid";
/// Keeps Ganesha from probing other volumes, waiting for DNS, and obeying commands meant for nfs-ganesha.service.
const ENVIRONMENT: [&str; 3] =
    ["BLKID_FILE=/dev/null", "RES_OPTIONS=attempts:0", "DBUS_SYSTEM_BUS_ADDRESS=unix:path=/dev/null"];
const START_DEADLINE: Duration = Duration::from_secs(120);
const STOP_DEADLINE: Duration = Duration::from_secs(10);
const STOP_POLL: Duration = Duration::from_millis(10);

/// What keeps Ganesha from serving on this box.
pub fn lacks() -> Option<String> {
    // Debian has it in /usr/lib/ARCHITECTURE.
    let libraries = fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let mut libraries = libraries.chain(["/usr/lib", "/usr/lib64"].map(Into::into));
    if run::find(PROGRAM).is_none() || !libraries.any(|dir| dir.join("ganesha/libfsalvfs.so").exists()) {
        return Some("lacks nfs-ganesha-vfs: apt install nfs-ganesha nfs-ganesha-vfs".to_owned());
    }
    // Ganesha opens an IPv6 socket if the kernel has them, but resolves Bind_Addr with AI_ADDRCONFIG.
    let addresses = fs::read_to_string("/proc/net/if_inet6").ok()?;
    addresses.lines().all(|line| line.starts_with(&format!("{:032x}", 1))).then(|| {
        "lacks an IPv6 address, which the NFS server Ganesha needs to listen on the export's address only: \
         enable link-local IPv6 on one interface, or boot with ipv6.disable=1"
            .to_owned()
    })
}

/// The server's process. It is killed when dropped.
pub struct Ganesha {
    child: Child,
    tickler: Tickler,
}

/// Exports the file system at `volume`.
pub fn start(
    config: &Config,
    allow: &[Network],
    squash: Squash,
    run_dir: &Path,
    volume: &Path,
) -> Result<Ganesha, String> {
    let ip = config.spec.addresses.first().ok_or("an NFS export needs an address")?.ip;
    let view = run_dir.join(VIEW);
    bind(volume, &view).map_err(|error| format!("cannot mount {}: {error}", view.display()))?;
    let records = records::prepare(&view, &config.id, ip);
    let is_shared = config.spec.mount.is_some();
    let conf = conf::Conf { id: &config.id, ip, allow, squash, root: &view, records: &records, is_shared };
    fs::write(run_dir.join(CONF_FILE), conf.text())
        .map_err(|error| format!("cannot write {CONF_FILE}: {error}"))?;
    let tickler = Tickler::prepare(records.join("connections"), (ip, Export::NFS_PORT).into(), allow);
    let (child, output) = spawn(run_dir)?;
    let ganesha = Ganesha { child, tickler };
    let verdict = follow_log(output).recv_timeout(START_DEADLINE);
    verdict
        .unwrap_or_else(|_| Err(format!("it was not ready after {} s", START_DEADLINE.as_secs())))
        .map_err(|why| format!("{PROGRAM} did not start: {why}"))?;
    if !sockets::listeners(Export::NFS_PORT).contains(&ip) {
        let cause = lacks().map(|lack| format!(": this box {lack}")).unwrap_or_default();
        return Err(format!("{PROGRAM} did not bind to {ip}{cause}"));
    }
    Ok(ganesha)
}

fn bind(volume: &Path, view: &Path) -> std::io::Result<()> {
    const NONE: Option<&str> = None;
    fs::create_dir_all(view)?;
    mount(Some(volume), view, NONE, MsFlags::MS_BIND, NONE)?;
    // What the box mounts below the volume is not exported.
    mount(NONE, view, NONE, MsFlags::MS_PRIVATE, NONE)?;
    let limits = MsFlags::from_bits_retain(libc::MS_NOSYMFOLLOW) | MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    Ok(mount(NONE, view, NONE, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | limits, NONE)?)
}

fn spawn(run_dir: &Path) -> Result<(Child, PipeReader), String> {
    let program = run::find(PROGRAM).ok_or_else(|| format!("{PROGRAM} is not installed"))?;
    // Clients resend unsynced writes only if the epoch has changed. Its default, the time in seconds, can repeat.
    let epoch = (getrandom::u32()
        .map_err(|error| format!("no random number is available to start the NFS server: {error}"))?
        >> 1)
        .to_string();
    let [program, conf, pid] =
        [program, run_dir.join(CONF_FILE), run_dir.join(PID_FILE)].map(|path| path.display().to_string());
    let command = [&program, "-F", "-L", "STDERR", "-f", &conf, "-p", &pid, "-E", &epoch];
    let args: Vec<_> = ENVIRONMENT.into_iter().chain(command).map(str::to_owned).collect();
    run::start_talker(Path::new("/usr/bin/env"), &args)
        .map_err(|error| format!("cannot run {PROGRAM}: {error}"))
}

/// Copies Ganesha's log into ours. The first message on the channel says whether it has started.
fn follow_log(output: PipeReader) -> Receiver<Result<(), String>> {
    let (sender, verdict) = mpsc::channel();
    thread::spawn(move || {
        let mut last = String::from("it ended without a message");
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            last = String::from_utf8_lossy(&line).trim_matches([':', ' ']).to_owned();
            log::info!("ganesha: {last}");
            // Ganesha keeps running without an export that it has rejected.
            if ["CONFIG :CRIT", "EXPORT :CRIT", "FSAL :CRIT", ":FATAL"].iter().any(|mark| last.contains(mark))
            {
                sender.send(Err(last.clone())).ok();
            } else if last.ends_with("NFS SERVER INITIALIZED") {
                sender.send(Ok(())).ok();
            }
        }
        sender.send(Err(last)).ok();
    });
    verdict
}

/// Kills the server, so that a planned move looks like the crash from which clients have to recover anyway.
pub fn stop(run_dir: &Path) -> Result<(), String> {
    let (view, begin) = (run_dir.join(VIEW), Instant::now());
    loop {
        let why = match kill_server(run_dir)? {
            Some(pid) => {
                format!("{PROGRAM} (pid {pid}) still waits for I/O, so it has not exited after SIGKILL")
            }
            None => match umount(&view) {
                Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => break,
                Err(errno) => format!("cannot unmount {}: {}", view.display(), errno.desc()),
            },
        };
        if begin.elapsed() > STOP_DEADLINE {
            return Err(why);
        }
        thread::sleep(STOP_POLL);
    }
    let removed = [
        fs::remove_dir(view),
        fs::remove_file(run_dir.join(PID_FILE)),
        fs::remove_file(run_dir.join(CONF_FILE)),
    ];
    let error =
        removed.into_iter().filter_map(Result::err).find(|it| it.kind() != std::io::ErrorKind::NotFound);
    error.map_or(Ok(()), |error| Err(format!("cannot clean up {}: {error}", run_dir.display())))
}

/// Sends SIGKILL, and returns the pid if the server was still there.
pub fn kill_server(run_dir: &Path) -> Result<Option<Pid>, String> {
    let Some(pid) = lock_holder(&run_dir.join(PID_FILE)) else { return Ok(None) };
    match kill(pid, Signal::SIGKILL) {
        Ok(()) | Err(Errno::ESRCH) => Ok(Some(pid)),
        Err(errno) => Err(format!("cannot kill {PROGRAM} (pid {pid}): {}", errno.desc())),
    }
}

/// Ganesha locks its pid file. Unlike the number in the file, the lock cannot be stale.
fn lock_holder(file: &Path) -> Option<Pid> {
    let mut lock = libc::flock { l_type: libc::F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(File::open(file).ok()?, FcntlArg::F_GETLK(&mut lock)).ok()?;
    (lock.l_pid > 0).then(|| Pid::from_raw(lock.l_pid))
}

impl Ganesha {
    /// Wakes the clients of the previous box.
    pub fn opened(&mut self) {
        self.tickler.tickle();
    }

    /// Records new connections, and fails once the process has ended.
    pub fn check(&mut self) -> Result<(), String> {
        self.tickler.record();
        let status = self.child.try_wait().map_err(|error| format!("cannot watch {PROGRAM}: {error}"))?;
        status.map_or(Ok(()), |status| Err(format!("{PROGRAM} ended with {status}")))
    }
}

impl Drop for Ganesha {
    fn drop(&mut self) {
        // Waiting could block on suspended I/O.
        if let Err(error) = self.child.kill().and_then(|()| self.child.try_wait()) {
            log::warn!("cannot kill {PROGRAM}: {error}");
        }
    }
}
