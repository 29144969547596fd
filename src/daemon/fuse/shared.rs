//! What the threads of a mount share, and the attributes of files that follow from it.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::SystemTime,
};

use fuser::{FileAttr, FileType, INodeNo, PollNotifier, Request};
use holdfast_core::world::view::View;
use holdfast_model::values::names::UnixGroup;
use holdfast_tree::{self as tree, Kind, Role};
use parking_lot::{Mutex, RwLock};

use super::{
    handles::{Handles, OpenFile},
    inodes::Inodes,
};

/// The numbers of the operators' groups; None: this box knows no such group, and then only root writes.
pub(super) type Gids = BTreeMap<UnixGroup, Option<u32>>;

/// What sizes are told in; no more than a custom.
pub(super) const BLOCK_BYTES: u32 = 4096;

/// What the FUSE thread and the publisher share.
pub(super) struct Shared {
    pub view: RwLock<Arc<View>>,
    pub files: Mutex<Handles<OpenFile<PollNotifier>>>,
    pub inodes: Mutex<Inodes>,
    /// The process that last tried what is no verb here.
    pub refused_pid: Mutex<Option<u32>>,
    pub gids: Mutex<Gids>,
    pub mounted_at: SystemTime,
    /// Whom the files belong to: whoever mounted them.
    pub owner: (u32, u32),
}

impl Shared {
    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.read())
    }

    /// Root may have as many files open as it likes, and whoever made the mount.
    pub(super) fn is_owner(&self, request: &Request) -> bool {
        [0, self.owner.0].contains(&request.uid())
    }

    /// The number of the group that may write there besides root.
    pub(super) fn operators(&self, view: &View, path: &str) -> Option<u32> {
        let name = tree::operators(view, path)?;
        *self.gids.lock().get(name)?
    }

    /// The role of a caller whom the kernel has allowed to write at `path`. FUSE does not pass supplementary
    /// groups. If /proc hides them too, only the group of that path counts.
    pub(super) fn role(&self, request: &Request, path: &str) -> Role {
        if self.is_owner(request) {
            return Role::Root;
        }
        let status = fs::read(format!("/proc/{}/status", request.pid())).unwrap_or_default();
        let mut gids = vec![request.gid()];
        match String::from_utf8_lossy(&status).lines().find_map(|line| line.strip_prefix("Groups:")) {
            Some(groups) => gids.extend(groups.split_whitespace().filter_map(|gid| gid.parse::<u32>().ok())),
            None => gids.extend(self.operators(&self.view(), path)),
        }
        let known = self.gids.lock();
        let own = known.iter().filter(|(_, gid)| gid.is_some_and(|gid| gids.contains(&gid)));
        Role::User(own.map(|(name, _)| name.clone()).collect())
    }

    pub(super) fn path(&self, ino: INodeNo) -> Option<String> {
        self.inodes.lock().path(ino.0)
    }

    /// The path of a name in a directory. A name that is not UTF-8 is in no table: what is shown of it ends
    /// up in a refusal.
    pub(super) fn child(&self, parent: INodeNo, name: &OsStr) -> Option<String> {
        let (parent, name) = (self.path(parent)?, name.to_string_lossy());
        Some(if parent.is_empty() { name.into_owned() } else { format!("{parent}/{name}") })
    }

    pub(super) fn attr(&self, view: &View, path: &str, ino: u64) -> Option<FileAttr> {
        let node = tree::resolve(view, path)?;
        // tar and cp believe in sizes, so they are real ones.
        let size = match node.kind {
            Kind::Dir => 0,
            // As in /proc: its length is not known before it is read.
            Kind::Fact if tree::is_costly(path) => 0,
            Kind::Link => tree::target(view, path)?.len(),
            Kind::Fact | Kind::Wish | Kind::Secret => tree::read(view, path)?.len(),
        };
        let mut attr = self.attributes(ino, file_type(node.kind), node.mode, size as u64);
        if let (Kind::Dir | Kind::Wish, Some(gid)) = (node.kind, self.operators(view, path)) {
            (attr.gid, attr.perm) = (gid, attr.perm | 0o020);
        }
        Some(attr)
    }

    pub(super) fn attributes(&self, ino: u64, kind: FileType, perm: u16, size: u64) -> FileAttr {
        FileAttr {
            ino: INodeNo(ino),
            size,
            blocks: size.div_ceil(512),
            atime: self.mounted_at,
            mtime: self.mounted_at,
            ctime: self.mounted_at,
            crtime: self.mounted_at,
            kind,
            perm,
            // 1 also for directories: find then does not count on 2 plus the number of subdirectories.
            nlink: 1,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: BLOCK_BYTES,
            flags: 0,
        }
    }
}

pub(super) fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::Dir => FileType::Directory,
        Kind::Fact | Kind::Wish | Kind::Secret => FileType::RegularFile,
        Kind::Link => FileType::Symlink,
    }
}

/// A handler that panics is a bug: its reply is dropped, which answers EIO, and the others go on.
pub(super) fn guarded(what: &str, handler: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(handler)).is_err() {
        log::error!(
            "the tree's {what} handler (FUSE) panicked: this is a bug in holdfast; the request was \
             answered with EIO"
        );
    }
}
