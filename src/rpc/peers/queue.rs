//! The queue of a connected lane.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use tokio_stream::Stream;

use super::{BATCH_BYTES, QueueLimits};
use crate::{
    env::task::{Receiver, Sender, channel},
    proto::peer::{Batch, Hello},
};

/// The input of the queue.
#[derive(Clone, Debug)]
pub(super) struct FrameQueue {
    /// `None` is a sign of life.
    frames: Sender<Option<Bytes>>,
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The output of the queue: the request stream of a connection. The first message is the hello.
#[derive(Debug)]
pub(super) struct Batches {
    hello: Option<Hello>,
    frames: Receiver<Option<Bytes>>,
    bytes: Arc<AtomicUsize>,
}

/// Creates the queue of a connection, whose first message is `hello`.
pub(super) fn queue(hello: Hello, limits: QueueLimits) -> (FrameQueue, Batches) {
    let (sender, frames) = channel(limits.frames);
    let bytes = Arc::<AtomicUsize>::default();
    let batches = Batches {
        hello: Some(hello),
        frames,
        bytes: bytes.clone(),
    };
    (
        FrameQueue {
            frames: sender,
            bytes,
            bytes_max: limits.bytes,
        },
        batches,
    )
}

impl FrameQueue {
    /// Queues a frame. False if the queue is full or its connection closed.
    pub(super) fn push(&self, frame: Bytes) -> bool {
        let length = frame.len();
        // Added before the frame is visible, so that the output never subtracts it first.
        let before = self.bytes.fetch_add(length, Ordering::Relaxed);
        // A frame that exceeds the queue goes alone. Otherwise its sender would repeat it for ever.
        let fits = before == 0 || before.saturating_add(length) <= self.bytes_max;
        let queued = fits && self.frames.try_send(Some(frame)).is_ok();
        if !queued {
            self.bytes.fetch_sub(length, Ordering::Relaxed);
        }
        queued
    }

    /// Causes a batch, even if no frame is queued.
    pub(super) fn show_life(&self) {
        // A full queue has batches to send.
        let _ = self.frames.try_send(None);
    }
}

impl Stream for Batches {
    type Item = Batch;

    /// Returns all queued frames, up to the size of a batch. Called when the connection can send.
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Batch>> {
        if let Some(hello) = self.hello.take() {
            return Poll::Ready(Some(Batch {
                hello: Some(hello),
                envelopes: vec![],
            }));
        }
        let mut envelopes = Vec::new();
        let mut taken = 0;
        let mut is_due = false;
        let ended = loop {
            match self.frames.poll_recv(cx) {
                Poll::Ready(Some(frame)) => {
                    is_due = true;
                    taken += frame.as_ref().map_or(0, Bytes::len);
                    envelopes.extend(frame);
                }
                Poll::Ready(None) => break true,
                Poll::Pending => break false,
            }
            if taken >= BATCH_BYTES {
                break false;
            }
        };
        self.bytes.fetch_sub(taken, Ordering::Relaxed);
        match (is_due, ended) {
            (false, true) => Poll::Ready(None),
            (false, false) => Poll::Pending,
            (true, _) => Poll::Ready(Some(Batch {
                hello: None,
                envelopes,
            })),
        }
    }
}
