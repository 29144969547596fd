//! What the loop waits for: everything that happens reaches it over one bounded channel of these.

use std::sync::Arc;

use holdfast_core::node::{Input, priority::Priority};
use holdfast_edge::{
    disks::udev::Heard, drbd::fence_socket::FenceRequest, peer::types::JoinRequest, sink::Answer,
    store::StoreEvent,
};
use holdfast_model::{
    activity::{Activity, News},
    message::JoinAsk,
    refusal::Refusal,
    wish::Wish,
};

/// Something happened.
pub enum Event {
    /// For the node as it is.
    Node(Input),
    /// A write in the tree became a wish.
    Wish {
        /// The object in the tree.
        about: String,
        /// What is asked.
        wish: Wish,
        /// Who waits.
        answer: Answer,
    },
    /// A write that the tree refused by itself.
    Refused {
        /// The object in the tree.
        about: String,
        /// Why.
        refusal: Refusal,
        /// Who waits.
        answer: Answer,
    },
    /// A newcomer showed a token, and asks for this.
    Join(JoinRequest, JoinAsk),
    /// The store on the meta resource said something.
    Meta(StoreEvent),
    /// This box's own store said something.
    Local(StoreEvent),
    /// This box's kernel asks about a peer.
    FencePeer(FenceRequest),
    /// udev saw a disk come, go or change; or it is known now what is on one.
    DisksChanged(Heard),
    /// A service's state has changed, or what this box lacks for one.
    ServicesChanged,
    /// Something was mounted or unmounted.
    MountsChanged,
    /// The monitor has new results for the tree.
    Activity(Arc<Activity>),
    /// The monitor has news for the other boxes.
    Broadcast(News),
    /// Another box has news for the monitor.
    News(News),
    /// A worker is free again.
    WorkerFree(Priority),
    /// SIGTERM or SIGINT.
    Stop,
}
