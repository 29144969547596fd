//! A file system into which `restic restore` writes [segments](super::segments). It stores nothing, and passes each write on.
//!
//! Every segment and directory seems to exist, and to be empty. restic 0.14 and 0.18 then overwrite the files in place.

use std::{
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
    sync::mpsc::SyncSender,
    time::SystemTime,
};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEntry, ReplyOpen, ReplyWrite, Request, TimeOrNow,
    WriteFlags,
};
use holdfast_model::backup::Segment;

use super::segments::{Mounted, SEGMENT_BYTES, TTL, attributes};

/// restic 0.18 would replace the mount's own path, which is a symbolic link.
const TOP: &str = "target";

/// One write.
pub struct Piece {
    /// Its file.
    pub segment: Segment,
    /// Bytes from the start of that file.
    pub offset: u64,
    /// The data.
    pub bytes: Vec<u8>,
}

/// Keeps the file system alive.
pub struct Intake(Mounted);

impl Intake {
    /// A write is sent before it returns, and fails once the receiver is gone. None is never sent. The directory `at` is
    /// used for a moment. Fails without root or FUSE.
    pub fn mount(pieces: SyncSender<Option<Piece>>, at: &Path) -> io::Result<Self> {
        Mounted::new(Files(pieces), at).map(Self)
    }

    /// restic's `--target`.
    pub fn path(&self) -> PathBuf {
        self.0.path().join(TOP)
    }
}

/// A prefix of `/target/data/DEVICE/GIB/MIB`.
#[derive(Clone, Copy)]
struct Node {
    /// The root has 1.
    depth: u8,
    device: u16,
    /// The last number, if it is GIB or MIB.
    number: u32,
}

impl Node {
    const FILE_DEPTH: u8 = 6;

    fn of(INodeNo(inode): INodeNo) -> Self {
        Self { depth: inode as u8, device: (inode >> 8) as u16, number: (inode >> 24) as u32 }
    }

    fn child(self, name: &str) -> Option<Self> {
        let below = Self { depth: self.depth + 1, ..self };
        match self.depth {
            1 => (name == TOP).then_some(below),
            2 => (name == "data").then_some(below),
            3 => Some(Self { device: name.parse().ok()?, ..below }),
            4 | 5 => Some(Self { number: name.parse().ok()?, ..below }),
            _ => None,
        }
    }

    fn attributes(self) -> FileAttr {
        let inode = u64::from(self.number) << 24 | u64::from(self.device) << 8 | u64::from(self.depth);
        let kind = if self.depth == Self::FILE_DEPTH { FileType::RegularFile } else { FileType::Directory };
        attributes(INodeNo(inode), kind, 0, 0)
    }
}

struct Files(SyncSender<Option<Piece>>);

impl Filesystem for Files {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match Node::of(parent).child(&name.to_string_lossy()) {
            Some(node) => reply.entry(&TTL, &node.attributes(), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&TTL, &Node::of(inode).attributes());
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        _: Option<u32>,
        _: Option<u32>,
        _: Option<u32>,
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
        reply.attr(&TTL, &Node::of(inode).attributes());
    }

    /// Nothing is cached, so nothing can be read back.
    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        reply.data(&[]);
    }

    fn write(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let Node { device, number, .. } = Node::of(inode);
        let segment = (device, number as usize / (SEGMENT_BYTES >> 20) as usize);
        match self.0.send(Some(Piece { segment, offset, bytes: bytes.to_vec() })) {
            Ok(()) => reply.written(bytes.len() as u32),
            Err(_) => reply.error(Errno::EIO),
        }
    }
}
