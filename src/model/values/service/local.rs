//! PURE: what a service uses on its box: a mount point, mount options and systemd units.

use super::word::{checked_word, invalid, is_plain};
use crate::refusal::Refusal;

/// For paths and options; also systemd's limit for unit names.
const WORD_MAX_BYTES: usize = 255;

/// Nothing is mounted on, above or below these.
const SYSTEM_TREES: &str = "/bin /boot /cluster /dev /efi /etc /lib /lib32 /lib64 /libx32 /proc /root /run /sbin \
    /sys /tmp /usr /var/cache/apt /var/cache/debconf /var/lib/apt /var/lib/dbus /var/lib/dpkg /var/lib/drbd \
    /var/lib/holdfast /var/lib/holdfast-api /var/lib/systemd /var/lock /var/log/journal /var/run /var/tmp";
/// Nothing is mounted on or above these. Below them is fine.
const SYSTEM_PARENTS: &str = "/home /media /mnt /opt /srv /var/lib/private /var/spool";

/// Options of mount(8), ext4(5) and xfs(5) that mount something else than the volume, or hide a failure.
const FOREIGN_OPTIONS: &str = "bind rbind move remount loop offset sizelimit helper uhelper journal_dev \
    journal_path logdev rtdev device noauto nofail";
/// Options that lose synced writes in a power cut.
const UNSAFE_OPTIONS: &str = "nobarrier barrier=0 noload norecovery nologreplay";
/// Options of exports(5) that no file system knows.
const EXPORT_OPTIONS: &str = "root_squash no_root_squash all_squash no_all_squash anonuid anongid subtree_check \
    no_subtree_check fsid secure insecure secure_locks insecure_locks crossmnt hide nohide wdelay no_wdelay sec";

const UNIT_TYPES: &str = "service target socket timer path mount";
const OTHER_UNIT_TYPES: &str = "automount device scope slice swap";
/// Units that take the box down when they are started or stopped, mostly from systemd.special(7).
const SYSTEM_UNITS: &str = "basic blk-availability ctrl-alt-del dbus default dm-event drbd emergency exit \
    factory-reset final graphical halt hibernate hybrid-sleep kexec local-fs local-fs-pre multi-user network \
    network-online network-pre networking NetworkManager poweroff reboot remote-fs remote-fs-pre rescue shutdown \
    sigpwr sleep sockets soft-reboot ssh sshd suspend suspend-then-hibernate sysinit udev umount";
const SYSTEM_UNIT_PREFIXES: &str = "holdfast initrd lvm2- runlevel system-update systemd-";

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|one| one == word)
}

fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|part| !part.is_empty())
}

checked_word! {
    /// An absolute, normalized path that hides no system directory. Only the box can check for symbolic links.
    MountPoint
}

impl MountPoint {
    /// Drops repeated and trailing slashes. EINVAL for a relative path, odd characters or a system directory.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let has_dots = components(text).any(|part| part == "." || part == "..");
        if !text.starts_with('/') || !is_plain(text, "/._-+@:", WORD_MAX_BYTES) || has_dots {
            return Err(invalid(
                text,
                &format!(
                    "is not a mount point: write a full path like /srv/db, of at most {WORD_MAX_BYTES} \
                     letters, digits and ._-+@: characters, with no . or .. component"
                ),
            ));
        }
        let path = Self(format!("/{}", components(text).collect::<Vec<_>>().join("/")));
        let parents = SYSTEM_PARENTS.split(' ').filter(|parent| path.0.len() <= parent.len());
        match SYSTEM_TREES.split(' ').chain(parents).find(|system| path.overlaps(system)) {
            Some(system) => Err(invalid(
                text,
                &format!(
                    "would hide files in {system}, which the box needs: choose a directory like /srv/db"
                ),
            )),
            None => Ok(path),
        }
    }

    /// Whether it is that absolute path, or above it, or below it.
    pub fn overlaps(&self, other: &str) -> bool {
        other.starts_with('/') && components(&self.0).zip(components(other)).all(|(ours, its)| ours == its)
    }
}

checked_word! {
    /// One option for `mount -o`, like `noatime` or `commit=5`.
    MountOption
}

impl MountOption {
    /// EINVAL for odd characters, and for options that defeat a failover. The kernel judges the rest.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let name = text.split('=').next().unwrap_or(text).to_ascii_lowercase();
        let why = if !is_plain(text, "=._-:", WORD_MAX_BYTES) || !is_plain(&name, "._-", WORD_MAX_BYTES) {
            "is not a mount option: write options like options=noatime,commit=5"
        } else if is_among(FOREIGN_OPTIONS, &name) || name.starts_with("x-") || name.starts_with("verity.") {
            "is not an option for mounting the volume's own file system: leave it out"
        } else if is_among(UNSAFE_OPTIONS, text) {
            "would lose synced writes in a failover: leave it out"
        } else {
            return Ok(Self(text.to_owned()));
        };
        Err(invalid(text, why))
    }

    pub(super) fn check_is_no_export_option(&self) -> Result<(), Refusal> {
        let name = self.0.split('=').next().unwrap_or(&self.0).to_ascii_lowercase();
        let why = "belongs in /etc/exports, and options= is for the mount: leave it out, and use squash= and allow=";
        if is_among(EXPORT_OPTIONS, &name) { Err(invalid(&self.0, why)) } else { Ok(()) }
    }
}

checked_word! {
    /// A unit's full name, as in systemd.unit(5). It may hold backslashes, and never begins with a dash.
    UnitName
}

impl UnitName {
    /// Adds `.service` as systemctl does. EINVAL for a pattern, a template, or a unit that the box depends on.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let types = || UNIT_TYPES.split(' ').chain(OTHER_UNIT_TYPES.split(' '));
        let typed = text
            .rsplit_once('.')
            .and_then(|(stem, kind)| Some((stem, types().find(|it| it.eq_ignore_ascii_case(kind))?)));
        let (stem, kind) = typed.unwrap_or((text, "service"));
        let name = format!("{stem}.{kind}");
        let is_system = if kind == "mount" {
            MountPoint::parse(&format!("/{}", stem.replace('-', "/").replace("\\x2d", "-"))).is_err()
        } else {
            is_among(SYSTEM_UNITS, stem) || SYSTEM_UNIT_PREFIXES.split(' ').any(|it| stem.starts_with(it))
        };
        let why = if !is_plain(&name, ":-_.@\\", WORD_MAX_BYTES) || name.starts_with(['.', '@']) {
            "is not a systemd unit: write a name like postgresql.service"
        } else if stem.ends_with('@') {
            "is a template: name an instance, like postgresql@15-main.service"
        } else if !is_among(UNIT_TYPES, kind) {
            "cannot follow a volume in a failover: name a service, target, socket, timer, path or mount unit"
        } else if is_system && !stem.starts_with("systemd-nspawn@") {
            "belongs to the system or to holdfast: name only units that use the volume"
        } else {
            return Ok(Self(name));
        };
        Err(invalid(text, why))
    }
}

const DOMAIN_MAX_BYTES: usize = 64;

checked_word! {
    /// The name of a libvirt domain. It never begins with a dash.
    DomainName
}

impl DomainName {
    /// EINVAL for a number, which virsh would take for the id of another domain.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        if is_plain(text, "-_.", DOMAIN_MAX_BYTES) && !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(Self(text.to_owned()));
        }
        let why = format!(
            "is not a usable domain name: use up to {DOMAIN_MAX_BYTES} letters, digits, dots, dashes and underscores, \
             but not only digits; virsh domrename changes it"
        );
        Err(invalid(text, &why))
    }
}
