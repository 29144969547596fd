//! Scripts: lines that begin with `> ` are commands, `# ` are comments, everything else is what was seen.
//!
//! A transcript masks times, ids and resync progress, and groups steps by box and lane. A script about one of these
//! has a line like `# keep: times ids progress order`, which applies from there on. Times are kept to the minute.

mod mask;

use self::mask::Mask;
use super::{command::Command, session::Session};

/// Carries out a script's commands; the script again, with what is seen now. The error is a sentence that
/// names the line: it is invalid, or an `until` whose condition does not occur.
pub fn transcript(script: &str) -> Result<String, String> {
    transcript_with_timing(script, 0)
}

/// The same with other delays: see [`Command::with_timing`].
pub fn transcript_with_timing(script: &str, timing: u64) -> Result<String, String> {
    let mut mask = Mask::default();
    let mut session = Session::new();
    let mut text = String::new();
    for (number, line) in script.lines().enumerate() {
        let in_line = |why: String| format!("line {}: {why}", number + 1);
        if let Some(words) = line.strip_prefix("# keep:") {
            mask.keep(words).map_err(in_line)?;
        }
        if line.starts_with('#') || (line.is_empty() && text.is_empty()) {
            text.push_str(&format!("{line}\n"));
            continue;
        }
        let Some(command) = line.strip_prefix("> ") else { continue };
        let command_read = Command::parse(command).map_err(in_line)?.with_timing(timing);
        text.push_str(&format!("> {command}\n"));
        let mut output = session.command(&command_read);
        if let Some(why) = session.unmet {
            return Err(in_line(why));
        }
        if matches!(&command_read, Command::Show(what) if what == "steps") {
            mask.group(&mut output);
        }
        for seen in output {
            text.push_str(&mask.line(&seen));
            text.push('\n');
        }
        if let Some(broken) = &session.world.check.broken {
            text.push_str(&format!("invariant {} is broken: {}\n", broken.invariant, broken.text));
            return Ok(text);
        }
    }
    Ok(text)
}

/// The commands of a script. The error is a sentence that names the line.
pub fn commands(script: &str) -> Result<Vec<Command>, String> {
    let lines = script.lines().enumerate();
    let lines = lines.filter_map(|(number, line)| Some((number, line.strip_prefix("> ")?)));
    lines
        .map(|(number, line)| Command::parse(line).map_err(|why| format!("line {}: {why}", number + 1)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate;

    const START: &str =
        "> cluster 3 9\n> mkdir volumes/db\n> write volumes/db/spec size=1G place=box1,box2\n";

    #[test]
    fn until_stops_at_the_first_event_that_meets_its_condition() {
        let script = format!("{START}> until step box1 volumes/db CreateLv\n> show steps\n");
        for timing in 0..4 {
            let steps = transcript_with_timing(&script, timing)
                .map(|text| text.matches("\nbox1 volumes/db:").count());
            assert_eq!(steps, Ok(1));
        }
    }

    #[test]
    fn until_fails_transcripts_and_seeds_unless_its_condition_occurs() -> Result<(), String> {
        for (condition, occurs) in [
            ("step box3 volumes Adjust", true),
            ("step box3 volumes/db CreateLv", false),
            ("drbd box1 db Secondary UpToDate quorum box2:Connected", true),
            ("drbd box1 db Primary UpToDate", false),
            ("drbd box9 db down", false),
            ("file box2 volumes/db/state ready", true),
            ("file box2 volumes/db/state read", false),
            ("leader box1", true),
            ("leader box1 and leader none", false),
        ] {
            let script = format!("{START}> until {condition}\n");
            assert_eq!(transcript(&script).is_ok(), occurs, "{condition}");
            let unmet = simulate::replay(&commands(&script)?, 0).map_err(|failure| failure.script())?;
            assert_eq!(unmet.is_none(), occurs, "{condition}");
        }
        Ok(())
    }
}
