//! The shards of which a node has no replica.
//!
//! A reader reads their engines through *queries* to any replica (`message`). A query names the revision that the replica must have
//! reached, and the revision of the read. So every replica gives the same answer, a query can be repeated, and a range can continue
//! on another replica. Everything above the engines is the code that reads local shards.
//!
//! | module | content |
//! |---|---|
//! | `calls` | the queries in progress, and their repetition |
//! | `engine` | keys, ranges and all versions of a shard, for readers |
//! | `answer` | the side of the replica |
//!
//! The events of these shards are fetched by `resolve`. Writes go straight to the leader (`node/remote`).

mod answer;
mod calls;
mod engine;
mod message;

pub use answer::QueryResources;
pub use calls::Courier;
pub(super) use calls::{Calls, Holders, SentQuery};
pub(crate) use engine::{RemoteRange, RemoteShard, RemoteVersions};
pub use message::{CallBody, ShardAnswer, ShardCall, ShardLeader, ShardQuery};
