//! The traffic between a node and the replicas of shards that it lacks, in both directions.
//!
//! `writes` sends commands to their leaders. `calls` sends the queries of readers (`machine/sharding/remote`), and `queries` answers
//! those of other nodes.
//!
//! The replicas count the keys of a range for this node. It fetches only the events of the ranges that its clients watch
//! (`machine/sharding/feed`). If the link between two nodes is broken, their frames also pass through the leader of the system group
//! (`node/sharding/relay`).

mod calls;
mod queries;
mod writes;

pub(super) use self::{calls::Calls, queries::QueryQueue, writes::RemoteWrites};
