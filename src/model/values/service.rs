//! PURE: the `serve` line, which says what follows a volume from box to box.
//!
//! Its parts end up in paths, arguments and configuration files as root. So each has a small alphabet without
//! blanks or quotes, and is checked again whenever it is deserialized.

mod address;
mod chap;
mod export;
mod local;
mod word;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::{
    address::{Address, Network},
    chap::Chap,
    export::{Export, Iqn, Nqn, Squash},
    local::{DomainName, MountOption, MountPoint, UnitName},
};
use self::{
    chap::PASSWORD_BYTES,
    word::{KEYS, invalid, joined, list},
};
use super::{
    names::VolumeId,
    typed::{masked, split_unquoted, unquoted},
};
use crate::refusal::Refusal;

/// The longest line, both as typed and as printed.
const LINE_MAX_BYTES: usize = 4000;
const ADDRESSES_MAX: usize = 8;
const UNITS_MAX: usize = 16;
const OPTIONS_MAX: usize = 32;
/// Keys under which people try to give CHAP credentials.
const SECRET_KEYS: [&str; 7] = ["chap", "user", "username", "pass", "passwd", "password", "secret"];

/// Like `mount=/srv/db address=192.0.2.50/24 units=postgresql.service`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Spec {
    /// Where the first device is mounted. An NFS export without it is mounted in a private place.
    pub mount: Option<MountPoint>,
    /// Options as typed. Mount with [`Spec::mount_options`].
    pub options: Vec<MountOption>,
    /// The addresses that move with the volume. An export has at least one, NFS exactly one.
    pub addresses: Vec<Address>,
    /// Started in this order, and stopped in reverse.
    pub units: Vec<UnitName>,
    /// How machines without DRBD reach the volume.
    pub export: Option<Export>,
    /// The libvirt guest whose disks are the volume's devices. It excludes all other keys.
    pub vm: Option<DomainName>,
}

impl Spec {
    /// Reads `KEY=VALUE` words. A list has commas, or repeats its key. EINVAL for anything else.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        refuse_secrets(text)?;
        let too_long = || invalid(text, &format!("is longer than {LINE_MAX_BYTES} bytes: shorten its lists"));
        if text.len() > LINE_MAX_BYTES {
            return Err(too_long());
        }
        let [mount, options, export, address, allow, squash, units, vm] = values_by_key(text)?;
        let spec = Self {
            mount: single("mount", &mount)?.map(MountPoint::parse).transpose()?,
            options: list(&options, OPTIONS_MAX, MountOption::parse)?,
            addresses: list(&address, ADDRESSES_MAX, Address::parse)?,
            units: list(&units, UNITS_MAX, UnitName::parse)?,
            export: Export::parse(single("export", &export)?, &allow, single("squash", &squash)?)?,
            vm: single("vm", &vm)?.map(DomainName::parse).transpose()?,
        };
        if let Some(why) = spec.conflict() {
            return Err(invalid(text, why));
        }
        Some(spec).filter(|spec| spec.to_string().len() <= LINE_MAX_BYTES).ok_or_else(too_long)
    }

    /// A line that is written in place of `old`. Whoever fills a volume could otherwise become root, so its first
    /// mount gets `nosuid,nodev`.
    ///
    /// # Errors
    /// Those of [`Spec::parse`], and EINVAL for options of an NFS export, which stored lines may have.
    pub fn replacing(text: &str, old: Option<&Self>) -> Result<Self, Refusal> {
        let spec = Self::parse(text)?;
        spec.options.iter().try_for_each(MountOption::check_is_no_export_option)?;
        spec.with_flags(old, ["nosuid", "nodev"])
    }

    /// Where it does not say whether setuid programs and devices work, it says what `old` does. If that mounts nothing,
    /// it gets the option in `first`.
    ///
    /// # Errors
    /// EINVAL if the line gets too long.
    pub fn with_flags(mut self, old: Option<&Self>, first: [&str; 2]) -> Result<Self, Refusal> {
        let before = old.filter(|old| old.needs_filesystem()).map_or(first.into(), Self::mount_options);
        for pair in [["nosuid", "suid"], ["nodev", "dev"]] {
            let is_open = self.mount.is_some() && !self.mount_options().iter().any(|it| pair.contains(it));
            if let Some(option) = before.iter().rfind(|it| is_open && pair.contains(it)) {
                self.options.push(MountOption::parse(option)?);
            }
        }
        Self::parse(&self.to_string())
    }

    /// Why parts that are valid alone do not fit together.
    fn conflict(&self) -> Option<&'static str> {
        let Self { mount, options, addresses, units, export, vm } = self;
        let is_empty = mount.is_none() && addresses.is_empty() && units.is_empty();
        let is_nfs = matches!(export, Some(Export::Nfs { .. }));
        let is_repeated = |one: &Address| addresses.iter().filter(|other| other.ip == one.ip).count() > 1;
        let is_reachable = |net: &Network| addresses.iter().any(|at| at.ip.is_ipv4() == net.is_ipv4());
        Some(if vm.is_some() && !(is_empty && export.is_none() && options.is_empty()) {
            "has other settings beside a guest, which takes the whole volume: write only vm=DOMAIN"
        } else if export.is_some() && addresses.is_empty() {
            "has no address for clients: add an unused one, like address=192.0.2.50/24"
        } else if is_empty && vm.is_none() {
            "serves nothing: write mount=, address=, units=, export= or vm=, or write none to remove the service"
        } else if export.is_some() && !is_nfs && mount.is_some() {
            "mounts a device that clients write to directly, which would corrupt its file system: leave \
             mount= out, or use export=nfs"
        } else if !options.is_empty() && !self.needs_filesystem() {
            "has mount options but mounts nothing: add mount=, or leave options= out"
        } else if addresses.iter().any(is_repeated) {
            "has one address with two prefix lengths: name it once"
        } else if is_nfs && addresses.len() > 1 {
            "has several addresses, and the NFS server listens on only one: leave the others out"
        } else if is_nfs && options.iter().any(|option| option.as_str() == "ro") {
            "mounts read-only, but the NFS server must write its client list to the volume: leave ro out"
        } else if is_nfs && options.iter().any(|option| ["suid", "dev"].contains(&option.as_str())) {
            "would let NFS clients give local users root access: leave suid and dev out"
        } else if matches!(export, Some(Export::Nfs { allow, .. }) if !allow.iter().all(is_reachable)) {
            "allows a network (allow=) of a different IP family than address=: use IPv4 for both, or IPv6 \
             for both"
        } else {
            return None;
        })
    }

    /// Whether the first device is mounted, and so has to hold a file system.
    pub fn needs_filesystem(&self) -> bool {
        self.mount.is_some() || matches!(self.export, Some(Export::Nfs { .. }))
    }

    /// All options for the mount. Ganesha acknowledges a new or renamed file without syncing it, hence `dirsync`.
    /// And a client's root must not give the box's users a setuid program or a device.
    pub fn mount_options(&self) -> Vec<&str> {
        let for_nfs =
            matches!(self.export, Some(Export::Nfs { .. })).then_some(["dirsync", "nosuid", "nodev"]);
        for_nfs.into_iter().flatten().chain(self.options.iter().map(MountOption::as_str)).collect()
    }

    /// The shell commands that connect a Linux client to the first address; empty without an export. They
    /// take the CHAP password from `$CHAP_PASSWORD`.
    pub fn client_commands(&self, id: &VolumeId, chap: Option<&Chap>) -> Vec<String> {
        let both = self.export.as_ref().zip(self.addresses.first());
        both.map(|(export, address)| export.client_commands(address.ip, id, chap)).unwrap_or_default()
    }
}

/// A key in `text` that announces a secret, as in `password=...` or `"password": ...`.
pub fn secret_key(text: &str) -> Option<&str> {
    key_before(text, &['=', ':'])
}

fn key_before<'a>(text: &'a str, marks: &[char]) -> Option<&'a str> {
    let before_values = text.rsplit(marks).skip(1).map(|part| part.trim_end().trim_end_matches(['"', '\'']));
    let mut keys = before_values.filter_map(|part| part.rsplit(|c: char| !c.is_ascii_alphabetic()).next());
    keys.find(|key| SECRET_KEYS.iter().any(|secret| secret.eq_ignore_ascii_case(key)))
}

/// What a refusal shows of a word that is no setting. It may be a password, with or without a key.
fn shown(word: &str) -> String {
    let is_value = word.starts_with("iqn.")
        || word.starts_with("nqn.")
        || word.ends_with(".service")
        || Address::parse(word).is_ok()
        || Network::parse(word).is_ok();
    match word.split_once('=') {
        Some((key, _)) if key.len() < *PASSWORD_BYTES.start() => format!("{key}="),
        None if is_value || word.len() < *PASSWORD_BYTES.start() => word.to_owned(),
        Some(_) | None => "...".to_owned(),
    }
}

/// Comes before any refusal that quotes a value, since everyone may read the errors.
fn refuse_secrets(text: &str) -> Result<(), Refusal> {
    match key_before(text, &['=']) {
        Some(key) => Err(invalid(
            &format!("{key}="),
            "is not a setting: write USER PASSWORD to serve-chap, the volume's file for CHAP credentials",
        )),
        None => Ok(()),
    }
}

/// The values of each of [`KEYS`]. Blanks around `=` and after a comma are allowed.
fn values_by_key(text: &str) -> Result<[Vec<&str>; KEYS.len()], Refusal> {
    let mut values = KEYS.map(|_| Vec::new());
    // The key whose value is still to come, and whether it has none at all so far.
    let mut open: Option<(usize, bool)> = None;
    let empty = |key: usize| invalid(&format!("{}=", KEYS[key]), "has no value: add one, or leave it out");
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (name, after) =
            rest.split_at(rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len()));
        let key = KEYS.iter().position(|key| key.eq_ignore_ascii_case(name));
        if let Some((key, after)) = key.zip(after.trim_start().strip_prefix('=')) {
            if let Some((before, true)) = open.replace((key, true)) {
                return Err(empty(before));
            }
            rest = after.trim_start();
            continue;
        }
        let (word, after) = rest.split_at(masked(rest).find(char::is_whitespace).unwrap_or(rest.len()));
        let (key, _) = open.ok_or_else(|| {
            invalid(
                &shown(word),
                &format!("is not a setting: write {}=, with commas in lists", KEYS.join("=, ")),
            )
        })?;
        let parts = split_unquoted(word.trim_end_matches([',', ';']), |c| c == ',');
        for value in parts.into_iter().flat_map(|part| unquoted(part).split(',')).map(str::trim) {
            if value.contains(' ') && KEYS[key] != "mount" {
                return Err(invalid(
                    &format!("{}=", KEYS[key]),
                    "has a space in a value: separate the entries of a list with commas",
                ));
            }
            if value
                .split_once('=')
                .is_some_and(|(name, _)| KEYS.iter().any(|key| key.eq_ignore_ascii_case(name)))
            {
                return Err(invalid(value, "is a separate setting: put a space before it"));
            }
            if value.eq_ignore_ascii_case("none") && KEYS[key] != "squash" {
                return Err(invalid(
                    &format!("{}={value}", KEYS[key]),
                    "names nothing: to disable a setting, leave it out",
                ));
            }
            values[key].push(value);
        }
        open = word.ends_with(',').then_some((key, false));
        rest = after.trim_start();
    }
    if let Some((key, true)) = open { Err(empty(key)) } else { Ok(values) }
}

fn single<'a>(key: &str, values: &[&'a str]) -> Result<Option<&'a str>, Refusal> {
    match values.get(1) {
        Some(second) => Err(invalid(second, &format!("is a second value for {key}=: give only one"))),
        None => Ok(values.first().copied()),
    }
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [export, allow, squash] = self.export.as_ref().map(Export::values).unwrap_or_default();
        let (mount, options) = (joined(self.mount.as_slice()), joined(&self.options));
        let (units, vm) = (joined(&self.units), joined(self.vm.as_slice()));
        let values = [mount, options, export, joined(&self.addresses), allow, squash, units, vm];
        let set = KEYS.iter().zip(values).filter(|(_, value)| !value.is_empty());
        f.write_str(&set.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "))
    }
}

impl TryFrom<String> for Spec {
    type Error = Refusal;

    fn try_from(text: String) -> Result<Self, Refusal> {
        Self::parse(&text)
    }
}

impl From<Spec> for String {
    fn from(spec: Spec) -> Self {
        spec.to_string()
    }
}
