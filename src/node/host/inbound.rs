//! The frames that a node receives from its peers.

use bytes::Bytes;

use crate::{
    env::Inbound,
    node::{Node, replica::inbox::InboxMessage},
    rpc::{ConvertError, PeerBody, PeerFrame, RelayedFrame},
    types::NodeId,
};

impl Node {
    fn decode(&self, from: NodeId, frame: Bytes) -> Result<PeerFrame, ConvertError> {
        let config = &self.inner.node.config;
        PeerFrame::decode(frame, (config.cluster, from, config.node))
    }

    fn receive(&self, from: NodeId, frame: Bytes) -> Result<(), ConvertError> {
        let (frame_bytes, inner) = (frame.len(), &self.inner);
        // The transport has verified the sender.
        let passed_on = RelayedFrame::is_one(&frame).then(|| frame.clone());
        let (mut from, mut content) = (from, self.decode(from, frame)?);
        if let (PeerFrame::Relayed(relayed), Some(frame)) = (&content, passed_on) {
            let relay = inner.sharding.relay();
            if !relay.is_some_and(|relay| relay.receive(from, relayed, frame)) {
                return Ok(());
            }
            from = relayed.origin;
            content = self.decode(from, relayed.frame.clone())?;
        }
        if let PeerFrame::Replica(_, PeerBody::SpaceReport(_)) = content
            && let Some(relay) = inner.sharding.relay()
        {
            relay.heard(from);
        }
        let put = |shard, message| {
            if let Some(replica) = self.replica(shard) {
                replica.peers.put(message, frame_bytes);
            }
        };
        match content {
            // No node relays a frame twice.
            PeerFrame::Relayed(_) => {}
            PeerFrame::Call(call) => inner.sharding.take_call(from, call),
            PeerFrame::Claim(claim) => self.take_claim(from, claim),
            PeerFrame::Load(report) => {
                let now_us = inner.node.clock.now_us();
                inner
                    .node
                    .findings
                    .loads
                    .lock()
                    .receive(from, report, now_us);
            }
            PeerFrame::Notice(shard, notice) => put(shard, InboxMessage::Notice(notice)),
            PeerFrame::Replica(shard, PeerBody::ForwardReply(reply)) => {
                if let Some(reply) = inner.sharding.take_reply(shard, reply) {
                    let body = PeerBody::ForwardReply(reply);
                    put(shard, InboxMessage::Body(from, body));
                }
            }
            PeerFrame::Replica(shard, body) => put(shard, InboxMessage::Body(from, body)),
        }
        Ok(())
    }
}

impl Inbound for Node {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        if let Err(error) = self.receive(from, frame)
            && let Some(suppressed) = self.inner.warnings.permit()
        {
            tracing::warn!("dropped an invalid frame from {from}: {error}{suppressed}");
        }
    }
}
