//! The reasons why requests fail.

use thiserror::Error;

use crate::types::ShardId;

/// The words by which a client knows [`Reason::RemovalWaits`].
pub const REMOVAL_WAITS: &str = "the member is not removed yet";

/// The reason why a request has failed. It becomes text only for a client or a log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Reason {
    /// A reason on which no code depends.
    #[error("{0}")]
    Other(String),
    /// The node lacks the memory or the time for the request.
    #[error("too many requests: {0}")]
    Overload(String),
    /// A value, or a whole write, exceeds its limit.
    #[error("{0}")]
    ValueLimit(String),
    /// The cluster is a mirror, and does not serve the request.
    #[error("{0}")]
    ReadOnly(String),
    /// The promotion of a mirror has fenced the cluster.
    #[error("this cluster is fenced, because its mirror takes over: use that one")]
    Fenced,
    /// The source of a mirror has answered with this gRPC code and message, which clients receive unchanged.
    #[error("{1}")]
    OfSource(i32, String),
    /// The leader postpones a removal until the remaining voters have answered its poll.
    #[error("too few of the remaining voters have answered the leader: see `sicli cluster status`")]
    UnansweredPoll,
    /// The leader postpones a removal until the shards can do without the member. The text has the cause and the remedy.
    #[error("{REMOVAL_WAITS}: {0}, and repeat the request")]
    RemovalWaits(String),
    /// A split into this other number of shards has not ended.
    #[error("a split into {0} shards is running: end it first, with `sicli shard cancel`")]
    SplitRunning(u32),
    /// A shard holds up a transaction.
    #[error("shard {} is unavailable", .0.0)]
    ShardUnavailable(ShardId),
    /// A shard holds up a read.
    #[error("shard {} is unavailable, or behind on this node", .0.0)]
    ShardBehind(ShardId),
    /// The replica of a shard has not been compared with its leader since it started.
    #[error("shard {} is unavailable, or its leader has not confirmed the replica on this node yet", .0.0)]
    ShardUnconfirmed(ShardId),
    /// A shard holds up the last step of a request.
    #[error("shard {} is unavailable: {}", .0.0, .1)]
    ShardDelays(ShardId, &'static str),
    /// A write to a data shard has failed for this reason.
    #[error("shard {}: {}", .0.0, .1)]
    InShard(ShardId, Box<Reason>),
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Reason::Other(text)
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        Reason::Other(text.to_owned())
    }
}

impl Default for Reason {
    fn default() -> Self {
        Reason::Other(String::new())
    }
}
