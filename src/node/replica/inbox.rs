//! The queue of peer messages for a replica. It has a maximum number of messages, and the queues of a node have a maximum
//! size together. Further messages are dropped, as by a network.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use crate::{
    env::{
        rare,
        task::{Receiver, Sender, channel},
    },
    raft::Notice,
    rpc::PeerBody,
    types::NodeId,
};

/// Maximum number of messages in the queue.
const FRAMES_MAX: usize = 4_096;

/// Maximum size of the queued messages in bytes: several times what all peers of a large cluster have in transit
/// to one node (`limits.inflight_bytes_max`, the windows of snapshots).
const BYTES_MAX: usize = 64 << 20;

/// The size of the messages in all queues of a node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct InboxBytes(Arc<AtomicUsize>);

/// The size of one message, which counts until this is dropped.
struct CountedBytes {
    all: InboxBytes,
    bytes: usize,
}

/// The message of a peer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum InboxMessage {
    /// The sender and the content of an envelope.
    Body(NodeId, PeerBody),
    /// A notice for Raft.
    Notice(Notice),
}

type QueuedMessage = (InboxMessage, CountedBytes);

/// The input of the queue.
pub(crate) struct Inbox {
    messages: Sender<QueuedMessage>,
    bytes: InboxBytes,
}

/// The output of the queue.
pub(crate) struct InboxReceiver {
    messages: Receiver<QueuedMessage>,
}

/// Creates a queue whose messages count in `bytes`.
pub(crate) fn inbox(bytes: InboxBytes) -> (Inbox, InboxReceiver) {
    let (messages, receiver) = channel(rare::bound("frames from peers", FRAMES_MAX, 16));
    (
        Inbox { messages, bytes },
        InboxReceiver { messages: receiver },
    )
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Inbox {
    /// Queues a message that arrived in a frame of `frame_bytes`. The message may keep the whole frame in
    /// memory.
    pub(crate) fn put(&self, message: InboxMessage, frame_bytes: usize) {
        let waiting = self.bytes.0.fetch_add(frame_bytes, Ordering::Relaxed);
        let counted = CountedBytes {
            all: self.bytes.clone(),
            bytes: frame_bytes,
        };
        // A single message always fits, whatever its size.
        let has_room = waiting == 0
            || waiting + frame_bytes
                <= rare::bound("the size of frames from peers", BYTES_MAX, 16384);
        if has_room {
            let _ = self.messages.try_send((message, counted));
        }
    }
}

impl InboxReceiver {
    /// Returns the oldest message, or waits for one. `None` if the node has ended.
    pub(crate) async fn recv(&mut self) -> Option<InboxMessage> {
        let (message, _) = self.messages.recv().await?;
        Some(message)
    }

    /// Returns the oldest message, if there is one.
    pub(crate) fn try_recv(&mut self) -> Option<InboxMessage> {
        let (message, _) = self.messages.try_recv().ok()?;
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> InboxMessage {
        InboxMessage::Body(NodeId(2), PeerBody::SnapshotRequest)
    }

    #[test]
    fn frames_beyond_the_bytes_are_dropped_until_others_are_taken() {
        let (inbox, mut messages) = inbox(InboxBytes::default());
        for _ in 0..3 {
            inbox.put(message(), BYTES_MAX / 2);
        }
        assert_eq!(messages.try_recv(), Some(message()));
        inbox.put(message(), BYTES_MAX / 2);
        inbox.put(message(), 1);
        let waiting = std::iter::from_fn(|| messages.try_recv()).count();
        assert_eq!(waiting, 2);
        inbox.put(message(), 2 * BYTES_MAX);
        assert!(messages.try_recv().is_some(), "alone, the largest has room");
    }

    #[test]
    fn the_queues_of_a_node_share_their_size_and_one_that_ends_gives_up_its_part() {
        let bytes = InboxBytes::default();
        let ((first, ending), (second, mut messages)) = (inbox(bytes.clone()), inbox(bytes));
        first.put(message(), BYTES_MAX);
        second.put(message(), 1);
        assert_eq!(messages.try_recv(), None);
        drop(ending);
        second.put(message(), BYTES_MAX);
        assert_eq!(messages.try_recv(), Some(message()));
    }

    #[test]
    fn frames_beyond_their_number_are_dropped() {
        let (inbox, mut messages) = inbox(InboxBytes::default());
        for _ in 0..FRAMES_MAX + 10 {
            inbox.put(message(), 1);
        }
        let waiting = std::iter::from_fn(|| messages.try_recv()).count();
        assert_eq!(waiting, FRAMES_MAX);
        inbox.put(message(), BYTES_MAX);
        assert!(
            messages.try_recv().is_some(),
            "the dropped ones weigh nothing"
        );
    }
}
