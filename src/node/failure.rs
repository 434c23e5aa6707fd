//! The end of a node's service: a disk that failed, state that cannot be understood, or a cluster that is
//! newer than the node's software.

use std::{fmt::Display, sync::Arc};

use thiserror::Error;

use crate::{
    env::{DiskError, task::watch},
    node::RequestError,
    types::ShardId,
};

/// The failure of a node, which all its stages can report. The first reason is kept.
#[derive(Clone, Debug)]
pub struct Failure {
    first: watch::Sender<Option<(FailureReason, Remedy)>>,
}

/// The reason why a node or a replica stops.
#[derive(Clone, Debug, Error)]
#[error("{text}")]
pub struct FailureReason {
    /// The kind of the failure.
    pub cause: FailureCause,
    /// The explanation for an operator.
    pub text: String,
    /// The error of the storage behind it, if there is one.
    pub origin: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

/// The kinds of failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The node was removed, or the others reject it for good.
    Dismissed,
    /// It is alone and empty, and another cluster calls it as a member that has lost its disk.
    CalledAsAnother,
    /// Another process runs as the same member.
    SecondProcess,
    /// The state of its replica of this shard differs from that of a majority.
    Outvoted(ShardId),
    /// A disk, its data, or the version of the cluster.
    Other,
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

impl FailureCause {
    /// Returns a reason of this kind.
    pub fn because(self, text: String) -> FailureReason {
        FailureReason {
            cause: self,
            text,
            origin: None,
        }
    }
}

impl FailureReason {
    /// Returns the reason that an error of the storage is.
    pub(super) fn of(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        FailureReason::of_shared(Arc::new(error))
    }

    /// Does the same for an error of any type.
    pub(super) fn of_shared(error: Arc<dyn std::error::Error + Send + Sync>) -> Self {
        FailureReason {
            cause: FailureCause::Other,
            text: error.to_string(),
            origin: Some(error),
        }
    }

    /// Returns the reason with words before its text.
    pub(super) fn after(self, words: impl Display) -> Self {
        let text = format!("{words}: {}", self.text);
        FailureReason { text, ..self }
    }

    /// Returns the reason of a node that could not record this one on its disk.
    pub(super) fn unrecorded(self, error: DiskError) -> Self {
        FailureReason {
            text: format!("{}; {error}", self.text),
            origin: Some(Arc::new(error)),
            ..self
        }
    }
}

impl From<String> for FailureReason {
    fn from(text: String) -> Self {
        FailureCause::Other.because(text)
    }
}

impl Default for Failure {
    fn default() -> Self {
        let first = watch::Sender::new(None);
        Failure { first }
    }
}

impl Failure {
    /// Returns a failure that ends the process.
    #[doc(hidden)]
    pub fn of(reason: String) -> Failure {
        let first = watch::Sender::new(Some((reason.into(), Remedy::NewProcess)));
        Failure { first }
    }

    /// Ends the node's service for `reason`, and with it the process.
    pub(super) fn report(&self, reason: impl Into<FailureReason>) {
        self.end(reason.into(), Remedy::NewProcess);
    }

    /// Ends the node's service for `reason`. The node must start again, and is repaired then.
    pub(super) fn restart(&self, reason: impl Into<FailureReason>) {
        self.end(reason.into(), Remedy::Restart);
    }

    /// Ends the node's service for a reason that a restart does not cure. The process stays up and is not
    /// ready, so that it is neither restarted in a loop nor asked.
    pub(super) fn suspend(&self, reason: String) {
        self.end(reason.into(), Remedy::Upgrade);
    }

    fn end(&self, reason: FailureReason, remedy: Remedy) {
        tracing::error!("{reason}; this node stops serving");
        self.first
            .send_modify(|first| _ = first.get_or_insert((reason, remedy)));
    }

    /// Returns the reason, if the node has stopped serving.
    pub fn reason(&self) -> Option<String> {
        self.typed_reason().map(|reason| reason.text)
    }

    /// Returns it with its cause.
    #[doc(hidden)]
    pub fn typed_reason(&self) -> Option<FailureReason> {
        Some(self.first.borrow().as_ref()?.0.clone())
    }

    /// Errors: the node has stopped serving.
    pub(super) fn check(&self) -> Result<(), RequestError> {
        self.reason().map(RequestError::Failed).map_or(Ok(()), Err)
    }

    /// Returns true if the process has to end.
    pub fn is_fatal(&self) -> bool {
        matches!(
            *self.first.borrow(),
            Some((_, Remedy::NewProcess | Remedy::Restart))
        )
    }

    /// Returns true if the node repairs itself when it starts again, which needs no new process.
    pub fn is_repairable(&self) -> bool {
        matches!(*self.first.borrow(), Some((_, Remedy::Restart)))
    }

    /// Returns true if the node has stopped serving.
    pub(super) fn is_reported(&self) -> bool {
        self.first.borrow().is_some()
    }

    /// Waits for a failure that ends the process, and returns the reason.
    pub async fn wait(&self) -> String {
        self.fatal_reason().await.text
    }

    /// Returns it with its cause.
    #[doc(hidden)]
    pub async fn fatal_reason(&self) -> FailureReason {
        let mut changes = self.first.subscribe();
        loop {
            if let Some(reason) = self.typed_reason().filter(|_| self.is_fatal()) {
                return reason;
            }
            // This value holds the sender.
            let _ = changes.changed().await;
        }
    }
}
