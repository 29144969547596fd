//! The kernel's side of the [guard]: its handler, the promotion of a survivor, and the orderly end of a box.

use std::{
    fs::{self, File, TryLockError},
    path::PathBuf,
    thread,
};

use holdfast_model::{
    drbd::{Resource, Role, guard, res_file::ResFile},
    step::StepError,
};

use super::{Drbd, call};
use crate::outcome::system_error;

/// So many resources go down at a time.
const AT_ONCE: usize = 8;

impl Drbd {
    /// Whether the kernel may take the peer of this resource for outdated. It needs no daemon.
    ///
    /// # Errors
    /// What drbdsetup says.
    pub fn may_outdate_peer(&self, resource: &str) -> Result<bool, StepError> {
        let is_locked = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        Ok(File::open(self.grant(resource)).is_ok_and(is_locked)
            || self.needed(resource)?.role == Role::Primary)
    }

    /// The file whose lock lets the handler agree. A lock ends with its process, so no grant is left behind.
    fn grant(&self, resource: &str) -> PathBuf {
        self.notes.with_file_name("survivor").join(resource)
    }

    /// See [`SeedHow::Survivor`](holdfast_model::step::SeedHow::Survivor).
    pub(super) fn outlive_peer(&self, found: &Resource) -> Result<(), StepError> {
        if guard::is_closed(found) { self.outdate_peer(found) } else { Ok(()) }
    }

    fn outdate_peer(&self, found: &Resource) -> Result<(), StepError> {
        let path = self.grant(&found.name);
        let lock = || {
            path.parent().map(fs::create_dir_all).transpose()?;
            let file = File::create(&path)?;
            file.lock().map(|()| file)
        };
        let _grant = lock().map_err(|error| system_error(&path.display().to_string(), &error))?;

        // After an explicit promotion, DRBD 9 would stay Primary for good if a program opened the device meanwhile.
        match found
            .device()
            .filter(|_| self.is_9())
            .map(|device| self.dev.join(format!("drbd{}", device.minor)))
        {
            Some(device) => {
                let opened = File::options().write(true).open(&device);
                opened.map(drop).map_err(|error| system_error(&device.display().to_string(), &error))
            }
            None => self.promote(&found.name).and_then(|()| self.step_down(&found.name)),
        }
    }

    /// Takes all guarded resources down, so that the other box sees them leave. Returns why any stay, such as those in use.
    pub fn leave_guarded(&self) -> Vec<String> {
        let files = match self.files() {
            Ok(files) => files,
            Err(error) => return vec![error.to_string()],
        };
        let guarded = files.iter().filter(|(_, text)| ResFile(text).is_ours() && ResFile(text).is_guarded());
        let names = Vec::from_iter(guarded.map(|(name, _)| name));
        let leave_all = |names: &[&String]| {
            Vec::from_iter(names.iter().filter_map(|name| Some(self.leave(name).err()?.text)))
        };

        thread::scope(|scope| {
            let parts =
                names.chunks(names.len() / AT_ONCE + 1).map(|names| scope.spawn(move || leave_all(names)));
            Vec::from_iter(parts).into_iter().flat_map(|part| part.join().unwrap_or_default()).collect()
        })
    }

    fn leave(&self, resource: &str) -> Result<(), StepError> {
        let Some(found) = self.look(resource)? else { return Ok(()) };
        // DRBD records a peer as outdated only while it is not connected.
        if guard::has_only_disk(&found) {
            self.demote(resource)?;
            call(&self.drbdadm(resource).args(["disconnect", resource]))?;
            self.outdate_peer(&found)?;
        }
        call(&self.drbdsetup().args(["down", resource]))
    }
}
