//! Makes the requests of a write to a file that takes several [`Lines`], one after the other and without waiting.

use std::{sync::Arc, vec};

use holdfast_edge::sink::{Answer, Caller, Sink};
use holdfast_model::{refusal::Refusal, wish::Wish};
use holdfast_tree::{self as tree, Lines, Role};
use parking_lot::Mutex;

use super::shared::Shared;

/// One write(2).
pub(super) struct Write {
    pub shared: Arc<Shared>,
    pub sink: Arc<dyn Sink>,
    pub lines: Arc<Mutex<Lines>>,
    pub path: String,
    pub role: Role,
    pub uid: u32,
}

impl Write {
    pub fn start(self: Arc<Self>, bytes: &[u8], offset: u64, answer: Answer) {
        let asked = self.lines.lock().write(&self.shared.view(), &self.path, bytes, offset);
        if asked.as_ref().is_ok_and(Vec::is_empty) {
            return answer(Ok(()));
        }
        let this = Arc::clone(&self);
        let finish: Answer = Box::new(move |result| this.finish(result, answer));
        match asked {
            Ok(wishes) => self.ask(wishes.into_iter(), finish),
            Err(refusal) => self.refuse(refusal, finish),
        }
    }

    /// Stops at the first refusal.
    fn ask(self: Arc<Self>, mut wishes: vec::IntoIter<Wish>, answer: Answer) {
        let Some(wish) = wishes.next() else { return answer(Ok(())) };
        let wish = match tree::authorised(&self.shared.view(), &self.role, wish) {
            Ok(wish) => wish,
            Err(refusal) => return self.refuse(refusal, answer),
        };
        let this = Arc::clone(&self);
        let next: Answer =
            Box::new(move |result| if result.is_ok() { this.ask(wishes, answer) } else { answer(result) });
        self.sink.wish(tree::about(&self.path), wish, next);
    }

    fn finish(self: Arc<Self>, result: Result<(), Refusal>, answer: Answer) {
        let undo = self.lines.lock().answered(&self.shared.view(), &self.path, result.as_ref().err());
        let Err(refusal) = result else {
            self.log(self.lines.lock().text());
            return answer(Ok(()));
        };
        if undo.is_empty() {
            return answer(Err(refusal));
        }
        let this = Arc::clone(&self);
        let report: Answer = Box::new(move |result| {
            let view = this.shared.view();
            if let (Ok(()), Some(now)) = (result, tree::read(&view, &this.path)) {
                this.log(&now);
            }
            let refusal = this.lines.lock().undone(&view, &this.path, &refusal);
            this.refuse(refusal, answer);
        });
        self.ask(undo.into_iter(), report);
    }

    fn refuse(&self, refusal: Refusal, answer: Answer) {
        self.sink.refused(tree::about(&self.path), refusal, answer);
    }

    fn log(&self, value: &[u8]) {
        let command = tree::write_command(&self.shared.view(), &self.path, value);
        self.sink.accepted(Caller::User(self.uid), tree::about(&self.path), command);
    }
}
