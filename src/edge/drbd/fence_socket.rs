//! The socket on which `holdfast fence-peer`, run by the kernel (DRBD 8.4), asks this box's daemon.
//!
//! Why a socket of its own: the answer decides whether frozen I/O goes on, so it must not depend on FUSE,
//! which may be what hangs, and only root may ask. One line out (`RESOURCE`), one line back (the exit code).
//! Whatever goes wrong is exit code 1, "nothing is known": DRBD then stays as it is. What must not go in:
//! what the answer is (core/node).

use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::{
        fs::PermissionsExt,
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_model::drbd::fence::FenceCode;

/// Where the daemon listens.
pub const SOCKET: &str = "/run/holdfast/fence";
/// How long `holdfast fence-peer` takes at most; DRBD waits for it as long as it runs.
pub const ASK_WITHIN: Duration = Duration::from_secs(8);
/// The daemon answers within that, so that its answer is always in time.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);
/// Askers at a time: a kernel asks once for each resource that lost its peer. Who comes on top is told that
/// nothing is known, and DRBD asks again.
const CONNECTIONS: usize = 64;
/// Who connects says what it wants within that.
const LINE_WITHIN: Duration = Duration::from_secs(2);
/// DRBD's names have fewer bytes; the end of the line is one more.
const LINE_MAX: u64 = 128;

/// A kernel that waits. Dropped without an answer it is told that nothing is known.
pub struct FenceRequest {
    /// The resource, as DRBD names it; whether there is one of that name is not known here.
    pub resource: String,
    answer: SyncSender<FenceCode>,
    asker: Weak<()>,
}

impl FenceRequest {
    /// Tells the kernel. Nothing happens if it has given up.
    pub fn answer(self, code: FenceCode) {
        let _ = self.answer.try_send(code); // nobody waits any more
    }

    /// Whether somebody still waits for the answer.
    pub fn is_waited_for(&self) -> bool {
        self.asker.strong_count() > 0
    }
}

/// Listens until it is dropped.
pub struct FenceSocket {
    path: PathBuf,
    stop: Arc<AtomicBool>,
}

impl FenceSocket {
    /// Listens at `path`, for root alone (mode 0600), in place of whatever a dead daemon left there.
    /// `on_request` is called from several threads and must not wait; false: the request was not taken.
    pub fn listen(
        path: &Path,
        on_request: impl Fn(FenceRequest) -> bool + Send + Sync + 'static,
    ) -> io::Result<FenceSocket> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        // Made beside and renamed: at its own name it is never open to others, and never missing.
        let beside = path.with_extension("new");
        match fs::remove_file(&beside) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let listener = UnixListener::bind(&beside)?;
        fs::set_permissions(&beside, fs::Permissions::from_mode(0o600))?;
        fs::rename(&beside, path)?;
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, on_request) = (Arc::clone(&stop), Arc::new(on_request));
        thread::Builder::new()
            .name("fence-accept".to_owned())
            .spawn(move || accept(&listener, &stopped, &on_request))?;
        Ok(FenceSocket { path: path.to_owned(), stop })
    }
}

impl Drop for FenceSocket {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // It waits for the next connection: this one. Its name is left: who asks then is refused at once, and
        // the name may be the next daemon's by now.
        drop(UnixStream::connect(&self.path));
    }
}

fn accept<F>(listener: &UnixListener, stop: &AtomicBool, on_request: &Arc<F>)
where
    F: Fn(FenceRequest) -> bool + Send + Sync + 'static,
{
    let open = Arc::new(AtomicUsize::new(0));
    for stream in listener.incoming() {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let stream = match stream {
            Ok(stream) => stream,
            Err(error) => {
                log::warn!("a fence-peer request could not be received: {error}");
                thread::sleep(Duration::from_millis(100)); // out of descriptors: it would spin
                continue;
            }
        };
        if open.fetch_add(1, Ordering::Relaxed) >= CONNECTIONS {
            open.fetch_sub(1, Ordering::Relaxed);
            log::warn!("more than {CONNECTIONS} concurrent fence-peer requests: one is dropped");
            reply(&stream, FenceCode::NotKnown);
            continue;
        }
        let (counted, on_request) = (Arc::clone(&open), Arc::clone(on_request));
        let served = thread::Builder::new().name("fence".to_owned()).spawn(move || {
            reply(&stream, serve(&stream, on_request.as_ref()));
            counted.fetch_sub(1, Ordering::Relaxed);
        });
        if let Err(error) = served {
            open.fetch_sub(1, Ordering::Relaxed);
            log::warn!("no thread could be started for a fence-peer request: {error}");
        }
    }
}

fn serve(stream: &UnixStream, on_request: &dyn Fn(FenceRequest) -> bool) -> FenceCode {
    let resource = match read_resource(stream) {
        Ok(resource) => resource,
        Err(why) => {
            log::warn!("holdfast fence-peer sent an invalid request: {why}");
            return FenceCode::NotKnown;
        }
    };
    let (answer, answered) = sync_channel(1);
    let asker = Arc::new(());
    let request = FenceRequest { resource: resource.clone(), answer, asker: Arc::downgrade(&asker) };
    if !on_request(request) {
        log::error!("{resource}: the fence-peer request was dropped: the event queue is full");
        return FenceCode::NotKnown;
    }
    match answered.recv_timeout(ANSWER_WITHIN) {
        Ok(code) => code,
        Err(RecvTimeoutError::Disconnected) => FenceCode::NotKnown,
        Err(RecvTimeoutError::Timeout) => {
            let seconds = ANSWER_WITHIN.as_secs();
            log::warn!(
                "{resource}: nothing is known about its peer after {seconds} s: the fence-peer request \
                 timed out"
            );
            FenceCode::NotKnown
        }
    }
}

/// One line with one name; what drbdadm takes for one, and no more than that.
fn read_resource(stream: &UnixStream) -> Result<String, String> {
    stream.set_read_timeout(Some(LINE_WITHIN)).map_err(|e| e.to_string())?;
    let mut line = Vec::new();
    // The limit is for each read; a line comes in one.
    BufReader::new(stream.take(LINE_MAX)).read_until(b'\n', &mut line).map_err(|e| e.to_string())?;
    let said = || String::from_utf8_lossy(&line).trim_end().to_owned();
    let Some(name) = line.strip_suffix(b"\n") else {
        return Err(format!("{:?} is not a complete line", said()));
    };
    let known = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-+".contains(byte);
    if name.is_empty() || !name.iter().all(known) {
        return Err(format!("{:?} is not a resource name", said()));
    }
    Ok(said())
}

fn reply(mut stream: &UnixStream, code: FenceCode) {
    drop(stream.set_write_timeout(Some(LINE_WITHIN)));
    if let Err(error) = writeln!(stream, "{}", code.exit_code()) {
        log::debug!("holdfast fence-peer did not wait for its answer: {error}");
    }
}

/// Asks the daemon at `path`: within [`ASK_WITHIN`] there is an answer, or the sentence why there is none.
pub fn ask(path: &Path, resource: &str) -> Result<FenceCode, String> {
    let (sender, answered) = sync_channel(1);
    let (socket, line) = (path.to_owned(), format!("{resource}\n"));
    // connect() has no limit of its own, so all of it is left behind when time is up.
    let asked = thread::Builder::new().spawn(move || drop(sender.send(ask_unbounded(&socket, &line))));
    asked.map_err(|error| format!("no thread could be started to query the daemon: {error}"))?;
    let seconds = ASK_WITHIN.as_secs();
    answered
        .recv_timeout(ASK_WITHIN)
        .unwrap_or_else(|_| Err(format!("the daemon did not answer within {seconds} s")))
}

fn ask_unbounded(path: &Path, line: &str) -> Result<FenceCode, String> {
    let name = path.display();
    let mut stream = UnixStream::connect(path)
        .map_err(|error| format!("{name}: {error}: is the daemon running? systemctl status holdfast"))?;
    let until = Instant::now() + ASK_WITHIN;
    stream.write_all(line.as_bytes()).map_err(|error| format!("{name}: {error}"))?;
    let left = until.saturating_duration_since(Instant::now());
    stream.set_read_timeout(Some(left)).map_err(|error| format!("{name}: {error}"))?;
    let mut said = String::new();
    let read = BufReader::new(stream.take(LINE_MAX)).read_line(&mut said);
    read.map_err(|error| format!("{name}: {error}"))?;
    let code = said.strip_suffix('\n').and_then(|word| word.parse().ok()).and_then(FenceCode::from_exit_code);
    code.ok_or_else(|| format!("the daemon answered {said:?}, which is invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_question_is_refused_or_is_one_whole_name() {
        holdfast_testkit::runs::damaged(&["db\n", "holdfast-meta\n"], |text| {
            let (mut asks, hears) = UnixStream::pair().unwrap();
            asks.write_all(text.as_bytes()).unwrap();
            asks.shutdown(std::net::Shutdown::Write).unwrap();
            let Ok(name) = read_resource(&hears) else { return };
            assert!(text.starts_with(&format!("{name}\n")) && !name.contains([' ', '/', '"', '\0']));
        });
    }
}
