//! `status.json`, `events`, `metrics`, the alert rules, the dashboard and `top`, on model clusters.

mod backups;
mod events;
mod formats;
mod mounts;
mod prometheus;
mod scope;
mod screens;
mod site;
mod verify;
