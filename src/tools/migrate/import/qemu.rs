//! The calls of qemu-img. It gets open files and an explicit format, so it interprets no name and probes nothing.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader},
    os::{fd::AsRawFd, unix::fs::FileTypeExt},
    path::PathBuf,
    process::ExitStatus,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use holdfast_edge::{
    run::{find, start_talker},
    stream::length_of,
};
use serde_json::Value;

use super::format::FLATTEN;
use crate::{
    failure::{Failure, Outcome, fail},
    migrate::import::options::Format,
};

/// The exit code of `qemu-img check` for leaked clusters, which only waste space.
const ONLY_LEAKS: i32 = 3;

/// A path by which this process and its children can open the file again.
pub(super) fn path_of(file: &File) -> io::Result<PathBuf> {
    Ok(fs::canonicalize("/proc/self/fd")?.join(file.as_raw_fd().to_string()))
}

/// An open qcow2 or vmdk image whose header has been checked.
pub(super) struct Image<'a> {
    program: PathBuf,
    path: String,
    name: &'a str,
    format: &'static str,
}

impl<'a> Image<'a> {
    /// `name` is for messages. Fails if qemu-img is not installed.
    pub(super) fn new(file: &'a File, name: &'a str, format: Format) -> Result<Self, Failure> {
        let format = format.name();
        let Some(program) = find("qemu-img") else {
            return fail(format!(
                "{name} is a {format} image, which needs qemu-img: apt install --no-remove qemu-utils"
            ));
        };
        Ok(Self { program, path: path_of(file)?.display().to_string(), name, format })
    }

    /// Runs a subcommand, which dies with this process, and returns its lines. `report` gets the percentage
    /// done at least once a second, and stops the command by failing.
    fn run(
        &self,
        verb: &str,
        more: &[&str],
        report: impl Fn(f64) -> Outcome,
    ) -> Result<(ExitStatus, Vec<String>), Failure> {
        let args =
            Vec::from_iter([verb, "-f", self.format, &self.path].iter().chain(more).map(ToString::to_string));
        let (mut child, output) = start_talker(&self.program, &args)?;
        let (sender, parts) = channel();
        thread::spawn(move || {
            BufReader::new(output).split(b'\r').map_while(Result::ok).try_for_each(|part| sender.send(part))
        });
        let (mut lines, mut percent) = (Vec::new(), 0.0);
        loop {
            let part = match parts.recv_timeout(Duration::from_secs(1)) {
                Err(RecvTimeoutError::Disconnected) => return Ok((child.wait()?, lines)),
                part => part.unwrap_or_default(),
            };
            for line in String::from_utf8_lossy(&part).lines().map(str::trim).filter(|line| !line.is_empty())
            {
                match line.strip_prefix('(').and_then(|rest| rest.strip_suffix("/100%)")?.parse().ok()) {
                    Some(done) => percent = done,
                    None => lines.push(line.to_owned()),
                }
            }
            report(percent).inspect_err(|_| drop(child.kill().and_then(|()| child.wait())))?;
        }
    }

    fn cause(&self, status: ExitStatus, lines: &[String]) -> String {
        lines
            .first()
            .map_or(format!("qemu-img: {status}"), |line| line.replace(&format!("'{}'", self.path), "it"))
    }

    /// The length of the disk in it. Fails if it has a backing file or is damaged.
    pub(super) fn checked_length(&self) -> Result<u64, Failure> {
        let name = self.name;
        let damaged = |status, lines: &[String]| {
            let cause = self.cause(status, lines);
            fail(format!(
                "{name} is damaged or truncated ({cause}): copy it again, or examine it with qemu-img check"
            ))
        };
        let (status, lines) = self.run("info", &["--output=json"], |_| Ok(()))?;
        // Warnings come first.
        let json: String = lines.iter().map(String::as_str).skip_while(|line| *line != "{").collect();
        let info: Value = serde_json::from_str(&json).unwrap_or_default();
        let Some(bytes) = info["virtual-size"].as_u64() else { return damaged(status, &lines) };
        if let Some(backing) = info.get("backing-filename") {
            return fail(format!("{name} refers to another file, its backing file {backing}: {FLATTEN}"));
        }
        // `convert` takes what is missing from a truncated image for zeroes.
        let (status, lines) = self.run("check", &["-q"], |_| Ok(()))?;
        if !matches!(status.code(), Some(0 | ONLY_LEAKS)) {
            return damaged(status, &lines);
        }

        // `check` accepts a last cluster of which only a part is there.
        match self.end_of_data()?.saturating_sub(length_of(&File::open(&self.path)?)?) {
            0 => Ok(bytes),
            lacking => damaged(status, &[format!("its last {lacking} bytes are missing")]),
        }
    }

    /// Where its uncompressed data ends in the file. `qemu-img map` prints one extent in each line.
    fn end_of_data(&self) -> Result<u64, Failure> {
        let args = ["map", "--output=json", "-f", self.format, &self.path].map(str::to_owned);
        let (mut child, output) = start_talker(&self.program, &args)?;
        let end_of = |line: String| {
            let extent: Value = serde_json::from_str(line.trim_matches(['[', ']', ','])).ok()?;
            extent["offset"].as_u64()?.checked_add(extent["length"].as_u64()?)
        };

        let end = BufReader::new(output).lines().map_while(Result::ok).filter_map(end_of).max();
        match child.wait()? {
            status if status.success() => Ok(end.unwrap_or(0)),
            status => {
                fail(format!("{} cannot be mapped ({status}): examine it with qemu-img check", self.name))
            }
        }
    }

    /// Writes the disk, which has `bytes`, to a device. `report` gets the position, and stops it by failing.
    pub(super) fn convert(
        &self,
        device: &File,
        is_zeroed: bool,
        bytes: u64,
        report: &impl Fn(u64) -> Outcome,
    ) -> Outcome {
        let to = path_of(device)?.display().to_string();
        let cache = if device.metadata()?.file_type().is_block_device() { "none" } else { "writeback" };
        let mut args = vec!["-n", "-p", "-W", "-S", "64k", "-t", cache, "-O", "raw", &to];
        args.extend(is_zeroed.then_some("--target-is-zero"));
        let (status, lines) =
            self.run("convert", &args, |percent| report((bytes as f64 * percent / 100.0) as u64))?;
        if status.success() {
            return Ok(());
        }
        let (name, cause) = (self.name, self.cause(status, &lines));
        fail(format!("{name} was not copied ({cause}): see holdfast health and qemu-img check"))
    }
}
