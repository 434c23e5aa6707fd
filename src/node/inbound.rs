//! The frames that a node receives from its peers.

use bytes::Bytes;

use crate::{
    env::Inbound,
    machine::{CallBody, ShardCall},
    node::{Node, replica::inbox::InboxMessage},
    rpc::{self, ConvertError, PeerBody},
    types::NodeId,
};

impl Node {
    fn receive(&self, from: NodeId, frame: Bytes) -> Result<(), ConvertError> {
        let (frame_bytes, inner) = (frame.len(), &self.inner);
        // The receiver is another node, or the sender is not the one that the transport has verified.
        let check = |address| match address == (inner.config.cluster, from, inner.config.node) {
            true => Ok(()),
            false => Err(ConvertError::Field {
                field: "address",
                what: "it names another sender or receiver",
            }),
        };
        if rpc::is_call(&frame) {
            let (address, ShardCall { shard, id, body }) = rpc::decode_call(frame)?;
            check(address)?;
            match body {
                CallBody::Query(query) => {
                    if let Some(queue) = inner.queries.get() {
                        queue.put((from, shard, id, query));
                    }
                }
                CallBody::Answer(answer) => inner.system.reader.take_answer(from, id, answer),
            }
            return Ok(());
        }
        if rpc::is_claim(&frame) {
            let (address, claim) = rpc::decode_claim(frame)?;
            return check(address).map(|()| self.take_claim(from, claim));
        }
        let envelope = rpc::decode(frame.clone())?;
        check((envelope.cluster, envelope.from, envelope.to))?;
        match (envelope.body, self.replica(envelope.shard)) {
            (PeerBody::ForwardReply(reply), _) if inner.remote_writes.owns(&reply) => {
                inner.remote_writes.replied(reply);
            }
            (body, Some(shard)) => {
                let report = match body {
                    PeerBody::StateHash(_) => rpc::decode_report(frame)?,
                    _ => None,
                };
                let message = InboxMessage { from, body, report };
                shard.peers.put(message, frame_bytes);
            }
            (_, None) => {}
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
