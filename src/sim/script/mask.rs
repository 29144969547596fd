//! Hides what depends on the model's random numbers in a transcript: times, ids, progress and the order of steps.

/// Formats of times, in which `0` stands for any digit. Each ends with the seconds and `Z`.
const TIMES: [&str; 2] = ["0000-00-00T00:00:00Z", "00000000T000000Z"];
/// An epoch is a Unix time shortly after the model's clock starts.
const EPOCH: &str = "1767000000";
/// The lengths of ids and of secrets, in hexadecimal digits.
const ID_DIGITS: [usize; 2] = [16, 64];

/// What one transcript hides.
#[derive(Default)]
pub(super) struct Mask {
    keeps_times: bool,
    keeps_ids: bool,
    keeps_order: bool,
    keeps_progress: bool,
    /// In order of appearance.
    ids: Vec<String>,
}

impl Mask {
    /// Applies the words after `# keep:`.
    pub(super) fn keep(&mut self, words: &str) -> Result<(), String> {
        for word in words.split_whitespace() {
            match word {
                "times" => self.keeps_times = true,
                "ids" => self.keeps_ids = true,
                "order" => self.keeps_order = true,
                "progress" => self.keeps_progress = true,
                _ => return Err(format!("cannot keep {word:?}: use times, ids, order or progress")),
            }
        }
        Ok(())
    }

    /// Groups steps by box and lane. Those of one group stay in order.
    pub(super) fn group(&self, steps: &mut [String]) {
        if !self.keeps_order {
            steps.sort_by(|a, b| a.split(": ").next().cmp(&b.split(": ").next()));
        }
    }

    /// A line of output, masked.
    pub(super) fn line(&mut self, mut rest: &str) -> String {
        let mut masked = String::new();
        while let Some(first) = rest.chars().next() {
            let word = rest.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
            let mut length = word.len().max(first.len_utf8());
            if let Some(format) = TIMES.iter().find(|format| starts_like(rest, format)) {
                length = format.len();
                masked += &if self.keeps_times {
                    format!("{}ssZ", &rest[..length - 3])
                } else {
                    "<time>".to_owned()
                };
            } else if word.len() == EPOCH.len() && starts_like(word, EPOCH) {
                masked += "<epoch>";
            } else if !self.keeps_ids
                && ID_DIGITS.contains(&word.len())
                && word.bytes().all(|c| c.is_ascii_hexdigit())
            {
                masked += &format!("<id{}>", self.number(word));
            } else if !self.keeps_ids && masked.ends_with('+') && word.starts_with("in") {
                masked += "in<hash>";
            } else if !self.keeps_progress
                && rest[length..].starts_with('%')
                && ["syncing ", "moving "].iter().any(|state| masked.ends_with(state))
            {
                masked += &"N".repeat(length); // tables stay aligned
            } else {
                masked += &rest[..length];
            }
            rest = &rest[length..];
        }
        masked
    }

    fn number(&mut self, id: &str) -> usize {
        let index = self.ids.iter().position(|known| known == id).unwrap_or(self.ids.len());
        if index == self.ids.len() {
            self.ids.push(id.to_owned());
        }
        index + 1
    }
}

fn starts_like(text: &str, format: &str) -> bool {
    let fits = |(found, wanted): (u8, u8)| found == wanted || wanted == b'0' && found.is_ascii_digit();
    text.len() >= format.len() && text.bytes().zip(format.bytes()).all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str =
        "db@20260101T000125Z ✓ 00000007aabbccdd+00000008aabbccdd.0 00000007aabbccdd syncing 12%, 90% full";

    #[test]
    fn equal_ids_stay_equal_and_other_numbers_stay_visible() {
        assert_eq!(Mask::default().line(LINE), "db@<time> ✓ <id1>+<id2>.0 <id1> syncing NN%, 90% full");
    }

    #[test]
    fn a_script_keeps_its_subject() {
        let (mut mask, mut steps) =
            (Mask::default(), ["box2 meta: b", "box1 meta: c", "box2 meta: a"].map(String::from));
        assert_eq!(mask.keep("times ids order progress"), Ok(()));
        assert!(mask.keep("colour").is_err());
        assert_eq!(mask.line(LINE), LINE.replace("25Z", "ssZ"));
        mask.group(&mut steps);
        assert_eq!(steps, ["box2 meta: b", "box1 meta: c", "box2 meta: a"]);
        Mask::default().group(&mut steps);
        assert_eq!(steps, ["box1 meta: c", "box2 meta: b", "box2 meta: a"]);
    }
}
