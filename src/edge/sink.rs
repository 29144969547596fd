//! The way from the tree and the local socket to the loop.

use holdfast_model::{refusal::Refusal, wish::Wish};

/// How a request is answered: once, from any thread. Dropping it answers EIO.
pub type Answer = Box<dyn FnOnce(Result<(), Refusal>) + Send>;

/// Who made a request.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub enum Caller {
    /// A local user, by uid.
    User(u32),
    /// The holder of the API credentials of this name.
    Client(String),
}

/// Who takes requests. No call may wait.
pub trait Sink: Send + Sync + 'static {
    /// A wish; `about` is the object that a refusal of it is filed under. Answered when it is durable, and
    /// not before the view that shows it is published, so that the next read sees it.
    fn wish(&self, about: String, wish: Wish, answer: Answer);
    /// The tree refused by itself: file it, publish, then answer with it, so that the next read of `error`
    /// shows it.
    fn refused(&self, about: String, refusal: Refusal, answer: Answer);
    /// A wish was granted. `command` is what the caller did, as a shell command or HTTP request without secrets.
    fn accepted(&self, caller: Caller, about: String, command: String);
}
