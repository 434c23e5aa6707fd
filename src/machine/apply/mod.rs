//! The application of log entries. [`Machine`](crate::Machine) decodes an entry, admits and authorises its request, and executes it.
//!
//! The machine only coordinates. Beside the replicated `State` and the end of a restore, each of its fields is a part that owns its data:
//!
//! | part | folder | data |
//! |---|---|---|
//! | `MachineStorage` | `storage` | the engine, and the progress of flushes and of reclaiming |
//! | `MemoryShare` | `storage` | the machine's share of the memory of its node |
//! | `VersionRules` | `apply` | the bounds of the cluster version, and the supported version |
//! | `KeyWriter` | `kv` | the keys that were written last, and the work since the last yield |
//! | `ViewPublisher` | `read` | the view, the recent events and the caches of readers |
//! | `Lessor` | `lease` | the changes of leases that the node has not taken |
//! | `SnapshotReceiver` | `snapshot` | the progress of an unfinished snapshot |
//! | `LocalShards` | `sharding` | the data shards on this node |
//!
//! `machine` applies entries, `repetition` answers those that were applied before, `requests` executes the others,
//! `maintenance` has the work between them, and `transfers` takes and
//! installs snapshots. `derived` checks those parts against the state.
//!
//! # Requests
//!
//! An entry holds a [`Command`](crate::Command): a [`Request`](crate::Request) with a header for exactly-once semantics. A new kind of
//! request costs a variant of [`Request`](crate::Request), its encoding (`command`) and one function in `requests`. The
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
mod derived;
pub(crate) mod machine;
mod maintenance;
mod open;
mod repetition;
mod requests;
pub(crate) mod rules;
mod transfers;
