//! DRBD 9: the quorum of a resource, where it differs for a time from what the .res file says.
//!
//! The kernel counts anew when `quorum` or `on-no-quorum` changes, and not for `quorum-minimum-redundancy`
//! (`set_resource_options` in drbd_main.c).

use std::{
    collections::BTreeSet,
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use holdfast_model::{
    drbd::{
        ConnectionState, Peer, PeerDevice, Resource, Role,
        res_file::{self, ResFile},
    },
    step::{
        StepError,
        errors::{NO_QUORUM, refused},
    },
};

use super::{Drbd, call};
use crate::{
    outcome::{step_error, system_error},
    replace,
    run::run,
    tail,
};

/// Before this host's disks in a .res file are attached: makes them forget which nodes they last ran with.
///
/// A copy that ran without other copies would have quorum at once (`may_restore_quorum` in drbd_nl.c), even if the volume
/// has since continued without it. `plan::quorum` restores a quorum only with proof.
pub(super) fn forget_old_quorum(file: ResFile<'_>, host: &str) {
    for disk in file.disks_on(host) {
        // A disk that cannot be written is not attached either, and drbdmeta says why.
        if let Err(error) = tail::forget_members(disk) {
            log::debug!("{disk}: {error}");
        }
    }
}

impl Drbd {
    /// See [`Step::DropQuorum`](holdfast_model::step::Step::DropQuorum). 32 is the most that DRBD takes.
    pub fn drop_quorum(&self, resource: &str) -> Result<(), StepError> {
        if !self.needed(resource)?.has_quorum_alone() {
            return Ok(());
        }
        self.unadjust(resource)?;
        self.set_options(resource, &["--quorum=32"])
    }

    /// See [`Step::RegainQuorum`](holdfast_model::step::Step::RegainQuorum).
    ///
    /// # Errors
    /// What drbdsetup says. `adjust` then sets the quorum of the file.
    pub fn regain_quorum(&self, resource: &str) -> Result<(), StepError> {
        let crc = res_file::crc(&self.file(resource)?);
        if !self.needed(resource)?.is_stranded() || !self.is_noted(resource, crc) {
            return Ok(());
        }
        self.unadjust(resource)?;
        // Both run in any case: a command that fails may have had its effect.
        self.set_options(resource, &["--quorum=1"])
            .and(self.set_options(resource, &["--quorum=majority"]))?;
        self.note(resource, crc);
        Ok(())
    }

    /// Whether `adjust` by the file `text` enables quorum on a Primary that has had a peer without it.
    pub(super) fn enables_quorum_on_primary(&self, found: &Resource, text: &str) -> Result<bool, StepError> {
        if found.role != Role::Primary || found.peers.is_empty() || !ResFile(text).needs_majority() {
            return Ok(false);
        }

        // Its output has the links' secret, and omits the default, which is `quorum off`.
        let show = self.drbdsetup().recorded_by(None).args(["show", &found.name]);
        let shown = run(&show).map_err(|error| step_error(&error))?.stdout;
        Ok(!shown.lines().any(|line| line.split_whitespace().next() == Some("quorum")))
    }

    /// Enables quorum on a Primary that misses a peer, in a way that fails no request. Kernels after 9.3.5 and 9.2.21 end its
    /// quorum at once (commit 578f54651), where older ones refuse the next state change.
    ///
    /// # Errors
    /// The Primary has no quorum now, and is frozen until [`Drbd::postpone_quorum`].
    pub(super) fn try_quorum(&self, found: &Resource) -> Result<(), StepError> {
        if found.peers.values().all(Peer::is_connected) {
            return Ok(());
        }
        self.set_options(&found.name, &["--on-no-quorum=suspend-io", "--quorum=majority"])?;
        match self.needed(&found.name)?.lacks_quorum() {
            true => Err(refused(format!("{}: {NO_QUORUM}", found.name))),
            false => Ok(()),
        }
    }

    /// Rolls back the quorum that a failed `adjust` by `file` has enabled, and updates the links that ran `before` it.
    ///
    /// A Primary still counts a peer that it lost with quorum off (`update_members` in drbd_state.c). It accepts the
    /// option, but then refuses every state change as a loss of quorum, including those that would reconnect it.
    /// New peers stay StandAlone: only their refused `connect` tells the next `adjust` that this has happened again.
    pub(super) fn postpone_quorum(&self, before: &Resource, file: &Path) -> Result<(), StepError> {
        let resource = &before.name;
        self.set_options(resource, &["--quorum=off"])?;

        let ran =
            |id| before.peers.get(&id).is_some_and(|peer| peer.connection != ConnectionState::StandAlone);
        let mut commands = self.dry_run(resource, file, "adjust")?;
        commands.retain(|it| it.prepares_link() || it.connects().is_some_and(ran));
        commands.iter().try_for_each(|it| self.run_planned(resource, it))
    }

    /// Has the peers without a disk count their quorum anew. They do that when their resync is paused or resumed, and
    /// have none that would wait.
    ///
    /// # Errors
    /// The first thing that drbdsetup says. The other peers are told all the same.
    pub fn have_peers_count(&self, resources: &BTreeSet<String>) -> Result<(), StepError> {
        let all = self.dump(&[]).map_err(refused)?;
        let tell = |resource: &str, (id, device): (&u8, &PeerDevice)| {
            let sync = |verb| call(&self.drbdsetup().args([verb, resource, &id.to_string(), "0"]));
            if !device.is_held() {
                sync("pause-sync")?;
            }
            sync("resume-sync")
        };
        let found = Vec::from_iter(
            resources.iter().filter_map(|name| Some(all.resources().get(name)?.clone().as_one())),
        );
        found
            .iter()
            .flat_map(|it| it.diskless_peers().map(|peer| tell(&it.name, peer)))
            .fold(Ok(()), Result::and)
    }

    /// See [`Step::StrictQuorum`](holdfast_model::step::Step::StrictQuorum).
    ///
    /// # Errors
    /// What drbdsetup says, or the system of the note.
    pub fn strict_quorum(&self, resource: &str, on: bool) -> Result<(), StepError> {
        let text = self.file(resource)?;
        let Some(found) = self.look(resource)? else {
            if !on {
                return self.forget_strict(resource);
            }
            // A full /run keeps no volume down.
            if let Err(error) = self.note_strict(resource, &text) {
                log::warn!(
                    "{resource} comes up with its default quorum setting, because the stricter one could \
                     not be saved: {error}"
                );
            }
            return Ok(());
        };
        // If this ends half-way, `adjust` sets the options.
        let crc = res_file::crc(&text);
        let was_adjusted = self.is_noted(resource, crc);
        self.unadjust(resource)?;
        if !on {
            self.count_all(&found, ResFile(&text))?;
            self.forget_strict(resource)?;
        } else if found.lacks_quorum() {
            self.note_strict(resource, &text)?;
            self.set_options(resource, &["--quorum-minimum-redundancy=majority"])?;
        }
        if was_adjusted {
            self.note(resource, crc);
        }
        Ok(())
    }

    /// To have the kernel count anew, another option changes for a moment: one that fails no I/O.
    fn count_all(&self, found: &Resource, file: ResFile<'_>) -> Result<(), StepError> {
        const OFF: &str = "--quorum-minimum-redundancy=off";
        if !found.lacks_quorum() {
            return self.set_options(&found.name, &[OFF]);
        }
        let (other, usual) = match file.suspends() {
            true => ("--quorum=32", "--quorum=majority"),
            false => ("--on-no-quorum=suspend-io", "--on-no-quorum=io-error"),
        };
        self.set_options(&found.name, &[OFF, other])?;
        self.set_options(&found.name, &[usual])
    }

    fn set_options(&self, resource: &str, options: &[&str]) -> Result<(), StepError> {
        call(&self.drbdsetup().args(["resource-options", resource]).args(options.iter().copied()))
    }

    /// It is there while the quorum is strict.
    pub(super) fn strict_path(&self, resource: &str) -> PathBuf {
        self.notes.with_file_name("strict").join(format!("{resource}.res"))
    }

    /// The file that `adjust` goes by. `text`: that of the .res file.
    pub(super) fn path_to_adjust(&self, resource: &str, text: &str) -> Result<PathBuf, StepError> {
        let strict = self.strict_path(resource);
        if strict.exists() {
            self.note_strict(resource, text).map(|()| strict)
        } else {
            Ok(self.path(resource))
        }
    }

    fn note_strict(&self, resource: &str, text: &str) -> Result<(), StepError> {
        let path = self.strict_path(resource);
        let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
        folder
            .and_then(|()| replace::durably(&path, res_file::with_strict_quorum(text), replace::PRIVATE))
            .map_err(|error| system_error(&path.display().to_string(), &error))
    }

    pub(super) fn forget_strict(&self, resource: &str) -> Result<(), StepError> {
        let path = self.strict_path(resource);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(system_error(&path.display().to_string(), &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
