//! Responses that are too large for a connection's share of the memory for messages.
//!
//! A list without a limit and the events of a revision without fragments are one message each, and their size is known only
//! after they were read. One that outgrows that share waits for the node's single turn, and keeps it until its client has
//! read it. The turn stands for its memory. One that the node cannot hold fails.

use std::{fmt, sync::Arc};

use crate::{
    env::{
        platform,
        task::{OwnedSemaphorePermit, Semaphore},
    },
    gateway::{Gateway, GatewayError, GatewayResult, admission::MemoryBudget},
};

/// The memory of a process beside the parts that are counted, with the pages that a list is reading, in bytes.
const PROCESS_BYTES: u64 = 32 << 20;

/// The memory by which a list grows at a time, in bytes: a page and its encoding.
const STEP_BYTES: u64 = 4 << 20;

/// The limit on the oversized responses of a node. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct OversizedResponses {
    /// The size up to which a response needs no turn, in bytes.
    pub usual_bytes: usize,
    messages: MemoryBudget,
    node: Option<Arc<NodeMemory>>,
    turn: Arc<Semaphore>,
}

/// The memory of a node that has a budget.
pub(crate) struct NodeMemory {
    pub budget_bytes: u64,
    pub gateway: Gateway,
}

impl NodeMemory {
    /// Returns the part of the budget that the process, its replicas and its connections leave now, in bytes.
    fn free_bytes(&self) -> u64 {
        let client_bytes = self.gateway.admission().load().held_bytes;
        let held_bytes = PROCESS_BYTES + self.gateway.replica_bytes() + client_bytes;
        self.budget_bytes.saturating_sub(held_bytes)
    }
}

impl fmt::Debug for NodeMemory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a budget of {} bytes", self.budget_bytes)
    }
}

impl OversizedResponses {
    /// Creates the limit of a node. Without a budget it refuses no response.
    pub fn new(messages: &MemoryBudget, node: Option<NodeMemory>) -> OversizedResponses {
        OversizedResponses {
            usual_bytes: messages.share_bytes(),
            messages: messages.clone(),
            node: node.map(Arc::new),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns true if a response that takes so much memory needs the turn. Errors: the node cannot hold it beside its other parts.
    pub fn needs_turn(&self, bytes: usize) -> GatewayResult<bool> {
        if bytes <= self.usual_bytes {
            return Ok(false);
        }
        let Some(node) = &self.node else {
            return Ok(true);
        };
        let room_bytes = node
            .free_bytes()
            .saturating_sub(self.messages.used() as u64);
        if bytes as u64 > room_bytes {
            return Err(GatewayError::TooLarge(format!(
                "the response needs more than the {} MiB that the node's memory budget has room for: read \
                 with a smaller `limit`, watch with `fragment`, or raise `--memory`",
                room_bytes >> 20
            )));
        }
        Ok(true)
    }

    /// Errors: a list of this size is oversized, and the measured memory of the process leaves no room for its next page.
    pub fn check_process(&self, bytes: usize) -> GatewayResult {
        let node = self.node.as_ref().filter(|_| bytes > self.usual_bytes);
        let full_bytes = node.map(|node| node.budget_bytes.saturating_sub(STEP_BYTES));
        if full_bytes.is_some() && platform::resident_bytes() > full_bytes {
            let reason = "the node is near its memory budget: retry, read with a smaller `limit`, or raise `--memory`";
            return Err(GatewayError::TooLarge(reason.to_owned()));
        }
        Ok(())
    }

    /// Waits for the turn, after those that came earlier.
    pub async fn turn(self) -> OwnedSemaphorePermit {
        let permit = self.turn.acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }
}
