//! The command line. Parsing, help, man pages and completion all come from this definition, so its comments are for users.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use clap::{Args, CommandFactory, Parser, Subcommand, ValueHint};
use clap_complete::ArgValueCandidates;
use holdfast_daemon::own_store::STATE_DIR;
use holdfast_edge::drbd::fence_socket::SOCKET;
use holdfast_model::values::date::span;

use super::mount;
use crate::{
    client::{DEFAULT_MOUNT, Tree},
    migrate::{import::options::Import, linstor::options::ImportLinstor},
};

macro_rules! examples {
    ($($line:literal),+) => { concat!("Examples:", $("\n  ", $line),+) };
}

pub(super) mod api;
pub(super) mod offsite;

/// One pool of replicated block devices from a few Linux boxes
#[derive(Parser)]
#[command(
    name = "holdfast",
    bin_name = "holdfast",
    version,
    args_override_self = true,
    max_term_width = 80,
    after_help = "\
Everything else is done with the files in /cluster, see /cluster/README:
  mkdir /cluster/volumes/db && echo 20G > /cluster/volumes/db/size
Exit codes: 0 success, 1 failure, 2 usage error."
)]
pub(super) struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// The definition. As with getopt, an option's value may begin with a hyphen.
pub(super) fn definition() -> clap::Command {
    let like_getopt = |arg: clap::Arg| {
        let has_value = arg.get_long().is_some() && arg.get_action().takes_values();
        arg.allow_hyphen_values(has_value)
    };
    Cli::command().mut_args(like_getopt).mut_subcommands(|command| command.mut_args(like_getopt))
}

#[derive(Args, Clone)]
pub(super) struct Global {
    /// The tree [default: the one you are in, or /cluster]
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath, display_order = 100)]
    mount: Option<PathBuf>,
    /// This box's state [default: /var/lib/holdfast]
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath, display_order = 100)]
    pub state_dir: Option<PathBuf>,
    #[arg(skip)]
    found: OnceLock<PathBuf>,
}

impl Global {
    pub fn state_dir(&self) -> &Path {
        self.state_dir.as_deref().unwrap_or(Path::new(STATE_DIR))
    }

    /// The tree that a command reads and writes.
    pub fn mount(&self) -> &Path {
        self.mount.as_deref().unwrap_or_else(|| self.found.get_or_init(mount::current))
    }

    /// The same for the tools.
    pub fn tree(&self) -> Tree<'_> {
        Tree { mount: self.mount() }
    }

    /// Where this box's daemon mounts its tree, whatever the working directory is.
    pub fn own_mount(&self) -> &Path {
        self.mount.as_deref().unwrap_or(Path::new(DEFAULT_MOUNT))
    }
}

#[derive(Subcommand)]
pub(super) enum Command {
    /// Show boxes and volumes
    #[command(after_help = examples!("holdfast status", "holdfast status --json | jq -r '.volumes[].name'"))]
    Status {
        /// Print JSON, with disks, pools, copies, snapshots and problems
        #[arg(long)]
        json: bool,
    },
    /// List problems, and exit like a monitoring plugin
    ///
    /// The exit code is 0 for OK, 1 for WARNING, 2 for CRITICAL and 3 for UNKNOWN, as when the daemon does not answer.
    #[command(after_help = examples!("holdfast health"))]
    Health,
    /// Watch problems, volumes, boxes and events on one screen
    ///
    /// Arrow keys select, Tab changes the list, Enter opens an entry, / filters, Esc goes back and q quits. NO_COLOR turns colours off.
    #[command(after_help = examples!("holdfast top", "holdfast top --once > screen.txt"))]
    Top {
        /// Print one screen as plain text; implied without a terminal
        #[arg(long)]
        once: bool,
    },
    /// Print state changes and accepted requests
    ///
    /// Each line has a sequence number, the time, a box, a user, a kind, a path and a text.
    #[command(after_help = examples!("holdfast events | grep -w request", "holdfast events --follow"))]
    Events {
        /// Keep printing new events, also across a restart of the daemon
        #[arg(short, long)]
        follow: bool,
        /// Skip the events up to this sequence number
        #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = number)]
        after: u64,
    },
    /// Wait until volumes or snapshots can be used
    ///
    /// A volume also has to have its requested size, and to have finished a move. The command fails if a volume has no size, if a request for it was just refused, or when it has been failed for 30 seconds. It also fails if a snapshot does.
    #[command(after_help = examples!("holdfast wait --synced --timeout 10m db web", "holdfast wait --primary db && mount /cluster/volumes/db/device /srv/db", "holdfast wait db@nightly"))]
    Wait(Wait),
    /// Create a cluster on this box
    ///
    /// Without --disk or --use, it lists what it could use.
    #[command(after_help = examples!("holdfast init --disk /dev/sdb --thin --name lab", "holdfast init --use pve/data"))]
    Init {
        /// A blank disk, the first of pool main
        #[arg(long, value_name = "DEVICE", value_hint = ValueHint::AnyPath)]
        disk: Option<String>,
        /// Existing storage for pool main: a volume group, VG/THINPOOL or a ZFS dataset
        #[arg(long = "use", value_name = "STORAGE", conflicts_with = "disk")]
        storage: Option<String>,
        /// Create a thin pool in the disk or volume group, for rollback, schedules and incremental backups
        #[arg(long)]
        thin: bool,
        /// The cluster's name
        #[arg(long, default_value = "holdfast")]
        name: String,
        /// The address at which other boxes reach this one
        #[arg(long, value_name = "IP")]
        address: Option<String>,
    },
    /// Add this box to a cluster
    #[command(after_help = examples!("ssh box1 cat /cluster/token | holdfast join -"))]
    Join {
        /// From /cluster/token on a member, valid once; - reads it from standard input, where other users cannot see it
        token: String,
        /// The address at which other boxes reach this one
        #[arg(long, value_name = "IP")]
        address: Option<String>,
        /// Existing storage for pool main: a volume group, VG/THINPOOL or a ZFS dataset
        #[arg(long = "use", value_name = "STORAGE", conflicts_with = "rebuild")]
        storage: Option<String>,
        /// Bring this box's volumes into a cluster that `holdfast rebuild` has recreated
        #[arg(long)]
        rebuild: bool,
    },
    /// Forget the cluster on a removed box, so that it can rejoin
    ///
    /// First run `rmdir /cluster/nodes/BOX` on a member, and stop this box's daemon. The data on its disks stays.
    #[command(after_help = examples!("systemctl stop holdfast && holdfast leave"))]
    Leave {
        /// Even if this box was the last leader and knows no successor
        #[arg(long)]
        yes: bool,
    },
    /// Print the moves that even out the boxes' usage
    ///
    /// It aims at a difference of at most ten percentage points in each pool, and obeys place and spread. Copies that are in use stay, and so do snapshots.
    #[command(after_help = examples!("holdfast balance", "holdfast balance --apply"))]
    Balance {
        /// Make the moves, one at a time; after an interruption, repeat it
        #[arg(long)]
        apply: bool,
        /// Also make the moves that leave a volume in use with one copy (DRBD 8.4, thick pools)
        #[arg(long, requires = "apply")]
        one_copy: bool,
    },
    /// Set up, list and restore off-site backups of volumes
    ///
    /// A line in /cluster/groups/GROUP/backup schedules them. They need restic. See /usr/share/doc/holdfast/docs/offsite.md.
    #[command(subcommand, disable_help_subcommand = true, after_help = examples!("holdfast offsite setup", "holdfast offsite list", "holdfast offsite restore db --at 2027-01-31 --as db-old"))]
    Offsite(offsite::Offsite),
    /// Save the cluster's settings, without data or secrets
    #[command(after_help = examples!("holdfast backup /root/settings"))]
    Backup {
        /// Where to save them [default: standard output]
        #[arg(value_hint = ValueHint::FilePath)]
        file: Option<String>,
    },
    /// Apply saved settings
    ///
    /// Missing volumes are created empty, unless they are in the trash.
    #[command(after_help = examples!("holdfast restore --dry-run /root/settings"))]
    Restore {
        /// A file written by `holdfast backup`
        #[arg(value_hint = ValueHint::FilePath)]
        file: String,
        /// Only show what differs
        #[arg(long)]
        dry_run: bool,
    },
    /// Write a snapshot to standard output
    ///
    /// Run it on a box that has the snapshot. The stream has checksums, and omits zeroes.
    #[command(after_help = examples!("holdfast send db@mon > db.stream", "holdfast send db@tue --since mon | ssh far holdfast receive db"))]
    Send {
        /// The snapshot to send
        #[arg(value_name = "VOLUME@SNAPSHOT", add = ArgValueCandidates::new(mount::snapshots))]
        snapshot: String,
        /// Send only what has changed since this one
        #[arg(long, value_name = "SNAPSHOT")]
        since: Option<String>,
    },
    /// Create or update a volume from a stream on standard input
    ///
    /// A full stream creates the volume, or fills an empty one. In a thin pool, the command keeps a snapshot as the base for the next incremental stream, and prints its name.
    #[command(after_help = examples!("holdfast receive db pool=fast < db.stream"))]
    Receive {
        /// The volume to write
        #[arg(add = ArgValueCandidates::new(mount::volumes))]
        volume: String,
        /// Settings of a new volume, as in its spec
        #[arg(value_name = "KEY=VALUE")]
        spec: Vec<String>,
    },
    /// Create a volume from a disk image or a block device
    ///
    /// The source is only read, and must not be in use. The volume is called NAME.importing until it is complete. qcow2 and vmdk images need qemu-img.
    #[command(after_help = examples!("holdfast import web web.qcow2 pool=fast", "holdfast import db /dev/vg0/db", "xzcat mail.raw.xz | holdfast import mail - size=20G"))]
    Import(Import),
    /// Take over the volumes of a LINSTOR cluster on these boxes
    ///
    /// Without --yes, it only prints the plan. It needs curl, and ssh as root to the other boxes. Read /usr/share/doc/holdfast/docs/from-linstor.md first.
    #[command(after_help = examples!("holdfast import-linstor", "holdfast import-linstor --yes pm-1a2b3c4d", "holdfast import-linstor --remove-originals"))]
    ImportLinstor(ImportLinstor),
    /// Make this box the leader when no majority is left
    ///
    /// The missing boxes must be off. The command explains the risk and asks for confirmation.
    #[command(after_help = examples!("holdfast takeover", "holdfast takeover --yes=box2"))]
    Takeover {
        /// Confirm without a terminal, by this box's name
        #[arg(long, value_name = "BOX")]
        yes: Option<String>,
    },
    /// Continue the volumes that wait for a dead box
    ///
    /// The box must be off. The command lists the volumes and what may be lost, and asks for confirmation. Of two boxes,
    /// run it on the survivor, which needs no leader.
    #[command(after_help = examples!("holdfast continue-without box3", "holdfast continue-without box3 --yes"))]
    ContinueWithout {
        /// The dead box
        #[arg(value_name = "BOX")]
        dead: String,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
    /// Reconnect boxes that have come up with new addresses
    #[command(after_help = examples!("holdfast readdress box1=192.0.2.1 box2=192.0.2.2"))]
    Readdress {
        /// The new addresses; run the command on any one box
        #[arg(value_name = "BOX=IP")]
        addresses: Vec<String>,
    },
    /// Recreate the cluster after all stores were lost
    ///
    /// It reads this box's .res files and LVs. No data is touched, and volumes stay in use.
    #[command(after_help = examples!("holdfast rebuild", "holdfast rebuild --name lab --yes"))]
    Rebuild {
        /// The cluster's name
        #[arg(long, default_value = "holdfast")]
        name: String,
        /// Do it, rather than only show what was found
        #[arg(long)]
        yes: bool,
    },
    /// Convert a stopped cluster from DRBD 8.4 to 9
    ///
    /// Stop all services and daemons, then run `drbdadm down all` and this command on every box. Copy the surveys that it writes to all boxes, and
    /// repeat it with --yes. There is no way back: read /usr/share/doc/holdfast/docs/convert.md first.
    #[command(after_help = examples!("holdfast convert", "holdfast convert --yes"))]
    Convert {
        /// The directory with the boxes' surveys
        #[arg(long, default_value = "/root/holdfast-convert")]
        dir: PathBuf,
        /// Convert this box, rather than only check; repeat it after an interruption
        #[arg(long)]
        yes: bool,
        /// Give up this LV, whose disk has died: /dev/holdfast-POOL/NAME
        #[arg(long, value_name = "LV", requires = "yes")]
        lost: Vec<String>,
    },
    /// Collect status and logs for a bug report
    ///
    /// The archive is smaller than 20 MiB, and has no keys, tokens or DRBD secrets. It does have names, addresses and serial numbers.
    #[command(after_help = examples!("holdfast report /tmp/report.tar.gz"))]
    Report {
        /// A new file [default: holdfast-report-TIME.tar.gz in the temporary directory]
        file: Option<PathBuf>,
    },
    /// Tell whether a disk has any data
    ///
    /// It prints `nothing`, where the first data is, even without a known signature, or that another program has the empty disk open. It reads both
    /// ends and samples between them, 64 MiB at most.
    #[command(after_help = examples!("holdfast probe /dev/sdb"))]
    Probe {
        /// The disk; it is only read
        #[arg(value_hint = ValueHint::AnyPath)]
        device: String,
    },
    /// Simulate a cluster, without disks or root
    ///
    /// Only the trees are real: DIR/box1, DIR/box2 and so on. Type `help` at the prompt for the faults that you can cause.
    #[command(after_help = examples!("holdfast sandbox /tmp/lab --boxes 2 --drbd 8.4", "holdfast sandbox /tmp/lab --api 127.0.0.1:3370"))]
    Sandbox {
        /// An empty directory [default: a temporary one]
        #[arg(value_hint = ValueHint::DirPath)]
        dir: Option<String>,
        /// The number of boxes, 1 to 16
        #[arg(long, value_name = "N", default_value = "3", value_parser = boxes)]
        boxes: usize,
        /// 8.4 or 9
        #[arg(long, value_name = "VERSION", default_value = "9", value_parser = drbd)]
        drbd: u8,
        /// Serve the REST API and the web page at this loopback address
        #[arg(long, value_name = "IP:PORT", value_parser = api::loopback)]
        api: Option<SocketAddr>,
    },
    /// Run a script of sandbox commands
    #[command(after_help = examples!("holdfast replay failure.txt"))]
    Replay {
        /// Each line that begins with "> " is a command
        #[arg(value_hint = ValueHint::FilePath)]
        file: String,
    },
    /// Run this box's daemon (holdfast.service)
    #[command(after_help = examples!("holdfast daemon --debug --record /var/tmp/calls"))]
    Daemon(Daemon),
    /// Serve LINSTOR's API and a web page, or manage credentials
    ///
    /// Root and the cluster's operators use HTTP on localhost:3370. Everybody else needs credentials, and uses HTTPS on port 3371.
    #[command(after_help = examples!("systemctl enable --now holdfast-api", "holdfast api issue kubernetes /root/kubernetes", "holdfast api revoke kubernetes"))]
    Api(api::Api),
    /// Run hooks when problems change (holdfast-hooks.service)
    ///
    /// Hooks get HOLDFAST_EVENT (problem or cleared), HOLDFAST_CODE, HOLDFAST_SEVERITY, HOLDFAST_PATH, HOLDFAST_TEXT, HOLDFAST_COMMAND, HOLDFAST_COUNT, HOLDFAST_BOX and HOLDFAST_LEADER.
    #[command(after_help = examples!("holdfast hooks --mount /tmp/lab/box1 my-hooks"))]
    Hooks {
        /// The directory of executables
        #[arg(default_value = "/etc/holdfast/hooks.d", value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Kill a hook after this time; 0 means never
        #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
        timeout: u64,
    },
    #[command(flatten)]
    Internal(Internal),
}

#[derive(Subcommand)]
pub(super) enum Internal {
    /// For the daemon: keep the cluster store open in a process that may hang
    #[command(hide = true)]
    MetaStore { dir: PathBuf },
    /// For the daemon: hold I/O for a snapshot, and resume it even if the daemon dies
    #[command(hide = true)]
    Hold {
        seconds: u8,
        #[arg(required = true)]
        resources: Vec<String>,
    },
    /// For the daemon: send or receive one snapshot
    #[command(hide = true)]
    Transfer,
    /// For import-linstor: fill one device of an unfinished volume
    #[command(hide = true)]
    ImportDevice { volume: String, nr: u16, from: PathBuf, bytes: u64 },
    /// For systemd: run the service that the daemon has prepared for a volume
    #[command(hide = true)]
    Serve {
        resource: String,
        /// Only note for the daemon what this box lacks for its guest
        #[arg(long)]
        check: bool,
    },
    /// For DRBD: snapshot the thin copy of $DRBD_RESOURCE before a long resync
    #[command(hide = true)]
    BeforeResync { id: String, seconds: Option<u64> },
    /// For systemd: order the mounts of volumes; see systemd.generator(7)
    #[command(hide = true)]
    Generator { normal: PathBuf, early: PathBuf, late: PathBuf },
    /// For DRBD 8.4: exit with 4 if the peer of $DRBD_RESOURCE is outdated, 6 if it wins, 1 if that is unknown
    #[command(hide = true)]
    FencePeer {
        #[arg(long, value_name = "PATH", default_value = SOCKET)]
        socket: PathBuf,
    },
    /// For DRBD, with two boxes: exit with 4 if $DRBD_RESOURCE may continue without its peer, else with 1
    #[command(hide = true)]
    Guard {
        /// For systemd: if the box is shutting down, take its unused volumes down, so that the other box can open them
        #[arg(long)]
        shutdown: bool,
    },
    /// For `make install`: write man pages and completion below a directory like /usr/share
    #[command(hide = true)]
    Manuals { share: PathBuf },
}

#[derive(Args)]
pub(super) struct Wait {
    /// Volumes, snapshots as VOLUME@SNAPSHOT, or their directories
    #[arg(value_name = "VOLUME", add = ArgValueCandidates::new(mount::volumes))]
    pub words: Vec<String>,
    /// Also wait for all copies and votes
    #[arg(long)]
    pub synced: bool,
    /// Promote it here (DRBD 8.4), and wait only until this box can open it
    #[arg(long)]
    pub primary: bool,
    /// For boot units: wait until this box can open the volumes; without any, until its own copies are up
    #[arg(long)]
    pub here: bool,
    /// For holdfast-guests.service: wait for a leader, and until this box can open its volumes
    #[arg(long)]
    pub boot: bool,
    /// For holdfast.service: during a shutdown, wait for resyncs whose only source is this box
    #[arg(long)]
    pub shutdown: bool,
    /// Give up after this time, like 90 or 10m; 0 means never
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub timeout: Option<u64>,
    /// With --here or --boot: the timeout starts over after a thin pool's check
    #[arg(long)]
    pub plus_check: bool,
}

#[derive(Args)]
pub(super) struct Daemon {
    /// Run in the background, on boxes without systemd
    #[arg(long)]
    pub detach: bool,
    /// Log every command that it runs
    #[arg(long)]
    pub debug: bool,
    /// Keep the output of LVM's and DRBD's programs here, 64 MiB at most
    #[arg(long, value_name = "DIR")]
    pub record: Option<PathBuf>,
}

fn seconds(given: &str) -> Result<u64, &'static str> {
    given.parse().or_else(|_| span(given)).map_err(|_| "is not a number of seconds or a duration like 10m")
}

fn number(given: &str) -> Result<u64, &'static str> {
    given.parse().map_err(|_| "is not a sequence number")
}

fn boxes(given: &str) -> Result<usize, &'static str> {
    given.parse().ok().filter(|n| (1..=16).contains(n)).ok_or("is not a number from 1 to 16")
}

fn drbd(given: &str) -> Result<u8, &'static str> {
    let major = given.split('.').next().and_then(|major| major.parse().ok());
    major.filter(|major| [8, 9].contains(major)).ok_or("is neither 8 nor 9")
}
