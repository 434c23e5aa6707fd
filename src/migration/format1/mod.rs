//! Moving from release 0.1: its directories, *format 1*, are converted offline into new ones.
//!
//! All decoders of format 1 are in this folder. Format 1 differs from its successor in the checksum of every file
//! (CRC-32C), and in the records, commands, members and metadata of the state machine.
//!
//! | file | content |
//! |---|---|
//! | `source`, `manifest`, `table`, `wal` | the files of the storage engine and of a write-ahead log |
//! | `identity`, `raft_log`, `command`, `metadata` | their meaning on a node |
//! | `node`, `history`, `store` | the conversion of a node's directory, of its keys, and of an embedded store |
//! | `target`, `directory`, `on_machine` | the new directory; the kind of the old one; the paths and locks of both |
//!
//! # Each member alone
//!
//! A member does not know which of its log entries are committed, so the migration applies none. The tables become the
//! state at the same entry, and every entry becomes one with the same term and index. Term, vote and identity stay. For
//! Raft the migration is a restart: the next leader decides about the end of the log.
//!
//! Members have flushed at different entries, so one converts the effect of an entry that another one applies later. Both
//! must reach the same state. Therefore the entries are marked as carried over, and the state machine applies them by the
//! rules of 0.1 (`machine/apply/carried_over`). The conversion of an entry depends on that entry alone, and must never change:
//! Raft takes entries with the same term and index for equal.
//!
//! # Invariants
//!
//! * The source is only read, under a shared lock that excludes every process which could write it.
//! * The target has a mark from before its first file until after its last sync. Nothing opens a marked directory, and the
//!   next migration begins again there.
//! * No byte is used before its checksum is verified. Damage is an error that names the place.
//! * A torn tail ends a log where 0.1 would have ended it.
//! * Tables are read block by block. The log is in memory as a whole, as it is when a node or a store starts.
//!
//! # Left out
//!
//! * Repair. A log that is damaged in its middle is refused; 0.1 repairs it from the other members.
//! * The directory `evidence`, which keeps a quarantined state for analysis. It stays in the source.
//! * A bare [`Db`](crate::lsm::Db), whose metadata only its owner understands.

mod command;
mod directory;
mod error;
mod history;
mod identity;
mod manifest;
mod metadata;
mod node;
mod on_machine;
mod raft_log;
mod source;
mod store;
mod table;
mod target;
#[cfg(test)]
mod tests;
mod wal;

pub use directory::{Migrated, OldDirectory};
pub use error::MigrateError;
pub use on_machine::{migrate, migrate_with_progress};
