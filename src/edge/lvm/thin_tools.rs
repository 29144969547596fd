//! What only a thin pool's own metadata know: which chunks one snapshot alone has, and in which two differ.
//!
//! They are read while the pool is in use, from a snapshot of the metadata (the kernel's
//! thin-provisioning.rst), of which there is only one: a lock file makes daemon and commands take turns.
//! Formats: thin_ls(8) and thin_delta(8) of thin-provisioning-tools 0.9.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    ops::Range,
    time::Duration,
};

use crate::{
    core::model::{size::Size, thin::THIN_LV},
    edge::run::{Programs, Tool, run},
};

const LOCKS: &str = "/run/holdfast";
/// They read all metadata, of which there may be 15 GiB.
const DEADLINE: Duration = Duration::from_secs(1_800);

/// What `tool` prints of the thin pool in a volume group. The error is a sentence.
fn ask(programs: &Programs, vg: &str, tool: &str, args: &[&str]) -> Result<String, String> {
    let missing = || format!("{tool} is not there: install the package thin-provisioning-tools");
    let cmd = programs.optional(tool, DEADLINE).ok_or_else(missing)?.holding(None);
    let lock = fs::create_dir_all(LOCKS).and_then(|()| File::create(format!("{LOCKS}/{vg}.thin")));
    let _turn =
        lock.and_then(|file| file.lock().map(|()| file)).map_err(|error| format!("{LOCKS}: {error}"))?;
    let mapped = format!("{}-{}", vg.replace('-', "--"), THIN_LV.replace('-', "--"));
    let tell = |word: &str| {
        let cmd =
            programs.cmd(Tool::Dmsetup, DEADLINE).args(["message", &format!("{mapped}-tpool"), "0", word]);
        run(&cmd).map(drop).map_err(|error| error.to_string())
    };
    // One that was killed may have left its own.
    tell("reserve_metadata_snap")
        .or_else(|_| tell("release_metadata_snap").and_then(|()| tell("reserve_metadata_snap")))?;
    let said = run(&cmd.arg("-m").args(args.iter().copied()).arg(format!("/dev/mapper/{mapped}_tmeta")));
    tell("release_metadata_snap")?;
    said.map(|output| output.stdout).map_err(|error| error.to_string())
}

/// The room that each thin LV shares with no other, by its `thin_id`. The error is a sentence.
pub(super) fn exclusive(programs: &Programs, vg: &str) -> Result<BTreeMap<u32, Size>, String> {
    let said = ask(programs, vg, "thin_ls", &["--no-headers", "-o", "DEV,EXCLUSIVE_BYTES"])?;
    let row = |line: &str| {
        let mut words = line.split_whitespace();
        Some((words.next()?.parse().ok()?, Size(words.next()?.parse().ok()?)))
    };
    Ok(said.lines().filter_map(row).collect())
}

/// The bytes in which a thin LV may differ from another, or from zeroes, in order. The error is a sentence.
pub(super) fn changed(
    programs: &Programs,
    vg: &str,
    since: Option<u32>,
    id: u32,
) -> Result<Vec<Range<u64>>, String> {
    let (old, new) = (since.unwrap_or(id).to_string(), id.to_string());
    let said = ask(programs, vg, "thin_delta", &["--snap1", &old, "--snap2", &new])?;
    parse_delta(&said, since.is_none()).ok_or_else(|| "what thin_delta prints cannot be read".to_owned())
}

/// None for anything that is not known: a range that is left out would be lost without a word.
fn parse_delta(xml: &str, with_same: bool) -> Option<Vec<Range<u64>>> {
    let (mut chunk, mut ranges) = (None, Vec::new());
    for line in xml.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let number =
            |key: &str| line.split_once(&format!(" {key}=\""))?.1.split('"').next()?.parse::<u64>().ok();
        match line.split([' ', '>']).next()? {
            _ if line.matches('<').count() > 1 => return None,
            "<superblock" => chunk = number("data_block_size")?.checked_mul(512),
            "<same" if !with_same => {}
            "<same" | "<different" | "<left_only" | "<right_only" => {
                let (begin, length) = (number("begin")?, number("length")?);
                ranges.push(begin.checked_mul(chunk?)?..begin.checked_add(length)?.checked_mul(chunk?)?);
            }
            "<diff" | "</diff" => {}
            "</superblock" => return Some(ranges),
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELTA: &str = r#"<superblock uuid="" time="2" transaction="3" data_block_size="128" nr_data_blocks="0">
  <diff left="2" right="3">
    <same begin="0" length="2"/>
    <different begin="2" length="1"/>
    <right_only begin="8" length="2"/>
    <left_only begin="16" length="1"/>
  </diff>
</superblock>
"#;

    #[test]
    fn all_but_what_is_the_same_has_changed() {
        let chunks = |begin: u64, end: u64| begin << 16..end << 16;
        assert_eq!(parse_delta(DELTA, false), Some(vec![chunks(2, 3), chunks(8, 10), chunks(16, 17)]));
        assert_eq!(parse_delta(DELTA, true).map(|all| all.len()), Some(4));
    }

    #[test]
    fn what_is_cut_off_or_not_known_is_no_answer() {
        assert_eq!(parse_delta(&DELTA[..DELTA.len() - 15], false), None);
        assert_eq!(parse_delta(&DELTA.replace("right_only", "moved"), false), None);
        assert_eq!(parse_delta(&DELTA.replacen("/>\n", "/>", 1), false), None);
        assert_eq!(parse_delta(&DELTA.replace("begin=\"8\"", ""), false), None);
    }

    #[test]
    fn no_line_of_a_damaged_answer_is_left_out() {
        crate::fuzz::runs::damaged(&[DELTA], |text| {
            let Some(ranges) = parse_delta(text, true) else { return };
            let lines = text.lines().map(str::trim).take_while(|line| !line.starts_with("</superblock"));
            let is_frame = |line: &&str| {
                ["<superblock", "<diff ", "<diff>", "</diff"].iter().any(|tag| line.starts_with(tag))
            };
            let named = lines.filter(|line| !is_frame(line) && line.contains(" begin="));
            assert_eq!(ranges.len(), named.count());
        });
    }
}
