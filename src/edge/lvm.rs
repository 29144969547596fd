//! LVM: looking at the pools' volume groups, and making, growing and removing logical volumes in them.
//!
//! Why: everything that may destroy data goes by tags, and these are asked of LVM right before, not believed
//! from an earlier look; only lvcreate's own word counts for the step that follows it. A volume group is ours
//! if it is called `holdfast-POOL` and has the tag `holdfast`; a logical volume is ours if it has all of its
//! tags. Nothing else is written. LVM's writing commands on one volume group wait for each other inside LVM,
//! with its own lock and a process each; a mutex per group here makes them wait without a process. What must
//! not go in: what lies on a logical volume (edge/drbd.rs, edge/disks/zero.rs), whether a disk is blank
//! (edge/disks/udev.rs).

mod activation;
mod aliases;
mod call;
mod candidates;
mod costs;
mod fresh;
mod growth;
mod incoming;
mod interrupted;
mod leftovers;
mod pvs;
mod replugged;
pub mod report;
mod retake;
mod settings;
mod shared;
mod site;
mod suspended;
mod tail;
mod thin;
mod thin_check;
mod thin_tools;
mod wipe;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_model::{
    report::{Known, Lv, Vg},
    step::{LvRef, StepClass, StepError, errors::refused},
    storage::{
        backing::{Candidate, STORE_POOL},
        disk::PvOf,
        lv,
    },
    values::{
        names::{DiskIdent, PoolName, VolumeId},
        size::Size,
    },
};
use parking_lot::Mutex;

use super::{
    disks::zero,
    outcome::system_error,
    run::{NO_DEADLINE, Programs, Tool},
    tags::{self, ID, OURS},
};
use call::Call;
use costs::Costs;
use fresh::Fresh;
use report::{Kind, VgReport};
use retake::Placeholders;
use settings::Settings;
use site::Site;
use thin_check::FullChecks;

/// LVM scans all disks; on an emulated machine under load it takes 20 s, and a dying disk takes longer.
const DEADLINE: Duration = Duration::from_secs(120);
/// For each new PV: the smallest metadata area limits the whole group, and LVM's default holds about 1,100 LVs. This
/// one holds 18,000. LVM extends it to the end of the first 16 MiB, which are wiped when a disk is released.
const METADATA_AREA: [&str; 2] = ["--metadatasize", "15m"];
/// Disks that are plugged in together are claimed together: the first waits so long for the others.
const TOGETHER: Duration = Duration::from_millis(100);
/// The daemon asks for a report once a minute, and after udev's events.
const RECENT: Duration = Duration::from_secs(70);

pub(crate) type Report = Result<Arc<VgReport>, StepError>;
/// By device: the group that it is to be in, and which disk it is.
type Claims = BTreeMap<String, (String, DiskIdent)>;

/// What the last report said of a pool's group.
struct Ours {
    site: Site,
    /// See [`wipe::clean_devices`].
    clean: Option<Vec<String>>,
}

/// LVM on this box.
pub struct Lvm {
    programs: Arc<Programs>,
    settings: Settings,
    locks: Mutex<BTreeMap<String, Arc<Mutex<()>>>>,
    /// Groups that were seen to be ours: a name is not looked up again for each new LV.
    ours: Mutex<BTreeMap<String, Ours>>,
    /// Disks that wait to be claimed.
    claims: Mutex<Claims>,
    /// Devices that this daemon began to empty.
    moves: Mutex<BTreeSet<String>>,
    fresh: Fresh,
    /// LVM's last report, and when it was asked for it.
    last: Mutex<Option<(Instant, Report)>>,
    /// When the last command ended that may have changed something.
    changed: Mutex<Instant>,
    costs: Costs,
    checks: FullChecks,
    placeholders: Placeholders,
}

impl Lvm {
    /// With LVM's program as found at start.
    pub fn new(programs: Arc<Programs>) -> Self {
        Self {
            settings: Settings::new(Arc::clone(&programs)),
            programs,
            locks: Mutex::default(),
            ours: Mutex::default(),
            claims: Mutex::default(),
            moves: Mutex::default(),
            fresh: Fresh::default(),
            last: Mutex::default(),
            changed: Mutex::new(Instant::now()),
            costs: Costs::default(),
            checks: FullChecks::default(),
            placeholders: Placeholders::default(),
        }
    }

    /// The same; `changed` is called when /etc/lvm was changed, which may hide other disks, and after a thin
    /// pool's check.
    pub fn telling(mut self, changed: impl Fn() + Send + Sync + 'static) -> Self {
        self.settings.changed = Some(Arc::new(changed));
        self
    }

    /// The pools' volume groups with the LVs that are ours.
    pub fn vgs(&self) -> Known<BTreeMap<PoolName, Vg>> {
        match self.report() {
            Ok(report) => facts(&report).map(|mut vgs| {
                for (pool, facts) in &mut vgs {
                    let Some(vg) = report.vgs.get(&lv::vg_name(pool)) else { continue };
                    self.costs.tell(&self.programs, vg, facts);
                    facts.unmapped = replugged::unmapped(vg);
                    if let Some(thin) = &mut facts.thin {
                        thin.checking = self.checks.is_running(&Site::of(vg));
                    }
                }
                vgs
            }),
            Err(error) => Known::Unknown(error.text),
        }
    }

    /// The groups and thin pools that a pool could share, by the last report.
    pub fn candidates(&self) -> Vec<Candidate> {
        match &*self.last.lock() {
            Some((_, Ok(report))) => candidates::all(report),
            Some((_, Err(_))) | None => Vec::new(),
        }
    }

    /// The group of each device that is in one, of a pool or somebody else's, as of `asked` or later.
    pub fn pools_by_device(&self, asked: Instant) -> Result<BTreeMap<String, PvOf>, StepError> {
        let report = self.report_since(asked)?;
        let pools = report.vgs.values().filter(|vg| vg.shared.is_none()).flat_map(|vg| {
            let group = pool_of(vg).map_or_else(|| PvOf::Other(vg.name.clone()), PvOf::Pool);
            vg.pvs.iter().filter(|pv| !pv.missing).map(move |pv| (pv.device.clone(), group.clone()))
        });
        let others = report.ambiguous_pvs.iter();
        let others = others.map(|(device, vg)| (device.clone(), PvOf::Other(vg.clone())));
        Ok(pools.chain(others).collect())
    }

    fn reuse(&self, lv: &LvRef) -> Result<(), StepError> {
        let found = self.find(lv)?;
        if found.active { Ok(()) } else { self.switch_on(lv, found.kind) }
    }

    /// Has the kernel look for the LV's disks again: one that was pulled out and is back is another device to
    /// it.
    pub fn refresh(&self, lv: &LvRef) -> Result<(), StepError> {
        if self.find(lv)?.kind == Kind::Thin && self.revive(lv)? {
            return Ok(());
        }
        self.lvm("lvchange").arg("--refresh").copy(lv).run_in_kernel()
    }

    /// Does something to a group of ours as it is now, in its turn.
    fn on_group<T>(
        &self,
        pool: &PoolName,
        act: impl FnOnce(&report::Vg) -> Result<T, StepError>,
    ) -> Result<T, StepError> {
        self.on_group_by(Self::report, pool, act)
    }

    /// The same, as `report` has it.
    fn on_group_by<T>(
        &self,
        report: fn(&Self) -> Report,
        pool: &PoolName,
        act: impl FnOnce(&report::Vg) -> Result<T, StepError>,
    ) -> Result<T, StepError> {
        let vg = lv::vg_name(pool);
        let lock = self.lock(&vg);
        let _turn = self.turn_unless_checked(&vg, &lock)?;
        let report = report(self)?;
        if report.ambiguous.contains(&vg) {
            return Err(ambiguous(&vg));
        }
        act(report.vgs.get(&vg).filter(|vg| pool_of(vg).is_some()).ok_or_else(|| foreign(&vg))?)
    }

    fn switch_on(&self, lv: &LvRef, kind: Kind) -> Result<(), StepError> {
        self.lvchange_ay(kind).copy(lv).run_in_kernel()
    }

    /// Gives it to another volume, if it is not open. The tags change last: until then it is the old one's,
    /// under either name.
    pub fn relabel(&self, lv: &LvRef, name: &str, id: &VolumeId) -> Result<(), StepError> {
        let vg = lv::vg_name(&lv.pool);
        let lock = self.lock(&vg);
        let _turn = lock.lock();
        match self.find(lv) {
            Err(error) if error.class == StepClass::Gone => return Ok(()),
            Ok(found) if found.open => return Err(busy(lv)),
            found => drop(found?),
        }
        if lv.name != name {
            self.lvm("lvrename").copy(lv).lv(&vg, name).run()?;
            self.link(&lv.pool, name)?;
        }
        let [old, new] = [&lv.id, id].map(|id| format!("{ID}{id}"));
        self.lvm("lvchange").args(["--deltag", &old, "--addtag", &new]).lv(&vg, name).run()
    }

    /// Removes it with its thick snapshots, if none is open. Extents that cannot be zeroed at once are left to
    /// [`Lvm::wipe`]. An LV that does not exist is no error.
    pub fn remove(&self, lv: &LvRef) -> Result<(), StepError> {
        let vg = lv::vg_name(&lv.pool);
        let lock = self.lock(&vg);
        let turn = lock.lock();
        self.fresh.forget(lv);
        let report = self.report()?;
        let found = match find_in(&report, lv) {
            Err(error) if error.class == StepClass::Gone => return Ok(()),
            found => found?,
        };
        let group = report.vgs.get(&vg).ok_or_else(|| foreign(&vg))?;
        let snapshots = || group.lvs.iter().filter(|it| it.kind == Kind::Thick && it.origin == lv.name);
        if found.open || snapshots().any(|snapshot| snapshot.open) {
            return Err(busy(lv));
        }
        // A thin pool zeroes each chunk before it is reused.
        if found.kind == Kind::Thin {
            return self.remove_lv(&vg, found);
        }
        snapshots().try_for_each(|snapshot| self.retire(group, snapshot))?;
        if found.partial {
            return self.retire(group, found);
        }
        if !found.active {
            self.switch_on(lv, found.kind)?;
        }
        // Zeroing may take seconds, and a snapshot waits for this lock with I/O suspended.
        drop(turn);
        let device = lv::lv_path(&lv.pool, &lv.name);
        // At least both ends: with wiping off, a stale DRBD signature in reused space would be taken for a replica's.
        let zero = || zero::cheaply(Path::new(&device)).map_err(|e| system_error(&device, &e));
        // If its disk was unplugged, the kernel still maps the old device.
        if zero().or_else(|_| self.refresh(lv).and_then(|()| zero()))? {
            let _turn = lock.lock();
            return self.remove_lv(&vg, found);
        }
        self.on_group(&lv.pool, |group| self.retire(group, found))
    }

    fn find(&self, lv: &LvRef) -> Result<report::Lv, StepError> {
        self.fresh.forget(lv);
        let report = self.report()?;
        find_in(&report, lv).cloned()
    }

    fn site(&self, vg: &str) -> Site {
        let ours = self.ours.lock();
        ours.get(vg).map_or_else(|| Site { vg: vg.to_owned(), ..Site::default() }, |it| it.site.clone())
    }

    /// See [`Site::link`].
    fn link(&self, pool: &PoolName, name: &str) -> Result<(), StepError> {
        self.site(&lv::vg_name(pool))
            .link(name)
            .map_err(|error| system_error(&lv::lv_path(pool, name), &error))
    }

    fn is_ours(&self, vg: &str) -> Result<bool, StepError> {
        let seen = self.ours.lock().contains_key(vg);
        Ok(seen || self.report()?.vgs.get(vg).is_some_and(|vg| pool_of(vg).is_some()))
    }

    /// How all groups are now: no report is asked for before this was called, and many who ask at once share
    /// one.
    fn report(&self) -> Report {
        self.report_since(Instant::now())
    }

    /// The last report, unless we have changed something since. It is only for steps that destroy nothing: after
    /// somebody else's change LVM refuses them, and the next attempt follows a new report.
    fn recent_report(&self) -> Report {
        // A write to a shared group needs to know that all its devices are there: see `Call::run`.
        if self.ours.lock().values().any(|it| it.site.backing.is_some()) {
            return self.report();
        }

        let changed = *self.changed.lock();
        let oldest = Instant::now().checked_sub(RECENT).unwrap_or(changed);
        self.report_since(oldest.max(changed)).or_else(|_| self.report())
    }

    fn report_since(&self, asked: Instant) -> Report {
        let mut last = self.last.lock();
        if let Some((_, report)) = last.as_ref().filter(|(begun, _)| *begun >= asked) {
            return report.clone();
        }
        let begun = Instant::now();
        let report = self.ask().map(Arc::new);
        *last = Some((begun, report.clone()));
        report
    }

    fn ask(&self) -> Result<VgReport, StepError> {
        let unlocked = self.checks.may_block_lvm().then_some("--nolocking");
        let cmd = self.programs.cmd(Tool::Lvm, DEADLINE).arg("fullreport").args(unlocked);
        let output = self.settings.run(cmd.unsaid(report::ARGS), None)?;
        let mut report = VgReport::parse(&aliases::resolved(&output.stdout)).map_err(refused)?;
        report.take_returned(&aliases::resolved(&output.stderr));
        shared::project(&mut report);
        for vg in report.vgs.values().filter(|vg| vg.shared.is_some()) {
            shared::link_all(vg).map_err(|error| system_error(&format!("/dev/{}", vg.name), &error))?;
        }
        let ours = report
            .vgs
            .values()
            .filter(|vg| pool_of(vg).is_some())
            .map(|vg| (vg.name.clone(), Ours { site: Site::of(vg), clean: wipe::clean_devices(vg) }))
            .collect();
        *self.ours.lock() = ours;
        Ok(report)
    }

    /// Whether the admin's settings hide this disk from LVM.
    pub fn hides(&self, device: &str, ident: &DiskIdent) -> Result<bool, StepError> {
        self.settings.hide(device, ident)
    }

    fn lock(&self, vg: &str) -> Arc<Mutex<()>> {
        let mut locks = self.locks.lock();
        Arc::clone(locks.entry(vg.to_owned()).or_default())
    }

    fn lvm(&self, command: &str) -> Call<'_> {
        self.lvm_on(Kind::Thick, command)
    }

    /// A command that may activate or deactivate an LV of this kind. A thin one has no deadline: LVM may check another
    /// program's pool in full, and must not be interrupted in that.
    fn lvm_on(&self, kind: Kind, command: &str) -> Call<'_> {
        let deadline = if kind == Kind::Thick { DEADLINE } else { NO_DEADLINE };
        Call::new(self, kind, self.programs.cmd(Tool::Lvm, deadline).arg(command))
    }
}

/// The LV of that name, if its tags are these. Gone: there is none in a group that could be looked at.
fn find_in<'r>(report: &'r VgReport, lv: &LvRef) -> Result<&'r report::Lv, StepError> {
    let vg = lv::vg_name(&lv.pool);
    if report.ambiguous.contains(&vg) {
        return Err(ambiguous(&vg));
    }
    let gone = |text| StepError { class: StepClass::Gone, text };
    let Some(group) = report.vgs.get(&vg) else {
        return Err(refused(format!("there is no volume group {vg}: its disks may be missing")));
    };
    if pool_of(group).is_none() {
        return Err(foreign(&vg));
    }
    let found = group.lvs.iter().find(|found| found.name == lv.name);
    let found = found.ok_or_else(|| gone(format!("there is no LV {}", full_name(lv))))?;
    tags::check(&found.tags, lv, &format!("LV {}", full_name(lv))).map(|()| found)
}

fn size_arg(size: Size) -> String {
    format!("{}b", size.bytes())
}

fn full_name(lv: &LvRef) -> String {
    format!("{}/{}", lv::vg_name(&lv.pool), lv.name)
}

fn foreign(vg: &str) -> StepError {
    refused(format!(
        "the volume group {vg} is missing, or has no tag {OURS} to mark it as holdfast's: left unchanged"
    ))
}

fn ambiguous(vg: &str) -> StepError {
    refused(format!(
        "there are several volume groups called {vg} (a copied disk?): left unchanged; `vgs -o \
         vg_name,vg_uuid,pv_name` shows them, `vgrename UUID NAME` renames the one that is not holdfast's; if the pool \
         shares a group, that group's name or its LV {vg}+pool exists twice"
    ))
}

fn busy(lv: &LvRef) -> StepError {
    StepError { class: StepClass::Busy, text: format!("LV {} is open", full_name(lv)) }
}

/// The pool that a group is of, if it is ours.
fn pool_of(vg: &report::Vg) -> Option<PoolName> {
    let pool = vg.name.strip_prefix("holdfast-")?;
    if vg.tags.contains(OURS) { PoolName::new(pool).ok() } else { None }
}

fn facts(report: &VgReport) -> Known<BTreeMap<PoolName, Vg>> {
    if let Some(vg) = report.ambiguous.iter().find(|vg| vg.starts_with("holdfast-")) {
        return Known::Unknown(ambiguous(vg).text);
    }
    Known::Known(report.vgs.values().filter_map(|vg| Some((pool_of(vg)?, vg_facts(vg)))).collect())
}

fn vg_facts(vg: &report::Vg) -> Vg {
    let there = || vg.pvs.iter().filter(|pv| !pv.missing);
    let unwiped = wipe::facts(vg);
    let held = |pv: &report::Pv| unwiped.held_on(&pv.device);
    let pvs: BTreeMap<_, _> =
        there().map(|pv| (pv.device.clone(), Size(pv.free_bytes).plus(held(pv)))).collect();
    let used = there().map(|pv| (pv.device.clone(), Size(pv.used_bytes).minus(held(pv))));
    let marked = vg.pvs.iter().filter(|pv| pv.is_marked_missing()).map(|pv| &pv.device);
    let mut lying: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for lv in vg.lvs.iter().filter(|lv| lv_facts(lv).is_some()) {
        for device in &lv.devices {
            lying.entry(device.clone()).or_default().insert(lv.name.clone());
        }
    }
    Vg {
        size: Size(vg.size_bytes),
        // LVM counts the free space of missing disks too; nothing can be made there.
        free: Size(pvs.values().fold(0, |sum, free| sum.saturating_add(free.bytes()))),
        extent: Size(vg.extent_bytes),
        pvs,
        used: used.filter(|(_, used)| used.bytes() > 0).collect(),
        lying,
        missing_pvs: vg.missing_pvs,
        partial: vg.lvs.iter().filter(|lv| lv.partial).map(|lv| lv.name.clone()).collect(),
        returned: vg.returned.iter().chain(marked).cloned().collect(),
        lvs: vg.lvs.iter().filter_map(lv_facts).collect(),
        thin: thin::pool_facts(vg),
        zpool: false,
        metadata_percent: vg.metadata_percent,
        snapshots: thin::snapshot_facts(vg),
        incoming: vg
            .lvs
            .iter()
            .filter(|lv| lv.tags.contains(tags::INCOMING))
            .map(|lv| (lv.name.clone(), Size(lv.size_bytes)))
            .collect(),
        unwiped,
        shared: None,
        unmapped: BTreeSet::new(),
        rank: 0,
        is_for_store: pool_of(vg).is_some_and(|pool| pool.as_str() == STORE_POOL),
    }
    .within(vg.shared.clone())
}

/// None: not ours.
fn lv_facts(lv: &report::Lv) -> Option<Lv> {
    let is_measured = lv.kind == Kind::Thin && lv.active && lv.health.is_empty();
    let (size, written) = (growth::counted(lv), thin::part(lv.size_bytes, lv.data_hundredths));
    let sixteenths = size.minus(written).bytes().checked_div(size.bytes() / 16).filter(|_| is_measured);
    let unwritten = sixteenths.and_then(|count| count.try_into().ok()).unwrap_or(0);
    let copy = tags::copy(&lv.tags, &lv.name, size, lv.active)?;
    Some(growth::with_headroom(Lv { unwritten, ..copy }, lv))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vg(name: &str, tags: &[&str], lvs: Vec<report::Lv>) -> report::Vg {
        let pv = |device: &str, missing| report::Pv {
            device: device.into(),
            uuid: String::new(),
            free_bytes: 40,
            used_bytes: 0,
            missing,
        };
        report::Vg {
            name: name.into(),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            size_bytes: 200,
            free_bytes: 80,
            extent_bytes: 4,
            missing_pvs: 1,
            metadata_percent: None,
            pvs: vec![pv("/dev/vdb", false), pv("[unknown]", true)],
            lvs,
            ..report::Vg::default()
        }
    }

    fn lv(name: &str, tags: &[&str]) -> report::Lv {
        report::Lv {
            name: name.into(),
            size_bytes: 60,
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            active: true,
            ..report::Lv::default()
        }
    }

    fn report(vgs: Vec<report::Vg>) -> VgReport {
        VgReport {
            vgs: vgs.into_iter().map(|vg| (vg.name.clone(), vg)).collect(),
            ambiguous: BTreeSet::new(),
            ambiguous_pvs: BTreeMap::new(),
        }
    }

    #[test]
    fn free_space_beyond_all_numbers_is_the_largest_one() {
        let mut huge = vg("holdfast-main", &["holdfast"], Vec::new());
        huge.pvs = ["/dev/vdb", "/dev/vdc"]
            .map(|device| report::Pv {
                device: device.into(),
                uuid: String::new(),
                free_bytes: u64::MAX,
                used_bytes: 0,
                missing: false,
            })
            .into();
        assert_eq!(vg_facts(&huge).free, Size(u64::MAX));
    }

    #[test]
    fn only_groups_and_volumes_with_our_tags_are_ours() {
        let id = "holdfast.id=0123456789abcdef";
        let lvs = vec![
            lv("db.0", &[id, "holdfast.device=0", "holdfast.generation=2", "holdfast.fresh"]),
            lv("other", &["backup"]),
            lv("half", &[id, "holdfast.device=0"]),
            lv("odd", &["holdfast.id=x", "holdfast.device=0", "holdfast.generation=1"]),
        ];
        let vgs = vec![
            vg("holdfast-main", &["holdfast"], lvs),
            vg("holdfast-notours", &[], vec![]),
            vg("system", &["holdfast"], vec![]),
        ];
        let Known::Known(found) = facts(&report(vgs)) else { panic!("it is known") };
        assert_eq!(found.keys().map(ToString::to_string).collect::<Vec<_>>(), ["main"]);
        let main = found.values().next().unwrap();
        assert_eq!(main.lvs.iter().map(|lv| lv.name.as_str()).collect::<Vec<_>>(), ["db.0"]);
        assert!(main.lvs[0].fresh && !main.lvs[0].zeroed && main.lvs[0].life == 2);
    }

    #[test]
    fn free_space_of_a_missing_disk_is_not_counted() {
        let Known::Known(found) = facts(&report(vec![vg("holdfast-main", &["holdfast"], vec![])])) else {
            panic!("it is known")
        };
        let main = found.values().next().unwrap();
        assert_eq!((main.free, main.missing_pvs, main.pvs.len()), (Size(40), 1, 1));
    }

    #[test]
    fn two_groups_of_one_name_make_all_unknown() {
        let mut twice = report(vec![]);
        twice.ambiguous.insert("holdfast-main".into());
        assert!(facts(&twice).known().is_none());
        let mut elsewhere = report(vec![]);
        elsewhere.ambiguous.insert("system".into());
        assert!(facts(&elsewhere).known().is_some());
    }
}
