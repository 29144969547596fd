//! What systemd is told: that the daemon is ready, and from then on that its loop is alive (sd_notify(3)).
//!
//! The usual libraries wait while the socket is full. Some minutes after PID 1 has crashed it is full for
//! good, and the loop has to go on like everything else on the box.

use std::{
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
    time::{Duration, Instant},
};

/// `WatchdogSec=` in the unit is three times as long.
const EVERY: Duration = Duration::from_secs(10);

/// The service manager that started this daemon, if one did.
pub struct Systemd {
    socket: Option<SocketAddr>,
    told: Option<Instant>,
}

impl Systemd {
    /// `address`: what `NOTIFY_SOCKET` says; None where nobody wants to know.
    pub fn at(address: Option<&OsStr>) -> Self {
        let socket = address.map(|address| match address.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
            _ => SocketAddr::from_pathname(address),
        });
        Self { socket: socket.and_then(Result::ok), told: None }
    }

    /// Asks for another minute to stop. Never waits.
    pub fn extend_timeout(&self) {
        if let Some(Err(error)) =
            self.socket.as_ref().map(|socket| send(socket, "EXTEND_TIMEOUT_USEC=60000000"))
        {
            log::debug!("systemd cannot be asked for more time: {error}");
        }
    }

    /// Says that the daemon is ready, later that it is alive. Call it often: it sends something only every
    /// ten seconds, and tries again when the socket was full. Never waits.
    pub fn alive(&mut self) {
        let Some(socket) = &self.socket else { return };
        let text = match self.told {
            None => "READY=1",
            Some(told) if told.elapsed() < EVERY => return,
            Some(_) => "WATCHDOG=1",
        };
        match send(socket, text) {
            Ok(()) => self.told = Some(Instant::now()),
            Err(error) => log::debug!("systemd cannot be notified of {text}: {error}"),
        }
    }
}

fn send(to: &SocketAddr, text: &str) -> io::Result<()> {
    let from = UnixDatagram::unbound()?;
    from.set_nonblocking(true)?;
    from.connect_addr(to)?;
    from.send(text.as_bytes()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc, thread};

    fn heard(socket: &UnixDatagram) -> String {
        let mut text = [0; 64];
        let size = socket.recv(&mut text).unwrap();
        String::from_utf8_lossy(&text[..size]).into_owned()
    }

    #[test]
    fn a_socket_that_nobody_reads_holds_nobody_up_and_is_told_later() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("notify");
        let name = format!("@holdfast-systemd-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name[1..]).unwrap();
        let sockets = [
            (path.as_os_str(), UnixDatagram::bind(&path).unwrap()),
            (OsStr::new(&name), UnixDatagram::bind_addr(&abstract_name).unwrap()),
        ];
        for (address, socket) in sockets {
            socket.set_nonblocking(true).unwrap();
            let mut systemd = Systemd::at(Some(address));
            let to = systemd.socket.clone().unwrap();
            while send(&to, "full").is_ok() {}
            let (done, is_done) = mpsc::channel();
            thread::spawn(move || {
                systemd.alive();
                done.send(systemd).unwrap();
            });
            let mut systemd = is_done.recv_timeout(Duration::from_secs(60)).expect("it waits");
            while socket.recv(&mut [0; 64]).is_ok() {}
            (0..3).for_each(|_| systemd.alive());
            assert_eq!(heard(&socket), "READY=1");
            assert!(socket.recv(&mut [0; 64]).is_err(), "not once per pass");
            systemd.told = Instant::now().checked_sub(EVERY);
            (0..3).for_each(|_| systemd.alive());
            assert_eq!(heard(&socket), "WATCHDOG=1");
            assert!(socket.recv(&mut [0; 64]).is_err());
        }
        Systemd::at(None).alive();
    }
}
