//! What was worked out once and is kept for the next time. It is no part of the value that holds it: it is not
//! compared, shown or stored, and each answer is the same without it.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

/// See the module. Its clones share it.
#[derive(Default)]
pub struct Memo<T>(Arc<Mutex<T>>);

impl<T: Default> Memo<T> {
    /// Lets `ask` bring it up to date and read it. `ask` must not come back to the same memo.
    pub fn with<R>(&self, ask: impl FnOnce(&mut T) -> R) -> R {
        match self.0.lock() {
            Ok(mut kept) => ask(&mut kept),
            // A thread ended half-way through it.
            Err(_) => ask(&mut T::default()),
        }
    }
}

impl<T> Clone for Memo<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> PartialEq for Memo<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Memo<T> {}

impl<T> fmt::Debug for Memo<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("_")
    }
}
