//! The application of log entries. [`Machine`](crate::Machine) decodes an entry, admits and authorises its request, and executes it.
//!
//! # Requests
//!
//! An entry holds a [`Command`](crate::Command): a [`Request`](crate::Request) with a header for exactly-once semantics. A new kind of
//! request costs a variant of [`Request`](crate::Request), its encoding (`command`) and one function in `apply`. The
//! *cluster version* (`version`) decides which kinds may be proposed and which rules hold, so that nodes
//! of two releases work side by side.
//!
//! # Membership
//!
//! Raft decides who votes, in entries of their own kind. The machine keeps the last membership that it
//! applied, because a snapshot has to carry it (dissertation §4.1, §5), and the list of names and addresses
//! that came with it. A machine that never applied such an entry knows the founders, from its node.
//!
//! # Invariants
//!
//! * Entries are applied in the order of their index, each once, without gaps.

pub(crate) mod carried_over;
pub(crate) mod machine;
mod open;
