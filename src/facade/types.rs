//! The basic types. [`sisyphus_base::types`] documents the design.

pub use sisyphus_base::types::{
    Certainty, Endpoint, Index, InvalidEndpoint, LogPosition, NodeId, RequestId, Revision, Scheme,
    ShardId, Term, WriteIdentity, key_after,
};
