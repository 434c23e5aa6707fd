//! The clean stop of a node.

use std::time::Duration;

use crate::{
    env::task::timeout,
    node::{Node, log_store::writer::WriterJob},
};

/// The longest wait for a disk that is stalled or full.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Does the same as [`Node::stop`], after the log has a proof that its last batch is durable. The next start then
    /// recognises any damage of an acknowledged entry.
    #[doc(hidden)]
    pub async fn stop_cleanly(&self) {
        // Nothing is acknowledged after the log writer has ended, which it may have already.
        let closed = self.inner.node.ask_writer(WriterJob::Close);
        if timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!("the log was not closed within {CLOSE_TIMEOUT:?}; stopping anyway");
        }
        self.stop();
    }

    /// Stops the node, and waits until it uses no file. Another one can then start on the same disk, although handles of this one remain.
    #[doc(hidden)]
    pub async fn release(&self) {
        let _ = self.inner.node.ask_writer(WriterJob::Close).await;
        let tasks = self.inner.tasks.lock().take();
        if let Some(tasks) = tasks {
            tasks.abort();
            tasks.join().await;
            self.inner.sharding.release().await;
        }
    }
}
