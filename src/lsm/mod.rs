//! The storage engine: a sorted, versioned map that is written in memory and merged on disk (O'Neil
//! and others, "The log-structured merge-tree", 1996). It is usable as a library: its owner decides
//! what the versions mean, and which log protects them until they are flushed.
//!
//! # Path of a write
//! 1. A [`Batch`] goes into the *active* memtable, a skip list that one thread extends while others
//!    read (`memtable`).
//! 2. The owner *freezes* a full memtable together with its *metadata*: an opaque piece of its own
//!    state, such as the position up to which it has applied its log.
//! 3. A flush writes the oldest frozen memtable into a table of level 0 (`background`, `table`).
//!    One edit of the `manifest` makes table and metadata part of the database together. So an
//!    opened database has some metadata and exactly the writes that belong to it, and the owner
//!    replays its log from there.
//! 4. Compaction merges level 0 into the levels below, each larger than the one above, and removes
//!    versions that no reader can see (`compaction`).
//!
//! # Path of a read
//! 1. A reader takes the current super-version (`version`), one pointer to all memtables and
//!    tables, and keeps it as long as it needs.
//! 2. It searches the active memtable, the frozen ones from new to old, level 0 from new to old,
//!    and then the lower levels. The first visible version that it finds is the newest one, unless
//!    a range tombstone that it has met hides it (`range_tombstones`).
//! 3. Ranges and snapshots merge all these sources into one order (`iter`).
//!
//! Nobody waits for anybody: writers add to lists, and flushes and compactions swap the pointer.
//!
//! # Modules, from the lowest layer up
//! | | |
//! |---|---|
//! | `key_version` `error` `options` `names` `batch` `yielding` | basic types, and writes |
//! | `range_tombstones` | deletions of whole ranges of keys |
//! | `memtable` | the skip list in an arena |
//! | `table` | sorted files of blocks, with filter, index and cache |
//! | `version` | immutable sets of tables, and the current super-version |
//! | `manifest` | the log of edits that makes a version durable |
//! | `iter` | merged iterators over memtables and tables |
//! | `compaction` | the choice of compactions, and the rules by which they write tables |
//! | `background` | the tasks: flushes, compactions, scrub, committer; write stalls and retries |
//! | `open` `checkpoint` `restore` `verify` `stats` `db` | the operations of a database, and its handle |
//!
//! # Invariants
//! 1. Versions have one order everywhere: ascending by key, and from new to old within a key.
//! 2. Sources are ordered by age: newer memtables, older memtables, level 0 from new to old, lower
//!    levels. The versions of a key in a source are at least as new as those in all older sources.
//!    Of two versions with equal numbers, the one in the newer source counts. A deleted range
//!    counts as a write to each of its keys.
//! 3. In a level below 0, one table has everything of a key: its versions, and the range tombstones
//!    that cover it.
//! 4. A flush and its metadata become durable together, in the order of freezing.
//! 5. A reader sees the state with which it began until it ends, and its files stay until then.
//! 6. Everything to which an edit of the manifest refers is durable before the edit, names
//!    included. Readers see a change, and files are removed, only after the edit is durable.
//! 7. The directory contains the manifest, the tables and value files that it lists, and leftovers of unfinished
//!    work, which the next opening removes. Any other file is refused and left unchanged.
//! 8. No byte from the disk is used before its checksum is verified. Damage is an error that names
//!    the place.
//!
//! # What is left out
//! A [`Db`] has no log: the Raft log protects its memory; `store::Store` has one.
//! Indexes and filters stay in memory without a limit of their own: about fifty bytes for each
//! block, and ten bits for each key. Compactions read block by block, without read-ahead. A range
//! that passes hidden versions visits each of them instead of skipping to the end of a range
//! tombstone. Compactions rewrite values that are smaller than a block with their keys.

mod background;
mod batch;
mod checkpoint;
mod compaction;
mod db;
mod error;
mod iter;
mod key_version;
mod manifest;
mod memtable;
pub mod names;
mod open;
mod options;
mod range_tombstones;
mod restore;
mod shared;
mod stats;
mod table;
mod verify;
mod version;
mod yielding;

// The names by which the files of this crate import other layers.
use crate as lsm;
use sisyphus_base::{codec, rng, types};
use sisyphus_env as env;

pub use background::StallCounts;
pub use batch::{Batch, Mutation, RangeDelete};
pub use db::Db;
pub use error::LsmError;
#[doc(hidden)]
pub use iter::KeyFilter;
pub use iter::{DbSnapshot, Entries, OwnedEntry, Range, VersionedValue, prefix_bounds};
pub use key_version::{KeyVersion, SEQ_MAX, Seq, VALUE_HEAD_BYTES, ValuePart};
#[doc(hidden)]
pub use manifest::rewind;
pub use options::Options;
pub use restore::Restore;
#[doc(hidden)]
pub use shared::SharedResources;
pub use stats::Stats;
pub use table::{Compression, Finding, VerifyReport};
pub use verify::verify;

#[cfg(test)]
mod tests;
