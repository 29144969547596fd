//! The tree as a mounted file system. The only module that names fuser.
//!
//! Reads are served from the newest published view; a write, mkdir or rmdir becomes a wish for the [`Sink`],
//! which answers it from any thread at any time. No request is waited for here: one thread serves all of
//! them, and fuser drops interrupts, so a parked one could not even be killed.
//!
//! What must not go in: what files there are or what they mean (tree), and deciding anything.

mod costly;
mod gids;
mod handles;
mod inodes;
pub mod intake;
mod mount;
mod polls;
mod refused;
pub mod segments;
mod shared;
mod writer;

pub use mount::FuseError;

use std::{
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{Sender, SyncSender},
    },
    time::{Duration, SystemTime},
};

use fuser::{
    BackgroundSession, BsdFileFlags, Config, Errno as Code, FileHandle, FileType, Filesystem, FopenFlags,
    Generation, INodeNo, InitFlags, KernelConfig, LockOwner, MountOption, OpenAccMode, OpenFlags, PollEvents,
    PollFlags, PollNotifier, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyIoctl, ReplyOpen, ReplyPoll, ReplyStatfs, ReplyWrite, ReplyXattr, Request, Session,
    SessionACL, TimeOrNow, WriteFlags,
};
use holdfast_core::world::view::View;
use holdfast_edge::sink::{Answer, Caller, Sink};
use holdfast_model::{
    refusal::{Errno, Refusal},
    wish::Wish,
};
use holdfast_tree::{self as tree, args};
use nix::unistd::{getegid, geteuid};
use parking_lot::{Mutex, RwLock};

use handles::{Handles, OpenFile, Read};
use shared::{BLOCK_BYTES, Shared, file_type, guarded};
use writer::{Call, Opener, Write, Writers};

/// Requests up to this size: a value has 4096 bytes, and longer writes must arrive whole to be refused.
const WRITE_MAX_BYTES: u32 = 64 * 1024;
/// Nothing is cached by the kernel: the next look is a fresh one.
const TTL: Duration = Duration::ZERO;

fn code(errno: Errno) -> Code {
    match errno {
        Errno::Invalid => Code::EINVAL,
        Errno::NoSpace => Code::ENOSPC,
        Errno::Busy => Code::EBUSY,
        Errno::Exists => Code::EEXIST,
        Errno::NotFound => Code::ENOENT,
        Errno::NotPermitted => Code::EPERM,
        Errno::ReadOnly => Code::EROFS,
        Errno::TimedOut => Code::ETIMEDOUT,
        Errno::NotSupported => Code::EOPNOTSUPP,
        Errno::Failed => Code::EIO,
    }
}

/// The mounted tree. Dropping it unmounts.
pub struct Mounted {
    at: Option<PathBuf>,
    shared: Arc<Shared>,
    /// A view was published.
    published: SyncSender<()>,
    /// It names other operators.
    other_operators: SyncSender<()>,
    /// Of a mount that root did not make.
    _session: Option<BackgroundSession>,
}

impl Mounted {
    /// Mounts the tree at `at`, which is made if it is not there; what a dead daemon left mounted there goes
    /// first. Root's is for everybody; anybody else needs `fusermount3` and is the only one who may look.
    pub fn mount(at: &Path, view: Arc<View>, sink: impl Sink) -> Result<Mounted, FuseError> {
        let (at, device) = mount::prepare(at)?;
        let failed = |source| FuseError::Mount { at: at.clone(), source };
        let (uid, gid) = (geteuid(), getegid());
        let shared = Arc::new(Shared {
            view: RwLock::new(view),
            files: Mutex::default(),
            inodes: Mutex::default(),
            refused_pid: Mutex::default(),
            gids: Mutex::default(),
            mounted_at: SystemTime::now(),
            owner: (uid.as_raw(), gid.as_raw()),
        });
        let published = polls::start(&shared).map_err(failed)?;
        let other_operators = gids::start(&shared).map_err(failed)?;
        let sink = Arc::new(sink);
        let tree = Tree {
            shared: Arc::clone(&shared),
            writers: Writers::start(Arc::clone(&shared), sink.clone()).map_err(failed)?,
            sink,
            costly: costly::start(&shared).map_err(failed)?,
            dirs: Mutex::default(),
        };
        if !uid.is_root() {
            drop(device);
            let session = Session::new(tree, &at, &config_without_root()).and_then(Session::spawn);
            let session = session.map_err(|error| {
                let missing = error.kind() == io::ErrorKind::NotFound;
                if missing { FuseError::Helper(error) } else { failed(error) }
            })?;
            return Ok(Mounted { at: Some(at), shared, published, other_operators, _session: Some(session) });
        }
        mount::attach(&at, &device)?;
        // From here on the mount goes with this value.
        let mounted = Mounted { at: Some(at.clone()), shared, published, other_operators, _session: None };
        Session::from_fd(tree, device.into(), SessionACL::All, Config::default())
            .and_then(Session::spawn)
            .map_err(failed)?;
        Ok(mounted)
    }

    /// From now on reads are served from `view`. Whoever polls a file whose text it changes is woken soon.
    pub fn publish(&self, view: Arc<View>) {
        let mut shown = self.shared.view.write();
        let before = std::mem::replace(&mut *shown, view);
        refused::carry_over(&before, &mut shown);
        let gids = self.shared.gids.lock();
        gids::note_unknown(&mut shown, &gids);
        if !gids.keys().eq(tree::all_operators(&shown)) {
            let _ = self.other_operators.try_send(());
        }
        drop((gids, shown));
        // Full: one before this is still to be looked at, and then this one is.
        let _ = self.published.try_send(());
    }

    /// Gives any thread the newest view.
    pub fn viewer(&self) -> impl Fn() -> Arc<View> + Send + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.view()
    }

    /// Takes the tree out of the file system; who sits in it keeps a dead directory.
    pub fn unmount(mut self) -> Result<(), FuseError> {
        self.detach()
    }

    fn detach(&mut self) -> Result<(), FuseError> {
        self.at.take().map_or(Ok(()), |at| mount::detach(&at))
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if let Err(why) = self.detach() {
            log::warn!("{why}");
        }
    }
}

/// What `fusermount3` is asked for. Without default_permissions: the tree itself says what can be written, as
/// root finds it.
fn config_without_root() -> Config {
    let name = || "holdfast".to_owned();
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName(name()),
        MountOption::Subtype(name()),
        MountOption::NoSuid,
        MountOption::NoDev,
        MountOption::NoExec,
        MountOption::NoAtime,
    ];
    config
}

/// A name in a listing: number, kind, name.
type Listed = (u64, FileType, String);

struct Tree<S> {
    shared: Arc<Shared>,
    sink: Arc<S>,
    writers: Writers,
    costly: Sender<Read>,
    dirs: Mutex<Handles<Vec<Listed>>>,
}

impl<S: Sink> Tree<S> {
    /// Hands the authorised wish of a mkdir, rmdir or rename of `path` on, or its refusal, with the way to answer it.
    fn ask_in_dir(&self, request: &Request, path: &str, asked: Result<Wish, Refusal>, answer: Answer) {
        self.end_values_of(request, None);
        let role = self.shared.role(request, path.rsplit_once('/').map_or("", |(dir, _)| dir));
        match asked.and_then(|wish| tree::authorised(&self.shared.view(), &role, wish)) {
            Ok(wish) => self.sink.wish(tree::about(path), wish, answer),
            Err(refusal) => self.sink.refused(tree::about(path), refusal, answer),
        }
    }

    /// An answer that also notes a refusal of a move, for which somebody may wait next.
    fn noted(&self, path: &str, answer: Answer) -> Answer {
        let (shared, about) = (Arc::clone(&self.shared), tree::about(path));
        Box::new(move |result| {
            refused::note(&mut shared.view.write(), about, &result);
            answer(result);
        })
    }

    /// An answer that also tells the sink who made the request, if it is granted.
    fn logged(&self, request: &Request, path: &str, command: String, answer: Answer) -> Answer {
        let (sink, uid, about) = (Arc::clone(&self.sink), request.uid(), tree::about(path));
        Box::new(move |result| {
            if result.is_ok() {
                sink.accepted(Caller::User(uid), about, command);
            }
            answer(result);
        })
    }

    /// Refuses what a program may try on each file of the tree: `rm -r` and `chmod -R` get one line in `errors`.
    fn refuse_once(&self, request: &Request, path: &str, refusal: Refusal, answer: Answer) {
        let is_first = self.shared.refused_pid.lock().replace(request.pid()) != Some(request.pid());
        if is_first { self.sink.refused(tree::about(path), refusal, answer) } else { answer(Err(refusal)) }
    }

    /// Something that is no verb here.
    fn never(&self, parent: INodeNo, name: &OsStr, done: &str, reply: impl FnOnce(Code) + Send + 'static) {
        let Some(path) = self.shared.child(parent, name) else { return reply(Code::ENOENT) };
        let answer: Answer = Box::new(move |_| reply(Code::EPERM));
        self.sink.refused(tree::about(&path), tree::fixed(&path, done), answer);
    }

    fn listing(&self, path: &str) -> Option<Vec<Listed>> {
        let entries = tree::list(&self.shared.view(), path)?;
        let inodes = self.shared.inodes.lock();
        let above = path.rsplit_once('/').map_or("", |(above, _)| above);
        let mut listed = vec![
            (inodes.number(path), FileType::Directory, ".".to_owned()),
            (inodes.number(above), FileType::Directory, "..".to_owned()),
        ];
        listed.extend(entries.into_iter().map(|entry| {
            let child = if path.is_empty() { entry.name.clone() } else { format!("{path}/{}", entry.name) };
            (inodes.number(&child), file_type(entry.kind), entry.name)
        }));
        Some(listed)
    }

    fn look(&self, path: &str, reply: ReplyEntry) {
        let view = self.shared.view();
        let ino = self.shared.inodes.lock().number(path);
        match self.shared.attr(&view, path, ino) {
            Some(attr) => {
                let (_, generation) = self.shared.inodes.lock().give(path);
                reply.entry(&TTL, &attr, Generation(generation));
            }
            None => reply.error(Code::ENOENT),
        }
    }

    /// Runs `answer` once what was written through this handle is in force.
    fn after_value(&self, handle: FileHandle, answer: impl FnOnce() + Send + 'static) {
        if let Some(OpenFile { writing: Some(writing), .. }) = self.shared.files.lock().get(handle.0) {
            return writing.send(Call::End(Box::new(answer)));
        }
        answer();
    }

    /// Ends what this thread wrote through other handles, as `tee` does: its next request would wait for that.
    fn end_values_of(&self, request: &Request, except: Option<FileHandle>) {
        let mut files = self.shared.files.lock();
        if let Some(OpenFile { writing: Some(writing), .. }) = except.and_then(|handle| files.get(handle.0)) {
            writing.last_pid = None;
        }
        for writing in files.iter_mut().filter_map(|file| file.writing.as_mut()) {
            if writing.last_pid.take_if(|pid| *pid == request.pid()).is_some() {
                writing.send(Call::End(Box::new(|| ())));
            }
        }
    }
}

fn read_at(shared: &Shared, costly: &Sender<Read>, read: Read) {
    let view = shared.view();
    let mut files = shared.files.lock();
    let Some(file) = files.get(read.handle) else { return read.reply.error(Code::EBADF) };
    // From the beginning: a fresh text, as with sysfs. Later parts belong to that one.
    if read.offset == 0 || file.text.is_none() {
        if tree::is_costly(&file.path) {
            return drop(costly.send(read));
        }
        file.text = tree::read(&view, &file.path);
    }
    read.answer(file.text.as_deref());
}

impl<S: Sink> Filesystem for Tree<S> {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Old kernels may lack them, and nothing but speed depends on them: a truncate of its own is accepted
        // too.
        for flag in [InitFlags::FUSE_ATOMIC_O_TRUNC, InitFlags::FUSE_PARALLEL_DIROPS] {
            if config.add_capabilities(flag).is_err() {
                log::debug!("this kernel's FUSE lacks {flag:?}");
            }
        }
        if let Err(nearest) = config.set_max_write(WRITE_MAX_BYTES) {
            log::debug!("this kernel's FUSE writes {nearest} bytes at once");
        }
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        guarded("lookup", || match self.shared.child(parent, name) {
            Some(path) => self.look(&path, reply),
            None => reply.error(Code::ENOENT),
        });
    }

    fn forget(&self, _: &Request, ino: INodeNo, count: u64) {
        self.shared.inodes.lock().forget(ino.0, count);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        guarded("getattr", || {
            let path = self.shared.path(ino);
            match path.and_then(|path| self.shared.attr(&self.shared.view(), &path, ino.0)) {
                Some(attr) => reply.attr(&TTL, &attr),
                None => reply.error(Code::ENOENT),
            }
        });
    }

    /// Truncating and touching do nothing: shells truncate before they write.
    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        _: Option<u64>,
        _: Option<TimeOrNow>,
        _: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        guarded("setattr", || {
            let Some(path) = self.shared.path(ino) else { return reply.error(Code::ENOENT) };
            let Some(attr) = self.shared.attr(&self.shared.view(), &path, ino.0) else {
                return reply.error(Code::ENOENT);
            };
            // Editors set what is so already.
            let asked =
                [(mode.map(|mode| mode & 0o7777), attr.perm.into()), (uid, attr.uid), (gid, attr.gid)];
            if asked.iter().all(|(new, old)| new.is_none_or(|new| new == *old)) {
                return reply.attr(&TTL, &attr);
            }
            self.refuse_once(request, &path, tree::chmod(&path), Box::new(move |_| reply.error(Code::EPERM)));
        });
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        guarded("readlink", || {
            let path = self.shared.path(ino);
            match path.and_then(|path| tree::target(&self.shared.view(), &path)) {
                Some(target) => reply.data(target.as_bytes()),
                None => reply.error(Code::ENOENT),
            }
        });
    }

    fn open(&self, request: &Request, ino: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        guarded("open", || {
            let view = self.shared.view();
            let Some(path) = self.shared.path(ino).filter(|path| tree::resolve(&view, path).is_some()) else {
                return reply.error(Code::ENOENT);
            };
            let is_owner = self.shared.is_owner(request);
            let opener = (flags.acc_mode() != OpenAccMode::O_RDONLY).then(|| Opener {
                role: self.shared.role(request, &path),
                pid: request.pid(),
                by_group: self.shared.operators(&view, &path).filter(|_| !is_owner),
            });

            let mut files = self.shared.files.lock();
            let writing = opener.map(|opener| {
                let other = files.iter_mut().filter(|it| it.path == path).find_map(|it| it.writing.as_ref());
                self.writers.add(opener, other)
            });
            let weight = if tree::is_costly(&path) { costly::WEIGHT } else { 1 };
            let Some(handle) =
                files.add(OpenFile { path, writing, text: None, waiter: None }, weight, is_owner)
            else {
                return reply.error(Code::ENFILE);
            };

            let how = FopenFlags::FOPEN_DIRECT_IO;
            match files.get(handle).and_then(|file| file.writing.as_ref()) {
                Some(writing) => {
                    writing.send(Call::Open(Box::new(move || reply.opened(FileHandle(handle), how))))
                }
                None => reply.opened(FileHandle(handle), how | FopenFlags::FOPEN_NOFLUSH),
            }
        });
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let (shared, costly) = (Arc::clone(&self.shared), self.costly.clone());
        let read = Read { handle: handle.0, offset, size, reply };
        self.after_value(handle, move || guarded("read", || read_at(&shared, &costly, read)));
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        guarded("write", || {
            let Some(path) = self.shared.path(ino) else { return reply.error(Code::ENOENT) };
            self.end_values_of(request, Some(handle));
            let mut files = self.shared.files.lock();
            let Some(OpenFile { writing: Some(writing), .. }) = files.get(handle.0) else {
                return reply.error(Code::EBADF);
            };
            writing.last_pid = Some(request.pid());
            writing
                .send(Call::Write(Write { path, uid: request.uid(), offset, bytes: data.to_vec() }, reply));
        });
    }

    /// The kernel waits for this at each close(2), so the writer's next command sees the value.
    fn flush(&self, request: &Request, _: INodeNo, handle: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        match self.shared.files.lock().get(handle.0).and_then(|file| file.writing.as_ref()) {
            Some(writing) => writing.send(Call::Flush(request.pid(), reply)),
            None => reply.ok(),
        }
    }

    fn fsync(&self, _: &Request, _: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        self.after_value(handle, || reply.ok());
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply.error(Code::ENOSYS);
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.shared.files.lock().remove(handle.0);
        reply.ok();
    }

    fn opendir(&self, request: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        guarded("opendir", || {
            let path = self.shared.path(ino);
            match path.filter(|path| tree::resolve(&self.shared.view(), path).is_some()) {
                Some(_) => match self.dirs.lock().add(Vec::new(), 1, self.shared.is_owner(request)) {
                    Some(handle) => reply.opened(FileHandle(handle), FopenFlags::empty()),
                    None => reply.error(Code::ENFILE),
                },
                None => reply.error(Code::ENOENT),
            }
        });
    }

    fn readdir(&self, _: &Request, ino: INodeNo, handle: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        guarded("readdir", || {
            let mut dirs = self.dirs.lock();
            let Some(listed) = dirs.get(handle.0) else { return reply.error(Code::EBADF) };
            if offset == 0 {
                let Some(fresh) = self.shared.path(ino).and_then(|path| self.listing(&path)) else {
                    return reply.error(Code::ENOENT);
                };
                *listed = fresh;
            }
            let begin = usize::try_from(offset).unwrap_or(usize::MAX);
            for (at, (ino, kind, name)) in listed.iter().enumerate().skip(begin) {
                if reply.add(INodeNo(*ino), at as u64 + 1, *kind, name) {
                    break;
                }
            }
            reply.ok();
        });
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.dirs.lock().remove(handle.0);
        reply.ok();
    }

    fn mkdir(&self, request: &Request, parent: INodeNo, name: &OsStr, _: u32, _: u32, reply: ReplyEntry) {
        guarded("mkdir", || {
            let Some(path) = self.shared.child(parent, name) else { return reply.error(Code::ENOENT) };
            let asked = tree::mkdir(&self.shared.view(), &path);
            let (shared, made) = (Arc::clone(&self.shared), path.clone());
            let answer: Answer = Box::new(move |answer| match answer {
                Ok(()) => {
                    let (ino, generation) = shared.inodes.lock().give(&made);
                    let attr = shared.attributes(ino, FileType::Directory, args::DIR_MODE, 0);
                    reply.entry(&TTL, &attr, Generation(generation));
                }
                Err(refusal) => reply.error(code(refusal.errno)),
            });
            self.ask_in_dir(
                request,
                &path,
                asked,
                self.logged(request, &path, format!("mkdir {path}"), answer),
            );
        });
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        guarded("rmdir", || {
            let Some(path) = self.shared.child(parent, name) else { return reply.error(Code::ENOENT) };
            let asked = tree::rmdir(&self.shared.view(), &path);
            // `rm -r` comes here with the directories that are empty.
            if let Some(refusal) = asked.as_ref().err().filter(|refusal| refusal.errno == Errno::NotPermitted)
            {
                return self.refuse_once(request, &path, refusal.clone(), empty(reply));
            }
            let (shared, removed, answer) = (Arc::clone(&self.shared), path.clone(), empty(reply));
            let answer: Answer = Box::new(move |result| {
                if result.is_ok() {
                    shared.inodes.lock().removed(&removed);
                }
                answer(result);
            });
            self.ask_in_dir(
                request,
                &path,
                asked,
                self.logged(request, &path, format!("rmdir {path}"), answer),
            );
        });
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        _: RenameFlags,
        reply: ReplyEmpty,
    ) {
        guarded("rename", || {
            let (from, to) = (self.shared.child(parent, name), self.shared.child(new_parent, new_name));
            let (Some(from), Some(to)) = (from, to) else { return reply.error(Code::ENOENT) };
            let asked = tree::rename(&self.shared.view(), &from, &to);
            let answer = self.logged(request, &from, format!("mv {from} {to}"), empty(reply));
            self.ask_in_dir(request, &from, asked, self.noted(&from, answer));
        });
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        guarded("unlink", || match self.shared.child(parent, name) {
            Some(path) => self.refuse_once(request, &path, tree::unlink(&path), empty(reply)),
            None => reply.error(Code::ENOENT),
        });
    }

    fn create(&self, _: &Request, parent: INodeNo, name: &OsStr, _: u32, _: u32, _: i32, reply: ReplyCreate) {
        guarded("create", || self.never(parent, name, "made", |code| reply.error(code)));
    }

    fn mknod(&self, _: &Request, parent: INodeNo, name: &OsStr, _: u32, _: u32, _: u32, reply: ReplyEntry) {
        guarded("mknod", || self.never(parent, name, "made", |code| reply.error(code)));
    }

    fn symlink(&self, _: &Request, parent: INodeNo, name: &OsStr, _: &Path, reply: ReplyEntry) {
        guarded("symlink", || self.never(parent, name, "made", |code| reply.error(code)));
    }

    fn link(&self, _: &Request, _: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        guarded("link", || self.never(parent, name, "made", |code| reply.error(code)));
    }

    fn setxattr(&self, _: &Request, _: INodeNo, _: &OsStr, _: &[u8], _: i32, _: u32, reply: ReplyEmpty) {
        reply.error(Code::EPERM);
    }

    fn removexattr(&self, _: &Request, _: INodeNo, _: &OsStr, reply: ReplyEmpty) {
        reply.error(Code::EPERM);
    }

    /// There are none; the kernel asks once and then no more.
    fn getxattr(&self, _: &Request, _: INodeNo, _: &OsStr, _: u32, reply: ReplyXattr) {
        reply.error(Code::ENOSYS);
    }

    fn listxattr(&self, _: &Request, _: INodeNo, _: u32, reply: ReplyXattr) {
        reply.error(Code::ENOSYS);
    }

    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: fuser::IoctlFlags,
        _: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(Code::ENOTTY);
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        // What `df /cluster` prints. A volume group's extents are whole blocks.
        guarded("statfs", || {
            let (size, free) = tree::room(&self.shared.view());
            let (size, free) = (size.bytes() / u64::from(BLOCK_BYTES), free.bytes() / u64::from(BLOCK_BYTES));
            reply.statfs(size, free, free, 0, 0, BLOCK_BYTES, 255, BLOCK_BYTES);
        });
    }

    /// Readable when the text is another than what was last read through this handle, or when nothing was
    /// read yet.
    fn poll(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        notifier: PollNotifier,
        _: PollEvents,
        flags: PollFlags,
        reply: ReplyPoll,
    ) {
        guarded("poll", || {
            let mut files = self.shared.files.lock();
            let Some(file) = files.get(handle.0) else { return reply.error(Code::EBADF) };
            if tree::is_costly(&file.path) {
                // As for a regular file.
                return reply.poll(PollEvents::POLLIN | PollEvents::POLLRDNORM);
            }
            if flags.contains(PollFlags::FUSE_POLL_SCHEDULE_NOTIFY) {
                file.waiter = Some(notifier);
            }
            // After the waiter is kept: what is published from here on wakes it.
            let now = tree::read(&self.shared.view(), &file.path);
            let mut events = PollEvents::POLLOUT | PollEvents::POLLWRNORM;
            if now.is_none() {
                events |= PollEvents::POLLERR | PollEvents::POLLHUP;
            }
            if now.is_none() || now != file.text {
                events |= PollEvents::POLLIN | PollEvents::POLLRDNORM | PollEvents::POLLPRI;
            }
            reply.poll(events);
        });
    }
}

fn empty(reply: ReplyEmpty) -> Answer {
    Box::new(move |answer| match answer {
        Ok(()) => reply.ok(),
        Err(refusal) => reply.error(code(refusal.errno)),
    })
}
