//! The stream that `holdfast send` writes and `holdfast receive` reads.
//!
//! Format 1: the line `holdfast stream 1`, then frames. A frame is a kind (one byte), a device (two), an offset
//! (eight) and a length (eight), all big-endian; that many bytes, unless its kind is zeroes; and a CRC-32 of
//! all of the stream up to there. So a frame is checked before anything is done with it, and one that is
//! missing or out of place is found, too. The first frame has the [`Head`] as JSON, the last is the end.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, ErrorKind, Read, Write},
    ops::Range,
    os::unix::fs::FileExt,
};

use serde::{Deserialize, Serialize};

use crate::core::model::{names::SnapshotName, thin::CHUNK_BYTES};

const FIRST: &[u8] = b"holdfast stream 1\n";
const HEAD: u8 = b'H';
const DATA: u8 = b'D';
const ZEROES: u8 = b'Z';
const END: u8 = b'E';
/// No frame has more bytes.
const FRAME_BYTES: u64 = 1 << 20;

/// What a stream is of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The snapshot.
    pub snapshot: Named,
    /// It has only what differs from this one; None: from zeroes.
    pub since: Option<Named>,
    /// The length of each device in bytes, by number.
    pub devices: BTreeMap<u16, u64>,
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
    frames: u64,
}

impl<W: Write> Writer<W> {
    /// Writes its beginning.
    pub fn begin(mut to: W, head: &Head) -> io::Result<Self> {
        to.write_all(FIRST)?;
        let (mut writer, json) =
            (Self { to, crc: crc32fast::Hasher::new(), frames: 0 }, serde_json::to_vec(head)?);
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
        self.frames += u64::from([DATA, ZEROES].contains(&kind));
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
        for start in range.clone().step_by(CHUNK_BYTES as usize) {
            let chunk = start..range.end.min(start + CHUNK_BYTES);
            let [mut is, mut was] = [(); 2].map(|()| vec![0; (chunk.end - start) as usize]);
            new.read_exact_at(&mut is, start)?;
            // What lies behind the old one's end is not known at the other end.
            let is_known = old.is_none_or(|(_, length)| chunk.end <= length);
            old.filter(|_| is_known).map_or(Ok(()), |(old, _)| old.read_exact_at(&mut was, start))?;
            match (is_known && is == was, is.iter().all(|byte| *byte == 0)) {
                (true, _) => {}
                (false, true) => self.frame(ZEROES, device, chunk, &[])?,
                (false, false) => self.frame(DATA, device, chunk, &is)?,
            }
        }
        Ok(())
    }

    /// Writes its end: without that it is not whole. How many chunks are in it.
    pub fn end(mut self) -> io::Result<u64> {
        self.frame(END, 0, 0..0, &[]).and_then(|()| self.to.flush()).map(|()| self.frames)
    }
}

/// Reads one. Each error is a sentence about the stream.
pub struct Reader<R> {
    from: R,
    crc: crc32fast::Hasher,
    devices: BTreeMap<u16, u64>,
}

fn wrong(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

impl<R: Read> Reader<R> {
    /// Reads its beginning.
    pub fn begin(from: R) -> io::Result<(Self, Head)> {
        let mut reader = Self { from, crc: crc32fast::Hasher::new(), devices: BTreeMap::new() };
        if reader.bytes(FIRST.len()).ok().as_deref() != Some(FIRST) {
            return Err(wrong(
                "it is not what this version of holdfast send writes; unpack it if it is packed",
            ));
        }
        let json = reader.frame()?.1.data.unwrap_or_default();
        let head: Head =
            serde_json::from_slice(&json).map_err(|_| wrong("its first frame cannot be read"))?;
        reader.devices.clone_from(&head.devices);
        Ok((reader, head))
    }

    fn bytes(&mut self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        let cut = |error: io::Error| {
            if error.kind() == ErrorKind::UnexpectedEof { wrong("it is cut off") } else { error }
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
                Err(wrong("more follows its end: give each stream to a receive of its own"))
            }
            (END, _) => Ok(None),
            (DATA | ZEROES, frame)
                if self.devices.get(&frame.device).is_some_and(|length| frame.range.end <= *length) =>
            {
                Ok(Some(frame))
            }
            _ => Err(wrong("it has a frame that belongs to none of its devices")),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const CHUNK: usize = CHUNK_BYTES as usize;

    fn file(bytes: &[u8]) -> File {
        let file =
            File::from(nix::sys::memfd::memfd_create(c"device", nix::sys::memfd::MFdFlags::empty()).unwrap());
        file.write_all_at(bytes, 0).map(|()| file).unwrap()
    }

    fn send(new: &[u8], old: Option<&[u8]>) -> Vec<u8> {
        let snapshot = Named { name: SnapshotName::new("new").unwrap(), id: "1".to_owned() };
        let (mut stream, length) = (Vec::new(), new.len() as u64);
        let mut writer =
            Writer::begin(&mut stream, &Head { snapshot, since: None, devices: [(0, length)].into() })
                .unwrap();
        let old = old.map(|old| (file(old), old.len() as u64));
        writer.changes(0, 0..length, &file(new), old.as_ref().map(|(file, length)| (file, *length))).unwrap();
        writer.end().unwrap();
        stream
    }

    fn receive(stream: &[u8], mut device: Vec<u8>) -> io::Result<Vec<u8>> {
        let (mut reader, _) = Reader::begin(stream)?;
        while let Some(Frame { range, data, .. }) = reader.next_frame()? {
            let part = &mut device[range.start as usize..range.end as usize];
            part.copy_from_slice(&data.unwrap_or_else(|| vec![0; part.len()]));
        }
        Ok(device)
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
        crate::fuzz::runs::runs(5_000, |run| {
            let whole = run.random.pick(&all);
            let stream = run.random.damage(whole, &all);
            run.note(&stream);
            assert_eq!(receive(&stream, vec![0; 600]).is_ok(), all.contains(&stream));
        });
    }
}
