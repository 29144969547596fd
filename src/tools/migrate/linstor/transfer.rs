//! Moves one volume. One transaction completes it; anything before that is discarded and repeated after an interruption,
//! because the original may have been written meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread::sleep,
    time::Instant,
};

use holdfast_api::linstor::Cluster;
use holdfast_edge::random;
use holdfast_model::{
    intent::{self, Round},
    values::{
        names::{BoxName, PoolName, SnapshotName, VolumeName},
        properties::Owner,
        sector_size::{FORCED_BYTES, SectorSize},
        size::Size,
    },
    wish::{DeviceChange, Or, Prepared, SnapWish, VolumeChange, Whose, Wish},
};
use holdfast_tree::inventory::{Pending, Scope, Volume};

use super::{
    facts::{self, Facts, files_of},
    job::{IMPORTED, Job, PATIENCE, PAUSE, catch_up},
    plan::{Copies, Move},
    storage::{Original, Place, Staged, Superblock},
};
use crate::{
    client::Tree,
    console::say,
    failure::{Failure, Outcome, fail},
};

/// Without it, the daemon notices new LVs and freed names within a minute.
const NOTIFY: &str = "systemctl kill --kill-who=main -s USR1 holdfast || true";

type Sizes = BTreeMap<u16, Size>;

pub fn run(job: &mut Job, it: &Move) -> Outcome {
    let (name, begun) = (it.name.as_str(), Instant::now());
    let repeat =
        |failure: Failure| failure.advise(&format!("to continue, run holdfast import-linstor --yes {name}"));
    reset(job, it).map_err(repeat)?;
    if let Err(failure) = prepare(job, it).and_then(|wishes| job.commit(&wishes)) {
        // A commit without an answer may have succeeded, and then the original must stay down.
        let is_unmoved =
            catch_up(&mut job.cluster, &job.boxes.me).is_ok() && look(job, name).is_ok_and(|it| it.is_none());
        return Err(match is_unmoved && reset(job, it).is_ok() {
            true => failure.advise(&format!("{name} was not imported, and its original runs")),
            false => repeat(failure),
        });
    }
    job.journal.moved.insert(name.to_owned());
    job.save()?;
    let is_usable = |now: Volume| {
        !now.awaits(Pending::From) && !now.awaits(Pending::Link) && now.copies.iter().all(|leg| leg.usable)
    };
    until(|| {
        let is_done = it.copies.is_empty() || look(job, name)?.is_some_and(is_usable);
        Ok((!is_done).then(|| format!("{name} is imported, but not usable yet: run holdfast wait {name}")))
    })?;
    say(format_args!("imported {name} in {} s", begun.elapsed().as_secs()));
    Ok(())
}

fn reset(job: &mut Job, it: &Move) -> Outcome {
    discard(job, it.temporary.as_str())?;
    for_each(job, &it.copies, |_, of| of.activate())?;
    restore_files(job, it.name.as_str())?;
    job.boxes.run_all(it.legs.keys().map(|on| (on, format!("drbdadm adjust {}", it.name)))).map(drop)
}

/// Waits while there is an obstacle, and fails with the last one.
fn until(mut obstacle: impl FnMut() -> Result<Option<String>, Failure>) -> Outcome {
    let begun = Instant::now();
    while let Some(why) = obstacle()? {
        if begun.elapsed() > PATIENCE {
            return fail(why);
        }
        sleep(PAUSE);
    }
    Ok(())
}

fn look(job: &mut Job, name: &str) -> Result<Option<Volume>, Failure> {
    let found = job.cluster.look(&Scope::Named(vec![name.to_owned()]))?.volumes;
    Ok(found.into_iter().find(|it| it.name.as_str() == name))
}

/// Deletes a volume's snapshots, and moves it to the trash.
pub fn removal(volume: &Volume) -> Vec<Wish> {
    let remove = |name| Wish::Snap(SnapWish::Remove(Whose::Volume(volume.name.clone()), name));
    // A clone that never came up holds on to its snapshot.
    let undeploy = VolumeChange { deployed: Some(false), ..VolumeChange::default() };
    let undeploy = volume.awaits(Pending::From).then(|| Wish::ChangeVolume(volume.name.clone(), undeploy));
    undeploy
        .into_iter()
        .chain(volume.snapshots.iter().map(|it| remove(it.name.clone())))
        .chain([Wish::RemoveVolume(volume.name.clone())])
        .collect()
}

/// Removes the unfinished volume of this name, with its staged clones.
pub fn discard(job: &mut Job, temporary: &str) -> Outcome {
    let Some(volume) = look(job, temporary)? else { return Ok(()) };
    job.boxes.run_all(job.journal.answers.pools.iter().filter_map(|pool| {
        let (place, ours) = (Place::of(pool)?, job.seen.pools.get(pool.storage_pool_name.as_str())?);
        Some((&pool.node_name, place.sweep(&ours.vg, &volume.id)))
    }))?;
    job.commit(&removal(&volume)).map(|()| Tree { mount: &job.mount }.volume(temporary).purge())
}

/// Puts LINSTOR's `.res` files back, once holdfast's resource of the same name is gone.
pub fn restore_files(job: &Job, name: &str) -> Outcome {
    let ([file, aside], name) = (files_of(name), VolumeName::new(name)?);
    let script = format!(
        "if [ -e {aside} ]; then
            for _ in $(seq {}); do [ -e /etc/drbd.d/{name}.res ] || break; sleep 1; done
            [ ! -e /etc/drbd.d/{name}.res ] || {{ echo holdfast still runs a resource called {name} >&2; exit 1; }}
            mv {aside} {file}
            sync $(dirname {file})
        fi",
        PATIENCE.as_secs()
    );
    job.boxes.everywhere(&script).map(drop)
}

/// Waits until the original is closed and in sync, and returns the sector sizes of its devices.
fn settle(job: &Job, it: &Move) -> Result<Vec<u32>, Failure> {
    let mut sectors = BTreeSet::new();
    until(|| {
        let now: BTreeMap<_, _> = job
            .boxes
            .everywhere(facts::DRBD)?
            .into_iter()
            .map(|(on, text)| (on, Facts::parse(&text)))
            .collect();
        sectors = it
            .copies
            .keys()
            .filter_map(|on| now.get(on))
            .flat_map(|facts| facts.sectors(it.name.as_str()))
            .collect();
        Ok(it.obstacle(&now).or(it.unsynced(&now)))
    })?;
    Ok(Vec::from_iter(sectors))
}

fn sector_size(job: &Job, it: &Move) -> Result<SectorSize, Failure> {
    let disks = for_each(job, &it.copies, |_, of| format!("blockdev --getss {}\n", of.node()))?;
    let is_native =
        |bytes| disks.values().flat_map(|text| text.lines()).all(|line| line.parse() == Ok(bytes));
    match settle(job, it)?[..] {
        [] if it.copies.is_empty() => {
            Ok(if it.forces_sectors { SectorSize::Forced } else { SectorSize::Auto })
        }
        [bytes] if is_native(bytes) => Ok(SectorSize::Bytes(bytes)),
        [FORCED_BYTES] => Ok(SectorSize::Forced),
        ref other => fail(format!(
            "its disks cannot provide its sector sizes, {other:?}: copy it with holdfast import"
        )),
    }
}

/// Creates the volume under its temporary name, without copies.
fn define(job: &mut Job, it: &Move) -> Result<Volume, Failure> {
    let change = VolumeChange { sector_size: Some(sector_size(job, it)?), ..VolumeChange::default() };
    it.settings.apply(&mut job.cluster)?;
    job.commit(&[Wish::ChangeVolume(it.temporary.clone(), change)])?;
    look(job, it.temporary.as_str())?.map_or_else(|| fail(format!("{} was removed", it.temporary)), Ok)
}

/// Does everything but the final transaction, and returns that.
fn prepare(job: &mut Job, it: &Move) -> Result<Vec<Wish>, Failure> {
    let (name, volume) = (&it.name, &define(job, it)?);
    let mut snapshots = Vec::new();
    for old in &it.snapshots {
        snapshots.push(Prepared { at_s: old.at_s, ..stage(job, volume, &old.name, &old.copies)? });
    }
    settle(job, it)?;
    let [file, aside] = files_of(name.as_str());
    // DRBD allows one such state change at a time. A write between two of them gives the copies different UUIDs.
    for on in it.legs.keys() {
        job.boxes.run(on, &format!("drbdsetup down {name}\nmv {file} {aside}\nsync $(dirname {file})"))?;
    }
    let rename = Wish::RenameVolume(it.temporary.clone(), name.clone());
    let (mut wishes, mut deploy) = (vec![rename.clone()], Vec::new());
    if it.is_thick() {
        let sizes = common_sizes(job, name.as_str(), &it.copies, |_, of| of.inspect(&of.node()))?;
        let place = intent::Place::Boxes(it.copies.keys().map(BoxName::new).collect::<Result<_, _>>()?);
        let change = VolumeChange {
            deployed: Some(true),
            place: Some(place),
            once: true,
            ..layout(it, volume, &sizes)?
        };
        // DRBD keeps the name that a volume is deployed under.
        deploy.extend([
            Wish::ChangeVolume(name.clone(), change),
            Wish::RenameVolume(name.clone(), it.temporary.clone()),
        ]);
        job.boxes.everywhere(NOTIFY)?;
        job.commit(&[vec![rename, Wish::Snap(SnapWish::Adopt(name.clone(), snapshots))], deploy].concat())?;
        copy(job, it, &sizes)?;
    } else {
        if !it.copies.is_empty() {
            let now = stage(job, volume, &SnapshotName::new(format!("import-{}", volume.id))?, &it.copies)?;
            deploy.extend([
                Wish::ChangeVolume(name.clone(), layout(it, volume, &now.devices)?),
                Wish::Snap(SnapWish::SetFrom(name.clone(), Some((name.clone(), now.name.clone())))),
            ]);
            snapshots.push(Prepared { temporary: true, ..now });
        }
        job.boxes.everywhere(NOTIFY)?;
        wishes.extend([Wish::Snap(SnapWish::Adopt(name.clone(), snapshots))].into_iter().chain(deploy));
    }
    for (on, _) in it.legs.iter().filter(|(_, is_client)| **is_client && !it.copies.is_empty()) {
        let change = VolumeChange { client: Some((BoxName::new(on)?, true)), ..VolumeChange::default() };
        wishes.push(Wish::ChangeVolume(name.clone(), change));
    }
    let mark = (IMPORTED.to_owned(), format!("{}/{}", it.uuid, volume.id));
    wishes.push(Wish::SetProperties(
        Owner::Volume(name.clone()),
        it.leg_props.clone().into_iter().chain([mark]).collect(),
    ));
    Ok(wishes)
}

/// The sizes, pool and number of copies that the original has.
fn layout(it: &Move, volume: &Volume, sizes: &Sizes) -> Result<VolumeChange, Failure> {
    let first = it.copies.values().flat_map(BTreeMap::values).next();
    let (pool, count) =
        (first.map(|it| PoolName::new(&it.place.pool)).transpose()?, u8::try_from(it.copies.len())?);
    Ok(VolumeChange {
        size: sizes.get(&0).copied(),
        devices: sizes.range(1..).map(|(nr, size)| (*nr, DeviceChange::Size(*size))).collect(),
        replicas: (count != volume.wanted_copies).then_some(Or::Set(count)),
        pool: pool.filter(|pool| Some(pool) != volume.pool.as_ref()).map(Or::Set),
        ..VolumeChange::default()
    })
}

fn for_each(
    job: &Job,
    copies: &Copies,
    script: impl Fn(u16, &Original) -> String,
) -> Result<BTreeMap<String, String>, Failure> {
    job.boxes
        .run_all(copies.iter().map(|(on, all)| (on, all.iter().map(|(nr, of)| script(*nr, of)).collect())))
}

/// The devices' sizes, if all copies are consistent and of one data generation. `inspect` prints a superblock.
fn common_sizes(
    job: &Job,
    what: &str,
    copies: &Copies,
    inspect: impl Fn(u16, &Original) -> String,
) -> Result<Sizes, Failure> {
    let mut common = BTreeMap::new();
    for (on, text) in for_each(job, copies, inspect)? {
        let mut lines = text.lines();
        for (nr, of) in &copies[&on] {
            let Some(found) = lines.next().and_then(Superblock::parse).filter(|it| it.size < of.size) else {
                return fail(format!("{} on {on} has no consistent DRBD 9 metadata", of.path));
            };
            if *common.entry(*nr).or_insert(found) != found {
                return fail(format!(
                    "the copies of {what} differ in size or data generation, starting with {} on {on}",
                    of.path
                ));
            }
        }
    }
    Ok(common.into_iter().map(|(nr, it)| (nr, it.size)).collect())
}

/// Clones these originals into a snapshot that the volume can adopt.
fn stage(job: &Job, volume: &Volume, name: &SnapshotName, copies: &Copies) -> Result<Prepared, Failure> {
    let Some(round) = Round::parse(&format!("{:.16}", random::key()?)) else {
        return fail("no random numbers");
    };
    let script = |nr, of: &Original, write: &dyn Fn(Staged<'_>) -> String| {
        write(Staged {
            of,
            vg: &job.seen.pools[of.place.pool.as_str()].vg,
            id: &volume.id,
            round: &round,
            nr,
        })
    };
    let devices = common_sizes(job, name.as_str(), copies, |nr, of| script(nr, of, &|it| it.create()))?;
    for_each(job, copies, |nr, of| script(nr, of, &|it| it.complete(devices[&nr])))?;
    Ok(Prepared {
        name: name.clone(),
        round,
        at_s: job.seen.time,
        devices,
        copies: copies.len(),
        temporary: false,
    })
}

/// Fills a thick volume from one of its originals.
fn copy(job: &Job, it: &Move, sizes: &Sizes) -> Outcome {
    let source = it.copies.get_key_value(&job.boxes.me).or(it.copies.first_key_value());
    for (on, (nr, of)) in source.into_iter().flat_map(|(on, all)| all.iter().map(move |one| (on, one))) {
        say(format_args!(
            "copying {} of {} on {on}; holdfast top shows the rate",
            sizes[nr].about(),
            of.path
        ));
        job.boxes.run(
            on,
            &format!("holdfast import-device {} {nr} {} {}", it.temporary, of.node(), sizes[nr].bytes()),
        )?;
    }
    Ok(())
}
