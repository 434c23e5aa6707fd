//! The end of a node's service: a disk that failed, state that cannot be understood, or a cluster that is
//! newer than the node's software.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{env::task::Notify, node::RequestError};

/// The failure of a node, which all its stages can report. The first reason is kept.
#[derive(Clone, Debug, Default)]
pub struct Failure {
    inner: Arc<FailureState>,
}

#[derive(Debug, Default)]
struct FailureState {
    reason: Mutex<Option<Reason>>,
    changed: Notify,
}

#[derive(Clone, Debug)]
struct Reason {
    text: String,
    remedy: Remedy,
}

/// The way in which a node can serve again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    /// Its supervisor, or an operator, starts the process again.
    NewProcess,
    /// It starts again at once, and repairs itself.
    Restart,
    /// It must be upgraded. Until then it stays up and is not ready.
    Upgrade,
}

impl Failure {
    /// Ends the node's service for `reason`, and with it the process.
    pub(super) fn report(&self, reason: String) {
        self.end(reason, Remedy::NewProcess);
    }

    /// Ends the node's service for `reason`. The node must start again, and is repaired then.
    pub(super) fn restart(&self, reason: String) {
        self.end(reason, Remedy::Restart);
    }

    /// Ends the node's service for a reason that a restart does not cure. The process stays up and is not
    /// ready, so that it is neither restarted in a loop nor asked.
    pub(super) fn suspend(&self, reason: String) {
        self.end(reason, Remedy::Upgrade);
    }

    fn end(&self, text: String, remedy: Remedy) {
        tracing::error!("{text}; this node stops serving");
        let reason = Reason { text, remedy };
        self.inner.reason.lock().get_or_insert(reason);
        // notify_one keeps a permit, so that a wait that begins later does not miss it.
        self.inner.changed.notify_one();
    }

    /// Returns the reason, if the node has stopped serving.
    pub fn reason(&self) -> Option<String> {
        let reason = self.inner.reason.lock();
        reason.as_ref().map(|reason| reason.text.clone())
    }

    /// Errors: the node has stopped serving.
    pub(super) fn check(&self) -> Result<(), RequestError> {
        self.reason().map(RequestError::Failed).map_or(Ok(()), Err)
    }

    /// Returns true if the process has to end.
    pub fn is_fatal(&self) -> bool {
        let reason = self.inner.reason.lock();
        reason
            .as_ref()
            .is_some_and(|reason| reason.remedy != Remedy::Upgrade)
    }

    /// Returns true if the node repairs itself when it starts again, which needs no new process.
    pub fn is_repairable(&self) -> bool {
        let reason = self.inner.reason.lock();
        reason
            .as_ref()
            .is_some_and(|reason| reason.remedy == Remedy::Restart)
    }

    /// Returns true if the node has stopped serving.
    pub(super) fn is_reported(&self) -> bool {
        self.inner.reason.lock().is_some()
    }

    /// Waits for a failure that ends the process, and returns the reason. One waiter at a time.
    pub async fn wait(&self) -> String {
        loop {
            if let Some(reason) = self.reason().filter(|_| self.is_fatal()) {
                return reason;
            }
            self.inner.changed.notified().await;
        }
    }
}
