//! The stream that `holdfast send` writes and `holdfast receive` reads.
//!
//! Format 1: the line `holdfast stream 1`, then frames. A frame is a kind (one byte), a device (two), an offset
//! (eight) and a length (eight), all big-endian; that many bytes, unless its kind is zeroes; and a CRC-32 of
//! all of the stream up to there. So a frame is checked before anything is done with it, and one that is
//! missing or out of place is found, too. The first frame has the [`Head`] as JSON, the last is the end.

pub mod apply;

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, ErrorKind, Read, Seek, SeekFrom, Write},
    ops::Range,
    os::unix::fs::FileExt,
};

use holdfast_model::{storage::thin::CHUNK_BYTES, values::names::SnapshotName};
use serde::{Deserialize, Serialize};

const FIRST: &[u8] = b"holdfast stream 1\n";
const HEAD: u8 = b'H';
const DATA: u8 = b'D';
const ZEROES: u8 = b'Z';
const END: u8 = b'E';
/// No frame has more bytes.
const FRAME_BYTES: u64 = 1 << 20;

static ZERO_CHUNK: [u8; CHUNK_BYTES as usize] = [0; CHUNK_BYTES as usize];

/// Whether a file that starts with these bytes is a stream, of any format.
pub fn is_stream(start: &[u8]) -> bool {
    start.starts_with(b"holdfast stream ")
}

/// A device's size in bytes. Fails with its error.
pub fn length_of(mut device: &File) -> io::Result<u64> {
    device.seek(SeekFrom::End(0))
}

/// A range, split at each multiple of `step`.
pub fn parts(range: Range<u64>, step: u64) -> impl Iterator<Item = Range<u64>> {
    let from = move |start: u64| {
        (start < range.end).then(|| start..range.end.min((start - start % step).saturating_add(step)))
    };
    std::iter::successors(from(range.start), move |part| from(part.end))
}

/// None reads as zeroes.
fn read_chunk(device: Option<&File>, chunk: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (chunk.end - chunk.start) as usize];
    device.map_or(Ok(()), |device| device.read_exact_at(&mut bytes, chunk.start)).map(|()| bytes)
}

/// Whether two devices are equal in these bytes; None has zeroes. Fails with a device's error.
pub fn are_equal(one: &File, other: Option<&File>, range: Range<u64>) -> io::Result<bool> {
    for chunk in parts(range, CHUNK_BYTES) {
        if read_chunk(Some(one), &chunk)? != read_chunk(other, &chunk)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether these bytes of a device are all zero. Fails with its error.
pub fn reads_as_zeroes(device: &File, range: Range<u64>) -> io::Result<bool> {
    are_equal(device, None, range)
}

/// What a stream is of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The snapshot.
    pub snapshot: Named,
    /// It has only what differs from this one; None: from zeroes.
    pub since: Option<Named>,
    /// The length of each device in bytes, by number.
    pub devices: BTreeMap<u16, u64>,
    /// The volume's sector size. None: it is `mixed`, or an older version wrote the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sector_bytes: Option<u32>,
}

/// A snapshot, told from all others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    /// For people.
    pub name: SnapshotName,
    /// What its `id` reads.
    pub id: String,
}

/// A part of a device that is to be written.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame {
    /// Which.
    pub device: u16,
    /// Where, in bytes.
    pub range: Range<u64>,
    /// None: zeroes.
    pub data: Option<Vec<u8>>,
}

/// Writes one.
pub struct Writer<W> {
    to: W,
    crc: crc32fast::Hasher,
}

impl<W: Write> Writer<W> {
    /// Writes its beginning.
    pub fn begin(mut to: W, head: &Head) -> io::Result<Self> {
        to.write_all(FIRST)?;
        let (mut writer, json) = (Self { to, crc: crc32fast::Hasher::new() }, serde_json::to_vec(head)?);
        writer.frame(HEAD, 0, 0..json.len() as u64, &json).map(|()| writer)
    }

    fn frame(&mut self, kind: u8, device: u16, range: Range<u64>, data: &[u8]) -> io::Result<()> {
        let start = [
            &[kind][..],
            &device.to_be_bytes(),
            &range.start.to_be_bytes(),
            &(range.end - range.start).to_be_bytes(),
        ]
        .concat();
        for part in [&start, data] {
            self.crc.update(part);
            self.to.write_all(part)?;
        }
        self.to.write_all(&self.crc.clone().finalize().to_be_bytes())
    }

    /// The chunks of `new` within `range` that are not as in `old`. That has zeroes from its length on, in
    /// bytes; None has nothing else.
    pub fn changes(
        &mut self,
        device: u16,
        range: Range<u64>,
        new: &File,
        old: Option<(&File, u64)>,
    ) -> io::Result<()> {
        for chunk in parts(range, CHUNK_BYTES) {
            let is = read_chunk(Some(new), &chunk)?;
            // What lies behind the old one's end is not known at the other end.
            let is_known = old.is_none_or(|(_, length)| chunk.end <= length);
            let is_same = is_known && is == read_chunk(old.map(|(old, _)| old), &chunk)?;
            match (is_same, ZERO_CHUNK.starts_with(&is)) {
                (true, _) => {}
                (false, true) => self.frame(ZEROES, device, chunk, &[])?,
                (false, false) => self.frame(DATA, device, chunk, &is)?,
            }
        }
        Ok(())
    }

    /// The chunks of `bytes` that are not zeroes, for a full stream. They begin at byte `offset` of the device.
    pub fn data(&mut self, device: u16, offset: u64, bytes: &[u8]) -> io::Result<()> {
        parts(offset..offset + bytes.len() as u64, CHUNK_BYTES).try_for_each(|chunk| {
            let data = &bytes[(chunk.start - offset) as usize..(chunk.end - offset) as usize];
            if ZERO_CHUNK.starts_with(data) { Ok(()) } else { self.frame(DATA, device, chunk, data) }
        })
    }

    /// Says that these bytes are zeroes, whatever they were.
    pub fn zeroes(&mut self, device: u16, range: Range<u64>) -> io::Result<()> {
        parts(range, FRAME_BYTES).try_for_each(|part| self.frame(ZEROES, device, part, &[]))
    }

    /// Writes its end: without that it is not whole.
    pub fn end(mut self) -> io::Result<()> {
        self.frame(END, 0, 0..0, &[]).and_then(|()| self.to.flush())
    }
}

/// Reads one. Each error is a sentence about the stream.
pub struct Reader<R> {
    from: R,
    crc: crc32fast::Hasher,
    devices: BTreeMap<u16, u64>,
    on_frame: Box<dyn FnMut(&Frame)>,
}

fn wrong(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

impl<R: Read> Reader<R> {
    /// Reads its beginning.
    pub fn begin(from: R) -> io::Result<(Self, Head)> {
        let mut reader = Self {
            from,
            crc: crc32fast::Hasher::new(),
            devices: BTreeMap::new(),
            on_frame: Box::new(|_| ()),
        };
        let mut first = Vec::new();
        reader.from.by_ref().take(FIRST.len() as u64).read_to_end(&mut first)?;
        if first != FIRST {
            return Err(wrong(match &first[..] {
                [] => "it is empty; check whether holdfast send failed",
                first if FIRST.starts_with(first) => "it is truncated",
                first if first.starts_with(b"# holdfast backup") => {
                    "it is a settings backup: use holdfast restore"
                }
                _ => {
                    "it is not a stream from this version of holdfast send; decompress it if it is \
                     compressed"
                }
            }));
        }
        let json = reader.frame()?.1.data.unwrap_or_default();
        let head: Head =
            serde_json::from_slice(&json).map_err(|_| wrong("its first frame cannot be read"))?;
        reader.devices.clone_from(&head.devices);
        Ok((reader, head))
    }

    /// Shows each further frame to this function.
    pub fn on_frame(&mut self, show: impl FnMut(&Frame) + 'static) {
        self.on_frame = Box::new(show);
    }

    fn bytes(&mut self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        let cut = |error: io::Error| {
            if error.kind() == ErrorKind::UnexpectedEof { wrong("it is truncated") } else { error }
        };
        self.from.read_exact(&mut bytes).map_err(cut).map(|()| bytes)
    }

    fn frame(&mut self) -> io::Result<(u8, Frame)> {
        let damaged = || wrong("it is damaged: a checksum is wrong");
        let start = self.bytes(19)?;
        let number = |at: Range<usize>| start[at].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let (offset, length) = (number(3..11), number(11..19));
        let end = offset.checked_add(length).filter(|_| length <= FRAME_BYTES).ok_or_else(damaged)?;
        let data = (start[0] != ZEROES).then(|| self.bytes(length as usize)).transpose()?;
        self.crc.update(&start);
        self.crc.update(data.as_deref().unwrap_or_default());
        if self.bytes(4)? != self.crc.clone().finalize().to_be_bytes() {
            return Err(damaged());
        }
        Ok((start[0], Frame { device: u16::from_be_bytes([start[1], start[2]]), range: offset..end, data }))
    }

    /// The next part, checked; None at the stream's end.
    pub fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        match self.frame()? {
            (END, _) if self.bytes(1).is_ok() => {
                Err(wrong("data follows its end: run a separate receive for each stream"))
            }
            (END, _) => Ok(None),
            (DATA | ZEROES, frame)
                if self.devices.get(&frame.device).is_some_and(|length| frame.range.end <= *length) =>
            {
                (self.on_frame)(&frame);
                Ok(Some(frame))
            }
            _ => Err(wrong("it has a frame for an unknown device")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) const CHUNK: usize = CHUNK_BYTES as usize;

    pub(super) fn file(bytes: &[u8]) -> File {
        let file =
            File::from(nix::sys::memfd::memfd_create(c"device", nix::sys::memfd::MFdFlags::empty()).unwrap());
        file.write_all_at(bytes, 0).map(|()| file).unwrap()
    }

    pub(super) fn content(file: &File) -> Vec<u8> {
        read_chunk(Some(file), &(0..length_of(file).unwrap())).unwrap()
    }

    pub(super) fn send(new: &[u8], old: Option<&[u8]>) -> Vec<u8> {
        let snapshot = Named { name: SnapshotName::new("new").unwrap(), id: "1".to_owned() };
        let (mut stream, length) = (Vec::new(), new.len() as u64);
        let mut writer = Writer::begin(
            &mut stream,
            &Head { snapshot, since: None, sector_bytes: None, devices: [(0, length)].into() },
        )
        .unwrap();
        let old = old.map(|old| (file(old), old.len() as u64));
        writer.changes(0, 0..length, &file(new), old.as_ref().map(|(file, length)| (file, *length))).unwrap();
        writer.end().unwrap();
        stream
    }

    fn receive(stream: &[u8], device: Vec<u8>) -> io::Result<Vec<u8>> {
        let devices = [(0, file(&device))].into();
        apply::Sink::new(&devices, &|| apply::Zeroing::Compare)
            .apply(&mut Reader::begin(stream)?.0, false)?;
        Ok(content(&devices[&0]))
    }

    #[test]
    fn a_long_hole_is_split_into_frames_that_format_1_allows() {
        let (_, head) = Reader::begin(&send(&vec![0; 40 * CHUNK], None)[..]).unwrap();
        let (mut stream, mut device) = (Vec::new(), vec![9; 40 * CHUNK]);
        let mut writer = Writer::begin(&mut stream, &head).unwrap();
        writer.zeroes(0, 512..39 * CHUNK_BYTES).and_then(|()| writer.end()).unwrap();
        let received = receive(&stream, device.clone()).unwrap();
        device[512..39 * CHUNK].fill(0);
        assert!(received == device);
    }

    #[test]
    fn only_what_has_changed_is_sent_and_all_of_it_arrives() {
        let old = [vec![1; CHUNK], vec![2; CHUNK], vec![0; CHUNK], vec![3; CHUNK + 4096]].concat();
        let new =
            [vec![1; CHUNK], vec![0; CHUNK], vec![4; CHUNK], vec![3; CHUNK], vec![0; 2 * CHUNK]].concat();
        let (whole, since) = (send(&old, None), send(&new, Some(&old)));
        assert_eq!((whole.len() / CHUNK, since.len() / CHUNK), (3, 1));
        let mut device = receive(&whole, vec![0; old.len()]).unwrap();
        assert_eq!(device, old);
        device.resize(new.len(), 9);
        assert_eq!(receive(&since, device).unwrap(), new);
    }

    #[test]
    fn no_stream_is_taken_that_is_cut_off_changed_or_followed_by_more() {
        let stream = send(&[7; 600], None);
        assert!(receive(&stream, vec![0; 600]).is_ok());
        for at in 0..stream.len() {
            assert!(receive(&stream[..at], vec![0; 600]).is_err(), "cut at {at}");
            let mut changed = stream.clone();
            changed[at] ^= 0x10;
            assert!(receive(&changed, vec![0; 600]).is_err(), "changed at {at}");
        }
        assert!(receive(&stream.repeat(2), vec![0; 600]).is_err());
    }

    #[test]
    fn a_damaged_stream_is_refused() {
        let all = [send(&[7; 600], None), send(&[0; 600], Some(&[7; 600]))];
        holdfast_testkit::runs::runs(5_000, |run| {
            let whole = run.random.pick(&all);
            let stream = run.random.damage(whole, &all);
            run.note(&stream);
            assert_eq!(receive(&stream, vec![0; 600]).is_ok(), all.contains(&stream));
        });
    }
}
