//! Writes to the box's own store, and handles the results from both stores.

use std::time::{Duration, Instant};

use holdfast_core::node::Input;
use holdfast_edge::store::{StoreEvent, types::Op};
use holdfast_model::intent::{Record, Txn};

use super::Daemon;
use crate::own_store::{self, Ledger};

/// What the box's store did not take is offered again after so long.
const SAVE_AGAIN: Duration = Duration::from_secs(2);

impl Daemon {
    /// A copy that lacks one change and has the stamp of a later one would be taken for whole.
    pub(super) fn save(&mut self, whole: bool, txn: &Txn) {
        if self.save_all.is_some() && !whole {
            return;
        }
        let ops = self.keeper.ops(whole, txn);
        let removed = Ledger::removed(&ops);
        let taken = self.save_ops(ops, false);
        if !taken {
            self.keeper.not_taken(removed);
            log::error!(
                "this box's local store is not accepting changes, so its cache of the cluster store is stale"
            );
        }
        self.save_all = (!taken).then(Instant::now);
    }

    /// `noted`: that it was made is known also without the store, before anybody hears of it.
    pub(super) fn save_ops(&mut self, ops: Vec<Op>, noted: bool) -> bool {
        self.exports.own_due = true;
        self.next_local += 1;
        let ops = self.keeper.counted(ops);
        let local = &self.edges.local;
        let taken = match noted {
            true => local.commit_counted(self.next_local, ops, self.keeper.count()),
            false => local.commit(self.next_local, ops),
        };
        if !taken {
            self.keeper.not_counted();
        }
        taken
    }

    /// Saves the whole intent if the store has rejected a change.
    pub(super) fn retry_save(&mut self) {
        if self.save_all.is_some_and(|since| since.elapsed() >= SAVE_AGAIN) {
            let all = self.node.intent().whole();
            self.save(true, &all);
        }
    }

    pub(super) fn meta(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Opened(Ok((records, rebuilt))) => {
                if let Some(rebuilt) = rebuilt {
                    let from = match rebuilt.from {
                        Some(from) => format!("is rebuilt from {}", from.display()),
                        None => {
                            "has no usable backup file, so only the boxes' cached copies remain".to_owned()
                        }
                    };
                    let aside = rebuilt.broken.map_or_else(String::new, |path| {
                        format!("; the damaged store was moved to {}", path.display())
                    });
                    let line = format!(
                        "the store on holdfast-meta was damaged ({}) and {from}; check that your recent \
                         changes are present{aside}",
                        rebuilt.why
                    );
                    log::warn!("{line}");
                    self.node.note(line);
                }
                let records: Result<Vec<Record>, _> = own_store::read_records(&records);
                self.node_takes(Input::StoreOpened(records.map_err(|e| e.to_string())));
            }
            StoreEvent::Opened(Err(error)) => self.node_takes(Input::StoreOpened(Err(error.to_string()))),
            StoreEvent::Committed { seq, result } => {
                self.node_takes(Input::Committed { seq, result: result.map_err(|e| e.to_string()) });
            }
            StoreEvent::Exported(Ok(())) => {}
            StoreEvent::Exported(Err(error)) => {
                self.exports.meta_due = true;
                log::warn!(
                    "the export (backup) of the cluster store on holdfast-meta was not written: {error}"
                );
            }
        }
    }

    pub(super) fn local(&mut self, event: StoreEvent) {
        if let StoreEvent::Committed { seq, result } = &event
            && let Some(seq) = self.votes.remove(seq)
        {
            self.node_takes(Input::VoteKept { seq, durable: result.is_ok() });
        }
        let error = match event {
            StoreEvent::Opened(Ok(_)) | StoreEvent::Committed { result: Ok(()), .. } => return,
            StoreEvent::Exported(Ok(())) => {
                if let Some(kept) = self.exports.finish_own() {
                    self.node_takes(kept);
                }
                return;
            }
            StoreEvent::Exported(Err(error)) => {
                self.exports.finish_own();
                error
            }
            StoreEvent::Opened(Err(error)) | StoreEvent::Committed { result: Err(error), .. } => error,
        };
        self.exports.invalidate_own();
        let line = format!(
            "this box's local store failed: {error}; free space or repair {} and restart holdfast",
            own_store::STATE_DIR
        );
        log::error!("{line}");
        self.node.note(line);
    }
}
