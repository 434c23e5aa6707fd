//! The shards of which a node has no replica.
//!
//! A reader reads their engines through *queries* to any replica (`message`). A query names the revision that the replica must have
//! reached, and the revision of the read. So every replica gives the same answer, a query can be repeated, and a range can continue
//! on another replica. Everything above the engines is the code that reads local shards.
//!
//! | module | content |
//! |---|---|
//! | `replicas` | the interface to the node, which sends the queries and repeats them |
//! | `engine` | keys, ranges and all versions of a shard, for readers |
//! | `answer` | the side of the replica |
//!
//! The events of these shards are fetched by their `feed`. Writes go straight to the leader (`node/sharding/remote`).

mod answer;
mod codec;
mod engine;
mod message;
mod replicas;

pub use answer::QueryResources;
pub(crate) use engine::{RemoteRange, RemoteShard, RemoteVersions};
pub(super) use message::PreviousValue;
pub use message::{CallBody, ReplicaState, ShardAnswer, ShardCall, ShardLeader, ShardQuery};
#[cfg(test)]
pub(super) use message::{EnginePage, EngineRead};
pub use replicas::{RemoteReplicas, SentQuery};
