//! The frames of one turn of a node with shards.
//!
//! Its replicas and its callers send frames one by one, and each would wake the connection to its peer. So they are held until all
//! tasks that are ready have run, and then reach the transport together, which sends them to each peer as one batch. No frame waits
//! for a timer.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    env::{
        Lane, Transport, rare,
        task::{Notify, yield_now},
    },
    types::NodeId,
};

/// The most frames that are held.
const FRAMES_MAX: usize = 4_096;

type TurnFrame = (NodeId, Lane, Bytes);

/// The transport of a node. It holds frames only while [`Self::run`] runs.
pub(crate) struct TurnTransport {
    direct: Arc<dyn Transport>,
    /// The frames of this turn, in their order; `None` while none are held.
    held: Mutex<Option<Vec<TurnFrame>>>,
    has_frames: Notify,
}

/// Sends the held frames when it is dropped, and lets further ones pass.
struct Holding<'a>(&'a TurnTransport);

impl TurnTransport {
    /// Creates a transport that holds no frames yet.
    pub fn new(direct: Arc<dyn Transport>) -> TurnTransport {
        TurnTransport {
            direct,
            held: Mutex::new(None),
            has_frames: Notify::new(),
        }
    }

    /// Holds the frames of each turn until its end.
    pub(super) async fn run(self: Arc<Self>) {
        let _holding = Holding(&self);
        *self.held.lock() = Some(Vec::new());
        loop {
            self.has_frames.notified().await;
            yield_now().await;
            (self.held.lock().iter_mut()).for_each(|frames| self.flush(frames));
        }
    }

    /// Passes frames on. The caller keeps the lock meanwhile, so that no later frame overtakes them.
    fn flush(&self, frames: &mut Vec<TurnFrame>) {
        for (to, lane, frame) in frames.drain(..) {
            self.direct.send(to, lane, frame);
        }
    }
}

impl Transport for TurnTransport {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        let mut held = self.held.lock();
        let Some(frames) = held.as_mut() else {
            drop(held);
            return self.direct.send(to, lane, frame);
        };
        frames.push((to, lane, frame));
        if frames.len() >= rare::bound("the frames of a turn", FRAMES_MAX, 2) {
            self.flush(frames);
        } else if frames.len() == 1 {
            self.has_frames.notify_one();
        }
    }
}

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        let mut held = self.0.held.lock();
        self.0.flush(&mut held.take().unwrap_or_default());
    }
}
