//! Listeners and connections.

use std::{
    convert::Infallible,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_edge::log::Seldom;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    socket::{setsockopt, sockopt},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket, TcpStream},
    runtime::{Builder, Runtime},
    task,
    time::sleep,
};

use super::{
    access::{Gate, Peer},
    body,
    credentials::digest_of,
    lobby::{Lobby, Source},
    owner,
    routes::{self, Reply},
    tls::Tls,
};

/// LINSTOR's ports. The Proxmox plugin can use no others.
const HTTP_PORT: u16 = 3370;
const HTTPS_PORT: u16 = 3371;
/// The request line and headers. hyper limits the URL to 64 KiB.
const HEAD_BYTES: usize = 96 << 10;
/// Between two requests. Longer than the 90 s after which Go's default client closes an idle connection itself.
const IDLE: Duration = Duration::from_secs(300);
/// A client that takes none of its answer for this long is disconnected.
const STALLED_MS: u32 = 60_000;

/// An address to listen on.
#[derive(Clone, Copy)]
pub enum Listen {
    /// For local users. It has to be a loopback address.
    Http(SocketAddr),
    /// For the holders of credentials.
    Https(SocketAddr),
}

impl Listen {
    /// HTTP on loopback and HTTPS everywhere, with IPv6 unless that is switched off.
    pub fn defaults() -> Vec<Self> {
        let exists = |address: Ipv6Addr| std::net::UdpSocket::bind((address, 0)).is_ok();
        let any = match exists(Ipv6Addr::UNSPECIFIED) {
            true => (Ipv6Addr::UNSPECIFIED, HTTPS_PORT).into(),
            false => (Ipv4Addr::UNSPECIFIED, HTTPS_PORT).into(),
        };
        let mut all = vec![Self::Https(any), Self::Http((Ipv4Addr::LOCALHOST, HTTP_PORT).into())];
        all.extend(exists(Ipv6Addr::LOCALHOST).then(|| Self::Http((Ipv6Addr::LOCALHOST, HTTP_PORT).into())));
        all
    }
}

/// Open listeners.
pub struct Server {
    runtime: Runtime,
    shared: Arc<Shared>,
    /// One for each listener, with the port that it got.
    pub urls: Vec<String>,
}

struct Shared {
    socket: PathBuf,
    gate: Gate,
    lobby: Lobby,
    tls: Tls,
    log: Seldom,
}

impl Server {
    /// The daemon at `socket` need not run yet. The error is a sentence that names the address.
    pub fn bind(socket: &Path, addresses: &[Listen]) -> io::Result<Self> {
        // The usual 1,024 files are too few for a full lobby and all calls.
        let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
        let runtime = Builder::new_current_thread().enable_all().thread_name("call").build()?;
        let (lobby, tls, log) = Default::default();
        let shared = Arc::new(Shared { socket: socket.to_owned(), gate: Gate::new(socket), lobby, tls, log });
        let start = |&listen: &Listen| {
            let (Listen::Http(address) | Listen::Https(address)) = listen;
            let (_context, is_tls) = (runtime.enter(), matches!(listen, Listen::Https(_)));
            let listener = open(address).map_err(|error| {
                io::Error::other(format!(
                    "cannot listen on {address} ({error}): ss -tlnp shows the ports in use"
                ))
            })?;
            let address = listener.local_addr()?;
            if !is_tls && let Err(error) = owner::uid(address, SocketAddr::new(address.ip(), 0)) {
                return Err(io::Error::other(format!(
                    "cannot identify local users ({error}): load the kernel module for this with modprobe \
                     tcp_diag"
                )));
            }
            runtime.spawn(Arc::clone(&shared).accept(listener, is_tls));
            Ok(format!("{}://{address}", if is_tls { "https" } else { "http" }))
        };
        let urls = addresses.iter().map(start).collect::<io::Result<_>>()?;
        Ok(Self { runtime, shared, urls })
    }

    /// Serves until the process ends.
    pub fn run(self) -> ! {
        self.runtime.block_on(async {
            loop {
                sleep(self.shared.lobby.expire()).await;
            }
        })
    }
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(1_024)
}

impl Shared {
    async fn accept(self: Arc<Self>, listener: TcpListener, is_tls: bool) {
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    // Port checks, such as golinstor's, close at once.
                    if let Err(error) = self.start(stream, from, is_tls) {
                        log::debug!("{from} is disconnected: {error}");
                    }
                    // A burst must not fill the lobby before anybody in it has been heard.
                    task::yield_now().await;
                }
                Err(error) => {
                    self.log.warn(&format!("cannot accept a connection: {error}"));
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn start(self: &Arc<Self>, stream: TcpStream, from: SocketAddr, is_tls: bool) -> io::Result<()> {
        stream.set_nodelay(true)?;
        setsockopt(&stream, sockopt::TcpUserTimeout, &STALLED_MS)?;
        let (source, task) = if is_tls {
            (Source::Address(from.ip()), task::spawn(Arc::clone(self).serve_tls(stream, from)))
        } else {
            let uid = owner::uid(from, stream.local_addr()?)?;
            // This fails after a reset, when the addresses may already belong to another user's connection.
            stream.peer_addr()?;
            (Source::User(uid), task::spawn(Arc::clone(self).serve(stream, from, Peer::Local(uid))))
        };
        self.lobby.enter(source, task.abort_handle());
        Ok(())
    }

    async fn serve_tls(self: Arc<Self>, stream: TcpStream, from: SocketAddr) {
        match self.tls.accept(stream, &self.gate).await {
            Ok(stream) => {
                let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                let peer = Peer::Network(certificate.map(|certificate| digest_of(certificate)));
                self.serve(stream, from, peer).await;
            }
            Err(error) => self.log.warn(&format!("the TLS handshake with {from} failed: {error}")),
        }
    }

    async fn serve(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        from: SocketAddr,
        peer: Peer,
    ) {
        let service = service_fn(|request| self.answer(from, &peer, request));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(IDLE)
            .max_buf_size(HEAD_BYTES)
            // Otherwise hyper may copy an answer into a buffer that no lease covers.
            .writev(true)
            .title_case_headers(true);
        if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
            log::debug!("the connection from {from} ended: {error}");
        }
    }

    async fn answer(
        &self,
        from: SocketAddr,
        peer: &Peer,
        request: Request<Incoming>,
    ) -> Result<Reply, Infallible> {
        let (head, body) = request.into_parts();
        Ok(match self.gate.admit(peer, &head).await {
            Ok(caller) => {
                self.lobby.admit(task::id());
                routes::answer(&self.socket, caller, head, body).await.unwrap_or_else(routes::json)
            }
            Err(refusal) => {
                self.log.warn(&format!("a request from {from} is refused with status {}", refusal.status));
                body::discard(body);
                routes::with(routes::json(refusal), ("connection", "close"))
            }
        })
    }
}
