//! What boxes say to each other: JSON, so that two versions understand each other's known parts. What several
//! are told is shared until it is written.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    drbd::vote::VoteMessage,
    intent::{Record, Stamp, Txn},
    refusal::Refusal,
    report::{Report, changes::ReportChanges},
    storage::backing::Backing,
    values::names::{BoxName, PoolName},
    wish::Request,
};

/// One message over a link. Names are the format: they never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(clippy::large_enum_variant)] // made, written and gone
pub enum Message {
    /// The first on every link, and again where nobody leads for long: what the sender knows, and whether it
    /// leads.
    Hello {
        /// Its newest commit.
        stamp: Stamp,
        /// It leads now.
        leads: bool,
    },
    /// From the leader: you know all there is.
    Current(Stamp),
    /// From the leader: everything, as records.
    State(Arc<Vec<Record>>),
    /// From the leader: a commit that follows `from`.
    Commit {
        /// What the receiver has to have.
        from: Stamp,
        /// The changes; a new stamp is among them.
        txn: Arc<Txn>,
    },
    /// To the leader: a commit is missing here, send everything.
    Behind,
    /// To the box that is to lead next, which does not know it, or to any where nobody leads for long: all
    /// that the sender knows.
    Named(Arc<Vec<Record>>),
    /// From the leader, or from a box that is to lead: show what you have, it may be newer.
    Recall,
    /// Everything that the sender knows, as records: because it was asked for, or because what it was told
    /// lacks it.
    Copy(Arc<Vec<Record>>),
    /// From a box that does not lead, or not any more.
    Resigned,
    /// What the sender knows of itself.
    Report(Arc<Report>),
    /// What has changed in that since the last one on this link.
    Changes(Box<ReportChanges>),
    /// To the leader: a wish that was made at the sender.
    Ask(Request),
    /// To another leader: a wish that one before it was asked for and did not answer.
    AskAgain {
        /// The same.
        request: Request,
        /// The newest revision that the sender knew when it asked first.
        since: u64,
    },
    /// About which copy of a resource counts (8.4); not by way of the leader.
    Vote(VoteMessage),
    /// From the leader: what became of it.
    Answer {
        /// The request's seed.
        seed: String,
        /// Granted and durable, or refused.
        result: Result<(), Refusal>,
    },
}

/// What a newcomer says of itself when it shows its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinAsk {
    /// Its host name.
    pub name: BoxName,
    /// Where it will be reached.
    pub address: std::net::IpAddr,
    /// What it found on itself (`rebuild`), with `holdfast join --rebuild`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub found: Vec<Record>,
    /// The existing storage that its pools live in.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<PoolName, Backing>,
    /// Its [`Report::level`].
    #[serde(default)]
    pub level: u32,
}

/// What it is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinAnswer {
    /// It belongs to the cluster: everything that is wanted, as records.
    Welcome(Vec<Record>),
    /// It does not.
    Refused(Refusal),
}
