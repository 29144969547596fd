//! `metrics`, in Prometheus's text exposition format 0.0.4. Names and labels are only ever added.

use std::{
    collections::BTreeSet,
    fmt::{Display, Write},
};

use holdfast_core::{
    status::{backups::Backup, problem::Severity},
    world::view::View,
};
use holdfast_model::{activity::Latency, drbd::numbers::RECORDS_MAX, util::ascii, values::names::BoxName};

use super::{
    args::Args,
    inventory::{Inventory, Leg, PoolPart, Readiness, Scope, ServiceState, Volume},
};

/// A name without the prefix, its help, and its value for one object. Names that end in `_total` are counters.
type Metric<T> = (&'static str, &'static str, fn(&T) -> Option<f64>);

const POOL: [Metric<PoolPart>; 4] = [
    ("pool_size_bytes", "Data that the pool can hold on this box.", |it| Some(it.size_bytes as f64)),
    (
        "pool_used_bytes",
        "Allocated in a thick pool, or written in a thin or ZFS pool: the space in use.",
        |it| Some(it.used_bytes as f64),
    ),
    ("pool_thin_metadata_ratio", "Used part of the thin pool's metadata.", |it| {
        Some(it.thin_metadata_percent? as f64 / 100.0)
    }),
    ("pool_lvm_metadata_ratio", "Used part of LVM's metadata area.", |it| {
        Some(f64::from(it.lvm_metadata_percent?) / 100.0)
    }),
];

const VOLUME: [Metric<Volume>; 7] = [
    ("service_up", "1 if the volume's service runs; absent while it is stopped on request.", |it| {
        it.service.as_ref().filter(|it| it.state != ServiceState::Stopped).map(|it| it.is_settled().into())
    }),
    ("volume_size_bytes", "Requested size.", |it| Some(it.size_bytes? as f64)),
    ("volume_wanted_copies", "Requested copies.", |it| it.size_bytes.map(|_| it.wanted_copies.into())),
    ("volume_usable_copies", "Copies that can serve I/O.", |it| Some(it.usable_copies as f64)),
    ("volume_quorum_margin", "Further box failures that quorum survives; -1 without quorum.", |it| {
        Some(it.quorum_margin? as f64)
    }),
    ("volume_last_snapshot_timestamp_seconds", "Time of the newest usable snapshot.", |it| {
        Some(it.snapshots.iter().rfind(|snapshot| snapshot.state == Readiness::Ready)?.created as f64)
    }),
    (
        "volume_last_verify_timestamp_seconds",
        "Start of the last verification; absent until that verification has finished.",
        |it| Some(it.verified? as f64),
    ),
];

const BACKUP: [Metric<Backup>; 2] = [
    (
        "backup_timestamp_seconds",
        "Time of the newest off-site backup or standby; 0 before the first.",
        |it| Some(it.time.unwrap_or(0) as f64),
    ),
    ("backup_failed", "1 if the last run failed.", |it| Some(it.error.is_some().into())),
];

const LEG: [Metric<Leg>; 8] = [
    (
        "copy_healthy",
        "1 if the copy is connected and UpToDate; a diskless box only has to be connected.",
        |it| Some(it.healthy.into()),
    ),
    ("copy_primary", "1 if the volume is in use on this box.", |it| Some(it.primary.into())),
    ("copy_out_of_sync_bytes", "Data that this copy lacks.", |it| Some(it.out_of_sync_bytes? as f64)),
    ("copy_resync_bytes_per_second", "Speed of the resync to this copy.", |it| {
        Some(it.resync.as_ref()?.bytes_per_second? as f64)
    }),
    ("volume_reads_total", "Read requests of applications.", |it| Some(it.io?.reads as f64)),
    ("volume_writes_total", "Write requests of applications.", |it| Some(it.io?.writes as f64)),
    ("volume_read_bytes_total", "Bytes read by applications.", |it| Some(it.io?.read_bytes as f64)),
    ("volume_written_bytes_total", "Bytes written by applications.", |it| Some(it.io?.written_bytes as f64)),
];

/// The text of `metrics`.
pub fn text(view: &View, _: &Args<'_>) -> Option<String> {
    let (status, mut out) = (Inventory::of(view, &Scope::Status), Exposition::default());
    cluster(&mut out, &status);
    store(&mut out, view);
    boxes(&mut out, &status);
    let states = status
        .volumes
        .iter()
        .map(|it| (labels([("volume", it.name.as_str()), ("state", it.state.as_str())]), 1));
    out.family("volume_state", "1 for the state that the volume is in.", states);
    out.table(&VOLUME, status.volumes.iter().map(|it| (labels([("volume", it.name.as_str())]), it)));
    let legs = status.volumes.iter().flat_map(|it| {
        it.copies.iter().map(|leg| (labels([("volume", it.name.as_str()), ("box", leg.on.as_str())]), leg))
    });
    out.table(&LEG, legs);
    backups(&mut out, &status);
    daemon(&mut out, view);
    Some(out.0)
}

fn cluster(out: &mut Exposition, status: &Inventory) {
    let (name, me) =
        (status.cluster.as_deref().unwrap_or_default(), status.on.as_ref().map_or("", BoxName::as_str));
    let info = labels([("name", name), ("box", me), ("version", env!("CARGO_PKG_VERSION"))]);
    out.family("info", "The cluster's name, and the box that answered.", [(info, 1)]);
    out.family("timestamp_seconds", "When these metrics were read.", [("", status.time)]);
    let counts = [Severity::Advice, Severity::Warning, Severity::Critical].map(|severity| {
        (
            labels([("severity", severity.as_str())]),
            status.problems.iter().filter(|it| it.severity == severity).count(),
        )
    });
    out.family("problems", "Lines in health.", counts);
    let problems = status
        .problems
        .iter()
        .map(|it| (labels([("code", &it.code), ("severity", it.severity.as_str()), ("path", &it.path)]), 1));
    out.family("problem", "1 for each current problem.", problems.collect::<BTreeSet<_>>());
}

fn store(out: &mut Exposition, view: &View) {
    out.family(
        "store_used_bytes",
        "Size of all records in the cluster store.",
        [("", view.intent.weight().bytes())],
    );
    out.family("store_limit_bytes", "Size at which the cluster store is full.", [("", RECORDS_MAX.bytes())]);
}

fn boxes(out: &mut Exposition, status: &Inventory) {
    let all = || status.boxes.iter().map(|it| (labels([("box", it.name.as_str())]), it));
    out.family(
        "box_up",
        "1 if the box is reachable.",
        all().map(|(labels, it)| (labels, u8::from(it.reachable))),
    );
    let leads = all().map(|(labels, it)| (labels, u8::from(status.leader.as_ref() == Some(&it.name))));
    out.family("box_leader", "1 if the box is the leader.", leads);
    let reachable = || status.boxes.iter().filter(|it| it.reachable);
    let disks = reachable().flat_map(|it| {
        it.disks.iter().map(|disk| {
            let [model, serial] = [&disk.model, &disk.serial].map(|text| text.as_deref().unwrap_or_default());
            (
                labels([
                    ("box", it.name.as_str()),
                    ("disk", &disk.name),
                    ("state", &disk.state),
                    ("model", model),
                    ("serial", serial),
                ]),
                1,
            )
        })
    });
    out.family("disk_state", "1 for the state that the disk is in.", disks);
    let pools = reachable().flat_map(|it| {
        it.pools.iter().map(|pool| (labels([("box", it.name.as_str()), ("pool", pool.name.as_str())]), pool))
    });
    out.table(&POOL, pools);
}

fn backups(out: &mut Exposition, status: &Inventory) {
    let all =
        || status.volumes.iter().flat_map(|it| it.backups.iter().map(|backup| (it.name.as_str(), backup)));
    out.table(&BACKUP, all().map(|(volume, it)| (labels([("volume", volume), ("kind", &it.kind)]), it)));
    // A series of its own, so that a changing text does not interrupt `backup_failed`.
    let errors = all().filter_map(|(volume, it)| {
        Some((labels([("volume", volume), ("kind", &it.kind), ("error", it.error.as_ref()?)]), 1))
    });
    out.family("backup_error", "1 with the error of a failed last run.", errors);
}

/// What this daemon has counted since it started.
fn daemon(out: &mut Exposition, view: &View) {
    out.family(
        "leader_changes_total",
        "Leader changes that this daemon has seen.",
        [("", view.activity.leader_changes)],
    );
    out.family(
        "disk_errors_total",
        "Copies that DRBD detached on this box after disk errors.",
        [("", view.disk_errors)],
    );
    let steps =
        || view.activity.steps.iter().map(|(kind, latency)| (kind, labels([("step", kind)]), latency));
    out.family(
        "step_failures_total",
        "Failed steps (operations such as LVM and DRBD commands) on this box.",
        steps().map(|(_, step, it)| (step, it.failed)),
    );
    out.head("step_duration_seconds", "histogram", "Duration of LVM and DRBD steps on this box.");
    for (kind, step, latency) in steps() {
        let bounds = Latency::BOUNDS_MS.map(|ms| (ms as f64 / 1e3).to_string());
        for (bound, count) in
            bounds.iter().map(String::as_str).zip(latency.within).chain([("+Inf", latency.count)])
        {
            out.sample("step_duration_seconds_bucket", labels([("step", kind), ("le", bound)]), count);
        }
        out.sample("step_duration_seconds_sum", &step, latency.sum_ms as f64 / 1e3);
        out.sample("step_duration_seconds_count", &step, latency.count);
    }
}

fn labels<const N: usize>(pairs: [(&str, &str); N]) -> String {
    let pairs = pairs.map(|(name, value)| {
        format!("{name}=\"{}\"", ascii::line(value).replace('\\', r"\\").replace('"', "\\\""))
    });
    format!("{{{}}}", pairs.join(","))
}

/// The text so far. Writing to a String cannot fail.
#[derive(Default)]
struct Exposition(String);

impl Exposition {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP holdfast_{name} {help}\n# TYPE holdfast_{name} {kind}");
    }

    fn sample(&mut self, name: &str, labels: impl Display, value: impl Display) {
        let _ = writeln!(self.0, "holdfast_{name}{labels} {value}");
    }

    fn family(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        self.head(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        samples.into_iter().for_each(|(labels, value)| self.sample(name, labels, value));
    }

    fn table<'a, T: 'a>(&mut self, metrics: &[Metric<T>], objects: impl Iterator<Item = (String, &'a T)>) {
        let objects: Vec<_> = objects.collect();
        for (name, help, value) in metrics {
            self.family(name, help, objects.iter().filter_map(|(labels, it)| Some((labels, value(it)?))));
        }
    }
}
