//! `holdfast before-resync ID SECONDS`: DRBD's `before-resync-target` handler. See model/storage/fallback.rs.
//!
//! The resync waits for it, and so do the Primary's writes. A second process, called without SECONDS, therefore
//! does the work. That one is never killed: if it is late, it has to remove its snapshot again.

use std::{
    env,
    fs::{self, File},
    process::{Command, Stdio},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use holdfast_daemon::host::RealHost;
use holdfast_edge::run::Programs;
use holdfast_model::values::names::{VolumeId, VolumeName};

use super::{Failure, Outcome, fail};

/// A file for each resource: the lock of its handlers, and their error messages.
const FOLDER: &str = "/run/holdfast/before-resync";

pub(super) fn run(id: &str, seconds: Option<u64>) -> Outcome {
    let wrong = || Failure::used_wrongly("holdfast before-resync takes a volume's id and seconds");
    let of = VolumeId::parse(id).ok_or_else(wrong)?;
    let Some(resource) = env::var("DRBD_RESOURCE").ok().and_then(|name| VolumeName::new(name).ok()) else {
        return fail("before-resync is for use by DRBD only: DRBD_RESOURCE is not a resource name");
    };
    fs::create_dir_all(FOLDER)?;
    let file = File::options().create(true).append(true).open(format!("{FOLDER}/{resource}"))?;
    match seconds {
        None => {
            // DRBD 9 calls the handler for each peer, and none may start while the snapshot is taken.
            file.lock()?;
            Ok(RealHost::new(Arc::new(Programs::resolve()?)).take_fallback(resource.as_str(), &of)?)
        }
        Some(seconds) => {
            let limit = Duration::from_secs(seconds);
            let mut worker = Command::new(env::current_exe()?)
                .args(["before-resync", id])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(file)
                .spawn()?;
            let (tell, ended) = mpsc::channel();
            thread::Builder::new().spawn(move || tell.send(worker.wait()))?;
            match ended.recv_timeout(limit) {
                Ok(Ok(status)) if status.success() => Ok(()),
                Ok(_) | Err(_) => fail(format!("{resource} is resynced without a snapshot: see {FOLDER}")),
            }
        }
    }
}
