//! The traffic between a node and the replicas of shards that it lacks, in both directions.
//!
//! `writes` sends commands to their leaders. `calls` sends the queries of readers (`machine/sharding/remote`), and `queries` answers
//! those of other nodes.

mod calls;
mod queries;
mod writes;

pub(super) use self::{
    calls::Calls,
    queries::{QueryQueue, answer_queries},
    writes::RemoteWrites,
};
