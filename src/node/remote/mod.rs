//! The traffic between a node and the replicas of shards that it lacks, in both directions.
//!
//! `writes` sends commands to their leaders. `queries` answers the other nodes. Reads and events have their logic in
//! `machine/sharding/remote`, and only their frames here.

mod queries;
mod writes;

use std::sync::Arc;

pub(super) use self::{
    queries::{QueryQueue, answer_queries},
    writes::RemoteWrites,
};
use crate::{
    env::Transport,
    machine::{Courier, ShardCall},
    rpc::encode_call,
    types::NodeId,
};

/// Sends the calls of a node.
pub(super) struct CallSender {
    pub cluster: u64,
    pub node: NodeId,
    pub transport: Arc<dyn Transport>,
}

impl Courier for CallSender {
    fn send(&self, to: NodeId, call: &ShardCall) {
        let (lane, frame) = encode_call((self.cluster, self.node, to), call);
        self.transport.send(to, lane, frame);
    }
}
