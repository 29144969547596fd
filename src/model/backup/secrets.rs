//! restic's environment variables, as shell assignments. The same text serves to run restic without holdfast.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::plan::Repository;
use crate::{
    refusal::{Errno, Refusal},
    values::typed::split_unquoted,
};

const VALUE_MAX_BYTES: usize = 512;

/// The password of a target, and the keys for S3.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets(BTreeMap<String, String>);

impl Secrets {
    /// The variable with the password.
    pub const PASSWORD: &str = "RESTIC_PASSWORD";
    /// All variables. Others could make restic run a command.
    pub const NAMES: [&str; 4] =
        [Self::PASSWORD, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"];

    /// Applies assignments `NAME=VALUE`, on one line or several. EINVAL quotes nothing of them.
    pub fn assign(&mut self, text: &str) -> Result<(), Refusal> {
        for line in text.trim_start_matches('\u{feff}').split(['\n', '\r']) {
            for word in assignments(line) {
                let (name, value) = word.split_once('=').unwrap_or_default();
                let inner =
                    ['"', '\''].into_iter().find_map(|mark| value.strip_prefix(mark)?.strip_suffix(mark));
                self.set(&name.to_ascii_uppercase(), inner.unwrap_or(value))?;
            }
        }
        Ok(())
    }

    /// The same for a file that a shell may read, too. EINVAL names the first line that is invalid, or that has
    /// another meaning there.
    pub fn assign_file(&mut self, text: &str) -> Result<(), Refusal> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        for (line, number) in text.split(['\n', '\r']).zip(1..) {
            self.assign(line).map_err(|it| Refusal::new(it.errno, format!("line {number}: {it}")))?;
            if !assignments(line).all(is_literal) {
                let how = "write NAME='VALUE', with the name in capitals and the value in single quotes";
                return Err(Refusal::new(
                    Errno::Invalid,
                    format!("a shell would read line {number} differently: {how}"),
                ));
            }
        }
        Ok(())
    }

    /// Sets one variable, or removes it if the value is empty. EINVAL for an unknown name or an unusable value.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let is_plain = |c: char| (' '..='~').contains(&c) && !"'\"".contains(c);
        let why = if !Self::NAMES.contains(&name) {
            format!(
                "\"backup-secrets\" takes only NAME='VALUE', without spaces around =: use the names {}",
                Self::NAMES.join(", ")
            )
        } else if value.len() > VALUE_MAX_BYTES || !value.chars().all(is_plain) {
            format!(
                "the value of \"{name}\" is invalid: use at most {VALUE_MAX_BYTES} ASCII characters, and no quotation marks within it"
            )
        } else {
            self.0.insert(name.to_owned(), value.to_owned());
            self.0.retain(|_, value| !value.is_empty());
            return Ok(());
        };
        Err(Refusal::new(Errno::Invalid, why))
    }

    /// Names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// None is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first variable that this target needs and that is not set. Without keys, restic would ask a cloud's
    /// metadata service for some.
    pub fn missing(&self, target: &Repository) -> Option<&'static str> {
        let needed = if target.as_str().starts_with("s3:") { 3 } else { 1 };
        Self::NAMES.into_iter().take(needed).find(|name| !self.0.contains_key(*name))
    }
}

fn assignments(line: &str) -> impl Iterator<Item = &str> {
    let words = split_unquoted(line, char::is_whitespace).into_iter();
    words.take_while(|word| !word.starts_with('#')).filter(|word| !["", "export"].contains(word))
}

/// Whether a shell expands and splits nothing in it (QUOTING in bash(1)).
fn is_literal(assignment: &str) -> bool {
    let (name, value) = assignment.split_once('=').unwrap_or_default();
    let special = match value.chars().next() {
        Some('\'') => "",
        Some('"') => "$`\\",
        Some(_) | None => "$`\\&;|<>(){}~",
    };
    Secrets::NAMES.contains(&name) && !value.contains(|c| special.contains(c))
}

impl fmt::Display for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(|(name, value)| format!("{name}='{value}'"))).join(" "))
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_means_the_same_in_a_shell_or_is_refused() {
        let read = |line: &str| {
            let mut secrets = Secrets::default();
            secrets.assign_file(&format!("\u{feff}# keys\r\n\r\n{line}\r\n")).map(|()| secrets.to_string())
        };
        for (typed, value) in [("'Xk7$m &'", "Xk7$m &"), ("\"a&b\" # old", "a&b"), ("a+/=#*", "a+/=#*")] {
            assert_eq!(
                read(&format!("export RESTIC_PASSWORD={typed}")),
                Ok(format!("RESTIC_PASSWORD='{value}'"))
            );
        }
        for typed in ["Xk7$mQ2pz", "a&b", "\"$(cat /root/pw)\"", "~hush", "a\\b", "two words"] {
            let refusal = read(&format!("RESTIC_PASSWORD={typed}"));
            assert!(
                refusal.is_err_and(|it| it.text.contains("line 3") && !it.text.contains(typed)),
                "{typed}"
            );
        }
        assert!(read("restic_password=a").is_err());
    }
}
