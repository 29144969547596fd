//! `holdfast offsite accept`: the receiving side of a standby. It takes no arguments, so that it can be an ssh key's
//! forced command. It creates volumes, and changes only those that have the sender's previous snapshot.

use std::{
    fs::{self, File},
    io::{self, BufReader, IsTerminal},
    os::fd::AsFd,
    thread::sleep,
    time::Duration,
};

use holdfast_edge::stream::Reader;
use holdfast_model::backup::{STANDBY_GROUP, is_own_snapshot};
use holdfast_tree::inventory::Readiness;

use super::link::{Impatient, Request, Unpacked, read_line, write_line};
use crate::{
    backup::{
        child::work_dir,
        receive::{self, local_name},
    },
    client::{Spec, Tree, Volume, read, settled},
    failure::{Failure, Outcome, fail},
};

/// The leader has heard by then that a device is closed.
const SETTLE: Duration = Duration::from_secs(2);

/// The snapshots that earlier transfers have left, once each is ready or has failed.
fn received(target: &Volume<'_>) -> Result<(Vec<String>, Vec<String>), Failure> {
    let is_received = |name: &String| name.split_once('.').is_some_and(|(name, _)| is_own_snapshot(name));
    let (mut ready, mut failed) = (Vec::new(), Vec::new());
    for name in target.list("snapshots")?.into_iter().filter(is_received) {
        let look = || target.tree.typed(&format!("volumes/{}/snapshots/{name}/state", target.name));
        let is_undecided = |(state, _): &(_, String)| !matches!(state, Readiness::Ready | Readiness::Failed);
        match settled(look, |now| now.is_ok_and(is_undecided))? {
            (Readiness::Ready, _) => ready.push(name),
            (Readiness::Failed, _) => failed.push(name),
            (_, state) => return fail(format!("{}@{name} is {state}: see health there", target.name)),
        }
    }
    Ok((ready, failed))
}

/// The snapshots that a transfer can build on. A failed one means that its transfer has changed the volume, which is
/// then rolled back. That keeps an undo snapshot, in case somebody has written to it since.
fn bases(target: &Volume<'_>) -> Result<Vec<String>, Failure> {
    let (ready, failed) = received(target)?;
    let is_standby = target.read("group")? == STANDBY_GROUP && target.progress()?.users.is_empty();
    if let Some(base) = ready.last().filter(|base| is_standby && failed.iter().any(|it| it > *base)) {
        target.write("from", base)?;
        target.wait(true)?;
    }

    if is_standby {
        failed.iter().try_for_each(|name| target.remove_snapshot(name))?;
    }
    Ok(ready)
}

pub(crate) fn run(tree: Tree<'_>) -> Outcome {
    if io::stdin().is_terminal() {
        return fail(
            "another cluster runs this through ssh: write standby=HOST into its groups/GROUP/backup",
        );
    }
    let mut input = BufReader::new(Impatient(io::stdin().as_fd().try_clone_to_owned()?.into()));
    let request: Request = read_line(&mut input)?;
    let target = tree.volume(request.volume.to_string());
    let (name, lock) =
        (&target.name, File::create(work_dir()?.join(format!("standby-{}.lock", target.name)))?);
    lock.try_lock()
        .or_else(|_| fail(format!("{name} is still busy with the previous transfer: see its state there")))?;
    let earlier = target.exists()?.then(|| bases(&target)).transpose()?;
    write_line(io::stdout(), &earlier)?;
    let (mut stream, head) = Reader::begin(Unpacked::new(input))?;
    let snapshot = local_name(&head.snapshot);
    // Nobody else may write before the snapshot is taken, or all later states would be wrong.
    let take = |volume: &Volume<'_>| {
        volume.snapshot(&snapshot).inspect_err(|_| drop(volume.remove_snapshot(&snapshot)))
    };
    match (&head.since, &earlier) {
        (None, None) => {
            receive::create(&target, &spec(&target, &request)?, &head, &mut stream, |volume, placement| {
                volume.write("spec", &placement.to_string())?;
                volume.wait(true).and_then(|()| take(volume).or_else(|_| take(volume)))
            })?
        }
        (Some(since), Some(earlier)) if earlier.contains(&local_name(since)) => {
            if !target.progress()?.users.is_empty() {
                return fail(format!(
                    "{name} is in use in the second cluster: close it there, and use a clone instead"
                ));
            }
            let mut is_partial = false;
            let result = target.with_devices(|devices| {
                receive::check_unwritten(tree, &target, since)?;
                let updated =
                    receive::update(&target, devices, since, &head, &mut stream).and_then(|()| take(&target));
                is_partial = updated.is_err();
                updated
            });
            result.map_err(|it| if is_partial { roll_back(&target, &local_name(since), it) } else { it })?;
        }
        (_, _) => return fail(format!("{name} is not a standby of that volume: rename it")),
    }
    earlier.iter().flatten().filter(|old| **old != snapshot).try_for_each(|old| target.remove_snapshot(old))
}

fn spec(target: &Volume<'_>, request: &Request) -> Result<Spec, Failure> {
    let group = target.tree.path("groups").join(STANDBY_GROUP);
    if fs::create_dir(&group).is_ok() {
        ["backup", "snapshot-every"].iter().try_for_each(|file| fs::write(group.join(file), "never"))?;
    }
    let pool = request.pool.as_ref().map_or_else(|| read(&group.join("pool")), |it| Ok(it.to_string()))?;
    if !target.tree.read(format!("pools/{pool}/kind")).is_ok_and(|kind| kind != "lvm") {
        return fail(format!(
            "the second cluster has no thin or ZFS pool {pool:?}: name one with standby-pool=POOL"
        ));
    }
    Spec::of_operands(&Vec::from_iter(
        [format!("pool={pool} group={STANDBY_GROUP}")]
            .into_iter()
            .chain(Spec::unusual_sectors(&request.sector_size)),
    ))
}

/// One attempt only: if somebody has opened the volume, its changes are no longer just this transfer's.
fn roll_back(target: &Volume<'_>, base: &str, failure: Failure) -> Failure {
    sleep(SETTLE);
    match target
        .ask_once(|| fs::write(target.path("from"), format!("{base} undo=no")))
        .and_then(|()| target.wait(false))
    {
        Ok(()) => {
            let cause = failure.text.split("; ").next().unwrap_or_default();
            Failure { text: format!("{cause}; {} was rolled back", target.name), ..failure }
        }
        Err(_) => failure,
    }
}
