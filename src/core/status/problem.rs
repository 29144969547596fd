//! The kinds of problems. Scripts and alerts match their codes, so a code is never renamed or reused.

use std::fmt::Display;

use holdfast_model::refusal::one_line;
use serde::{Deserialize, Serialize};

use super::cause::Cause;

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nothing is wrong yet: `health` still says `ok`.
    Advice,
    /// Redundancy or a routine task suffers.
    Warning,
    /// Something is down, or data is at risk.
    Critical,
}

impl Severity {
    /// Its name in JSON, metrics and events.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Advice => "advice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// One line of `health`, as it appears in `status.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The name of a [`Code`].
    pub code: String,
    /// That code's severity.
    pub severity: Severity,
    /// The directory of the affected object, such as `volumes/db`, or [`CLUSTER`].
    pub path: String,
    /// The cause and the remedies. It may quote foreign text.
    pub text: String,
    /// The next command, to be run in the tree. It contains no foreign text. A word in capitals is the operator's choice.
    pub command: String,
    /// The index in `problems` of the problem that this one follows from, or of the first with the same cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub under: Option<usize>,
    /// The objects whose problems are under this one, each with its most severe.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Effect>,
    /// The typed cause, if an operator may have to decide. It is not part of the JSON.
    #[serde(skip)]
    pub cause: Option<Cause>,
}

/// Problems of one kind that have the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    /// The name of their [`Code`].
    pub code: String,
    /// That code's severity.
    pub severity: Severity,
    /// Their paths.
    pub paths: Vec<String>,
}

impl Problem {
    pub(super) fn because(self, cause: impl Into<Option<Cause>>) -> Self {
        Self { cause: cause.into(), ..self }
    }

    /// Whether it is of this kind.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.row().0
    }
}

/// The path of what concerns the whole cluster.
pub const CLUSTER: &str = ".";

macro_rules! codes {
    ($($code:ident = $name:literal, $severity:ident, $command:literal, $meaning:literal;)*) => {
        /// A kind of problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code { $(#[doc = $meaning] $code,)* }

        impl Code {
            /// Every code, with its name and meaning.
            pub const ALL: &[(Self, &str, &str)] = &[$((Self::$code, $name, $meaning),)*];

            fn row(self) -> (&'static str, Severity, &'static str) {
                match self { $(Self::$code => ($name, Severity::$severity, $command),)* }
            }
        }
    };
}

// In a command, {name} is the second part of the path.
codes! {
    BoxRemoved = "box-removed", Critical, "cat health",
        "This box is no longer a member.";
    NoCluster = "no-cluster", Critical, "holdfast init --help",
        "This box has not joined a cluster.";
    NoLeader = "no-leader", Critical, "journalctl -u holdfast",
        "No box is leader, so changes in /cluster are refused.";
    DaemonDown = "daemon-down", Critical, "systemctl status holdfast",
        "The tree of files in /cluster cannot be read. Only hooks report this.";
    BoxAway = "box-away", Critical, "ssh {name} systemctl status holdfast",
        "A box is unreachable.";
    BoxMaintenance = "box-maintenance", Warning, "cat {path}/duty",
        "A box is unreachable, and is marked for maintenance (`away` in its duty file).";
    BoxNotEmpty = "box-not-empty", Warning, "ls {path}/volumes",
        "A box that is being removed still has copies.";
    BoxUnreadable = "box-unreadable", Critical, "ssh {name} journalctl -u holdfast",
        "A box cannot read the state of DRBD, LVM or its disks.";
    AddressMissing = "address-missing", Warning, "ssh {name} ip address",
        "A box lacks one of its addresses.";
    PacketLoss = "packet-loss", Warning, "ssh {name} ip link",
        "Large packets do not reach another box.";
    HostRenamed = "host-renamed", Warning, "ssh {name} hostnamectl",
        "A host name differs from the box's name.";
    NumberClash = "number-clash", Warning, "ssh {name} drbdsetup show",
        "Something else uses a volume's name, minor or port.";
    FstabBroken = "fstab-broken", Warning, "ssh {name} cat /etc/fstab",
        "A line of fstab that needs a volume fails at boot.";
    MixedDrbd = "mixed-drbd", Warning, "grep . nodes/*/drbd",
        "Boxes run both DRBD 8.4 and 9.";
    DiskFailing = "disk-failing", Warning, "echo none > {path}/pool",
        "A disk reports errors.";
    DiskUnusable = "disk-unusable", Warning, "cat {path}/reason",
        "A pool's disk is missing, has failed or cannot be claimed.";
    StorageUnusable = "storage-unusable", Warning, "cat {path}/use {path}/storage",
        "The existing storage that a pool lives in is absent, incomplete or unsuitable.";
    PoolIncomplete = "pool-incomplete", Warning, "grep . nodes/{name}/disks/*/state",
        "A pool is missing a disk.";
    PoolFull = "pool-full", Critical, "grep . volumes/*/snapshots/*/size",
        "A thin pool is full, and writes to its copies fail.";
    PoolNearlyFull = "pool-nearly-full", Warning, "cat {path}/free",
        "A pool's usage exceeds its `warn` threshold.";
    LvmMetadataFull = "lvm-metadata-full", Warning, "ssh {name} pvs -o +pv_mda_size",
        "LVM's metadata area is nearly full.";
    OrphanLv = "orphan-lv", Warning, "ssh {name} lvs -o +lv_tags",
        "A copy or snapshot belongs to no known volume.";
    StoreFull = "store-full", Warning, "ls trash",
        "The cluster store accepts no more records.";
    StoreNearlyFull = "store-nearly-full", Warning, "ls trash",
        "The cluster store has reached 80% of its limit.";
    StoreDegraded = "store-degraded", Warning, "drbdadm status holdfast-meta",
        "The cluster store lacks a copy, a connection or a quorum vote, or has only one usable copy.";
    VolumeStopped = "volume-stopped", Critical, "cat {path}/status",
        "A volume cannot be used.";
    VolumeFrozen = "volume-frozen", Critical, "cat {path}/status",
        "DRBD has frozen or is failing a Primary's I/O.";
    RequestHung = "request-hung", Critical, "cat {path}/health",
        "An application's request has been pending for a minute, although I/O is not suspended.";
    SplitBrain = "split-brain", Critical, "echo only BOX_TO_KEEP > {path}/check",
        "Two copies have diverged.";
    CopiesDiffer = "copies-differ", Critical, "echo GOOD_BOX > {path}/check",
        "Verification found differences.";
    GuestCopiesDiffer = "guest-copies-differ", Warning, "echo GOOD_BOX > {path}/check",
        "Verification found differences on a virtual machine's disk, which a healthy guest can cause.";
    FilesystemStopped = "filesystem-stopped", Critical, "cat {path}/used-by",
        "A mounted file system stopped after I/O errors.";
    PrimaryAway = "primary-away", Critical, "cat {path}/status",
        "DRBD 8.4: the box that used a volume is unreachable.";
    ServiceDown = "service-down", Critical, "cat {path}/serving",
        "A volume's service does not run.";
    ServiceUnready = "service-unready", Warning, "cat {path}/status",
        "A box with a copy would be unable to run the volume's service after a failover, or to receive its guest.";
    ChapMissing = "chap-missing", Warning, "echo USER PASSWORD > {path}/serve-chap",
        "A restored iSCSI export lacks its CHAP password.";
    MountUnsafe = "mount-unsafe", Warning, "cat {path}/serve",
        "A service mounts a volume that others than root manage, without `nosuid,nodev`.";
    VolumeDegraded = "volume-degraded", Warning, "cat {path}/status",
        "A volume has fewer UpToDate copies than requested.";
    SingleCopy = "single-copy", Warning, "cat {path}/status",
        "A replicated volume has one usable copy.";
    InitialSync = "initial-sync", Warning, "holdfast wait --synced {name}",
        "A new volume lacks a usable copy until its initial sync ends. Events, hooks and the shipped alerts ignore this.";
    CopyMaybeStale = "copy-maybe-stale", Warning, "cat {path}/status",
        "Without quorum, this box cannot tell whether the unreachable copy is newer than its own.";
    CopyUnverified = "copy-unverified", Warning, "cat {path}/checked",
        "A copy went down during a resync, and may lack blocks until it is verified.";
    CopyBlocked = "copy-blocked", Warning, "cat {path}/status",
        "A copy cannot be created, replaced or removed yet.";
    CopyMisplaced = "copy-misplaced", Warning, "cat {path}/spec",
        "The placement rules cannot be met.";
    VoteMissing = "vote-missing", Warning, "cat {path}/status",
        "A volume has no third vote yet; or a tie-breaker, client or voter is disconnected, or has lost its record of which copy is current.";
    SnapshotFailed = "snapshot-failed", Warning, "grep . {path}/snapshots/*/state",
        "A snapshot has failed or is unreadable.";
    SnapshotDegraded = "snapshot-degraded", Warning, "cat {path}/status",
        "A snapshot has fewer copies than its volume.";
    RollbackFailed = "rollback-failed", Warning, "cat {path}/from",
        "A rollback or clone cannot finish.";
    ScheduleMissed = "schedule-missed", Warning, "cat {path}/status",
        "A volume misses its snapshot schedule.";
    BackupUnready = "backup-unready", Warning, "holdfast offsite setup {name}",
        "A group's backup target lacks its password or keys.";
    BackupFailed = "backup-failed", Warning, "cat {path}/backed-up",
        "The last off-site backup, its check, or the last transfer to the standby failed.";
    BackupStale = "backup-stale", Warning, "cat {path}/backed-up",
        "A volume's off-site backup or standby is overdue.";
    StepFailed = "step-failed", Warning, "ssh {name} journalctl -u holdfast",
        "An LVM or DRBD command fails on a box.";
    StepWedged = "step-wedged", Critical, "ssh {name} dmesg",
        "A command hangs in the kernel, and its box needs a reboot.";
    DaemonNotice = "daemon-notice", Warning, "journalctl -u holdfast",
        "The daemon has something else to report, such as a repaired store.";
    QuorumAdvice = "quorum-advice", Advice, "cat status",
        "Another vote for quorum (a third box or a tie-breaker) would make the cluster safer.";
    SurvivalAdvice = "survival-advice", Advice, "cat status",
        "The loss of one box, or of all with one value of a `spread` label, would stop the leader, a service or a replicated volume.";
    SystemAdvice = "system-advice", Advice, "cat health",
        "Check a box's kernel, clock, address, fstab or lvm.conf.";
    CapacityAdvice = "capacity-advice", Advice, "grep . nodes/*/pools/*/free",
        "A pool is filling up.";
    ServiceAdvice = "service-advice", Advice, "cat health",
        "A service has no automatic failover, would leave state behind in one, or has failed to start on a box or to migrate there.";
    VerifyAdvice = "verify-advice", Advice, "echo 30d > {path}/check-every",
        "A group from an older version has no verification schedule.";
    BackupPlanAdvice = "backup-plan-advice", Advice, "cat {path}/backup",
        "A group's backups are never read in full, or `keep` deletes most of them at once.";
    BackupUndecided = "backup-undecided", Advice, "cat {path}/backup",
        "Another group has off-site backups, and this one has neither a target nor `none`.";
    BackupAdvice = "backup-advice", Advice, "grep ^never volumes/*/backed-up",
        "Volumes await their first off-site backup.";
    SnapshotAdvice = "snapshot-advice", Advice, "cat health",
        "A thick snapshot is old, a schedule keeps too few snapshots, some stay behind or lack a copy, or one has what a resync overwrote.";
}

impl Code {
    /// The code with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == name).map(|(code, ..)| *code)
    }

    /// A problem of this kind with the object at `path`.
    pub fn at(self, path: impl Display, text: impl AsRef<str>) -> Problem {
        let ((code, severity, command), path) = (self.row(), path.to_string());
        let command =
            command.replace("{path}", &path).replace("{name}", path.split('/').nth(1).unwrap_or_default());
        Problem {
            code: code.to_owned(),
            severity,
            path,
            text: one_line(text.as_ref()),
            command,
            under: None,
            effects: Vec::new(),
            cause: None,
        }
    }

    /// One such problem for each text.
    pub(super) fn each(
        self,
        path: impl Display,
        texts: impl IntoIterator<Item = String>,
    ) -> impl Iterator<Item = Problem> {
        texts.into_iter().map(move |text| self.at(&path, text))
    }
}
