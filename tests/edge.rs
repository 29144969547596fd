//! The interfaces to DRBD, LVM, disks and the network.

mod lvm_settings;
mod model_contract;
mod model_host;
mod peer;
mod recorded;
mod res_files;
mod tail;
mod zoo;
