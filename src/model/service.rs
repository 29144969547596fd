//! A service that follows its volume: the cluster's record of it, and what a daemon and the volume's systemd unit tell
//! each other. Field names are stored and sent, so they never change.

use std::{collections::BTreeMap, fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{
    util::hex,
    values::{
        names::{BoxName, VolumeId},
        service::{Chap, Spec},
    },
};

/// What the operator wrote, and where the leader runs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// `serve`
    pub spec: Spec,
    /// None while no box is chosen.
    pub run: Option<Run>,
    /// The run to which its guest is being migrated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Run>,
    /// It has run with these addresses, so a host that answers on one may be its previous box.
    pub has_run: bool,
    /// How many runs in a row ended early. The back-off grows with it.
    pub failures: u32,
    /// The last of them.
    pub failed: Option<Failure>,
}

/// One start of a service on one box.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The box.
    pub on: BoxName,
    /// Greater than that of every earlier run.
    pub number: u32,
    /// The operator named this box, and it has yet to start.
    pub ordered: bool,
    /// It may start while the other copy is disconnected and there is no third vote: this box served last, or the
    /// operator has chosen it in that state.
    pub alone: bool,
    /// The leader has seen it running.
    pub started: bool,
}

/// A run that ended without the leader's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Its box.
    pub on: BoxName,
    /// See [`Unit::why`].
    pub why: Option<String>,
    /// See [`Run::started`].
    pub started: bool,
    /// It was the target of a live migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_migration: bool,
}

impl Service {
    /// One for which no box is chosen yet.
    pub fn new(spec: Spec) -> Self {
        Self { spec, run: None, next: None, has_run: false, failures: 0, failed: None }
    }

    /// Its last start on this box failed, and the operator has not asked for a retry since.
    pub fn fails_on(&self, on: &BoxName) -> bool {
        self.failed.as_ref().is_some_and(|it| &it.on == on && it.why.is_some() && !it.started)
    }

    /// It is a libvirt guest.
    pub fn is_guest(&self) -> bool {
        self.spec.vm.is_some()
    }

    /// The chosen box.
    pub fn on(&self) -> Option<&BoxName> {
        self.run.as_ref().map(|run| &run.on)
    }
}

/// All that the unit needs, so that it works without the daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// DRBD's name for the volume.
    pub resource: String,
    /// Survives renaming and rollback, and differs in a clone.
    pub id: VolumeId,
    /// By device number.
    pub minors: BTreeMap<u16, u32>,
    /// `serve`
    pub spec: Spec,
    /// `serve-chap`
    pub chap: Option<Chap>,
    /// For a guest: the addresses of the boxes with a copy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub peers: BTreeMap<BoxName, IpAddr>,
    /// This box has no copy, and only checks whether it could run the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_candidate: bool,
}

impl Config {
    /// The same for a box without a copy.
    #[must_use]
    pub fn for_candidate(self) -> Self {
        Self { is_candidate: true, peers: BTreeMap::new(), chap: None, ..self }
    }

    /// A checksum that changes with it.
    pub fn crc(&self) -> u32 {
        hex::crc(&serde_json::to_string(self).unwrap_or_default())
    }
}

/// How far a run is on its box.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Configured, and not started.
    #[default]
    Idle,
    /// The volume may be Primary, but the unit has not begun.
    Pending,
    /// The unit is setting up.
    Starting,
    /// Clients are served.
    Running,
    /// The unit is undoing its work, and retries what is stuck.
    Stopping,
    /// All is undone, and the volume is Secondary.
    Ended,
}

impl Phase {
    /// The unit may hold the volume.
    pub fn is_active(self) -> bool {
        !matches!(self, Self::Idle | Self::Ended)
    }
}

/// What a box reports of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unit {
    /// [`Config::crc`]
    pub crc: u32,
    /// Why it could not start here, and the remedy: a clause that follows the box's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacks: Option<String>,
    /// The [`Run::number`] that was last started here.
    pub run: u32,
    /// How far that is.
    pub phase: Phase,
    /// Why it stopped by itself, or what holds its stop up. None after a requested stop or a shutdown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The run of the last [`ServiceStep::Ping`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinged: Option<u32>,
    /// Only for a guest.
    #[serde(skip_serializing_if = "GuestState::is_default")]
    pub guest: GuestState,
    /// For a guest: what libvirt keeps on the box, and a failover would leave behind, like `TPM state`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_state: Option<String>,
    /// For a guest: the boxes whose libvirt this one cannot use, and why.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unreachable: BTreeMap<BoxName, String>,
}

/// What a guest's run adds to its phase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GuestState {
    /// The target's [`Run::number`] in the last [`ServiceStep::Migrate`].
    pub ordered: Option<u32>,
    /// The same number of a migration that has failed, and why. The guest still runs here.
    pub stayed: Option<(u32, String)>,
    /// Its box shuts down, and waits for a migration.
    pub is_leaving: bool,
    /// It has powered itself off.
    pub is_off: bool,
}

impl GuestState {
    /// Nothing has happened that is special to guests.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What a daemon does about a unit. Each can be repeated, and returns within seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceStep {
    /// Write the configuration of an inactive unit.
    Configure(Box<Config>),
    /// Promote the volume and start the unit.
    Start {
        /// The resource.
        resource: String,
        /// [`Run::number`]
        run: u32,
        /// Fail if another host has one of the addresses.
        probe: bool,
        /// The guest is not booted, but arrives by live migration.
        incoming: bool,
    },
    /// Have the unit migrate its guest.
    Migrate {
        /// The resource.
        resource: String,
        /// The target's [`Run::number`].
        run: u32,
        /// The target's address.
        to: IpAddr,
    },
    /// DRBD 8.4: make a standby's kernel ping the Primary, by requesting a promotion that it refuses. If the Primary has just
    /// gone, the promotion succeeds, and the next plan undoes it.
    Ping {
        /// The resource.
        resource: String,
        /// The Primary's [`Run::number`].
        run: u32,
    },
    /// Ask the unit to stop. If the volume's I/O is suspended, this succeeds only once clients are cut off.
    Stop {
        /// The resource.
        resource: String,
    },
    /// Delete the files of an inactive unit.
    Remove {
        /// The resource.
        resource: String,
    },
}

impl ServiceStep {
    /// The DRBD resource.
    pub fn resource(&self) -> &str {
        match self {
            Self::Configure(config) => &config.resource,
            Self::Start { resource, .. }
            | Self::Migrate { resource, .. }
            | Self::Ping { resource, .. }
            | Self::Stop { resource }
            | Self::Remove { resource } => resource,
        }
    }
}

impl fmt::Display for ServiceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self {
            Self::Configure(_) => "configure the service",
            Self::Start { .. } => "start the service",
            Self::Migrate { .. } => "migrate the guest",
            Self::Ping { .. } => "ping the Primary",
            Self::Stop { .. } => "stop the service",
            Self::Remove { .. } => "remove the service",
        };
        write!(f, "{what} of {}", self.resource())
    }
}
