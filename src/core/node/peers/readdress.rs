//! New addresses while nobody leads: all boxes were off, and are in another network now.
//!
//! Only a leader can store them, and none comes about at the old ones. So the write goes on waiting after its
//! writer was answered, and this box reports the addresses meanwhile. Whoever hears that uses them for the
//! daemons' links and for the meta resource. Nothing is stored or forced: a wrong address is a cut wire.

use holdfast_model::{
    drbd::numbers::META_NAME,
    refusal::{Errno, Refusal},
    step::lane,
    values::{addresses::SEEK_FOR_S, date::span_text},
    wish::Wish,
};

use crate::{
    leader::admit::admit,
    node::{Node, Output},
};

impl Node {
    /// No leader came for this write. True: it has new addresses, and its writer is answered now.
    pub(in crate::node) fn seek(&mut self, ticket: u64) -> bool {
        let Some(waiting) = self.writes.waiting.iter().find(|w| w.ticket == ticket && !w.seeks) else {
            return false;
        };
        if !matches!(waiting.request.wish, Wish::SetAddresses(_)) {
            return false;
        }
        let about = waiting.about.clone();
        if let Err(refusal) = admit(&self.world(), &self.me, &waiting.request) {
            self.answer(crate::node::Asker::Here { ticket }, Err(refusal));
            return true;
        }
        self.writes.waiting.retain(|older| !older.seeks);
        self.writes.waiting.iter_mut().for_each(|w| w.seeks = w.ticket == ticket);
        self.writes.expire_ms = self.now_ms;
        let text = format!(
            "no leader has stored the addresses yet: the boxes try them for {}, and the next leader stores \
             them; check with cat addresses",
            span_text(SEEK_FOR_S)
        );
        let refusal = Refusal::new(Errno::TimedOut, text);
        self.keep_refusal(about, &refusal);
        self.out.push(Output::Answer { ticket, result: Err(refusal) });
        true
    }

    /// This box's report, links and meta resource follow what waits here and elsewhere.
    pub(in crate::node) fn check_sought(&mut self) {
        let wish = self.writes.waiting.iter().find(|w| w.seeks).map(|w| &w.request.wish);
        let own = if let Some(Wish::SetAddresses(all)) = wish { all.clone() } else { Default::default() };
        if self.mine().sought != own {
            self.change_mine().sought = own;
        }
        let sought = self.world().sought();
        if self.links.sought != sought {
            self.links.sought = sought;
            self.work.planned.intent_replaced();
            self.work.lanes.renew(&lane(META_NAME));
            self.publish_members();
        }
    }
}
