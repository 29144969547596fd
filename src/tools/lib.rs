//! The command line, and the tools that run outside the daemon.
//!
//! | module | purpose |
//! |---|---|
//! | `cli` | the command line, including the sandbox |
//! | `client` | the tree as tools use it: its values, its typed files, and requests with their refusals |
//! | `top` | the screen of `holdfast top` |
//! | `backup` | tools that save and restore: settings, streams, off-site backups, standbys |
//! | `balance` | `holdfast balance`: plans moves, and makes them |
//! | `migrate` | tools that move in: `import`, `import-linstor`, `convert` |
//! | `console`, `failure` | a command's output, and its error |
//!
//! Unlike the daemon, `backup` and `migrate` keep records of operations in progress, to resume after an interruption.

mod backup;
pub mod balance;
pub mod cli;
mod client;
mod console;
mod failure;
mod migrate;
pub mod top;
