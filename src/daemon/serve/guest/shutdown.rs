//! Who has shut a guest down. Its state is `shut off (shutdown)` also after QEMU has got SIGTERM: only libvirt's lifecycle
//! event tells that from the guest's own power-off (`qemuProcessHandleShutdown`), and libvirt keeps no record of it.

use std::{
    io::{self, BufRead, BufReader},
    path::{Path, PathBuf},
    sync::Arc,
    thread::{self, sleep},
    time::Duration,
};

use holdfast_edge::run::start_talker;
use parking_lot::{Condvar, Mutex};

/// virsh exits when libvirt restarts.
const RECONNECT_AFTER: Duration = Duration::from_secs(2);

/// Who has asked QEMU to shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The guest's operating system, also after its power button was pressed.
    Guest,
    /// A signal or a command on the box.
    Host,
}

impl Origin {
    /// Reads a line of `virsh event --event lifecycle`.
    fn parse(line: &str) -> Option<Self> {
        let (_, detail) = line.rsplit_once(": Shutdown ")?;
        Some(if detail.trim() == "Finished after host request" { Self::Host } else { Self::Guest })
    }
}

/// Listens to one domain's events until its first shutdown, or until this process ends.
#[derive(Clone, Default)]
pub struct Listener(Arc<(Mutex<Option<Origin>>, Condvar)>);

impl Listener {
    /// Runs this call of virsh in a thread, and again whenever it exits.
    pub fn start(&self, virsh: PathBuf, args: Vec<String>) -> io::Result<()> {
        let listener = self.clone();
        let listen = move || {
            let origin = loop {
                match next_shutdown(&virsh, &args) {
                    Ok(Some(origin)) => break origin,
                    Ok(None) => {}
                    Err(error) => log::warn!("libvirt's events cannot be read: {error}"),
                }
                sleep(RECONNECT_AFTER);
            };

            let (heard, changed) = &*listener.0;
            *heard.lock() = Some(origin);
            changed.notify_all();
        };
        thread::Builder::new().spawn(listen).map(drop)
    }

    /// Who has shut the guest down. None: no such event has arrived within this time.
    pub fn origin(&self, within: Duration) -> Option<Origin> {
        let (heard, changed) = &*self.0;
        let mut heard = heard.lock();
        changed.wait_while_for(&mut heard, |origin| origin.is_none(), within);
        *heard
    }
}

/// None: virsh has exited first.
fn next_shutdown(virsh: &Path, args: &[String]) -> io::Result<Option<Origin>> {
    let (mut child, output) = start_talker(virsh, args)?;
    let origin = BufReader::new(output).lines().map_while(Result::ok).find_map(|line| {
        log::debug!("virsh: {line}");
        Origin::parse(&line)
    });

    child.kill()?;
    child.wait()?;
    Ok(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What virsh 9.0 printed while QEMU got SIGTERM.
    const TERMINATED: &str = "event 'lifecycle' for domain 'web': Resumed Unpaused
event 'lifecycle' for domain 'web': Started Booted
event 'lifecycle' for domain 'web': Shutdown Finished after host request
event 'lifecycle' for domain 'web': Stopped Shutdown";

    fn hear(script: &str, within_s: u64) -> Option<Origin> {
        let listener = Listener::default();
        listener.start("/bin/sh".into(), vec!["-c".into(), script.into()]).unwrap();
        listener.origin(Duration::from_secs(within_s))
    }

    #[test]
    fn a_signal_to_qemu_is_not_the_guests_own_power_off() {
        let prints = |events: &str| format!("echo \"{events}\"; exec sleep 600");

        assert_eq!(hear(&prints(TERMINATED), 60), Some(Origin::Host));
        assert_eq!(hear(&prints(&TERMINATED.replace("host", "guest")), 60), Some(Origin::Guest));
        assert_eq!(hear(&prints("event 'lifecycle' for domain 'web': Stopped Shutdown"), 1), None);
    }

    #[test]
    fn a_shutdown_is_heard_after_libvirt_has_restarted() {
        let dir = tempfile::tempdir().unwrap();
        let script = format!(
            "mkdir {}/first && exec echo 'error: Disconnected from qemu:///system'; echo \"{TERMINATED}\"",
            dir.path().display()
        );

        assert_eq!(hear(&script, 60), Some(Origin::Host));
    }
}
