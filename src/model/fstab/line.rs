//! One line of fstab(5), read as systemd's fstab-generator.c of 252 and 257 reads it.

use super::{Bond, tags};

/// The escapes that getmntent(3) knows. It leaves others as they are.
const ESCAPES: [(&str, char); 5] =
    [("\\040", ' '), ("\\011", '\t'), ("\\012", '\n'), ("\\134", '\\'), ("\\\\", '\\')];

/// Options whose value is one path that the mount reads: of overlayfs, xfs, ext4, btrfs and systemd.
const PATH_OPTIONS: [&str; 9] = [
    "upperdir",
    "workdir",
    "lowerdir+",
    "datadir+",
    "logdev",
    "rtdev",
    "journal_path",
    "device",
    "x-systemd.requires-mounts-for",
];

/// The usual types that systemd treats as if they had `_netdev` (`fstype_is_network`), also after `fuse.`.
const NETWORK_KINDS: [&str; 10] =
    ["ceph", "cifs", "davfs", "gfs2", "glusterfs", "nfs", "nfs4", "ocfs2", "smb3", "sshfs"];

/// Its fields, without escapes. Missing ones are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// A device, a tag, a file, a directory, or whatever the file system understands.
    pub source: String,
    /// The mount point.
    pub place: String,
    /// The file system type.
    pub kind: String,
    /// Separated by commas.
    pub options: String,
    /// Its sixth field asks for fsck.
    pub is_checked: bool,
}

impl Line {
    /// None: a comment, or a line of which systemd makes no unit.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split_ascii_whitespace().map(unescaped);
        let source = fields.next().filter(|source| !source.starts_with('#'))?;
        let [place, kind, options, _dump, pass] = std::array::from_fn(|_| fields.next().unwrap_or_default());

        let line = Self {
            source,
            place,
            kind,
            options,
            is_checked: pass.parse::<i32>().is_ok_and(|pass| pass != 0),
        };
        let path = if line.is_swap() { line.node() } else { line.place.clone() };
        (path.starts_with('/') && line.kind != "autofs").then_some(line)
    }

    /// What the text of a mount unit mounts where. Whether a boot starts it is not in that text.
    pub fn of_mount_unit(text: &str) -> Option<Self> {
        let value = |key: &str| {
            let mut settings = text.lines().filter_map(|line| line.split_once('='));
            settings.rfind(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().to_owned())
        };
        Some(Self {
            source: value("What")?,
            place: value("Where")?,
            options: "noauto".to_owned(),
            ..Self::default()
        })
    }

    /// It has no mount point.
    pub fn is_swap(&self) -> bool {
        self.kind == "swap"
    }

    /// Its source is shown as it is, even if that is a device.
    pub fn is_bind(&self) -> bool {
        ["bind", "rbind"].iter().any(|word| self.has(word) || self.kind == *word)
    }

    /// systemd mounts it after the network.
    pub fn is_remote(&self) -> bool {
        self.has("_netdev") || NETWORK_KINDS.contains(&self.kind.trim_start_matches("fuse."))
    }

    /// An NFS mount that is retried in the background.
    pub fn is_background(&self) -> bool {
        self.kind.starts_with("nfs") && self.says("bg", "fg")
    }

    /// It is mounted at the first access.
    pub fn is_automount(&self) -> bool {
        !self.is_swap() && (self.has("x-systemd.automount") || self.has("comment=systemd.automount"))
    }

    /// It is mounted without a command.
    pub fn is_automatic(&self) -> bool {
        !self.says("noauto", "auto") || self.is_automount()
    }

    /// The source, with a tag replaced by udev's link for it.
    pub fn node(&self) -> String {
        tags::link_for(&self.source).unwrap_or_else(|| self.source.clone())
    }

    /// Its options.
    pub fn words(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.options.split(',').filter(|word| !word.is_empty())
    }

    /// It has this option, with or without a value.
    pub fn has(&self, option: &str) -> bool {
        self.words().any(|word| word == option) || self.values(option).next().is_some()
    }

    /// Of two opposite options, the last one is `yes`.
    pub fn says(&self, yes: &str, no: &str) -> bool {
        self.words().rfind(|word| [yes, no].contains(word)) == Some(yes)
    }

    /// The value of each `key=value` among its options.
    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let values = self.words().filter_map(move |word| word.strip_prefix(key)?.strip_prefix('='));
        values.map(|value| value.trim_matches('"')).filter(|value| !value.is_empty())
    }

    /// The units, or paths for units, that its options order it after.
    pub fn dependencies(&self) -> impl Iterator<Item = (&str, Bond)> {
        [
            ("x-systemd.requires", Bond::Needs),
            ("x-systemd.wants", Bond::Wants),
            ("x-systemd.after", Bond::After),
        ]
        .into_iter()
        .flat_map(|(key, bond)| self.values(key).map(move |name| (name, bond)))
    }

    /// The absolute paths that must be there before it is mounted.
    pub fn read_paths(&self) -> Vec<&str> {
        let mut paths = if self.kind.starts_with("fuse") {
            // Like `bindfs#/srv/a`, or the branches `/srv/a=RW:/srv/b` of mergerfs.
            self.source.split(['#', ':', '=']).collect()
        } else if self.source.starts_with("//") && ["cifs", "smb3"].contains(&self.kind.as_str()) {
            Vec::new()
        } else {
            vec![self.source.as_str()]
        };
        // The path in `host:/path` is the server's.
        if self.source.split_once(':').is_some_and(|(host, _)| !host.contains('/')) {
            paths.clear();
        }

        paths.extend(self.values("lowerdir").flat_map(|layers| layers.split(':')));
        paths.extend(PATH_OPTIONS.iter().flat_map(|key| self.values(key)));
        paths.retain(|path| path.starts_with('/'));
        paths
    }
}

fn unescaped(field: &str) -> String {
    let (mut plain, mut rest) = (String::new(), field);
    while let Some(first) = rest.chars().next() {
        let escape = ESCAPES.iter().find(|(escape, _)| rest.starts_with(escape));
        let (length, next) = escape.map_or((first.len_utf8(), first), |(escape, next)| (escape.len(), *next));
        plain.push(next);
        rest = &rest[length..];
    }
    plain
}

/// A field as fstab has it: one word on one line.
pub fn escaped(field: &str) -> String {
    let escape =
        |c: char| ESCAPES.iter().find(|(_, plain)| *plain == c).map(|(escape, _)| (*escape).to_owned());
    field.chars().map(|c| escape(c).unwrap_or_else(|| c.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_paths_count_as_read() {
        for (text, paths) in [
            ("/srv/a\\040b /x none bind", "/srv/a b"),
            ("overlay /x overlay lowerdir=/a:/b,upperdir=\"/c\",workdir=/d", "/a /b /c /d"),
            ("bindfs#/a /x fuse", "/a"),
            ("/a=RW:/b /x fuse.mergerfs", "/a /b"),
            ("me@nas:/a /x fuse.sshfs", ""),
            ("nas:/a /x nfs", ""),
            ("//nas/a /x cifs", ""),
            ("UUID=1 /x xfs logdev=/dev/holdfast/db@1", "/dev/holdfast/db@1"),
        ] {
            assert_eq!(Line::parse(text).unwrap().read_paths().join(" "), paths, "{text}");
        }
    }
}
