//! The storage engine below a machine: its options, its flushes, and the reclaiming of space.
//!
//! `MachineStorage` owns the engine and knows which entries are on disk (`engine`). `MemoryShare` divides the memory of a node
//! among its machines (`resources`).
//!
//! # State on disk
//!
//! Beside the data there is the *metadata*: position, revisions, hash, version, log time, membership and
//! sessions (`state`). The storage engine stores it in the same atomic step as the memtable that was frozen
//! with it. The Raft log is the write-ahead log: after a crash the machine is where its last flush left it,
//! and applies the log from there. An entry never meets data that has its effect already.
//!
//! # Log time and compaction
//!
//! Leaders stamp commands with the *log time*: milliseconds since the cluster was founded, by their monotonic
//! clocks. The state keeps the highest one, and a table of the revisions at past times (`revision_times`).
//! Compaction discards the history before a revision. Reads below it are refused from the entry on; the
//! engine removes the versions once the compaction is on disk, since a crash takes the state back to the
//! last flush and the log is applied again from there.
//!
//! # Invariants
//!
//! * Position, revision, sessions and hash in the metadata belong to the data that they are stored with.
//! * The engine's GC watermark is never above the compacted revision of the last durable flush.

mod compact;
pub(crate) mod engine;
pub(crate) mod engine_options;
pub(crate) mod history_hold;
pub(crate) mod resources;
