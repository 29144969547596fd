//! Writes a stream's frames to devices, and zeroes where it has no data.
//!
//! DRBD turns a punched hole into written zeroes, which fill a thin pool (`drbd_issue_discard_or_zero_out` in
//! drbd_receiver.c). Only a discard frees space, and it is sure to leave zeroes only in whole chunks of a thin
//! LV or zvol. What must not go in: which kinds of copies a volume has. The caller says that.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    ops::Range,
    os::{fd::AsRawFd, unix::fs::FileExt},
};

use holdfast_model::storage::thin::CHUNK_BYTES;
use nix::fcntl::{FallocateFlags, fallocate};

use super::{Frame, Reader, ZERO_CHUNK, parts, reads_as_zeroes};

/// The caller is asked again how to zero after so many bytes: a copy may have started to move.
const STEP_BYTES: u64 = 1 << 30;
/// Shorter ranges are zeroed through the page cache, which merges them with the data around them.
const OFFLOAD_BYTES: u64 = 1 << 20;

/// How a range is made to read as zeroes on all copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zeroing {
    /// Write all of it: for a thick pool.
    Write,
    /// Write only the chunks that have data: for copies that may be of different kinds.
    Compare,
    /// Discard its whole chunks: only if all copies are thin.
    Discard,
}

/// The open devices of a volume.
pub struct Sink<'a> {
    devices: &'a BTreeMap<u16, File>,
    zeroing: &'a dyn Fn() -> Zeroing,
    /// For each device, the end of the furthest frame so far, in bytes.
    reached: BTreeMap<u16, u64>,
}

impl<'a> Sink<'a> {
    /// `devices` are open for reading and writing, by number, and include all that a stream's head names.
    pub fn new(devices: &'a BTreeMap<u16, File>, zeroing: &'a dyn Fn() -> Zeroing) -> Self {
        Self { devices, zeroing, reached: BTreeMap::new() }
    }

    /// Writes all frames, and syncs. With `zero_gaps`, also zeroes what no frame covers. Fails with the stream's
    /// error or a device's; the frames before it have been written then.
    pub fn apply(&mut self, stream: &mut Reader<impl Read>, zero_gaps: bool) -> io::Result<()> {
        // Adjacent frames of zeroes are merged: they may split a chunk, and each discard waits for all copies.
        let (mut run_on, mut run) = (0, 0..0);
        while let Some(Frame { device, range, data }) = stream.next_frame()? {
            let reached = self.reached.get(&device).copied().unwrap_or(0);
            self.reached.insert(device, reached.max(range.end));
            if data.is_some() || (run_on, run.end) != (device, range.start) {
                self.zero(run_on, run)?;
                (run_on, run) = (device, range.start..range.start);
            }
            if zero_gaps {
                self.zero(device, reached..range.start)?;
            }
            match data {
                Some(data) => self.devices[&device].write_all_at(&data, range.start)?,
                None => run.end = range.end,
            }
        }
        self.zero(run_on, run)?;
        for (device, length) in stream.devices.iter().filter(|_| zero_gaps) {
            self.zero(*device, self.reached.get(device).copied().unwrap_or(0)..*length)?;
        }
        self.devices.values().try_for_each(File::sync_all)
    }

    /// Zeroes each device as far as frames were written to it, and syncs. Fails with a device's error.
    pub fn erase(&self) -> io::Result<()> {
        self.reached.iter().try_for_each(|(device, end)| self.zero(*device, 0..*end))?;
        self.devices.values().try_for_each(File::sync_all)
    }

    /// Makes these bytes of a device read as zeroes. Fails with the device's error.
    pub fn zero(&self, device: u16, range: Range<u64>) -> io::Result<()> {
        zero_in_steps(&self.devices[&device], range, self.zeroing)
    }
}

pub(crate) fn zero_in_steps(file: &File, range: Range<u64>, how: &dyn Fn() -> Zeroing) -> io::Result<()> {
    parts(range, STEP_BYTES).try_for_each(|step| zero(file, step, how(), discard))
}

fn zero(
    file: &File,
    range: Range<u64>,
    how: Zeroing,
    discard: impl Fn(&File, &Range<u64>) -> io::Result<()>,
) -> io::Result<()> {
    let write =
        |chunk: Range<u64>| file.write_all_at(&ZERO_CHUNK[..(chunk.end - chunk.start) as usize], chunk.start);
    let compare = |range| {
        parts(range, CHUNK_BYTES)
            .try_for_each(|chunk| if reads_as_zeroes(file, chunk.clone())? { Ok(()) } else { write(chunk) })
    };
    let (start, length) = (range.start, range.end - range.start);
    let offload =
        || fallocate(file, FallocateFlags::FALLOC_FL_ZERO_RANGE, start.cast_signed(), length.cast_signed());
    let whole = start.next_multiple_of(CHUNK_BYTES)..range.end / CHUNK_BYTES * CHUNK_BYTES;
    // A device that lacks the fast way gets plain writes, which also report a real I/O error.
    match how {
        Zeroing::Write if length >= OFFLOAD_BYTES && offload().is_ok() => Ok(()),
        Zeroing::Write => parts(range, CHUNK_BYTES).try_for_each(write),
        Zeroing::Discard if !whole.is_empty() && discard(file, &whole).is_ok() => {
            compare(start..whole.start).and_then(|()| compare(whole.end..range.end))
        }
        Zeroing::Discard | Zeroing::Compare => compare(range),
    }
}

/// BLKDISCARD of linux/fs.h. No mode of fallocate(2) issues a discard on all supported kernels.
#[allow(unsafe_code)]
fn discard(file: &File, range: &Range<u64>) -> io::Result<()> {
    nix::ioctl_write_ptr_bad!(blkdiscard, nix::request_code_none!(0x12, 119), [u64; 2]);
    // Sound: the descriptor is open, and the kernel only reads the two numbers, during the call.
    unsafe { blkdiscard(file.as_raw_fd(), &[range.start, range.end - range.start]) }?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::{
        super::tests::{CHUNK, content, file, send},
        *,
    };

    /// As dm-thin does: it ignores partial chunks.
    fn thin_discard(file: &File, range: &Range<u64>) -> io::Result<()> {
        let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let mut whole = parts(range.clone(), CHUNK_BYTES).filter(|part| part.end - part.start == CHUNK_BYTES);
        Ok(whole.try_for_each(|chunk| fallocate(file, hole, chunk.start as i64, CHUNK as i64))?)
    }

    #[test]
    fn exactly_the_range_is_zeroed_however_it_is_aligned() {
        type Discard = fn(&File, &Range<u64>) -> io::Result<()>;
        let (ignored, unsupported): (Discard, Discard) = (|_, _| Ok(()), discard);
        let points = [0, 512, CHUNK - 4096, CHUNK, CHUNK + 4096, 2 * CHUNK, 18 * CHUNK + 512];
        let ranges = points.iter().flat_map(|start| points.map(|end| *start..end));
        for range in ranges.filter(|range| !range.is_empty()) {
            for (how, discard) in [
                (Zeroing::Write, ignored),
                (Zeroing::Compare, ignored),
                (Zeroing::Discard, thin_discard),
                (Zeroing::Discard, unsupported),
            ] {
                let mut wanted = vec![7; 19 * CHUNK];
                let device = file(&wanted);
                zero(&device, range.start as u64..range.end as u64, how, discard).unwrap();
                wanted[range.clone()].fill(0);
                assert!(content(&device) == wanted, "{how:?} {range:?}");
            }
        }
    }

    #[test]
    fn zeroes_take_no_space_in_a_thin_copy() {
        for (how, allocated) in [(Zeroing::Compare, CHUNK_BYTES), (Zeroing::Discard, 0)] {
            let device = file(&vec![7; CHUNK]);
            device.set_len(8 * CHUNK_BYTES).unwrap();
            zero(&device, 0..7 * CHUNK_BYTES + 512, how, thin_discard).unwrap();
            assert_eq!(device.metadata().unwrap().blocks() * 512, allocated, "{how:?}");
        }
    }

    #[test]
    fn gaps_are_zeroed_only_as_the_stream_reaches_them() {
        let data = [0, 1, 0, 2, 0].map(|byte| vec![byte; CHUNK]).concat();
        let stream = send(&data, None);
        let devices = [(0, file(&vec![9; 5 * CHUNK]))].into();
        let apply =
            |stream| Sink::new(&devices, &|| Zeroing::Write).apply(&mut Reader::begin(stream)?.0, true);
        assert!(apply(&stream[..2 * CHUNK]).is_err());
        assert!(content(&devices[&0]) == [0, 1, 9, 9, 9].map(|byte| vec![byte; CHUNK]).concat());
        apply(&stream).unwrap();
        assert!(content(&devices[&0]) == data);
    }
}
