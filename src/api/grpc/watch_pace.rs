//! The turns of streams of watches.
//!
//! One change may wake thousands of streams. If all of them ran at once, Raft would wait behind them. So only a few begin a
//! round in each pass of the scheduler, in the order in which they were woken. A stream that waits collects more events.

use std::sync::Arc;

use crate::env::{
    rare,
    task::{Semaphore, yield_now},
};

/// The number of streams that begin a round in one pass.
const ROUNDS_PER_PASS: usize = 32;

/// The turns of the streams on a node. Clones share them.
#[derive(Clone, Debug)]
pub struct WatchStreams(Arc<Semaphore>);

impl Default for WatchStreams {
    fn default() -> Self {
        let rounds = rare::bound("the rounds of streams in a pass", ROUNDS_PER_PASS, 1);
        WatchStreams(Arc::new(Semaphore::new(rounds)))
    }
}

impl WatchStreams {
    /// Waits until a stream may begin a round. It holds nothing afterwards, so a slow client delays no other.
    pub(super) async fn next_turn(&self) {
        let _turn = self.0.acquire().await;
        yield_now().await;
    }
}
