//! What `health` says of the differences that a verification has found, or is yet to rule out.

use holdfast_model::{
    intent::{Assignment, Snapshot},
    storage::evidence,
    values::names::BoxName,
};

use super::problem::{Code, Problem};
use crate::world::{differences::may_be_from_guest, replica::Replica, view::View};

pub(super) fn problem(view: &View, a: &Assignment, about: &str) -> Option<Problem> {
    found(view, a, about).or_else(|| unverified(view, a, about))
}

/// DRBD calls a copy UpToDate that [may lack blocks](Assignment::unverified).
fn unverified(view: &View, a: &Assignment, about: &str) -> Option<Problem> {
    let in_doubt = Replica::copies(&view.world(), a)
        .filter(|copy| a.unverified.contains(copy.on) && copy.is_up_to_date());
    let on = listed(in_doubt.map(|copy| copy.on));
    let text = format!(
        "{about}: the copy on {on} went down during a resync, and may lack blocks: keep the other copies running until \
         its verification has ended"
    );
    (!on.is_empty()).then(|| Code::CopyUnverified.at(about, text))
}

/// A comparison found that copies differ which DRBD took for equal: a disk has changed, or lost, what it was
/// given, or a guest changed it on its way.
fn found(view: &View, a: &Assignment, about: &str) -> Option<Problem> {
    let check = a.check.as_ref()?;
    let differs_kib = check.differs_kib.filter(|differs_kib| *differs_kib > 0)?;
    let is_harmless = may_be_from_guest(&view.world(), a);
    let copies = listed(a.replicas());

    let (text, command) = if !check.overwritten.is_empty() {
        let kept = view.intent.volume_of(a).into_iter().flat_map(|volume| view.intent.snapshots_of(volume));
        let newest = kept.filter(|it| is_evidence(it) && it.at_s >= check.at_s).max_by_key(|it| it.at_s);
        let kept = newest.map(|it| format!(", whose earlier data are in {about}/snapshots/{}", it.name));
        let text = format!(
            "{differs_kib}K differed between the copies on {copies}, and a resync then overwrote the copy on {}{}: check \
             the volume's data, then echo verify > {about}/check",
            listed(&check.overwritten),
            kept.unwrap_or_default()
        );
        (text, Some(format!("echo verify > {about}/check")))
    } else if !a.unverified.is_empty() {
        let on = listed(&a.unverified);
        let text = format!(
            "{differs_kib}K differ between the copies on {copies}, since {on} went down during a resync: they are \
             repaired once the volume is not in use on {on}"
        );
        (text, Some(format!("cat {about}/checked")))
    } else {
        let advice = match is_harmless {
            true => {
                "either its guest changed memory while that was being written, which is harmless and can happen with \
                 cache=none, or a copy missed replicated writes; to make them equal,"
            }
            false => "check for a failing disk, then",
        };
        let text = format!(
            "{differs_kib}K differ between the copies on {copies}, although no write failed: {advice} write the name of \
             the box with the correct data into {about}/check to resync the other copies from it"
        );
        (text, None)
    };
    let code = if is_harmless { Code::GuestCopiesDiffer } else { Code::CopiesDiffer };
    let problem = code.at(about, format!("{about}: {text}"));
    Some(Problem { command: command.unwrap_or(problem.command), ..problem })
}

/// The evidence that is kept.
pub(super) fn advice(view: &View) -> impl Iterator<Item = String> {
    view.intent.snapshots.values().filter(|it| is_evidence(it)).filter_map(|it| {
        let path = format!("volumes/{}/snapshots/{}", view.intent.volume_with(&it.of)?.name, it.name);
        Some(format!(
            "{path} has the copy on {} from before a resync, in case its verification had found differences; once it is \
             not needed: rmdir {path}",
            listed(it.on.keys())
        ))
    })
}

fn is_evidence(snapshot: &Snapshot) -> bool {
    evidence::is_round(&snapshot.round) && snapshot.is_kept()
}

fn listed<'a>(boxes: impl IntoIterator<Item = &'a BoxName>) -> String {
    Vec::from_iter(boxes.into_iter().map(BoxName::as_str)).join(" ")
}
