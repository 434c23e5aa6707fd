//! The end of a node's service: a disk that failed, state that cannot be understood, or a cluster that is
//! newer than the node's software.

use crate::{env::task::watch, node::RequestError};

/// The failure of a node, which all its stages can report. The first reason is kept.
#[derive(Clone, Debug)]
pub struct Failure {
    reason: watch::Sender<Option<Reason>>,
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

impl Default for Failure {
    fn default() -> Self {
        let reason = watch::Sender::new(None);
        Failure { reason }
    }
}

impl Failure {
    /// Returns a failure that ends the process.
    #[doc(hidden)]
    pub fn of(reason: String) -> Failure {
        let remedy = Remedy::NewProcess;
        let reason = watch::Sender::new(Some(Reason {
            text: reason,
            remedy,
        }));
        Failure { reason }
    }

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
        self.reason
            .send_modify(|first| _ = first.get_or_insert(reason));
    }

    /// Returns the reason, if the node has stopped serving.
    pub fn reason(&self) -> Option<String> {
        let reason = self.reason.borrow();
        reason.as_ref().map(|reason| reason.text.clone())
    }

    /// Errors: the node has stopped serving.
    pub(super) fn check(&self) -> Result<(), RequestError> {
        self.reason().map(RequestError::Failed).map_or(Ok(()), Err)
    }

    /// Returns true if the process has to end.
    pub fn is_fatal(&self) -> bool {
        let reason = self.reason.borrow();
        reason
            .as_ref()
            .is_some_and(|reason| reason.remedy != Remedy::Upgrade)
    }

    /// Returns true if the node repairs itself when it starts again, which needs no new process.
    pub fn is_repairable(&self) -> bool {
        let reason = self.reason.borrow();
        reason
            .as_ref()
            .is_some_and(|reason| reason.remedy == Remedy::Restart)
    }

    /// Returns true if the node has stopped serving.
    pub(super) fn is_reported(&self) -> bool {
        self.reason.borrow().is_some()
    }

    /// Waits for a failure that ends the process, and returns the reason.
    pub async fn wait(&self) -> String {
        let mut reason = self.reason.subscribe();
        let is_fatal = |reason: &Option<Reason>| {
            reason
                .as_ref()
                .is_some_and(|it| it.remedy != Remedy::Upgrade)
        };
        // This value holds the sender.
        let _ = reason.wait_for(is_fatal).await;
        self.reason().unwrap_or_default()
    }
}
