//! The queue of peer messages for a replica. It has a maximum number of messages and a maximum size, and drops
//! further messages like a network.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use crate::{
    env::{
        rare,
        task::{Receiver, Sender, channel},
    },
    rpc::PeerBody,
    types::NodeId,
};

/// Maximum number of messages in the queue.
const FRAMES_MAX: usize = 4_096;

/// Maximum size of the queued messages in bytes: several times what all peers of a large cluster have in transit
/// to one node (`limits.inflight_bytes_max`, the windows of snapshots).
const BYTES_MAX: usize = 64 << 20;

struct QueuedMessage {
    from: NodeId,
    body: PeerBody,
    frame_bytes: usize,
}

/// The input of the queue.
pub(crate) struct Inbox {
    messages: Sender<QueuedMessage>,
    /// The size of all queued messages.
    bytes: Arc<AtomicUsize>,
}

/// The output of the queue.
pub(crate) struct InboxReceiver {
    messages: Receiver<QueuedMessage>,
    bytes: Arc<AtomicUsize>,
}

pub(crate) fn inbox() -> (Inbox, InboxReceiver) {
    let (sender, receiver) = channel(rare::bound("frames from peers", FRAMES_MAX, 16));
    let bytes = Arc::new(AtomicUsize::new(0));
    let inbox = Inbox {
        messages: sender,
        bytes: bytes.clone(),
    };
    let messages = InboxReceiver {
        messages: receiver,
        bytes,
    };
    (inbox, messages)
}

impl Inbox {
    /// Queues a message that arrived in a frame of `frame_bytes`. The message may keep the whole frame in
    /// memory.
    pub(crate) fn put(&self, from: NodeId, body: PeerBody, frame_bytes: usize) {
        let waiting = self.bytes.fetch_add(frame_bytes, Ordering::Relaxed);
        let message = QueuedMessage {
            from,
            body,
            frame_bytes,
        };
        // A single message always fits, whatever its size.
        let has_room = waiting == 0
            || waiting + frame_bytes
                <= rare::bound("the size of frames from peers", BYTES_MAX, 16384);
        if !has_room || self.messages.try_send(message).is_err() {
            self.bytes.fetch_sub(frame_bytes, Ordering::Relaxed);
        }
    }
}

impl InboxReceiver {
    /// Returns the oldest message, or waits for one. `None` if the node has ended.
    pub(crate) async fn recv(&mut self) -> Option<(NodeId, PeerBody)> {
        let message = self.messages.recv().await?;
        Some(self.open(message))
    }

    /// Returns the oldest message, if there is one.
    pub(crate) fn try_recv(&mut self) -> Option<(NodeId, PeerBody)> {
        let message = self.messages.try_recv().ok()?;
        Some(self.open(message))
    }

    fn open(&self, message: QueuedMessage) -> (NodeId, PeerBody) {
        self.bytes.fetch_sub(message.frame_bytes, Ordering::Relaxed);
        (message.from, message.body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::StateHash;

    const PEER: NodeId = NodeId(2);

    fn body() -> PeerBody {
        PeerBody::StateHash(StateHash { index: 1, hash: 1 })
    }

    #[test]
    fn frames_beyond_the_bytes_are_dropped_until_others_are_taken() {
        let (inbox, mut messages) = inbox();
        for _ in 0..3 {
            inbox.put(PEER, body(), BYTES_MAX / 2);
        }
        assert_eq!(messages.try_recv(), Some((PEER, body())));
        inbox.put(PEER, body(), BYTES_MAX / 2);
        inbox.put(PEER, body(), 1);
        let waiting = std::iter::from_fn(|| messages.try_recv()).count();
        assert_eq!(waiting, 2);
        inbox.put(PEER, body(), 2 * BYTES_MAX);
        assert!(messages.try_recv().is_some(), "alone, the largest has room");
    }

    #[test]
    fn frames_beyond_their_number_are_dropped() {
        let (inbox, mut messages) = inbox();
        for _ in 0..FRAMES_MAX + 10 {
            inbox.put(PEER, body(), 1);
        }
        let waiting = std::iter::from_fn(|| messages.try_recv()).count();
        assert_eq!(waiting, FRAMES_MAX);
        inbox.put(PEER, body(), BYTES_MAX);
        assert!(
            messages.try_recv().is_some(),
            "the dropped ones weigh nothing"
        );
    }
}
