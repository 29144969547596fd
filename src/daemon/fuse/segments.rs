//! Devices as a read-only file system of small files, so that restic can skip the unchanged ones by their mtime.
//!
//! A segment is `data/DEVICE/GIB/MIB`, named by its offset. The mount is detached at once: nobody else can reach it,
//! and it ends with its users, even if they are killed.

use std::{
    ffi::OsStr,
    fs::File,
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    process,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    OpenFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEntry, ReplyOpen, Request, Session, SessionACL,
};
use nix::fcntl::OFlag;

use super::mount;

/// The length of each segment but a device's last.
pub const SEGMENT_BYTES: u64 = 4 << 20;
const PER_DIRECTORY: usize = 256;
/// Nothing changes while it is mounted.
pub(super) const TTL: Duration = Duration::from_secs(86_400);

/// The path of a device's segment with this index.
pub fn path_of(device: u16, index: usize) -> String {
    format!("data/{device}/{}/{}", directory_name(index / PER_DIRECTORY), file_name(index))
}

fn directory_name(gib: usize) -> String {
    format!("{gib:07}")
}

fn file_name(index: usize) -> String {
    format!("{:010}", index as u64 * (SEGMENT_BYTES >> 20))
}

/// One device.
pub struct Device {
    /// Its directory in `data`.
    pub number: u16,
    /// Its content.
    pub file: File,
    /// Bytes.
    pub length: u64,
    /// Each segment's mtime in seconds since 1970; 0 leaves it out.
    pub mtimes: Vec<u32>,
}

/// What is mounted.
pub struct Segments {
    /// Files beside `data`, by name.
    pub texts: Vec<(&'static str, String)>,
    /// Their mtime.
    pub mtime: u32,
    /// What `data` shows.
    pub devices: Vec<Device>,
    /// Counts the bytes read from them.
    pub read_bytes: Arc<AtomicU64>,
}

/// Devices and texts are named by their position.
#[derive(Clone, Copy)]
enum Node {
    Root,
    Data,
    Text(usize),
    Device(usize),
    Directory(usize, usize),
    Segment(usize, usize),
}

impl Node {
    /// The same in every mount, so that restic stores an unchanged directory once.
    fn inode(self) -> INodeNo {
        let (kind, position, index) = match self {
            Self::Root => (1, 0, 0),
            Self::Data => (2, 0, 0),
            Self::Text(position) => (3, position, 0),
            Self::Device(position) => (4, position, 0),
            Self::Directory(position, index) => (5, position, index),
            Self::Segment(position, index) => (6, position, index),
        };
        INodeNo((index as u64) << 24 | (position as u64) << 8 | kind)
    }

    fn of(INodeNo(inode): INodeNo) -> Self {
        let (position, index) = ((inode >> 8 & 0xffff) as usize, (inode >> 24) as usize);
        match inode & 0xff {
            2 => Self::Data,
            3 => Self::Text(position),
            4 => Self::Device(position),
            5 => Self::Directory(position, index),
            6 => Self::Segment(position, index),
            _ => Self::Root,
        }
    }
}

/// Keeps the file system alive.
pub struct Mounted(File);

impl Mounted {
    pub(super) fn new(filesystem: impl Filesystem, at: &Path) -> io::Result<Self> {
        let (at, device) = mount::prepare(at).map_err(io::Error::other)?;
        mount::attach(&at, &device).map_err(io::Error::other)?;
        let root = File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(&at);
        mount::detach(&at).map_err(io::Error::other)?;

        let mounted = Self(root?);
        Session::from_fd(filesystem, device.into(), SessionACL::All, Config::default())
            .and_then(Session::spawn)?;
        Ok(mounted)
    }

    /// The way in, for this process and its children.
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd()).into()
    }
}

impl Segments {
    /// Uses the directory `at` for a moment. Fails without root or FUSE.
    pub fn mount(self, at: &Path) -> io::Result<Mounted> {
        Mounted::new(self, at)
    }

    /// The entries of a directory from a position on, with a gap for each that is left out.
    fn entries(&self, dir: Node, from: usize) -> impl Iterator<Item = Option<(String, Node)>> {
        (from..).map_while(move |at| match dir {
            Node::Root if at == 0 => Some(Some(("data".to_owned(), Node::Data))),
            Node::Root => {
                self.texts.get(at - 1).map(|(name, _)| Some(((*name).to_owned(), Node::Text(at - 1))))
            }
            Node::Data => {
                self.devices.get(at).map(|device| Some((device.number.to_string(), Node::Device(at))))
            }
            Node::Device(device) => {
                let mtimes = self.devices[device].mtimes.chunks(PER_DIRECTORY).nth(at)?;
                Some(
                    mtimes
                        .iter()
                        .any(|mtime| *mtime > 0)
                        .then(|| (directory_name(at), Node::Directory(device, at))),
                )
            }
            Node::Directory(device, gib) => {
                let mtime = self.devices[device].mtimes.chunks(PER_DIRECTORY).nth(gib)?.get(at)?;
                let index = gib * PER_DIRECTORY + at;
                Some((*mtime > 0).then(|| (file_name(index), Node::Segment(device, index))))
            }
            Node::Text(_) | Node::Segment(..) => None,
        })
    }

    fn attributes(&self, node: Node) -> FileAttr {
        let (kind, size, mtime) = match node {
            Node::Text(at) => (FileType::RegularFile, self.texts[at].1.len() as u64, self.mtime),
            Node::Segment(device, index) => {
                let Device { length, mtimes, .. } = &self.devices[device];
                (
                    FileType::RegularFile,
                    SEGMENT_BYTES.min(length - index as u64 * SEGMENT_BYTES),
                    mtimes[index],
                )
            }
            Node::Root | Node::Data | Node::Device(_) | Node::Directory(..) => (FileType::Directory, 0, 1),
        };
        attributes(node.inode(), kind, size, mtime)
    }
}

/// Of a file or directory that only root may use. `mtime` is in seconds since 1970.
pub(super) fn attributes(ino: INodeNo, kind: FileType, size: u64, mtime: u32) -> FileAttr {
    let mtime = UNIX_EPOCH + Duration::from_secs(mtime.into());
    FileAttr {
        ino,
        size,
        blocks: size.div_ceil(512),
        atime: mtime,
        mtime,
        ctime: mtime,
        crtime: mtime,
        kind,
        perm: if kind == FileType::Directory { 0o700 } else { 0o600 },
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: 4_096,
        flags: 0,
    }
}

impl Filesystem for Segments {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (dir, name) = (Node::of(parent), name.to_string_lossy());
        let number = name.parse::<u32>().unwrap_or(0) as usize;
        let from = match dir {
            Node::Device(_) => number,
            Node::Directory(..) => number / (SEGMENT_BYTES >> 20) as usize % PER_DIRECTORY,
            Node::Root | Node::Data | Node::Text(_) | Node::Segment(..) => 0,
        };
        match self.entries(dir, from).flatten().find(|(found, _)| *found == name) {
            Some((_, node)) => reply.entry(&TTL, &self.attributes(node), Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&TTL, &self.attributes(Node::of(inode)));
    }

    fn readdir(&self, _: &Request, inode: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        for (entry, next) in self.entries(Node::of(inode), offset as usize).zip(offset + 1..) {
            if entry
                .is_some_and(|(name, node)| reply.add(node.inode(), next, self.attributes(node).kind, name))
            {
                break;
            }
        }
        reply.ok();
    }

    /// The device's own page cache reads ahead, and a second one would only cost a copy.
    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let node = Node::of(inode);
        let length = self.attributes(node).size;
        let (start, end) = (offset.min(length), offset.saturating_add(size.into()).min(length));
        match node {
            Node::Text(at) => reply.data(&self.texts[at].1.as_bytes()[start as usize..end as usize]),
            Node::Segment(device, index) => {
                let mut bytes = vec![0; (end - start) as usize];
                self.read_bytes.fetch_add(end - start, Ordering::Relaxed);
                match self.devices[device]
                    .file
                    .read_exact_at(&mut bytes, index as u64 * SEGMENT_BYTES + start)
                {
                    Ok(()) => reply.data(&bytes),
                    Err(_) => reply.error(Errno::EIO),
                }
            }
            Node::Root | Node::Data | Node::Device(_) | Node::Directory(..) => reply.error(Errno::EISDIR),
        }
    }
}
