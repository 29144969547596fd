//! One libvirt domain, through `virsh`. Formats: virsh(1) of libvirt 9.0 and 11.3, in the C locale. Errors are sentences.

use std::{
    fs,
    io::{self, Write},
    net::IpAddr,
    path::PathBuf,
    process::{Child, ChildStdin, ChildStdout},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_edge::run::{self, NO_DEADLINE, RunError};
use nix::unistd::Pid;

use super::{POLL, needs::Needs, shutdown::Listener};
use crate::serve::system::program;

const DEADLINE: Duration = Duration::from_secs(60);
const LOCAL: &str = "qemu:///system";
/// libvirt's QEMU driver keeps each domain's pid here.
const PIDS: &str = "/run/libvirt/qemu";

/// What libvirt says of a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DomainState {
    /// It runs here, or was paused by an error.
    Present,
    /// It was paused on request, or has arrived and was not resumed yet.
    Paused,
    /// It is paused at one end of a migration.
    InTransit,
    /// The guest has powered itself off, or QEMU has ended on a signal.
    PoweredOff,
    /// It has crashed, was destroyed, has migrated away, or was never started.
    Absent,
}

impl DomainState {
    /// Reads `domstate --reason`.
    fn parse(text: &str) -> Self {
        match text.trim() {
            "shut off (shutdown)" => Self::PoweredOff,
            "paused (user)" => Self::Paused,
            "paused (migrating)" | "paused (starting up)" => Self::InTransit,
            state if state.starts_with("shut off") || state.starts_with("crashed") => Self::Absent,
            _ => Self::Present,
        }
    }
}

/// A disk of a domain that is no CD or floppy.
#[derive(Debug, PartialEq, Eq)]
pub struct Disk {
    /// Like `vda`.
    pub target: String,
    /// As the domain names it.
    pub source: PathBuf,
}

/// Reads `domblklist --details`: type, device, target and source.
fn parse_disks(text: &str) -> Vec<Disk> {
    let disk = |line: &str| {
        let words = Vec::from_iter(line.split_ascii_whitespace());
        let [_, "disk" | "lun", target, source @ ..] = &words[..] else { return None };
        Some(Disk { target: (*target).to_owned(), source: source.join(" ").into() })
    };
    text.lines().filter_map(disk).collect()
}

/// An address as the host of a URI.
fn host(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

/// ssh asks no questions with `no_tty`.
fn remote(ip: IpAddr) -> String {
    format!("qemu+ssh://root@{}/system?no_tty=1", host(ip))
}

fn virsh(uri: &str, args: &[&str], deadline: Duration) -> Result<String, String> {
    let cmd = program("virsh", deadline)?.args(["--quiet", "--connect", uri]).args(args.iter().copied());
    run::run(&cmd).map(|output| output.stdout).map_err(|error| match error {
        RunError::Failed { stderr, .. } => {
            let lines = stderr.lines().map(|line| line.trim_start_matches("error: ").trim());
            Vec::from_iter(lines.filter(|line| !line.is_empty())).join("; ")
        }
        other @ (RunError::Start { .. }
        | RunError::Deadline { .. }
        | RunError::Wedged { .. }
        | RunError::TooMuchOutput { .. }) => other.to_string(),
    })
}

/// Whether root can use the libvirt at this address.
pub fn reach(ip: IpAddr) -> Result<(), String> {
    virsh(&remote(ip), &["uri"], DEADLINE).map(drop)
}

/// Whether this box's libvirt runs the network of this name.
pub fn has_network(name: &str) -> Result<bool, String> {
    virsh(LOCAL, &["net-list", "--name"], DEADLINE).map(|text| text.lines().any(|line| line.trim() == name))
}

/// A virsh that has connected to another box and waits for a command, so that no guest is paused during an ssh login.
struct Standby {
    child: Child,
    pipes: Option<(ChildStdin, ChildStdout)>,
}

impl Standby {
    fn connect(ip: IpAddr) -> Result<Self, String> {
        let cmd = program("virsh", NO_DEADLINE)?.args(["--quiet", "--connect", &remote(ip)]);
        let (child, input, output) =
            cmd.start().map_err(|error| format!("virsh cannot be started: {error}"))?;
        Ok(Self { child, pipes: Some((input, output)) })
    }

    /// Waits until it has ended. virsh logs a failed command, and leaves it out of its exit code.
    fn run(mut self, command: &str) -> io::Result<()> {
        let (mut input, _output) = self.pipes.take().ok_or(io::ErrorKind::BrokenPipe)?;
        writeln!(input, "{command}")?;
        drop(input);

        let since = Instant::now();
        while self.child.try_wait()?.is_none() {
            if since.elapsed() >= DEADLINE {
                return Err(io::ErrorKind::TimedOut.into());
            }
            sleep(POLL);
        }
        Ok(())
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

/// A domain of this box's libvirt, by name.
#[derive(Clone, Copy)]
pub struct Domain<'a>(pub &'a str);

impl Domain<'_> {
    fn call(self, command: &str, options: &[&str], deadline: Duration) -> Result<String, String> {
        virsh(LOCAL, &[&[command, "--domain", self.0], options].concat(), deadline)
    }

    /// Its state.
    pub fn state(self) -> Result<DomainState, String> {
        self.call("domstate", &["--reason"], DEADLINE).map(|text| DomainState::parse(&text))
    }

    /// Its disks.
    pub fn disks(self) -> Result<Vec<Disk>, String> {
        self.call("domblklist", &["--details"], DEADLINE).map(|text| parse_disks(&text))
    }

    /// What its next start takes from this box.
    pub fn needs(self) -> Result<Needs, String> {
        Needs::parse(&self.call("dumpxml", &["--inactive"], DEADLINE)?)
    }

    /// Whether libvirt starts it at boot.
    pub fn has_autostart(self) -> Result<bool, String> {
        let is_enabled = |line: &str| line.split_ascii_whitespace().eq(["Autostart:", "enable"]);
        self.call("dominfo", &[], DEADLINE).map(|text| text.lines().any(is_enabled))
    }

    /// Boots it. Memory that was saved here is discarded, since the disks may have changed since.
    pub fn start(self) -> Result<(), String> {
        self.call("start", &["--force-boot"], NO_DEADLINE).map(drop)
    }

    /// Passes its lifecycle events to the listener from now on.
    pub fn report_to(self, listener: &Listener) -> Result<(), String> {
        let virsh = run::find("virsh").ok_or("virsh is not installed")?;
        let args =
            ["--quiet", "--connect", LOCAL, "event", "--domain", self.0, "--event", "lifecycle", "--loop"];
        let started = listener.start(virsh, args.map(str::to_owned).into());
        started.map_err(|error| format!("libvirt's events cannot be read: {error}"))
    }

    /// Presses its power button.
    pub fn shut_down(self) -> Result<(), String> {
        self.call("shutdown", &[], DEADLINE).map(drop)
    }

    /// Tells the running guest a disk's new size.
    pub fn resize(self, disk: &Disk, bytes: u64) -> Result<(), String> {
        self.call("blockresize", &["--path", &disk.target, "--size", &format!("{bytes}B")], DEADLINE)
            .map(drop)
    }

    /// Returns when the live migration has ended. A guest that dirties memory faster than it is sent is slowed down.
    ///
    /// If libvirt misses the target's last reply, it resumes the guest here (`virDomainMigrateVersion3Full`). So the guest arrives
    /// paused, and is resumed there only after a success.
    pub fn migrate(self, to: IpAddr) -> Result<(), String> {
        let target = Standby::connect(to)?;
        let (libvirt, memory) = (remote(to), format!("tcp://{}", host(to)));
        let options =
            ["--live", "--suspend", "--auto-converge", "--desturi", &libvirt, "--migrateuri", &memory];
        self.call("migrate", &options, NO_DEADLINE)?;

        if let Err(error) = target.run(&format!("resume --domain {}", self.0)) {
            log::warn!("the guest cannot be resumed on {to}, and will restart: {error}");
        }
        Ok(())
    }

    /// Cancels its migration.
    pub fn abort_migration(self) -> Result<(), String> {
        self.call("domjobabort", &[], DEADLINE).map(drop)
    }

    /// Its QEMU, while that lives. This asks no libvirt, which blocks while the guest's I/O is frozen.
    pub fn process(self) -> Option<Pid> {
        let pid: i32 = fs::read_to_string(format!("{PIDS}/{}.pid", self.0)).ok()?.trim().parse().ok()?;
        let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let name = format!("guest={},", self.0);
        command
            .split(|byte| *byte == 0)
            .any(|word| word.starts_with(name.as_bytes()))
            .then(|| Pid::from_raw(pid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_orderly_shutdown_counts_as_powered_off() {
        for (text, state) in [
            ("shut off (shutdown)\n", DomainState::PoweredOff),
            ("shut off (crashed)\n", DomainState::Absent),
            ("shut off (destroyed)\n", DomainState::Absent),
            ("shut off (unknown)\n", DomainState::Absent),
            ("paused (migrating)\n", DomainState::InTransit),
            ("paused (user)\n", DomainState::Paused),
            ("running (migrated)\n", DomainState::Present),
        ] {
            assert_eq!(DomainState::parse(text), state, "{text}");
        }
    }

    #[test]
    fn a_cd_is_no_disk() {
        let text = " block   disk    vda   /dev/holdfast/web\n file    cdrom   hda   -\n file disk vdb /srv/my disk\n";
        let found = Vec::from_iter(parse_disks(text).into_iter().map(|disk| (disk.target, disk.source)));
        assert_eq!(
            found,
            [("vda".into(), "/dev/holdfast/web".into()), ("vdb".into(), "/srv/my disk".into())]
        );
    }
}
