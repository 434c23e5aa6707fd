//! The frames that a node receives from its peers.

use std::fmt::Display;

use bytes::Bytes;

use crate::{
    env::Inbound,
    node::{Node, NodeConfig},
    rpc,
    types::NodeId,
};

impl Node {
    fn drop_frame(&self, from: NodeId, reason: &dyn Display) {
        if let Some(suppressed) = self.inner.warnings.permit() {
            tracing::warn!("dropped an invalid frame from {from}: {reason}{suppressed}");
        }
    }
}

impl Inbound for Node {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        let NodeConfig { cluster, node, .. } = self.inner.config;
        let frame_bytes = frame.len();
        let envelope = match rpc::decode(frame) {
            Ok(envelope) => envelope,
            Err(error) => return self.drop_frame(from, &error),
        };
        // The receiver is another node, or the sender is not the one that the transport has verified.
        if (envelope.cluster, envelope.to, envelope.from) != (cluster, node, from) {
            return self.drop_frame(from, &"it names another sender or receiver");
        }
        if let Some(shard) = self.replica(envelope.shard) {
            shard.peers.put(from, envelope.body, frame_bytes);
        }
    }
}
