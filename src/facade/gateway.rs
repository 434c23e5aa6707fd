//! Validation, deadlines and retries of requests. [`sisyphus_gateway`] documents its design.

pub use sisyphus_gateway::*;

// The names of release 0.1.
pub use sisyphus_gateway::{ReadReply as Read, WriteReply as Written};
