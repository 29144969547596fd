//! Makes one device equal to another across a connection.
//!
//! The source sends the number of bytes that it will compare, and then batches: a list of ranges, and a checksum for each block of those that are no
//! holes. The target answers with one byte for each block, 1 where its own differs, and gets these blocks. It writes them,
//! and reads them back from the disk. An empty list ends the transfer, which the target confirms.
//!
//! So a transfer that is repeated sends nothing twice, and every block in the ranges is checked against the source.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::FileExt,
    thread::sleep,
    time::{Duration, Instant},
};

use blake2::{Blake2b, Digest, digest::consts::U16};
use holdfast_model::{
    storage::{
        extent::{Extent, within},
        thin::CHUNK_BYTES,
    },
    values::size::Size,
};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};

use crate::stream::{
    apply::{Zeroing, zero_in_steps},
    parts,
};

const BLOCK: usize = 4096;
const CHECKSUM: usize = 16;
/// The data of a batch, and so the most that is in flight, is at most twice this.
const BATCH_BYTES: u64 = 4 << 20;
const BATCH_RANGES: usize = 4096;

/// A connection that carries whole messages.
pub(super) trait Wire {
    fn send(&mut self, message: &[u8]) -> io::Result<()>;
    fn receive(&mut self) -> io::Result<Vec<u8>>;
}

/// Ranges in bytes, each with whether it is a hole.
type Batch = Vec<(Range<u64>, bool)>;

fn data_in(batch: &Batch) -> impl Iterator<Item = &Range<u64>> {
    batch.iter().filter(|(_, is_hole)| !is_hole).map(|(range, _)| range)
}

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}

fn checksum(block: &[u8]) -> [u8; CHECKSUM] {
    if block == [0; BLOCK] { [0; CHECKSUM] } else { Blake2b::<U16>::digest(block).into() }
}

/// These ranges, one after the other. They do not stay in the page cache, so the next read goes to the disk too.
fn read<'a>(file: &File, ranges: impl Iterator<Item = &'a Range<u64>>) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    for range in ranges {
        let at = data.len();
        data.resize(at + length(range) as usize, 0);
        file.read_exact_at(&mut data[at..], range.start)?;
    }
    drop_cache(file).map(|()| data)
}

fn drop_cache(file: &File) -> io::Result<()> {
    Ok(posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?)
}

/// Turns readahead off, which would multiply the cost of scattered ranges. Returns the device's size.
fn open(mut file: &File) -> io::Result<u64> {
    posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM)?;
    file.seek(SeekFrom::End(0))
}

/// What the first `size` bytes have in the `changed` ranges. Unless `is_delta`, all else is a hole; all beyond them always is.
fn ranges(changed: &[Extent], size: u64, is_delta: bool) -> Batch {
    let (mut all, mut end) = (Batch::new(), 0);
    for Extent { range, is_hole } in within(changed, 0..size) {
        all.extend((!is_delta).then_some((end..range.start, true)));
        end = range.end;
        match is_hole {
            true => all.push((range, true)),
            false => all.extend(parts(range, BATCH_BYTES).map(|part| (part, false))),
        }
    }
    all.push((if is_delta { size } else { end }..u64::MAX, true));
    all.retain(|(range, _)| !range.is_empty());
    all
}

/// The source's side. `changed` is sorted: what differs from the target's base if `is_delta`, or else all that is mapped.
/// `only`: the bytes that count, if not all.
pub(super) fn send(
    wire: &mut impl Wire,
    file: &File,
    changed: &[Extent],
    is_delta: bool,
    only: Option<Size>,
) -> io::Result<()> {
    let all = ranges(changed, open(file)?.min(only.map_or(u64::MAX, Size::bytes)), is_delta);
    wire.send(&serde_json::to_vec(&data_in(&all).map(length).sum::<u64>())?)?;

    let mut rest = all.into_iter();
    loop {
        let (mut batch, mut bytes) = (Batch::new(), 0);
        while let Some((range, is_hole)) =
            (bytes < BATCH_BYTES && batch.len() < BATCH_RANGES).then(|| rest.next()).flatten()
        {
            bytes += if is_hole { 0 } else { length(&range) };
            batch.push((range, is_hole));
        }
        wire.send(&serde_json::to_vec(&batch)?)?;
        if batch.is_empty() {
            return wire.receive().map(drop);
        }

        let data = read(file, data_in(&batch))?;
        wire.send(&Vec::from_iter(data.chunks(BLOCK).flat_map(checksum)))?;
        let differs = wire.receive()?;
        let asked = data.chunks(BLOCK).zip(differs).filter(|(_, differs)| *differs != 0);
        wire.send(&Vec::from_iter(asked.map(|(block, _)| block)).concat())?;
    }
}

/// The device that is written.
pub(super) struct Target<'a> {
    pub file: &'a File,
    /// What is discarded reads as zeroes. A thin pool may have larger chunks than the source's, or ignore discards.
    pub discards_reliably: bool,
    /// The space that it may still take.
    pub room: Size,
    /// The most that is compared in a second.
    pub rate: Size,
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

impl Target<'_> {
    /// The target's side. `mapped` lists where the device may have data. `tell` gets the percentage done, and the bytes
    /// received, which are also returned. `StorageFull`: the room is used up.
    pub fn receive(
        mut self,
        wire: &mut impl Wire,
        mapped: &[Extent],
        mut tell: impl FnMut(u8, Size),
    ) -> io::Result<Size> {
        let size = open(self.file)?;
        let total: u64 = serde_json::from_slice(&wire.receive()?)?;

        let (mut done, mut received) = (0, 0);
        loop {
            let (begun, list) = (Instant::now(), wire.receive()?);
            let batch: Batch = serde_json::from_slice(&list)?;
            if batch.is_empty() {
                self.file.sync_all()?;
                return wire.send(&[]).map(|()| Size(received));
            }
            let bytes = data_in(&batch).map(length).fold(0, u64::saturating_add);
            let is_aligned =
                |it: &Range<u64>| (it.start | it.end).is_multiple_of(BLOCK as u64) && it.end <= size;
            if bytes > 2 * BATCH_BYTES || !data_in(&batch).all(is_aligned) {
                return Err(invalid("the source has sent ranges that do not fit"));
            }

            for (hole, _) in batch.iter().filter(|(_, is_hole)| *is_hole) {
                self.clear(hole.start..hole.end.min(size), mapped)?;
            }
            received += list.len() as u64 + self.update(wire, &batch)?;
            done += bytes;

            tell((done / (total / 100 + 1)).min(100) as u8, Size(received));
            let due = Duration::from_secs_f64(bytes as f64 / self.rate.bytes().max(1) as f64);
            sleep(due.saturating_sub(begun.elapsed()));
        }
    }

    /// Makes a hole read as zeroes.
    fn clear(&self, hole: Range<u64>, mapped: &[Extent]) -> io::Result<()> {
        let first = mapped.partition_point(|it| it.range.end <= hole.start);
        let end = mapped.partition_point(|it| it.range.start < hole.end).max(first);
        for part in within(&mapped[first..end], hole) {
            zero_in_steps(self.file, part.range.clone(), &|| Zeroing::Discard)?;
            if !self.discards_reliably {
                zero_in_steps(self.file, part.range, &|| Zeroing::Compare)?;
            }
        }
        Ok(())
    }

    /// Gets the blocks of a batch that differ. Returns the bytes received.
    fn update(&mut self, wire: &mut impl Wire, batch: &Batch) -> io::Result<u64> {
        let own = Vec::from_iter(read(self.file, data_in(batch))?.chunks(BLOCK).map(checksum));
        let theirs = wire.receive()?;
        if theirs.len() != own.len() * CHECKSUM {
            return Err(invalid("the source has sent too few or too many checksums"));
        }
        let differs =
            Vec::from_iter(own.iter().zip(theirs.chunks(CHECKSUM)).map(|(own, theirs)| own != theirs));
        let blocks = data_in(batch).flat_map(|range| parts(range.clone(), BLOCK as u64));
        let mut runs =
            Vec::from_iter(blocks.zip(&differs).filter(|(_, differs)| **differs).map(|(block, _)| block));
        runs.dedup_by(|next, last| (last.end == next.start).then(|| last.end = next.end).is_some());
        self.take_room(&runs)?;

        wire.send(&Vec::from_iter(differs.into_iter().map(u8::from)))?;
        let data = wire.receive()?;
        if data.len() as u64 != runs.iter().map(length).sum::<u64>() {
            return Err(invalid("the source has sent too few or too many blocks"));
        }
        self.write(&runs, &data).map(|()| (theirs.len() + data.len()) as u64)
    }

    fn take_room(&mut self, runs: &[Range<u64>]) -> io::Result<()> {
        let mut chunks = Vec::from_iter(
            runs.iter().flat_map(|run| run.start / CHUNK_BYTES..run.end.div_ceil(CHUNK_BYTES)),
        );
        chunks.dedup();
        let left = self.room.bytes().checked_sub(chunks.len() as u64 * CHUNK_BYTES);
        self.room =
            Size(left.ok_or_else(|| {
                io::Error::new(io::ErrorKind::StorageFull, "the pool would become too full")
            })?);
        Ok(())
    }

    fn write(&self, runs: &[Range<u64>], data: &[u8]) -> io::Result<()> {
        if runs.is_empty() {
            return Ok(());
        }

        let mut rest = data;
        for run in runs {
            let (part, later) = rest.split_at(length(run) as usize);
            self.file.write_all_at(part, run.start)?;
            rest = later;
        }
        self.file.sync_data().and_then(|()| drop_cache(self.file))?;
        if read(self.file, runs.iter())? == data {
            Ok(())
        } else {
            Err(invalid("the disk returns other data than was written"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        sync::mpsc::{Receiver, Sender, channel},
    };

    use super::*;

    const M: u64 = 1 << 20;

    /// It breaks after so many messages.
    struct Pipe(Sender<Vec<u8>>, Receiver<Vec<u8>>, usize);

    impl Wire for Pipe {
        fn send(&mut self, message: &[u8]) -> io::Result<()> {
            self.2 = self.2.checked_sub(1).ok_or(io::ErrorKind::BrokenPipe)?;
            self.0.send(message.to_vec()).map_err(io::Error::other)
        }

        fn receive(&mut self) -> io::Result<Vec<u8>> {
            self.1.recv().map_err(io::Error::other)
        }
    }

    fn device(size: u64, filled: &[(Range<u64>, u8)]) -> File {
        let file = tempfile::tempfile().unwrap();
        file.set_len(size).unwrap();
        for (range, byte) in filled {
            file.write_all_at(&vec![*byte; length(range) as usize], range.start).unwrap();
        }
        file
    }

    fn content(mut file: &File) -> Vec<u8> {
        let mut all = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut all)).unwrap();
        all
    }

    fn transfer(
        from: &File,
        to: &File,
        changed: &[Extent],
        is_delta: bool,
        room: u64,
        messages: usize,
    ) -> io::Result<Size> {
        let ((there, here), (back, returned)) = (channel(), channel());
        std::thread::scope(|scope| {
            scope.spawn(move || send(&mut Pipe(there, returned, messages), from, changed, is_delta, None));
            let target =
                Target { file: to, discards_reliably: false, room: Size(room), rate: Size(u64::MAX) };
            target.receive(&mut Pipe(back, here, usize::MAX), &Extent::everything(), |_, _| ())
        })
    }

    #[test]
    fn a_larger_target_gets_only_the_differing_blocks_and_zeroes_for_the_rest() {
        let from = device(12 * M, &[(M..10 * M, 1), (2 * M..2 * M + 4096, 2)]);
        let to = device(16 * M, &[(0..16 * M, 1)]);
        let received = transfer(&from, &to, &[Extent::data(M..10 * M)], false, M, usize::MAX).unwrap();

        from.set_len(16 * M).unwrap();
        assert!(content(&to) == content(&from));
        assert!(received.bytes() < 4096 + 9 * M / 200, "{received}");
    }

    #[test]
    fn a_delta_leaves_all_else_alone() {
        let (from, to) = (device(4 * M, &[(0..M, 2)]), device(4 * M, &[(0..4 * M, 1)]));
        transfer(&from, &to, &[Extent::data(0..M), Extent::hole(3 * M..u64::MAX)], true, M, usize::MAX)
            .unwrap();
        assert!(content(&to) == content(&device(4 * M, &[(0..M, 2), (M..3 * M, 1)])));
    }

    #[test]
    fn an_interrupted_transfer_fails_and_its_repetition_sends_only_the_rest() {
        let (from, all) = (device(12 * M, &[(0..12 * M, 7)]), Extent::everything());
        for (messages, left) in [(2, 12 * M), (4, 8 * M), (9, 4 * M), (10, 0)] {
            let to = device(12 * M, &[]);
            assert!(transfer(&from, &to, &all, false, 12 * M, messages).is_err());
            let received = transfer(&from, &to, &all, false, left, usize::MAX).unwrap();
            assert!(
                content(&to) == content(&from) && received.bytes() / M == left / M,
                "{messages} {received}"
            );
        }
    }

    #[test]
    fn scattered_blocks_count_as_whole_chunks_against_the_room() {
        let (from, to) = (device(2 * M, &[(0..1, 1), (M..M + 1, 1)]), device(2 * M, &[]));
        let error = transfer(&from, &to, &Extent::everything(), false, CHUNK_BYTES, usize::MAX).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(content(&to).iter().all(|byte| *byte == 0));
    }

    #[test]
    fn all_beyond_the_length_is_a_hole() {
        let changed = [Extent::data(M..4 * M)];
        assert_eq!(ranges(&changed, 2 * M, true), [(M..2 * M, false), (2 * M..u64::MAX, true)]);
        assert_eq!(
            ranges(&changed, 2 * M, false),
            [(0..M, true), (M..2 * M, false), (2 * M..u64::MAX, true)]
        );
    }

    #[test]
    fn a_smaller_target_is_refused() {
        let error =
            transfer(&device(2 * M, &[]), &device(M, &[]), &Extent::everything(), false, M, usize::MAX);
        assert_eq!(error.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
