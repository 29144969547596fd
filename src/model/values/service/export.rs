//! PURE: the three export protocols: who may connect, to which name, and with which command.

use std::net::{IpAddr, SocketAddr};

use super::{
    address::Network,
    chap::Chap,
    word::{checked_word, invalid, is_plain, joined, list},
};
use crate::{refusal::Refusal, values::names::VolumeId};

const ALLOW_MAX: usize = 64;
/// The same for iSCSI (RFC 7143, 4.2.7.1) and NVMe.
const NAME_MAX_BYTES: usize = 223;
/// In the name of each target. Clients store it, so it must never change. `.internal` is for private use.
const AUTHORITY: &str = "2026-01.internal.holdfast";

/// A protocol, with the clients that may use it. `allow` is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Export {
    /// NFS 4.1 and 4.2.
    Nfs {
        /// The clients' addresses.
        allow: Vec<Network>,
        /// Which of their users become `nobody`.
        squash: Squash,
    },
    /// iSCSI, with one LUN for each device.
    Iscsi {
        /// The initiators' names.
        allow: Vec<Iqn>,
    },
    /// NVMe over TCP, with one namespace for each device.
    Nvme {
        /// The hosts' names.
        allow: Vec<Nqn>,
    },
}

/// Which users of an NFS client are mapped to `nobody`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Squash {
    /// No user. The default, since only root can write to a new file system.
    None,
    /// Only root.
    Root,
    /// Every user.
    All,
}

impl Squash {
    fn parse(text: &str) -> Result<Self, Refusal> {
        let found =
            [Self::None, Self::Root, Self::All].into_iter().find(|it| it.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| invalid(text, "is not a valid value for squash=: write none, root or all"))
    }

    /// As typed after `squash=`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Root => "root",
            Self::All => "all",
        }
    }
}

impl Export {
    /// The TCP port of NFS.
    pub const NFS_PORT: u16 = 2049;
    /// The TCP port of iSCSI.
    pub const ISCSI_PORT: u16 = 3260;
    /// The TCP port of NVMe/TCP.
    pub const NVME_PORT: u16 = 4420;

    /// From the values of `export=`, `allow=` and `squash=`.
    pub(super) fn parse(
        name: Option<&str>,
        allow: &[&str],
        squash: Option<&str>,
    ) -> Result<Option<Self>, Refusal> {
        if let Some(squash) = squash.filter(|_| !name.is_some_and(|name| name.eq_ignore_ascii_case("nfs"))) {
            return Err(invalid(&format!("squash={squash}"), "is only for export=nfs: leave it out"));
        }
        let Some(name) = name else {
            let why = "applies only to an export: add export=, or leave it out";
            return allow.first().map_or(Ok(None), |first| Err(invalid(&format!("allow={first}"), why)));
        };
        let squash = squash.map_or(Ok(Squash::None), Squash::parse)?;
        let (export, clients) = match name.to_ascii_lowercase().as_str() {
            "nfs" => (
                Self::Nfs { allow: list(allow, ALLOW_MAX, Network::parse)?, squash },
                "networks, like 192.0.2.0/24",
            ),
            "iscsi" => (
                Self::Iscsi { allow: list(allow, ALLOW_MAX, Iqn::parse)? },
                "names from /etc/iscsi/initiatorname.iscsi",
            ),
            "nvme" => {
                (Self::Nvme { allow: list(allow, ALLOW_MAX, Nqn::parse)? }, "names from /etc/nvme/hostnqn")
            }
            _ => return Err(invalid(name, "is not an export type: write nfs, iscsi or nvme")),
        };
        if allow.is_empty() {
            let why = format!("does not say who may connect: add allow= with the clients' {clients}");
            return Err(invalid(&format!("export={name}"), &why));
        }
        Ok(Some(export))
    }

    /// The inverse of `parse`. A default is empty.
    pub(super) fn values(&self) -> [String; 3] {
        let (allow, squash) = match self {
            Self::Nfs { allow, squash: Squash::None } => (joined(allow), ""),
            Self::Nfs { allow, squash } => (joined(allow), squash.name()),
            Self::Iscsi { allow } => (joined(allow), ""),
            Self::Nvme { allow } => (joined(allow), ""),
        };
        [self.name().to_owned(), allow, squash.to_owned()]
    }

    /// As typed after `export=`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Nfs { .. } => "nfs",
            Self::Iscsi { .. } => "iscsi",
            Self::Nvme { .. } => "nvme",
        }
    }

    /// The protocol's TCP port, as IANA assigns it.
    pub fn port(&self) -> u16 {
        match self {
            Self::Nfs { .. } => Self::NFS_PORT,
            Self::Iscsi { .. } => Self::ISCSI_PORT,
            Self::Nvme { .. } => Self::NVME_PORT,
        }
    }

    /// The timeouts make a client notice a dead box within seconds, and wait instead of failing its I/O.
    /// docs/exports.md explains each.
    pub(super) fn client_commands(&self, ip: IpAddr, id: &VolumeId, chap: Option<&Chap>) -> Vec<String> {
        // Brackets are a pattern to a shell.
        let word = |text: String| if ip.is_ipv6() { format!("'{text}'") } else { text };
        match self {
            Self::Nfs { .. } => {
                let source = word(if ip.is_ipv6() { format!("[{ip}]:/") } else { format!("{ip}:/") });
                vec![format!("mount -t nfs4 -o hard {source} /mnt")]
            }
            Self::Iscsi { .. } => {
                let portal = word(SocketAddr::new(ip, self.port()).to_string());
                let node = format!("iscsiadm -m node -T {} -p {portal}", Iqn::of(id));
                let timeouts = "-o update -n node.session.timeo.replacement_timeout -v 86400 \
                    -n 'node.conn[0].timeo.noop_out_interval' -v 2 -n 'node.conn[0].timeo.login_timeout' -v 3";
                let login = chap.map(|chap| {
                    format!(
                        "-o update -n node.session.auth.authmethod -v CHAP -n node.session.auth.username -v {} \
                         -n node.session.auth.password -v \"$CHAP_PASSWORD\"",
                        chap.user()
                    )
                });
                let steps = [Some("-o new"), Some(timeouts), login.as_deref(), Some("--login")];
                steps.into_iter().flatten().map(|step| format!("{node} {step}")).collect()
            }
            Self::Nvme { .. } => vec![
                "modprobe nvme-tcp".to_owned(),
                format!(
                    "nvme connect -t tcp -a {ip} -s {} -n {} --keep-alive-tmo=5 --reconnect-delay=1 --ctrl-loss-tmo=-1",
                    self.port(),
                    Nqn::of(id)
                ),
            ],
        }
    }
}

/// Whether it is like `KIND.2026-01.com.example:anything`.
fn is_qualified(text: &str, kind: &str) -> bool {
    let is_month = |it: &str| it.bytes().map(|b| if b.is_ascii_digit() { b'0' } else { b }).eq(*b"0000-00");
    is_plain(text, ".-:_", NAME_MAX_BYTES)
        && matches!(text.splitn(3, '.').collect::<Vec<_>>()[..],
            [first, month, rest] if first == kind && is_month(month) && !rest.is_empty())
}

checked_word! {
    /// An iSCSI name in one of the forms of RFC 7143, 4.2.7: `iqn.`, `eui.` or `naa.`.
    Iqn
}

impl Iqn {
    /// Folds it to lower case, as LIO does at login. EINVAL for another form.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let lower = text.to_ascii_lowercase().trim_start_matches("initiatorname=").to_owned();
        let hex = lower.split_once('.').filter(|(_, digits)| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        match hex.map(|(kind, digits)| (kind, digits.len())) {
            Some(("eui", 16) | ("naa", 16 | 32)) => Ok(Self(lower)),
            _ if is_qualified(&lower, "iqn") => Ok(Self(lower)),
            _ => Err(invalid(
                text,
                "is not an iSCSI name like iqn.2026-01.com.example:host1: copy it from the client's \
                 /etc/iscsi/initiatorname.iscsi",
            )),
        }
    }

    /// The name of a volume's target.
    pub fn of(id: &VolumeId) -> Self {
        Self(format!("iqn.{AUTHORITY}:{}", id.as_str()))
    }
}

checked_word! {
    /// An NVMe qualified name. Case matters.
    Nqn
}

impl Nqn {
    /// EINVAL for another form.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        is_qualified(text, "nqn").then(|| Self(text.to_owned())).ok_or_else(|| {
            invalid(
                text,
                "is not an NVMe name like nqn.2026-01.com.example:host1: copy it from the client's \
                 /etc/nvme/hostnqn",
            )
        })
    }

    /// The name of a volume's subsystem.
    pub fn of(id: &VolumeId) -> Self {
        Self(format!("nqn.{AUTHORITY}:{}", id.as_str()))
    }
}
