//! A guest's live migration. The source's run stays the service's run until the guest has left it, and
//! [`Service::next`] is the target's. So a failed migration only drops `next`.

use holdfast_model::{
    intent::Assignment,
    service::{Failure, Phase, Service},
    step::lane,
};

use crate::{
    leader::dual_primary::can_share,
    world::{World, replica::Replica},
};

/// The target has this long to become the second Primary.
const PREPARE_WITHIN_MS: u64 = 60_000;

/// Whether the guest can leave this leg without a restart: a third box could decide between two Primaries.
pub fn can_migrate(source: &Replica<'_>) -> bool {
    source.needs_majority() && (source.is_9() || can_share(source.a))
}

/// The guest has powered itself off.
pub(super) fn has_powered_off(world: &World<'_>, a: &Assignment, service: &Service) -> bool {
    let unit = service.run.as_ref().and_then(|run| Replica::of(world, a, &run.on)?.unit_in(run));
    unit.is_some_and(|unit| unit.guest.is_off)
}

/// Ends a migration whose outcome is known. `age_ms`: how long it has been under way.
pub(super) fn settle_migration(world: &World<'_>, a: &Assignment, service: &mut Service, age_ms: u64) {
    let (Some(run), Some(next)) = (&service.run, service.next.clone()) else {
        return service.next = None;
    };
    let (source, target) = (Replica::of(world, a, &run.on), Replica::of(world, a, &next.on));
    let (at_source, at_target) =
        (source.and_then(|it| it.unit_in(run)), target.and_then(|it| it.unit_in(&next)));

    // The target's unit finds out by itself whether the guest has arrived.
    let has_rebooted = source.and_then(|it| it.report()).is_some_and(|it| it.services.known().is_some());
    let has_left = at_source.map_or(has_rebooted, |unit| unit.phase != Phase::Running);
    if has_left || at_target.is_some_and(|unit| unit.phase == Phase::Running) {
        service.run = service.next.take();
        return;
    }

    // Once the source may have begun, only the two units can call it off: the guest may have switched over.
    let stayed =
        at_source.and_then(|unit| unit.guest.stayed.as_ref()).filter(|(number, _)| *number == next.number);
    let has_begun = at_source.is_none_or(|unit| unit.guest.ordered == Some(next.number));
    let why = match (stayed, at_target) {
        (Some((_, why)), _) => why.clone(),
        (None, Some(unit)) if unit.phase != Phase::Starting => {
            unit.why.clone().unwrap_or_else(|| "its unit was stopped".to_owned())
        }
        _ if age_ms >= PREPARE_WITHIN_MS && (!has_begun || source.is_none_or(|it| !it.is_seen_in_use())) => {
            let trouble = target.and_then(|it| it.report()?.trouble.get(&lane(&a.resource)));
            trouble.cloned().unwrap_or_else(|| "it did not become the second Primary in time".to_owned())
        }
        _ => return,
    };
    service.next = None;
    service.failed = Some(Failure { on: next.on, why: Some(why), started: false, is_migration: true });
}
