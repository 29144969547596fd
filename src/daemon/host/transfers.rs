//! Dispatches the steps of transfers to LVM or ZFS.

use holdfast_model::{
    step::{
        StepError,
        transfer::{Fetch, TransferStep},
    },
    storage::lv::lv_path,
};

use super::RealHost;

impl RealHost {
    pub(super) fn transfer(&self, step: &TransferStep) -> Result<(), StepError> {
        match step {
            TransferStep::Capture { take, outdates } => {
                let device = lv_path(&take.of.pool, &take.of.name);
                outdates.map_or(Ok(()), |minor| self.drbd.outdate_md(minor, &device))?;
                match self.zfs.has(&take.lv.pool) {
                    true => self.zfs.take_snapshot(take),
                    false => self.lvm.prepare_snapshots(&[take]).and_then(|()| self.lvm.take_snapshot(take)),
                }
            }
            TransferStep::Fetch(fetch) => self.fetch(fetch),
            TransferStep::Discard(pool, name) if self.zfs.has(pool) => self.zfs.discard_incoming(pool, name),
            TransferStep::Discard(pool, name) => self.lvm.discard_incoming(pool, name),
            TransferStep::KeepMd { lv, minor } => {
                let outdate = |device: &str| self.drbd.outdate_md(*minor, device);
                if self.zfs.has(&lv.pool) {
                    self.zfs.make_md(lv, outdate)
                } else {
                    self.lvm.make_md(lv, outdate)
                }
            }
        }
    }

    fn fetch(&self, fetch: &Fetch) -> Result<(), StepError> {
        let is_zvol = self.zfs.has(&fetch.lv.pool);
        let prepare = |size| {
            if is_zvol {
                self.zfs.prepare_incoming(fetch, size)
            } else {
                self.lvm.prepare_incoming(fetch, size)
            }
        };
        if !self.transfers.fetch(fetch, prepare)? {
            return Ok(());
        }
        if is_zvol { self.zfs.keep_incoming(fetch) } else { self.lvm.keep_incoming(fetch) }
    }
}
