//! The task behind a file that is open for writing. It makes the requests for its [`Lines`], and ends each value.

use std::{io, path::Path, sync::Arc, thread, time::Duration};

use fuser::{ReplyEmpty, ReplyWrite};
use holdfast_edge::sink::{Answer, Caller, Sink};
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Wish,
};
use holdfast_tree::{self as tree, Lines, Role};
use tokio::{
    runtime::{Builder, Handle},
    sync::{
        Mutex, OwnedMutexGuard,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
        oneshot,
    },
    time::{Instant, sleep, timeout_at},
};

use super::{code, refused, shared::Shared};

/// A writer that pauses for so long has ended its value.
const PAUSE: Duration = Duration::from_secs(1);
/// Between two attempts to take lines back.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A system call on the file. Each has a process waiting for it, which bounds the queue.
pub(super) enum Call {
    /// Answered by this when no other writer of the file is in the middle of a value. The kernel locks the file during a write, so
    /// one that waited for that value's end would keep its next line away.
    Open(Box<dyn FnOnce() + Send>),
    Write(Write, ReplyWrite),
    /// The thread with this id closes a descriptor of the file.
    Flush(u32, ReplyEmpty),
    /// A read or an fsync, which is answered by this once the value has ended.
    End(Box<dyn FnOnce() + Send>),
}

/// The way to the task of an open file.
pub(super) struct Writing {
    calls: UnboundedSender<Call>,
    turns: Arc<Mutex<()>>,
    /// The thread that wrote last.
    pub last_pid: Option<u32>,
}

impl Writing {
    /// If the task is gone, the call is dropped, which answers EIO.
    pub(super) fn send(&self, call: Call) {
        drop(self.calls.send(call));
    }
}

/// One write(2).
pub(super) struct Write {
    pub path: String,
    pub uid: u32,
    pub offset: u64,
    pub bytes: Vec<u8>,
}

/// Who has opened the file.
pub(super) struct Opener {
    pub role: Role,
    /// The id of its thread.
    pub pid: u32,
    /// For another user than the owner: the number of the group that could write the file then.
    pub by_group: Option<u32>,
}

impl Opener {
    /// Whether a close by this thread ends the value. A shell's children close the file too, between two lines.
    fn is_ended_by(&self, pid: u32) -> bool {
        let has_opener = |process: u32| Path::new(&format!("/proc/{process}/task/{}", self.pid)).exists();
        pid == self.pid || has_opener(pid) || !has_opener(self.pid)
    }
}

/// The lines so far, granted but not in force.
struct Staged {
    token: u64,
    about: String,
    /// For `events`.
    caller: Caller,
    command: String,
}

struct Writer {
    shared: Arc<Shared>,
    sink: Arc<dyn Sink>,
    opener: Opener,
    /// Shared by all who have this file open for writing.
    turns: Arc<Mutex<()>>,
    /// Held from the open to the end of the first value.
    turn: Option<OwnedMutexGuard<()>>,
    pause_ends: Option<Instant>,
    /// A value has begun. Before that, a shell closes a descriptor too.
    has_written: bool,
    lines: Lines,
    staged: Option<Staged>,
}

/// One thread for the tasks of all files, since the unit limits threads. It ends with this value.
pub(super) struct Writers {
    runtime: Handle,
    shared: Arc<Shared>,
    sink: Arc<dyn Sink>,
    _stop: oneshot::Sender<()>,
}

impl Writers {
    pub(super) fn start(shared: Arc<Shared>, sink: Arc<dyn Sink>) -> io::Result<Self> {
        let (runtime, (_stop, stopped)) =
            (Builder::new_current_thread().enable_time().build()?, oneshot::channel());
        let writers = Self { runtime: runtime.handle().clone(), shared, sink, _stop };
        thread::Builder::new().name("writers".to_owned()).spawn(move || runtime.block_on(stopped))?;
        Ok(writers)
    }

    /// Starts a file's task, which ends with the result. `other` has the same file open for writing.
    pub(super) fn add(&self, opener: Opener, other: Option<&Writing>) -> Writing {
        let (sender, calls) = unbounded_channel();
        let turns = other.map(|it| Arc::clone(&it.turns)).unwrap_or_default();
        let writer = Writer {
            shared: Arc::clone(&self.shared),
            sink: Arc::clone(&self.sink),
            opener,
            turns: Arc::clone(&turns),
            turn: None,
            pause_ends: None,
            has_written: false,
            lines: Lines::default(),
            staged: None,
        };
        self.runtime.spawn(writer.serve(calls));
        Writing { calls: sender, turns, last_pid: None }
    }
}

impl Writer {
    async fn serve(mut self, mut calls: UnboundedReceiver<Call>) {
        while let Some(call) = self.next(&mut calls).await {
            match call {
                Call::Open(answer) => {
                    self.turn = Some(Arc::clone(&self.turns).lock_owned().await);
                    self.pause_ends = Some(Instant::now() + PAUSE);
                    answer();
                }
                Call::Write(write, reply) => {
                    let result = self.write(&write).await;
                    self.pause_ends = Some(Instant::now() + PAUSE);
                    match result {
                        Ok(()) => reply.written(write.bytes.len() as u32),
                        Err(errno) => reply.error(errno),
                    }
                }
                Call::Flush(pid, reply) => {
                    if self.opener.is_ended_by(pid) {
                        self.end().await;
                    }
                    reply.ok();
                }
                Call::End(answer) => {
                    self.end().await;
                    answer();
                }
            }
        }
        self.end().await;
    }

    /// The next call, after ending the value if the writer pauses. None: the file is closed.
    async fn next(&mut self, calls: &mut UnboundedReceiver<Call>) -> Option<Call> {
        if let Some(pause_ends) = self.pause_ends {
            if let Ok(call) = timeout_at(pause_ends, calls.recv()).await {
                return call;
            }
            self.end().await;
            (self.pause_ends, self.turn) = (None, None);
        }
        calls.recv().await
    }

    async fn write(&mut self, write: &Write) -> Result<(), fuser::Errno> {
        if self.lines.is_new_value(write.offset) {
            self.end().await;
        }
        self.has_written = true;

        // The kernel asked when it was opened. Since then the name may have gone to somebody else's volume.
        let operators = || self.shared.operators(&self.shared.view(), &write.path);
        if self.opener.by_group.is_some() && self.opener.by_group != operators() {
            let _ = self.withdraw().await;
            return Err(fuser::Errno::EACCES);
        }

        let result = self.request(write).await;
        refused::note(&mut self.shared.view.write(), tree::about(&write.path), &result);
        result.map_err(|refusal| {
            self.lines.refused(&write.path, &write.bytes, &refusal);
            code(refusal.errno)
        })
    }

    /// Requests all lines so far, in place of the earlier ones. A refusal is in `errors` when this returns.
    async fn request(&mut self, Write { path, uid, offset, bytes }: &Write) -> Result<(), Refusal> {
        let (view, about) = (self.shared.view(), tree::about(path));
        let Some(asked) = self.lines.write(&view, path, bytes, *offset).transpose() else { return Ok(()) };
        let asked = asked.and_then(|wish| tree::authorised(&view, &self.opener.role, wish));
        let wish = match self.withdraw().await.and(asked) {
            Ok(wish) => wish,
            Err(refusal) => return answered(|answer| self.sink.refused(about, refusal, answer)).await,
        };

        let (caller, command) = (Caller::User(*uid), tree::write_command(&view, path, self.lines.text()));
        if !tree::needs_staging(&view, path, bytes, &wish) {
            ask(&*self.sink, &about, wish).await?;
            self.sink.accepted(caller, about, command);
            return Ok(());
        }

        let token = getrandom::u64().map_err(|error| Refusal::new(Errno::Failed, error.to_string()))?;
        let result = ask(&*self.sink, &about, Wish::Stage(token, Box::new(wish))).await;
        match &result {
            Ok(()) => self.staged = Some(Staged { token, about, caller, command }),
            Err(refusal) if refusal.errno == Errno::TimedOut => self.withdraw_later(about, token),
            Err(_) => {}
        }
        result
    }

    /// Puts the value in force. It is durable, so if no leader answers now, the next one does that by itself.
    async fn end(&mut self) {
        if !std::mem::take(&mut self.has_written) {
            return;
        }
        self.lines.end();
        if let Some(Staged { token, about, caller, command }) = self.staged.take() {
            self.sink.accepted(caller, about.clone(), command);
            let _ = ask(&*self.sink, &about, Wish::Unstage { token, keep: true }).await;
        }
        self.turn = None;
    }

    /// Takes back the earlier lines.
    async fn withdraw(&mut self) -> Result<(), Refusal> {
        let Some(Staged { token, about, .. }) = self.staged.take() else { return Ok(()) };
        let result = ask(&*self.sink, &about, Wish::Unstage { token, keep: false }).await;
        result.inspect_err(|_| self.withdraw_later(about, token))
    }

    /// Keeps asking until there is a leader, which would otherwise put the lines in force.
    fn withdraw_later(&self, about: String, token: u64) {
        let sink = Arc::clone(&self.sink);
        tokio::spawn(async move {
            while ask(&*sink, &about, Wish::Unstage { token, keep: false }).await.is_err() {
                sleep(ASK_AGAIN).await;
            }
        });
    }
}

async fn ask(sink: &dyn Sink, about: &str, wish: Wish) -> Result<(), Refusal> {
    answered(|answer| sink.wish(about.to_owned(), wish, answer)).await
}

/// Waits for the answer to a request.
async fn answered(ask: impl FnOnce(Answer)) -> Result<(), Refusal> {
    let (send, answer) = oneshot::channel();
    ask(Box::new(move |result| drop(send.send(result))));
    answer.await.unwrap_or_else(|_| Err(Refusal::new(Errno::Failed, "the daemon did not take the request")))
}
