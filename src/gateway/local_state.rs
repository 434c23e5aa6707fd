//! The gate in front of this node's own state.
//!
//! A node that starts has the state of its last flush, or none. It may lack keys that it has served, and the users that
//! protect them. Only a leader can tell how much of the log is committed. So nothing is read from the state until the node
//! has caught up once, by a linearizable read. From then on the state is as recent as the node's contact with a leader.
//! A repair of the state closes the gate again.

use std::time::Duration;

use super::{Gateway, RequestContext, SHARD};
use crate::{machine::Reader, node::RequestError};

/// The timeout of one attempt to catch up.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a node under repair serves no read.
pub(super) const REPLACED: &str = "the state of this node is being replaced: ask another node";

impl Gateway {
    /// Returns true if this node is known to have had a current state since its start.
    pub fn has_caught_up(&self) -> bool {
        self.host.has_caught_up()
    }

    /// Waits until this node has caught up, or has failed. It can then serve its state also if it loses its leader before
    /// the first request.
    pub async fn catch_up(self) {
        while !self.has_caught_up() {
            let context = self.context(ATTEMPT_TIMEOUT);
            if let Err(RequestError::Failed(_)) = self.linearizable_reader(&context).await {
                return;
            }
        }
    }

    /// Waits until this node's own state may be read. Errors: not in time, or there is no leader to catch up with.
    pub async fn await_local_state(&self, context: &RequestContext) -> Result<(), RequestError> {
        if self.has_caught_up() {
            return Ok(());
        }
        if !self.lacks_state()
            && self.await_leader(context).await
            && let Err(error @ RequestError::Failed(_)) =
                Box::pin(self.linearizable_reader(context)).await
        {
            return Err(error);
        }
        self.local_reader().map(drop)
    }

    /// Returns a reader of this node's own state. Errors: that may be older than one that it has served.
    pub(super) fn local_reader(&self) -> Result<Reader, RequestError> {
        if let Some(reader) = self.host.caught_up_reader() {
            return Ok(reader);
        }
        let reason = match self.lacks_state() {
            true => REPLACED,
            false => {
                "this node has not caught up with a leader since its start: ask another node, or start a majority"
            }
        };
        Err(RequestError::Unavailable(reason.to_owned()))
    }

    pub(super) fn lacks_state(&self) -> bool {
        let raft = self.host.standing(SHARD);
        raft.is_some_and(|raft| raft.lacks_state)
    }
}
