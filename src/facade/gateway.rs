//! Validation, deadlines and retries of requests. [`sisyphus_gateway`] documents its design.

pub use sisyphus_gateway::{
    Consistency, Gateway, LEASE_TTL_MAX, QueuePlace, RangePages, ReadReply, RequestContext, SHARD,
    WriteReply,
};

// The names of release 0.1.
pub use sisyphus_gateway::{ReadReply as Read, WriteReply as Written};

#[doc(hidden)]
pub use sisyphus_gateway::{GatewayError, PlacementCommand};
