//! The daemon's local socket: the tree's views and requests for `holdfast api`, for which files are too slow.
//!
//! Each connection has a thread. The loop only publishes views, and never waits for one of them.
//! What must not go in: HTTP, or anything about LINSTOR.

pub mod protocol;
mod session;
mod views;

use std::{
    fs, io,
    os::{
        fd::AsRawFd,
        unix::{
            fs::{MetadataExt, PermissionsExt},
            net::{UnixListener, UnixStream},
        },
    },
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use holdfast_core::world::view::View;
use holdfast_edge::{log::Seldom, sink::Sink};
use nix::{
    sys::socket::{Shutdown, getsockopt, shutdown, sockopt::PeerCredentials},
    unistd::geteuid,
};

use session::Session;
use views::Views;

/// Not in /run/holdfast, which only root can enter.
pub const PATH: &str = "/run/holdfast.socket";
/// `RuntimeDirectory=` of holdfast-api.service. It exists while the unit runs, and belongs to its dynamic user.
pub const API_DIR: &str = "/run/holdfast-api";
/// Further connections are closed. Well below `TasksMax=` of holdfast.service.
pub const CONNECTIONS: usize = 320;

/// The listening socket. Dropping it removes the file, and ends each connection at its next query.
pub struct Socket {
    path: PathBuf,
    listener: UnixListener,
    views: Arc<Views>,
}

impl Socket {
    /// Listens at `path`, replacing what a dead daemon left there. The error names the path.
    pub fn listen(path: &Path, view: Arc<View>, sink: impl Sink) -> io::Result<Self> {
        drop(fs::remove_file(path));
        let listener = UnixListener::bind(path)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot listen at {path:?}: {error}")))?;
        let socket = Self { path: path.to_owned(), listener, views: Arc::new(Views::new(view)) };
        // The daemon cannot chown, and the API's uid is not known yet: each peer is checked instead.
        fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
        let (listener, views) = (socket.listener.try_clone()?, Arc::clone(&socket.views));
        thread::Builder::new()
            .name("api-accept".to_owned())
            .spawn(move || accept(&listener, &views, Arc::new(sink)))?;
        Ok(socket)
    }

    /// From now on queries are served from `view`. Takes constant time however many connections wait.
    pub fn publish(&self, view: Arc<View>) {
        self.views.publish(Some(view));
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.path));
        self.views.publish(None);
        // On Linux this ends a blocked accept(2).
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
    }
}

fn accept(listener: &UnixListener, views: &Arc<Views>, sink: Arc<dyn Sink>) {
    let refused = Seldom::default();
    let start = |stream: UnixStream| {
        let uid = getsockopt(&stream, PeerCredentials)?.uid();
        if ![0, geteuid().as_raw()].contains(&uid) && !fs::metadata(API_DIR).is_ok_and(|dir| dir.uid() == uid)
        {
            return Err(io::Error::other(format!("uid {uid} is neither root nor holdfast-api.service")));
        }
        // Each session holds one reference.
        if Arc::strong_count(&sink) > CONNECTIONS {
            return Err(io::Error::other(format!(
                "{CONNECTIONS} are open already, which is the connection limit"
            )));
        }
        let session = Session::new(Arc::clone(views), Arc::clone(&sink));
        thread::Builder::new().name("api".to_owned()).spawn(move || {
            if let Err(error) = session.serve(&stream) {
                log::debug!("a connection to the local socket ended: {error}");
            }
        })
    };
    for stream in listener.incoming().take_while(|_| views.newest().is_some()) {
        // Without a free file descriptor, accept(2) fails again at once.
        if let Err(error) = stream.inspect_err(|_| thread::sleep(Duration::from_millis(100))).and_then(start)
        {
            refused.warn(&format!("a connection to the local socket is refused: {error}"));
        }
    }
}
