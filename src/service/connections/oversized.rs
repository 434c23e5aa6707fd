//! Responses that are large beside the memory budget of the node.
//!
//! A list without a limit and the events of a revision without fragments are one message each, and their size is known only
//! after they were read. One that outgrows a small share of the budget waits for the node's single turn, and keeps it until
//! its client has read it. One that the node cannot hold fails.

use std::sync::Arc;

use super::unread::UnreadResponse;
use crate::{
    env::task::{OwnedSemaphorePermit, Semaphore},
    node::RequestError,
};

/// The fraction of the budget, as a divisor, that one response may take. It exists twice while it is encoded, and the
/// allocator may still hold both copies of the one before.
const LARGEST_SHARE: usize = 8;

/// The fraction of the budget, as a divisor, up to which a response needs no turn.
const USUAL_SHARE: usize = 32;

/// The limit on the oversized responses of a node. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct OversizedResponses {
    budget_bytes: usize,
    turn: Arc<Semaphore>,
}

/// The right to hold an oversized response.
pub(super) struct OversizedTurn {
    pub permit: OwnedSemaphorePermit,
    pub unread: UnreadResponse,
}

impl OversizedResponses {
    /// Creates the limit of a node that may use so much memory. Without a budget no response is oversized.
    pub fn new(budget_bytes: Option<u64>) -> OversizedResponses {
        let budget_bytes = budget_bytes.and_then(|bytes| bytes.try_into().ok());
        OversizedResponses {
            budget_bytes: budget_bytes.unwrap_or(usize::MAX),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns true if a response that takes so much memory needs the turn. Errors: the node cannot hold it.
    pub fn needs_turn(&self, bytes: usize) -> Result<bool, RequestError> {
        let bytes_max = self.budget_bytes / LARGEST_SHARE;
        if bytes > bytes_max {
            return Err(RequestError::TooLarge(format!(
                "the response needs more than {} MiB, an eighth of the node's memory budget (JSON counts \
                 three times): read with a smaller `limit`, watch with `fragment`, or raise `--memory`",
                bytes_max >> 20
            )));
        }
        Ok(bytes > self.budget_bytes / USUAL_SHARE)
    }

    /// Waits for the turn, after those that came earlier.
    pub async fn turn(self) -> OwnedSemaphorePermit {
        let permit = self.turn.acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }
}
