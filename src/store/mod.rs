//! An embedded key-value store: the engine with a write-ahead log of its own, for use from any
//! number of tasks.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use std::{path::Path, sync::Arc};
//! use sisyphus::{env::OsDisk, store::{Store, StoreOptions, WriteBatch}};
//!
//! let disk = Arc::new(OsDisk::open(Path::new("data"))?);
//! let store = Store::open(disk, "db", StoreOptions::default()).await?;
//! store.put(b"key", b"value").await?;
//! let mut batch = WriteBatch::new();
//! batch.put(b"other", b"value");
//! batch.delete(b"key");
//! store.write(&batch).await?;
//! assert_eq!(store.get(b"key").await?, None);
//! # Ok(())
//! # }
//! ```
//!
//! # Path of a write
//! 1. A write joins the queue (`queue`), encoded as in the log.
//! 2. A task that finds no leader becomes one. It takes all that has queued as one *group*
//!    (`group`), and gives each write a number.
//! 3. The group becomes one record of the log, with one write and one sync for all (`log`).
//! 4. The writes go into the memtable, readers see the new last number, and the tasks of the group
//!    continue.
//!
//! So a group is whatever queued while the last sync ran, without a task or a timer of its own. If
//! nobody else queues, a write takes a shorter path, on its own thread and without a future: with
//! one system call if writes are not synced, and otherwise together with its sync, if the disk
//! supports that and the last group had one writer. A writer of a larger group gives the others
//! time to join instead. A task that writes in this way yields now and then.
//!
//! A leader may be dropped at any await. Its commit is a value of its own that stays in the queue,
//! and the next leader continues it.
//!
//! # Path of a read
//! A read first pins the memtables and tables, and *then* determines the newest visible number.
//! Flushes and compactions may remove versions below the newest visible number and below all
//! snapshots. In the other order, they could remove between the two steps what the read should
//! find.
//!
//! # Log and memtables
//! A segment of the log contains the writes of one memtable: freezing a memtable starts a new
//! segment. The metadata that becomes durable with its flush (`metadata`) names the first segment
//! that is still needed, and the last number before it. Earlier segments are removed (`segments`),
//! and the next opening replays only writes that are not flushed (`open`).
//!
//! # Invariants
//! 1. The order of numbers is the order in the log, and the order in which writes become visible.
//! 2. Nothing is visible before it is in the log, and durable there except with [`SyncMode::None`].
//! 3. After a crash the store has a prefix of that order with all acknowledged writes. With `None`
//!    this holds if only the process ended.
//! 4. A batch is one part of a record: it is recovered and seen as a whole or not at all.
//! 5. After a failed write or sync of the log nothing is written until the store is opened again.
//! 6. A snapshot sees its number, whatever is written, flushed and compacted while it lives.
//! 7. The queue is bounded: a full group makes further writers wait.
//!
//! # What is left out
//! Transactions that read, and several maps in one log. Both can be built on batches and snapshots,
//! or on prefixes of keys. The whole log is read into memory when a store is opened; it is as long
//! as the memtables that were not flushed. Only [`Store::close`] writes a proof that the last group
//! is durable: a store has no timer that could do so when it is idle.

mod batch;
mod error;
mod group;
mod handle;
mod log;
mod metadata;
mod open;
mod options;
mod queue;
mod segments;
mod snapshot;
mod stats;

// The names by which the files of this crate import other layers.
#[cfg(test)]
use sisyphus_base::rng;
use sisyphus_base::{codec, types};
use sisyphus_env as env;
use sisyphus_lsm as lsm;
use sisyphus_wal as wal;

pub use batch::WriteBatch;
pub use error::StoreError;
pub use handle::Store;
pub use options::{StoreOptions, SyncMode};
pub use snapshot::StoreSnapshot;
pub use stats::StoreStats;

#[cfg(test)]
mod tests;
