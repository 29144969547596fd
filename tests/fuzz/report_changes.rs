//! Of a report only what has changed is sent: the other box has to end up with all of it.

use std::sync::Arc;

use holdfast_core::node::{Input, Node, Outbox};
use holdfast_model::{intent::Intent, message::Message, report::Report, values::names::BoxName};
use holdfast_testkit::runs::runs;

use super::make;

fn wired(message: &Message) -> Message {
    serde_json::from_slice(&serde_json::to_vec(message).unwrap()).unwrap()
}

#[test]
fn a_box_has_each_report_whole_although_only_the_first_on_a_link_is_sent_whole() {
    let [from, to] = ["box1", "box2"].map(|name| BoxName::new(name).unwrap());
    runs(300, |run| {
        let mut receiver = Node::new(to.clone(), Intent::default(), false, Report::default(), 0);
        let mut outbox = Outbox::default();
        for _link in 0..2 {
            outbox.note(&Input::LinkUp(to.clone()));
            receiver.take(0, 0, Input::LinkUp(from.clone()));
            let mut sent = Vec::new();
            for nr in 0..3 {
                let whole = Message::Report(Arc::new(make::report(&mut run.random)));
                sent.push(wired(&outbox.shorten(&to, whole.clone())));
                assert_eq!(matches!(sent[nr], Message::Changes(_)), nr > 0);
                receiver.take(0, 0, Input::Message(from.clone(), sent[nr].clone()));
                assert_eq!(Message::Report(Arc::clone(&receiver.view().reports[&from])), wired(&whole));
            }
            let last = receiver.view().reports[&from].clone();
            receiver.take(0, 0, Input::LinkDown(from.clone()));
            receiver.take(0, 0, Input::LinkUp(from.clone()));
            receiver.take(0, 0, Input::Message(from.clone(), sent[1].clone()));
            assert_eq!(receiver.view().reports[&from], last, "changes of the link before");
        }
    });
}
