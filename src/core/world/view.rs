//! What a box can show at one moment: an immutable snapshot that every read is served from.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use holdfast_model::{
    activity::Activity,
    drbd::numbers::PEER_PORT,
    intent::Intent,
    report::Report,
    step::lane,
    util::{hex, shared::Shared},
    values::{
        names::{BoxName, VolumeId},
        token::Token,
    },
};

use super::World;

/// The note that says that nothing of it is real: no problem, so it is not counted as one.
pub const SANDBOX: &str =
    "sandbox: simulated boxes in one process; a volume's `device` link points to nothing";

/// What follows if an operator makes a box the leader.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Takeover {
    /// No node has said.
    #[default]
    Unknown,
    /// Its consequences, in lines of which the first begins with the box's name.
    Accepted(Vec<String>),
    /// The reason.
    Refused(String),
}

impl Takeover {
    /// The lines of `debug/takeover`.
    pub fn lines(&self) -> Vec<String> {
        match self {
            Self::Unknown => Vec::new(),
            Self::Accepted(lines) => lines.clone(),
            Self::Refused(why) => vec![format!("no: {why}")],
        }
    }
}

/// Everything a read may look at. Cheap to clone: the parts are shared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct View {
    /// This box; None before it belongs to a cluster.
    pub me: Option<BoxName>,
    /// The newest committed wishes and assignments that this box knows.
    pub intent: Arc<Intent>,
    /// The last report of each box, also of those that are away now; this box's own is in it.
    pub reports: BTreeMap<BoxName, Arc<Report>>,
    /// The boxes whose reports are current: this one and those linked to it.
    pub alive: BTreeSet<BoxName>,
    /// The box that takes writes, when this box is it or is linked to it and it leads.
    pub leader: Option<BoxName>,
    /// The cluster goes on without this box: a sentence with what to do.
    pub removed: Option<String>,
    /// When boxes that are away will have been for so long that the others do without them, in seconds since
    /// 1970.
    pub evicts_s: BTreeMap<BoxName, u64>,
    /// What an operator's order to lead would do on this box now.
    pub takeover: Takeover,
    /// Its daemon has just started and has heard no other box yet: nothing is to be given up by what it knows.
    pub is_early: bool,
    /// Resources that got other legs in the last minute: not all links have to stand yet. The values are
    /// milliseconds on the daemon's own clock.
    pub linking: Shared<VolumeId, u64>,
    /// New volumes that have not had all their copies yet, with the time of their creation on the same clock.
    pub new: Shared<VolumeId, u64>,
    /// Copies that were added a moment ago, by resource and node id: that they are not connected is no problem.
    pub joining: BTreeSet<(VolumeId, u8)>,
    /// Resources that this box is making Primary, also for a moment. DRBD 8.4 says so before their devices can be written.
    pub promoting: BTreeSet<String>,
    /// Resources that this box is making Secondary. DRBD may still say Primary.
    pub demoting: BTreeSet<String>,
    /// The volumes that miss their snapshot schedule.
    pub missed: Arc<BTreeSet<VolumeId>>,
    /// The volumes whose `backup` or `standby` is overdue.
    pub stale_backups: Arc<BTreeSet<(VolumeId, &'static str)>>,
    /// Its own lines for `health`, each a sentence with what to do.
    pub notes: Vec<String>,
    /// Steps that this box would take or is taking, and then what it waits for, for `debug/plan`.
    pub plan: Vec<String>,
    /// How often DRBD has detached a copy on this box because of its disk, since the daemon started.
    pub disk_errors: u64,
    /// Events and rates. They are only shown, so the node leaves this empty and the loop fills it in.
    pub activity: Arc<Activity>,
    /// The objects whose last write through this box's tree was refused a moment ago, with the time in milliseconds
    /// since 1970. The mount fills it in.
    pub refused_writes: BTreeMap<String, u64>,
    /// Counters for `debug/`, name and value.
    pub counters: Vec<(&'static str, u64)>,
}

impl View {
    /// It shows model boxes.
    pub fn is_sandbox(&self) -> bool {
        self.notes.iter().any(|note| note == SANDBOX)
    }

    /// Whether this box would accept a takeover now.
    pub fn can_take_over(&self) -> bool {
        matches!(self.takeover, Takeover::Accepted(_))
    }

    /// The path of a block device. A model's must not be that of a real one on the machine that runs it.
    pub fn device(&self, minor: u32) -> String {
        let dir = if self.is_sandbox() { "/nonexistent" } else { "/dev" };
        format!("{dir}/drbd{minor}")
    }

    /// What decisions could be made from it.
    pub fn world(&self) -> World<'_> {
        World { intent: &self.intent, reports: &self.reports, alive: &self.alive }
    }

    /// The report of a box, if it is current.
    pub fn current(&self, name: &BoxName) -> Option<&Report> {
        self.world().current(name)
    }

    /// All reports that are current, in order of the boxes' names.
    pub fn all_current(&self) -> impl Iterator<Item = (&BoxName, &Report)> {
        self.alive.iter().filter_map(|name| Some((name, self.current(name)?)))
    }

    /// What boxes whose reports are current tried for `about` and failed at.
    pub fn troubles(&self, about: &str) -> impl Iterator<Item = (&BoxName, &str)> {
        let failed = self.all_current().filter(move |(_, report)| !self.is_migrating_from(report, about));
        failed.filter_map(move |(name, report)| Some((name, report.trouble.get(about)?.as_str())))
    }

    /// DRBD 8.4 refuses to demote that box during a migration, as it should. `about` is a lane.
    pub fn is_migrating_from(&self, report: &Report, about: &str) -> bool {
        let mut held = report.held_open().filter(|name| lane(name) == about);
        held.any(|name| self.intent.assignment_of(name).is_some_and(|a| a.two_primaries))
    }
}

/// The newest token, given out by this box; None where the box belongs to no cluster.
pub fn of(view: &View) -> Option<String> {
    let cluster = view.intent.cluster.as_ref()?;
    let me = view.intent.members.get(view.me.as_ref()?)?;
    let token = Token {
        cluster: cluster.id.clone(),
        server: me.name.to_string(),
        addresses: me.addresses().map(|address| SocketAddr::new(address, PEER_PORT)).collect(),
        server_key: hex::key(&me.public_key)?,
        secret: hex::key(&cluster.join_secret)?,
    };
    token.to_text().ok()
}
