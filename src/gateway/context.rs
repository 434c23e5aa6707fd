//! The caller, the identity and the deadline of a request.

use std::time::Duration;

use super::{Gateway, SHARD};
use crate::{
    env::rare,
    machine::Caller,
    types::{Index, WriteIdentity},
};

/// Maximum timeout of a request.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The circumstances of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestContext {
    /// On whose behalf it is executed.
    pub caller: Caller,
    /// Identity under which a write is applied once. `None` if a write of unknown outcome must not be
    /// retried.
    pub identity: Option<WriteIdentity>,
    /// Deadline in microseconds on the gateway's clock.
    pub deadline_us: u64,
}

impl RequestContext {
    /// Sets the identity of a write.
    pub fn identified_by(self, identity: Option<WriteIdentity>) -> RequestContext {
        RequestContext { identity, ..self }
    }

    /// Returns the context of a write that the cluster makes for this request, under no identity.
    pub(super) fn of_cluster(&self) -> RequestContext {
        self.clone().for_caller(Caller::Cluster).identified_by(None)
    }

    /// Sets the caller.
    pub fn for_caller(self, caller: Caller) -> RequestContext {
        RequestContext { caller, ..self }
    }
}

impl Gateway {
    /// Returns the last entry of the log that this node knows to be committed. A session that begins now has it
    /// as its start.
    pub fn commit_index(&self) -> Index {
        self.host.standing(SHARD).map_or(0, |raft| raft.commit)
    }

    /// Creates the context of a request that begins now and ends after `timeout`. It has no identity and no user.
    pub fn context(&self, timeout: Duration) -> RequestContext {
        let least = Duration::from_secs(5);
        let timeout = timeout.min(rare::interval(
            "the timeout of a request",
            TIMEOUT_MAX,
            least,
        ));
        RequestContext {
            caller: Caller::Anonymous,
            identity: None,
            deadline_us: self.clock.now_us() + timeout.as_micros() as u64,
        }
    }

    /// The longest time for a request of the node itself.
    pub(super) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.limits.request_timeout_ms)
    }

    /// Time until the deadline; zero if it has passed.
    pub fn remaining(&self, context: &RequestContext) -> Duration {
        Duration::from_micros(context.deadline_us.saturating_sub(self.clock.now_us()))
    }

    /// Time at which the node gives up a request that it could not propose, in microseconds. It precedes
    /// the deadline, so that "no leader, no effect" can be reported instead of an unknown outcome.
    pub(super) fn expiry_us(&self, context: &RequestContext) -> u64 {
        let margin_us = self.margin().as_micros() as u64;
        context.deadline_us.saturating_sub(margin_us)
    }

    /// The time for which a read waits for a shard before it names that in an error. It leaves time for the error to arrive,
    /// but a short deadline still gives the shard most of it.
    pub(super) fn patience(&self, context: &RequestContext) -> Duration {
        let remaining = self.remaining(context);
        remaining - self.margin().min(remaining / 4)
    }

    pub(super) fn election_timeout(&self) -> Duration {
        self.limits.election_timeout()
    }

    pub(super) fn margin(&self) -> Duration {
        2 * Duration::from_millis(self.limits.tick_ms)
    }
}
