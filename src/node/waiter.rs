//! The receiver of a request's result.

use crate::{env::task::oneshot, rpc::LeaderResult, types::NodeId};

/// The receiver of a request's result.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A caller on this node.
    Local(oneshot::Sender<LeaderResult>),
    /// A node that forwarded the request.
    Remote {
        /// The node.
        to: NodeId,
        /// The incarnation of its process.
        origin: u64,
        /// The number that it assigned to the request.
        number: u64,
    },
}

impl Waiter {
    /// Returns true if the caller has stopped waiting. False for other nodes, about which it is unknown.
    pub(crate) fn is_gone(&self) -> bool {
        matches!(self, Waiter::Local(sender) if sender.is_closed())
    }
}
