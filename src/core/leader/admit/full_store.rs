//! What a full cluster store still accepts: requests that do not grow it, removals and recovery.

use holdfast_model::{
    backup::BackupWish,
    drbd::numbers::RECORDS_MAX,
    intent::{Intent, Txn, Volume},
    refusal::{Errno, Refusal, quote},
    values::{properties::Owner, size::Size},
    wish::{DeviceChange, ServeWish, SnapWish, VolumeChange, Wish},
};

use super::refuse;

/// Properties may still grow by so many bytes: platforms mark a volume before they delete or migrate it.
const SMALL_BYTES: u64 = 256;
/// All such additions together.
const RESERVE: Size = Size(128 << 10);
/// linstor-csi sets this before it deletes a volume, so it is accepted even after the reserve is used up.
const DELETION_MARK: (&str, &str) = ("BalanceResourcesEnabled", "false");

/// Refuses a wish whose transaction would grow a full store.
pub(super) fn check(intent: &Intent, wish: &Wish, txn: &Txn) -> Result<(), Refusal> {
    if txn.is_empty() || removes(wish) || recovers(intent, wish) {
        return Ok(());
    }
    let Some(why) = intent.why_full() else { return Ok(()) };
    let (before, mut after) = (intent.weight(), intent.clone());
    after.apply(txn);
    match (after.weight().bytes().saturating_sub(before.bytes()), wish) {
        (0, _) => Ok(()),
        (..=SMALL_BYTES, Wish::SetProperties(..)) if before < RECORDS_MAX.plus(RESERVE) => Ok(()),
        (_, Wish::SetProperties(_, changes)) => {
            let (key, _) = changes.iter().max_by_key(|(_, value)| value.len()).unwrap_or_default();
            refuse(Errno::NoSpace, format!("property {} does not fit: {why}", quote(key)))
        }
        _ => refuse(Errno::NoSpace, format!("the request does not fit: {why}")),
    }
}

/// These may add records at first, such as the orders to delete copies.
fn removes(wish: &Wish) -> bool {
    if let Wish::SetProperties(Owner::Volume(_), changes) = wish {
        return changes.iter().all(|pair| pair.1.is_empty() || pair == DELETION_MARK);
    }
    matches!(
        wish,
        Wish::RemoveVolume(_)
            | Wish::Purge(_)
            | Wish::RemoveBox(_)
            | Wish::SetTrashKeep(_)
            | Wish::Snap(SnapWish::Remove(..))
            | Wish::Serve(_, ServeWish::Line(None) | ServeWish::Chap(None))
    )
}

/// These keep existing data available and safe. The meta resource has room beyond the limit for them.
/// A new resource, client or snapshot is refused where it is made, whichever wish asks for it.
fn recovers(intent: &Intent, wish: &Wish) -> bool {
    if let Wish::ChangeVolume(name, change) = wish {
        return intent.volumes.get(name).is_some_and(|volume| !adds_settings(volume, change));
    }
    // A replacement box needs its labels to get copies.
    if let Wish::SetLabels(name, _) = wish {
        return intent.members.get(name).is_some_and(|member| member.labels == Default::default());
    }
    matches!(
        wish,
        Wish::BringBack(..)
            | Wish::Backup(BackupWish::State(..))
            | Wish::Check(..)
            | Wish::SetRole(..)
            | Wish::SetDiskPool(..)
            | Wish::LoseDisk(..)
            | Wish::WipeDisk(..)
            | Wish::AdoptGroup(..)
            | Wish::Use(..)
            | Wish::SetPoolWipe(..)
            | Wish::SetPreferredLeader(_)
            | Wish::SetHealAfter(_)
            | Wish::SetDuty(..)
            | Wish::DrainWithOneCopy(_)
            | Wish::SetOperators(..)
            | Wish::SetKey(..)
            | Wish::SetAddress(..)
            | Wish::SetNextAddress(..)
            | Wish::SetAddresses(_)
            | Wish::SetSecondAddress(..)
            | Wish::Join(..)
            | Wish::Bring(..)
            | Wish::Snap(
                SnapWish::SetFrom(..) | SnapWish::RollBackWithoutUndo(..) | SnapWish::SetOvercommit(..)
            )
            | Wish::Serve(_, ServeWish::Auto | ServeWish::Stop | ServeWish::Move(_))
    )
}

/// It does more than resize, move, hold, share or undeploy the volume.
fn adds_settings(volume: &Volume, change: &VolumeChange) -> bool {
    let VolumeChange { options, group, zones, filesystem, peers, devices, .. } = change;
    options.is_some()
        || group.is_some()
        || zones.is_some()
        || filesystem.is_some()
        || peers.is_some()
        || devices.iter().any(|(nr, it)| *it != DeviceChange::Remove && !volume.more.contains_key(nr))
}
