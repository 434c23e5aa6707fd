//! The interface through which readers reach the replicas on other nodes. The node implements it (`node/sharding/remote/calls`).

use super::{ShardAnswer, ShardQuery};
use crate::{
    env::task::oneshot::{self, error::TryRecvError},
    types::{NodeId, ShardId},
};

/// The replicas of data shards on other nodes.
pub trait RemoteReplicas: Send + Sync {
    /// Sends a query about a shard that exists to its replicas, until one answers.
    fn ask(&self, shard: ShardId, query: ShardQuery) -> SentQuery;

    /// Returns a number above 0 that no node has used.
    fn unique_id(&self) -> u64;

    /// Returns true if a read of a shard has waited for its answer for unusually long.
    fn is_overdue(&self, shard: ShardId) -> bool;
}

/// A query that was sent. It is given up when this is dropped.
pub struct SentQuery {
    answer: oneshot::Receiver<(NodeId, ShardAnswer)>,
    _registration: Box<dyn Send + Sync>,
}

impl SentQuery {
    /// Creates a query that receives its answer with the node that gave it. Dropping its registration gives it up.
    pub fn new(
        answer: oneshot::Receiver<(NodeId, ShardAnswer)>,
        registration: impl Send + Sync + 'static,
    ) -> SentQuery {
        SentQuery {
            answer,
            _registration: Box::new(registration),
        }
    }

    /// Returns a query that never ends, for a node that has stopped.
    pub(crate) fn unanswered() -> SentQuery {
        let (sender, answer) = oneshot::channel();
        SentQuery::new(answer, sender)
    }

    /// Waits for the answer and its sender. `None` if no other node answers, and this one has got a replica meanwhile.
    pub async fn answer(&mut self) -> Option<(NodeId, ShardAnswer)> {
        (&mut self.answer).await.ok()
    }

    /// Does the same if the call has ended; `None` if it has not.
    pub(crate) fn try_answer(&mut self) -> Option<Option<ShardAnswer>> {
        match self.answer.try_recv() {
            Err(TryRecvError::Empty) => None,
            ended => Some(ended.ok().map(|(_, answer)| answer)),
        }
    }
}
