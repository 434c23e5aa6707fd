//! Responses that are too large for a connection's share of the memory for messages.
//!
//! A list without a limit and the events of a revision without fragments are one message each, and their size is known only
//! after they were read. One that outgrows that share waits for the node's single turn, and keeps it until its client has
//! read it. The turn stands for its memory. One that the node cannot hold fails.

use std::sync::Arc;

use super::MemoryBudget;
use crate::{
    env::task::{OwnedSemaphorePermit, Semaphore},
    node::RequestError,
};

/// The fraction of the node's memory, as a divisor, that remains for its other parts beside the largest response.
const OTHERS_SHARE: usize = 3;

/// The limit on the oversized responses of a node. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct OversizedResponses {
    /// The size up to which a response needs no turn, in bytes.
    pub usual_bytes: usize,
    bytes_max: usize,
    turn: Arc<Semaphore>,
}

impl OversizedResponses {
    /// Creates the limit of a node that may use `memory_bytes`, if that is known.
    pub fn new(messages: &MemoryBudget, memory_bytes: Option<u64>) -> OversizedResponses {
        let memory_bytes = memory_bytes.and_then(|bytes| usize::try_from(bytes).ok());
        OversizedResponses {
            usual_bytes: messages.share_bytes(),
            bytes_max: memory_bytes.map_or(usize::MAX, |bytes| bytes - bytes / OTHERS_SHARE),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns true if a response that takes so much memory needs the turn. Errors: the node cannot hold it.
    pub fn needs_turn(&self, bytes: usize) -> Result<bool, RequestError> {
        if bytes > self.bytes_max {
            return Err(RequestError::TooLarge(format!(
                "the response needs more than the {} MiB that the node's memory budget has room for: read \
                 with a smaller `limit`, watch with `fragment`, or raise `--memory`",
                self.bytes_max >> 20
            )));
        }
        Ok(bytes > self.usual_bytes)
    }

    /// Waits for the turn, after those that came earlier.
    pub async fn turn(self) -> OwnedSemaphorePermit {
        let permit = self.turn.acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }
}
