//! The clean stop of a node.

use std::time::Duration;

use crate::{
    env::task::{oneshot, timeout},
    node::{Node, log_store::writer::WriterJob},
};

/// The longest wait for a disk that is stalled or full.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Does the same as [`Node::stop`], after the log has a proof that its last batch is durable. The next start then
    /// recognises any damage of an acknowledged entry.
    #[doc(hidden)]
    pub async fn stop_cleanly(&self) {
        if timeout(CLOSE_TIMEOUT, self.close_log()).await.is_err() {
            tracing::warn!("the log was not closed within {CLOSE_TIMEOUT:?}; stopping anyway");
        }
        self.stop();
    }

    /// Ends the log writer, so that nothing more is acknowledged. It may have ended already.
    async fn close_log(&self) {
        let (done, closed) = oneshot::channel();
        if let Some(writer) = self.inner.node.writer.upgrade()
            && writer.send(WriterJob::Close(done)).await.is_ok()
        {
            let _ = closed.await;
        }
    }
}
