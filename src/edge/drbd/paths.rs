//! DRBD 9: what `drbdadm adjust` needs help with when the addresses of a link change.

use std::collections::BTreeSet;

use holdfast_model::{
    drbd::res_file::ResFile,
    step::{StepError, errors::refused},
};

use super::{Drbd, call};
use crate::{outcome::step_error, run::run};

impl Drbd {
    /// DRBD 9 refuses to take away the path that is in use while there is another, and 9.2.18 has a bug by
    /// which its receiver dies when a path goes at which it waits for a peer: such links are taken down
    /// first. Adjusting brings them up.
    pub(super) fn leave_paths(&self, resource: &str, text: &str) -> Result<(), StepError> {
        let seen = run(&self.drbdsetup().args(["events2", "--now", resource])).map_err(|e| step_error(&e))?;
        for node_id in strayed(&seen.stdout, text) {
            // Refused to a Primary that would lose its quorum by that: it is this link's turn when another is
            // back.
            let cut = self.drbdsetup().args(["disconnect", resource, &node_id.to_string()]);
            if let Err(error) = call(&cut) {
                log::info!(
                    "{resource} keeps an obsolete network path, because disconnecting the peer failed: \
                     {error}"
                );
            }
        }
        Ok(())
    }

    /// drbdadm ends all links that change before it makes one anew, and stops if one is refused. DRBD always refuses
    /// the last link of a Primary without a disk. So those that were ended get their new paths here, and the next
    /// `adjust` can end the last.
    pub(super) fn renew_paths(&self, resource: &str, text: &str) -> Result<(), StepError> {
        let Some(found) = self.look(resource)? else { return Ok(()) };
        let seen = run(&self.drbdsetup().args(["events2", "--now", resource])).map_err(|e| step_error(&e))?;
        // Names are the file's: the kernel's is `OLD_NEW` for a renamed box, which drbdadm does not take.
        for (name, host) in ResFile(text).content(resource).map_err(refused)?.hosts {
            let is_ended = |id: &u8| found.peers.get(id).is_some_and(|peer| peer.is_to_be_switched(true));
            let Some(node_id) = host.node_id.filter(is_ended) else { continue };
            let old: Vec<_> = paths(&seen.stdout).filter(|path| path.peer == node_id).collect();
            if !old.is_empty() && old.iter().all(|path| path.is_in(text)) {
                continue;
            }
            let (id, link) = (node_id.to_string(), format!("{resource}:{name}"));
            for Path { ends: [local, remote], .. } in old {
                call(&self.drbdsetup().args(["del-path", resource, &id, local, remote]))?;
            }
            // The file may have no link to that peer any more.
            match call(&self.drbdadm(resource).args(["new-path", &link])) {
                Ok(()) => call(&self.drbdsetup().args(["connect", resource, &id]))?,
                Err(error) => log::info!("{link} stays without a network path: {error}"),
            }
        }
        Ok(())
    }
}

/// A line about a path, of `drbdsetup events2 --now`.
struct Path<'a> {
    peer: u8,
    /// Here, and there.
    ends: [&'a str; 2],
    in_use: bool,
}

impl Path<'_> {
    /// This .res file has both of its ends.
    fn is_in(&self, text: &str) -> bool {
        self.ends.iter().all(|end| ResFile(text).has_end(end))
    }
}

fn paths(events: &str) -> impl Iterator<Item = Path<'_>> {
    events.lines().filter(|line| line.contains(" path ")).filter_map(|line| {
        let value = |key| line.split(' ').find_map(|word| word.strip_prefix(key));
        let (peer, ends) = (value("peer-node-id:")?.parse().ok()?, [value("local:")?, value("peer:")?]);
        Some(Path { peer, ends, in_use: line.ends_with(" established:yes") })
    })
}

/// The peers, by node id, whose link loses one of several paths by `text`, a .res file, and does not run over one
/// that stays; from `drbdsetup events2 --now`. Both are taken from one look, since the peer ends the link at about
/// the same time. drbdadm takes a link with a single path down itself.
pub(super) fn strayed(events: &str, text: &str) -> BTreeSet<u8> {
    let to = |peer| paths(events).filter(move |path| path.peer == peer);
    let is_due = |peer: &u8| to(*peer).count() > 1 && !to(*peer).any(|path| path.in_use && path.is_in(text));
    paths(events).filter(|path| !path.is_in(text)).map(|path| path.peer).filter(is_due).collect()
}
