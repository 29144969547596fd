//! A value that arrives in several writes, as bash's `echo` and `printf` send it.
//!
//! No write says whether another follows. So each one requests all lines so far, and that request is only
//! [staged](holdfast_model::intent::Staged) until the value ends. After a refused line, the later ones are refused too.

use holdfast_core::world::view::View;
use holdfast_model::{level, refusal::Refusal, values::names::VolumeId, wish::Wish};

use super::{
    args::VALUE_MAX_BYTES,
    path,
    value::{invalid, is_blank_rest, takes_lines},
    verbs,
};

/// The smallest buffer of C's standard output. A longer line is sent in parts.
const STDIO_BUFFER_BYTES: usize = 1024;

/// What was written through one open file.
#[derive(Default)]
pub struct Lines {
    text: Vec<u8>,
    /// The volume that the file belonged to at the first line.
    volume: Option<VolumeId>,
    /// What the lines so far request.
    wish: Option<Wish>,
    refusal: Option<Refusal>,
}

impl Lines {
    /// Whether a write at this offset begins another value, and so ends the one before it.
    pub fn is_new_value(&self, offset: u64) -> bool {
        offset == 0 && self.refusal.is_none()
    }

    /// The request that replaces that of the earlier lines. None: the write adds nothing to them.
    ///
    /// # Errors
    /// The value is malformed, or an earlier line was [refused](Self::refused).
    pub fn write(
        &mut self,
        view: &View,
        path: &str,
        bytes: &[u8],
        offset: u64,
    ) -> Result<Option<Wish>, Refusal> {
        // A refused write does not advance the offset, so the next line looks like a first one. A retry is one.
        let is_retry = offset == 0 && bytes == self.text;
        if let Some(refusal) = self.refusal.as_ref().filter(|_| !is_retry) {
            return Err(refusal.reworded(format!("{refusal}; the later lines were ignored")));
        }

        let volume =
            path::find(view, path).and_then(|it| it.args.volume(view)).map(|it| it.first_id().clone());
        if offset == 0 {
            *self = Self { volume, ..Self::default() };
        } else if offset != self.text.len() as u64 {
            return if is_blank_rest(bytes, offset) {
                Ok(None)
            } else {
                verbs::write(view, path, bytes, offset).map(Some)
            };
        } else if volume != self.volume {
            return Err(invalid(format!("{path:?} belongs to another volume now: open it again")));
        }

        self.text.extend(bytes);
        let asks_nothing = is_blank_rest(bytes, offset) || takes_lines(path) && is_heading(&self.text);
        if asks_nothing && self.text.len() <= VALUE_MAX_BYTES {
            return Ok(None);
        }
        let wish = verbs::write(view, path, &self.text, 0)?;
        let is_changed = self.wish.replace(wish.clone()).as_ref() != Some(&wish);
        Ok(is_changed.then_some(wish))
    }

    /// All lines so far.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// The write of these bytes was refused, and with it the whole value.
    pub fn refused(&mut self, path: &str, bytes: &[u8], refusal: &Refusal) {
        self.refusal.get_or_insert_with(|| refusal.clone());
        if !may_continue(path, bytes) {
            self.end();
        }
    }

    /// The writer has paused, or closed a descriptor of the file. It may go on with an accepted value, but not with a refused one.
    pub fn end(&mut self) {
        if self.refusal.is_some() {
            *self = Self::default();
        }
    }
}

/// Whether the request that these written bytes make is staged first, since more may follow.
pub fn needs_staging(view: &View, path: &str, bytes: &[u8], wish: &Wish) -> bool {
    let is_for_no_leader = matches!(wish, Wish::TakeOver(_) | Wish::ContinueWithout(_))
        || matches!(wish, Wish::SetAddresses(_)) && view.leader.is_none();
    may_continue(path, bytes) && !is_for_no_leader && view.intent.level() >= level::CURRENT
}

/// Whether more of the same value may follow these bytes.
fn may_continue(path: &str, bytes: &[u8]) -> bool {
    takes_lines(path) || bytes.ends_with(b"\n") || bytes.len() >= STDIO_BUFFER_BYTES
}

/// Comments before the first setting.
fn is_heading(text: &[u8]) -> bool {
    let mut lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    text.starts_with(b"# ") && lines.all(|line| line.is_empty() || line.starts_with(b"#"))
}
