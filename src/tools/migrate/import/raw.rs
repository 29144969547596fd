//! Copies raw data. Holes are not read, and zeroes are not written to a device that has them already.
//!
//! Writes bypass the page cache, so errors show at once. Several are in flight, since each waits for all copies.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, ErrorKind, Read},
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    panic::resume_unwind,
    thread,
};

use holdfast_edge::stream::apply::{Sink, Zeroing};
use holdfast_model::{storage::thin::CHUNK_BYTES, values::size::Size};
use nix::{
    errno::Errno,
    libc,
    unistd::{Whence, lseek},
};
use parking_lot::Mutex;

use super::{
    qemu::path_of,
    source::{Kind, Source},
};
use crate::failure::{Failure, Outcome, fail};

const WRITERS: usize = 8;
/// The largest request of DRBD.
const BLOCK: usize = 1 << 20;
/// A hole is passed in such steps, to show progress while it is zeroed.
const HOLE_STEP_BYTES: u64 = 1 << 30;
const CHUNK: usize = CHUNK_BYTES as usize;
const PAGE: usize = Size::PAGE.0 as usize;

static ZEROES: [u8; CHUNK] = [0; CHUNK];

fn unwritable(error: io::Error) -> Failure {
    Failure::new(format!("the volume cannot be written ({error}): see holdfast health"))
}

/// The device that is filled.
pub(super) struct Device {
    /// As number 0, for [`Sink`].
    cached: BTreeMap<u16, File>,
    direct: File,
    is_zeroed: bool,
}

impl Device {
    /// `is_zeroed`: all of it reads as zeroes.
    pub(super) fn new(file: &File, is_zeroed: bool) -> io::Result<Self> {
        let direct = File::options().write(true).custom_flags(libc::O_DIRECT).open(path_of(file)?);
        Ok(Self {
            cached: [(0, file.try_clone()?)].into(),
            direct: direct.or_else(|_| file.try_clone())?,
            is_zeroed,
        })
    }

    /// Makes these bytes read as zeroes.
    pub(super) fn zero(&self, range: Range<u64>) -> Outcome {
        if self.is_zeroed {
            return Ok(());
        }
        Sink::new(&self.cached, &|| Zeroing::Write).zero(0, range).map_err(unwritable)
    }

    /// Fails if any write has failed.
    pub(super) fn sync(&self) -> Outcome {
        self.direct.sync_all().map_err(unwritable)
    }

    fn write(&self, start: u64, block: &[u8]) -> Outcome {
        let has_data = Vec::from_iter(block.chunks(CHUNK).map(|chunk| !ZEROES.starts_with(chunk)));
        if !has_data.contains(&true) {
            return self.zero(start..start + block.len() as u64);
        }
        if !self.is_zeroed {
            return self.direct.write_all_at(block, start).map_err(unwritable);
        }
        let mut at = 0;
        for run in has_data.chunk_by(bool::eq) {
            let end = block.len().min(at + run.len() * CHUNK);
            if run[0] {
                self.direct.write_all_at(&block[at..end], start + at as u64).map_err(unwritable)?;
            }
            at = end;
        }
        Ok(())
    }
}

enum Part {
    Hole(Range<u64>),
    /// Its position, and how much of the buffer it takes, padded to whole pages.
    Data(u64, usize),
}

/// Reads a source in order.
struct Reader<'a> {
    source: &'a Source,
    pipe: io::Chain<&'a [u8], &'a File>,
    left: Range<u64>,
}

impl Reader<'_> {
    /// The start of the next chunk that may have data.
    fn next_data(&self) -> u64 {
        let Range { start, end } = self.left;
        let seek = || lseek(&self.source.file, start.cast_signed(), Whence::SeekData);
        let found = match (self.source.kind == Kind::File).then(seek) {
            Some(Ok(at)) => at.cast_unsigned(),
            Some(Err(Errno::ENXIO)) => self.source.bytes.unwrap_or(start),
            Some(Err(_)) | None => start,
        };
        found.min(end).min(start + HOLE_STEP_BYTES) / CHUNK_BYTES * CHUNK_BYTES
    }

    /// Fills the buffer, unless a pipe ends first.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.source.kind != Kind::Pipe {
            return self.source.file.read_exact_at(buffer, self.left.start).map(|()| buffer.len());
        }
        let mut filled = 0;
        while filled < buffer.len() {
            match self.pipe.read(&mut buffer[filled..]) {
                Ok(0) => {
                    self.left.end = self.left.start + filled as u64;
                    break;
                }
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn next(&mut self, buffer: &mut [u8]) -> Result<Option<Part>, Failure> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let (start, data) = (self.left.start, self.next_data());
        if data > start {
            self.left.start = data;
            return Ok(Some(Part::Hole(start..data)));
        }
        let wanted = (self.left.end - start).min(buffer.len() as u64) as usize;
        let count = self.read(&mut buffer[..wanted]).or_else(|error| {
            fail(format!("{} cannot be read after byte {start} ({error}): see dmesg", self.source.name))
        })?;
        self.left.start += count as u64;
        let padded = count.next_multiple_of(PAGE);
        buffer[count..padded].fill(0);
        Ok(Some(Part::Data(start, padded)))
    }
}

/// Copies the first `bytes`, and returns how many there were: a pipe may have fewer. The last page is padded with
/// zeroes. `report` gets the position, and stops the copy by failing.
pub(super) fn copy(
    source: &Source,
    bytes: u64,
    device: &Device,
    report: &(impl Fn(u64) -> Outcome + Sync),
) -> Result<u64, Failure> {
    let reader =
        Mutex::new(Reader { source, pipe: source.head.as_slice().chain(&source.file), left: 0..bytes });
    let lock = || reader.lock();
    let next = |buffer: &mut [u8]| {
        let mut reader = lock();
        report(reader.left.start).and_then(|()| reader.next(buffer))
    };
    let work = || -> Outcome {
        let mut memory = vec![0_u8; BLOCK + PAGE];
        let aligned = memory.as_ptr().align_offset(PAGE);
        let buffer = &mut memory[aligned..][..BLOCK];
        while let Some(part) = next(buffer)? {
            match part {
                Part::Hole(range) => device.zero(range)?,
                Part::Data(start, count) => device.write(start, &buffer[..count])?,
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        // One failure ends all writers.
        let writers = [(); WRITERS].map(|()| scope.spawn(|| work().inspect_err(|_| lock().left.end = 0)));
        writers.into_iter().try_for_each(|writer| writer.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })?;
    Ok(lock().left.start)
}
