//! PURE: what systemd is told besides its own reading of /etc/fstab, so that a volume that cannot be opened
//! costs its own mount and nothing else, whatever options its line has.
//!
//! Why: systemd.generator(7) makes a mount unit of each line. Without `_netdev` that has to be up before
//! `local-fs.target`, and holdfast starts after that: systemd would leave one of the two out, or end in
//! emergency mode. Without `x-systemd.requires` the mount is tried before the volume can be opened. What must
//! not go in: reading or writing files (cli/generator.rs).

use std::fmt::Write;

use super::{
    drbd::numbers::MINOR_FIRST,
    report::mounts::{FstabLine, volume_in},
};

/// A file for systemd, by its path below the generator's directory for what comes before all others.
#[derive(Debug, PartialEq, Eq)]
pub struct UnitFile {
    /// Like `srv-db.mount`, or `srv-db.mount.d/holdfast.conf`.
    pub path: String,
    /// All of it.
    pub text: String,
}

/// What lines of /etc/fstab need that mount volumes.
pub fn boot_units(fstab: &str) -> Vec<UnitFile> {
    fstab.lines().filter_map(unit_file).collect()
}

fn unit_file(text: &str) -> Option<UnitFile> {
    let line = FstabLine::parse(text)?;
    // In a unit these would end a line, or join the next one to it.
    let is_unfit = |field: String| field.contains(['\n', '\r', '\0']) || field.ends_with('\\');
    if text.split_ascii_whitespace().take(4).flat_map(|field| field.split(',')).map(unquoted).any(is_unfit) {
        return None;
    }
    let kind = text.split_ascii_whitespace().nth(2).unwrap_or("auto");
    let unit = format!("{}.mount", escaped(&unquoted(&line.place)));
    let volume = volume_in(&line.device).map(|(name, _)| name);
    let waits = match volume {
        Some(name) => {
            format!("Requires=holdfast-volume@{name}.service\nAfter=holdfast-volume@{name}.service\n")
        }
        // Which volume that is only holdfast knows, when it runs. A smaller number is somebody else's.
        None if line.device.strip_prefix("/dev/drbd")?.parse::<u32>().ok()? >= MINOR_FIRST => {
            "Wants=holdfast-volumes.service\nAfter=holdfast-volumes.service\n".to_owned()
        }
        None => return None,
    };
    if line.is_remote() {
        let text = format!("# Made by holdfast of a line in /etc/fstab.\n[Unit]\n{waits}");
        return Some(UnitFile { path: format!("{unit}.d/holdfast.conf"), text });
    }
    let plain = |field: &str| unquoted(field).replace('%', "%%");
    let text = format!(
        "# Made by holdfast of a line in /etc/fstab without _netdev. local-fs.target does not wait for it.\n\
         [Unit]\nSourcePath=/etc/fstab\n{waits}After=local-fs.target\n\n\
         [Mount]\nWhat={}\nWhere={}\nType={kind}\nOptions={}\n",
        plain(&line.device),
        plain(&line.place),
        plain(&line.mended(volume))
    );
    Some(UnitFile { path: unit, text })
}

/// A field of fstab(5): a blank is written as `\040`, and so on.
fn unquoted(field: &str) -> String {
    let mut parts = field.split('\\');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code = part.get(..3).and_then(|code| u8::from_str_radix(code, 8).ok()).filter(u8::is_ascii);
        match code {
            Some(byte) => {
                plain.push(byte.into());
                plain += &part[3..];
            }
            None => plain = plain + "\\" + part,
        }
    }
    plain
}

/// A path as a unit's name: systemd.unit(5), "String escaping for inclusion in unit names".
fn escaped(path: &str) -> String {
    let parts: Vec<_> = path.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    if parts.is_empty() {
        return "-".to_owned();
    }
    let mut name = String::new();
    for (at, byte) in parts.join("/").bytes().enumerate() {
        match byte {
            b'/' => name.push('-'),
            b'.' if at == 0 => name += "\\x2e",
            b'.' | b':' | b'_' => name.push(byte.into()),
            _ if byte.is_ascii_alphanumeric() => name.push(byte.into()),
            _ => drop(write!(name, "\\x{byte:02x}")),
        }
    }
    name
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_the_right_options_gets_them() {
        let units = boot_units(
            "# /etc/fstab\nUUID=1d1f / ext4 errors=remount-ro 0 1\n\
             /cluster/volumes/db/device /srv/db ext4 _netdev,nofail 0 0\n\
             /dev/holdfast/my-web  /srv/my\\040web  xfs  defaults,noatime 0 2\n\
             /dev/drbd1003 /srv/old ext4 _netdev 0 0\n/dev/drbd0 /srv/theirs ext4 _netdev 0 0\n",
        );
        let paths: Vec<_> = units.iter().map(|unit| unit.path.as_str()).collect();
        assert_eq!(
            paths,
            ["srv-db.mount.d/holdfast.conf", "srv-my\\x20web.mount", "srv-old.mount.d/holdfast.conf"]
        );
        assert!(
            units[0]
                .text
                .ends_with("[Unit]\nRequires=holdfast-volume@db.service\nAfter=holdfast-volume@db.service\n")
        );
        let whole = &units[1].text;
        assert!(whole.contains("\nWhere=/srv/my web\nType=xfs\n"), "{whole}");
        assert!(whole.contains("\nOptions=noatime,_netdev,nofail,x-systemd.requires="), "{whole}");
        assert!(units[2].text.contains("After=holdfast-volumes.service"));
    }

    /// As `systemd-escape --path` of 252 and 257 says.
    #[test]
    fn paths_are_escaped_as_systemd_does() {
        for (path, name) in [
            ("/", "-"),
            ("//srv//db/", "srv-db"),
            ("/srv/my-web", "srv-my\\x2dweb"),
            ("/.hidden/a.b", "\\x2ehidden-a.b"),
            ("/srv/\u{e9}", "srv-\\xc3\\xa9"),
        ] {
            assert_eq!(escaped(path), name);
        }
    }
}
