//! The signals that end a benchmark. They are caught, so that no node outlives it.

use tokio::{
    select,
    signal::unix::{Signal, SignalKind, signal},
};

use crate::Result;

/// SIGINT and SIGTERM.
pub struct Signals([Signal; 2]);

impl Signals {
    /// Begins to catch the signals.
    pub fn catch() -> Result<Signals> {
        Ok(Signals([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        ]))
    }

    /// Runs some work. Returns `None` at a signal, after it has dropped the work with its cluster.
    pub async fn interrupt<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let [first, second] = &mut self.0;
        select! {
            biased;
            _ = first.recv() => None,
            _ = second.recv() => None,
            result = work => Some(result),
        }
    }
}
