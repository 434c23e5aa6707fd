//! Keys and their versions: the layout in the storage engine, and the transactions that read and write them.
//!
//! `KeyWriter` plans and writes all changes that entries make (`write_batch`).
//!
//! # Data model
//!
//! The data model is that of etcd v3. An empty store is at revision 1. Every transaction that changes
//! something takes the next revision, however many keys it changes. A key records the revision that created
//! it, the one that changed it last, and the number of changes since its creation. A deletion ends that
//! life; the next put begins another. Nothing is overwritten: the storage engine keeps every version under
//! (key, revision), so a read at a past revision is an ordinary read (`mvcc`).
//!
//! A transaction evaluates its comparisons, then executes one of two lists of operations in order. Later
//! operations see the writes of earlier ones, which are collected in an overlay (`txn`, `cursor`). The
//! changes are written at one revision, once the whole reply is known, and become visible to
//! readers when all are in the memtable (`write_batch`). A refused transaction leaves no trace. A key has one
//! version per revision, so two writes of a key in one transaction are refused. Deleting a range twice is
//! allowed. A range in a transaction is complete, or the transaction is refused; so it is also sorted and filtered
//! here (`selection`). A `sequence` has many writes with a revision each.
//!
//! # Long work
//!
//! Scans, large deletions and catch-ups work in slices of a fraction of a millisecond (`scan_turns`, `write_batch`), so
//! that they delay neither Raft nor short requests on the same thread. The keys of a large deletion are never all in memory
//! (`deletions`, `sliced_deletions`).
//!
//! # Invariants
//!
//! * A reader's revision is at most the machine's, and all versions up to it are there. Later ones are a part of the changes
//!   that the next committed entries make.
//! * A key's versions count 1, 2, 3, … from its creation, and its create revision is that of the first.
//!
//! # Left out
//!
//! * An index of all keys in memory, as etcd has. A put reads its key first, for version and creation. That
//!   costs a Bloom filter for a new key, a block for an old one, and nothing for one that was written recently
//!   (`latest_keys`). A list seeks past the old versions of its keys, unless they were listed recently (`hot_ranges`).

pub(crate) mod batch_keys;
pub(crate) mod change_counts;
mod compare;
pub(crate) mod cursor;
pub(crate) mod deletions;
mod kept_values;
pub(crate) mod keyspace;
pub(crate) mod latest_keys;
pub(crate) mod mvcc;
pub(crate) mod page;
pub(crate) mod prefetch;
pub(crate) mod scan_turns;
pub(crate) mod selection;
pub(crate) mod sequence;
mod sliced_deletions;
pub(crate) mod txn;
pub(crate) mod txn_reads;
pub(crate) mod write_batch;
mod written_once;
