//! Resizing devices.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_model::{
    drbd::{
        ConnectionState, Role,
        res_file::{self, ResFile},
    },
    step::{
        NewSize, StepError,
        errors::{needs_primary, refused, too_early},
    },
};

use super::{Drbd, LOOK_PAUSE, call};
use crate::{run::Tool, tail::device_size};

/// ERR_NEED_APV_93: 8.4 refuses `--assume-clean` on a resource that was not connected since it came up.
const NEVER_CONNECTED: &str = "Protocol version 93 required";
/// 8.4 may need an answer of its peer before the device has its new size.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl Drbd {
    /// See [`Step::Resize`](holdfast_model::step::Step::Resize). DRBD resizes nothing while a resync runs or an LV
    /// is too small. That is no error: the size that is observed tells.
    ///
    /// # Errors
    /// What drbdsetup says, or that a pin is not the one in the file.
    pub fn resize(&self, resource: &str, sizes: &[NewSize]) -> Result<(), StepError> {
        let text = self.file(resource)?;
        let all = || sizes.iter().try_for_each(|size| self.resize_one(resource, &text, *size));
        let result = match all() {
            Err(error) if needs_primary(&error) => self.as_primary(resource, all),
            result => result,
        };
        result.or_else(|error| if too_early(&error) { Ok(()) } else { Err(error) })
    }

    /// By drbdsetup: 8.4's drbdadm gives up after 5 s, and a large bitmap takes longer to write.
    fn resize_one(&self, resource: &str, text: &str, size: NewSize) -> Result<(), StepError> {
        let NewSize { device_nr, pin, clean, alone } = size;
        let in_file = res_file::pins(text).remove(&device_nr);
        let fits = pin <= in_file && pin.is_some() == in_file.is_some();
        let minor = ResFile(text).minors().remove(&device_nr).filter(|_| fits);
        let minor = minor.ok_or_else(|| {
            refused(format!(
                "{resource}.res has a size for device {device_nr} that does not match the requested size, \
                 so the device is not resized"
            ))
        })?;
        let is_small = || pin.zip(device_size(minor)).is_some_and(|(pin, now)| now < pin);
        if pin.is_some() && !is_small() {
            return Ok(());
        }
        let resize = |clean: bool| {
            let cmd = self.programs.cmd(Tool::Drbdsetup, self.patience(resource));
            call(
                &cmd.args(["resize", &minor.to_string()])
                    .args(pin.map(|pin| format!("--size={}s", pin.bytes() / 512)))
                    .args(clean.then_some("--assume-clean"))
                    .args((alone || ResFile(text).is_alone()).then_some("--assume-peer-has-space")),
            )
        };
        match resize(clean) {
            Err(error) if error.text.contains(NEVER_CONNECTED) => resize(false),
            result => result,
        }?;
        let began = Instant::now();
        while is_small() && began.elapsed() < ANSWER_WITHIN {
            sleep(LOOK_PAUSE);
        }
        // As drbdadm does: it tells drbdmeta where the metadata was last.
        if let Err(error) = call(&self.drbdsetup().args(["check-resize", &minor.to_string()])) {
            log::debug!("{error}");
        }
        Ok(())
    }

    /// 8.4 resizes nothing that is Primary nowhere: here it is for that moment, if all replicas can be asked.
    fn as_primary(
        &self,
        resource: &str,
        resize: impl Fn() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let found = self.needed(resource)?;
        if found.role == Role::Primary {
            return resize(); // somebody promoted it meanwhile
        }
        if found.peers.values().any(|peer| peer.connection != ConnectionState::Connected) {
            return Err(refused(format!(
                "{resource} is disconnected and has no Primary, so it is not resized"
            )));
        }
        call(&self.drbdadm(resource).args(["primary", resource]))?;
        let resized = resize();
        self.step_down(resource).and(resized)
    }
}
