//! Applications' requests that do not complete, although DRBD has not suspended them.

use holdfast_model::{
    activity::Hung,
    drbd::{Peer, Resource, minor_of},
    intent::Assignment,
};

use super::problem::{Code, Problem};
use crate::world::{replica::Replica, view::View};

/// One problem for each box on which the volume has such a request.
pub(super) fn problems(view: &View, a: &Assignment, about: &str) -> Vec<Problem> {
    let problem = |leg: Replica<'_>| {
        let sampled = &view.activity.samples.get(leg.on)?.hung;
        let hung = a.devices().filter_map(|(nr, _)| sampled.get(&minor_of(a.minor, nr))).min()?;
        let resource = leg.resource().filter(|resource| !resource.is_frozen())?;

        let (on, (cause, command)) = (leg.on, advice(*hung, &leg, resource));
        let command = format!("ssh {on} {command}");
        let text =
            format!("{about}: a request on {on} has been pending for over a minute: {cause}: {command}");
        Some(Problem { command, ..Code::RequestHung.at(about, text) })
    };
    Replica::all(&view.world(), a).filter_map(problem).collect()
}

/// The cause, and the command that releases the request. Where that would cost the data or the quorum, it only shows more.
fn advice(hung: Hung, leg: &Replica<'_>, resource: &Resource) -> (&'static str, String) {
    let name = &resource.name;
    let is_84 = leg.world.drbd(leg.on).is_some_and(|drbd| !drbd.is_9());
    let can_disconnect = is_84 && leg.is_up_to_date();
    let can_detach = resource.peers.values().any(Peer::has_good_copy);

    match hung {
        Hung::StrandedFlush => (
            "DRBD 8.4 lost a flush when it suspended I/O; do not disconnect, since only a reboot releases it",
            "reboot".to_owned(),
        ),
        Hung::Stranded if can_disconnect => (
            "DRBD did not release it after a suspension; a reconnect does",
            format!("drbdadm disconnect {name}"),
        ),
        Hung::Peer if can_disconnect => {
            ("the peer has not completed it; a reconnect releases it", format!("drbdadm disconnect {name}"))
        }
        Hung::Stranded | Hung::Peer => (
            "it waits for a peer; repair that box, or disconnect it if another copy is UpToDate; to find it",
            format!("drbdsetup status --statistics {name}"),
        ),
        Hung::Disk if can_detach => (
            "the local disk has not completed it; to continue on another copy",
            format!("drbdadm detach --force {name}"),
        ),
        Hung::Disk => {
            ("the local disk has not completed it, and no other copy is UpToDate; see", "dmesg".to_owned())
        }
        Hung::Unknown => (
            "its cause and the remedy are shown here once debugfs can be read",
            "mount -t debugfs none /sys/kernel/debug".to_owned(),
        ),
    }
}
