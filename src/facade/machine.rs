//! The replicated state machine. [`sisyphus_machine`] documents its design.

pub use sisyphus_machine::*;

// The names of release 0.1.
pub use sisyphus_cluster::{MEMBERS_MAX, Member, Members, MembersError};
pub use sisyphus_machine::ResumePoint as Standing;
