//! Whether packets of full size reach the other boxes: where only small ones do, links connect and then hang.
//!
//! A probe is a connection to the daemons' port that begins with [`PROBE`]. The other end closes it when the
//! first packet is there. It is TCP as DRBD's links are, so it needs no further rights and no further port.

use std::{
    collections::BTreeSet,
    io::{ErrorKind, Read, Write},
    net::{IpAddr, SocketAddr, TcpStream},
    thread::sleep,
    time::Duration,
};

use super::types::{HANDSHAKE_AFTER_MS, PROBE};

/// More than a jumbo frame holds: the first packet is as large as both ends allow.
const LARGE_BYTES: usize = 10_000;
/// Well before the other end closes a silent connection by itself.
const WITHIN: Duration = Duration::from_millis(HANDSHAKE_AFTER_MS / 3);
const FIRST_AFTER: Duration = Duration::from_secs(10);
const EVERY: Duration = Duration::from_secs(60);

/// Probes what `others` names until that is None, and tells each time which of them lose large packets.
pub(super) fn probe_on(others: impl Fn() -> Option<Vec<SocketAddr>>, tell: impl Fn(BTreeSet<IpAddr>)) {
    sleep(FIRST_AFTER);
    while let Some(all) = others() {
        tell(all.into_iter().filter(|address| loses_large(*address)).map(|address| address.ip()).collect());
        sleep(EVERY);
    }
}

/// Twice over, so that a box that stood still for a moment is not taken for it.
fn loses_large(address: SocketAddr) -> bool {
    (0..2).all(|_| arrives(address, LARGE_BYTES) == Some(false) && arrives(address, 1) == Some(true))
}

/// None: there is no connection.
fn arrives(address: SocketAddr, bytes: usize) -> Option<bool> {
    let mut stream = TcpStream::connect_timeout(&address, WITHIN).ok()?;
    stream.set_write_timeout(Some(WITHIN)).and(stream.set_read_timeout(Some(WITHIN))).ok()?;
    let closed = stream.write_all(&vec![PROBE; bytes]).and_then(|()| stream.read(&mut [0]));
    Some(!closed.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A box that never hears what has more than so many bytes.
    fn hearing(most: usize) -> SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let unheard = move |stream: &TcpStream| stream.peek(&mut [0; LARGE_BYTES]).unwrap() > most;
        std::thread::spawn(move || listener.incoming().flatten().filter(unheard).collect::<Vec<_>>());
        address
    }

    #[test]
    fn only_a_box_that_hears_small_packets_and_no_large_ones_is_named() {
        let probes =
            [0, 1_500, LARGE_BYTES].map(|most| std::thread::spawn(move || loses_large(hearing(most))));
        assert_eq!(probes.map(|probe| probe.join().unwrap()), [false, true, false]);
    }
}
