//! The write-ahead log: records that are durable before anything else depends on them.
//!
//! A log is a directory of segments. A segment is a file with a header and records. [`Wal::append`] adds a
//! record to a buffer. [`Wal::commit`] makes the buffer durable with one write and one sync (group commit),
//! so all writers that queued during the last sync share the cost of the next. The log knows a record's kind,
//! shard and payload, but not their meaning.
//!
//! # Recovery after a crash
//! A crash may leave the last, unsynced batch complete, in part, or not at all, sector by sector. This is a
//! *torn tail*: nobody was promised those records, and the log ends before the first invalid one. An invalid
//! record that *had been* synced is different: the disk lost data. Ending the log there would silently revoke
//! acknowledged writes, so it is *corruption*: an error that names the place and that the caller must handle.
//!
//! Each record carries the position up to which the log was durable when the record was written. If a valid
//! record after the invalid one proves that the log had been durable beyond it, the invalid one had been
//! durable too, and the log is corrupt. Otherwise the record had not been durable, or it belonged to the very
//! last batch, for which no proof exists. So a writer that stops or pauses should commit one more batch whose
//! loss is harmless, and which reaches into another disk block. It may also record the durable end in a file
//! of its own (`durable_end`). Only that shows the loss of a log's whole end.
//!
//! Without syncs a torn tail may extend over several segments: the rest of one does not reach the end that
//! the next segment's link records, and no record proves that it was durable. The log then ends there, and
//! later segments are removed.
//!
//! Data that may not be durable yet is written again before it is synced. After a failed sync the page cache
//! of Linux treats the data as clean, and the next sync would succeed without writing it.
//!
//! Every opening begins a new segment with a new epoch, and never appends after a torn tail.
//!
//! # Reuse of files
//! A sync is a third cheaper if the file does not grow, and creating a file with a durable name costs more
//! than many syncs. So the file of a removed segment is recycled: a background task gives it the header and
//! name of a later segment (`segment_pool`), and it is overwritten. A file that must grow grows by many
//! blocks at a time (`segment`). Starting the next segment then costs nothing, because its file exists. The
//! *link*, which records the end of the previous segment, is written with the first batch.
//!
//! A log that is rarely synced gains nothing from this, and its files are deleted ([`RetiredFiles`]).
//!
//! Hence the end of a file is not the end of the log. After the log's end there are zeros, or the file's
//! previous content, including whole records with correct checksums. But a record is valid only in its epoch
//! and at its position, which counts segments and not files. No two records ever have the same epoch and
//! position:
//!
//! * Within one opening segments are numbered upwards, and each file is used for a segment once.
//! * An opening never recycles files of an earlier one, so a hard link from before the opening preserves a
//!   segment. Its epoch is greater than that of all segments that it has found.
//! * A new log begins at a random epoch. After a power loss its files may show blocks of a log that was removed.
//!
//! If the disk is full, a file grows only by what the batch needs, and the next segment is created with
//! nothing but its header. If not even that is possible, an error is returned.
//!
//! # Invariants
//! 1. If a commit after a record's append succeeded, recovery returns the record or an error, unless
//!    [`Wal::remove_before`] was asked to remove its segment.
//! 2. Recovery returns a prefix of the appended records, in order, byte by byte.
//! 3. Records that recovery has returned once, it returns again: they are synced before anything depends on
//!    them.
//! 4. A torn tail is never reported as corruption, and corruption before the last batch never treated as a
//!    torn tail.
//! 5. Records that are not durable are at the end of the log: all that were written since the last commit.
//! 6. The segments on disk are consecutive. Their names are created in order, each durable before its first
//!    record, and removed in order, each durably before the next.
//! 7. Every file with a segment's name has a durable header. Only the last segment may lack a link, or the
//!    first one, if it is empty.
//! 8. A file that may still be found under the name of another segment is not written to.
//! 9. After a failed write or sync nothing is written any more, because the state of the disk is unknown.
//!
//! # Salvage of a corrupt log
//! Repair is the task of a caller that has other copies. [`Salvage`] returns the records before the first
//! damaged place and those after the last one. [`Wal::open_after`] begins a segment after all of them, into
//! which the caller writes what is to be kept.
//!
//! The content of a header is also known from the file's name and the link. A damaged header is written
//! again, unless the link is damaged too or does not exist yet.
//!
//! # What is left out
//! * A missing segment, or one whose header and link are both damaged, is not skipped.
//! * Payloads that imitate records are recognised as payloads only within an intact record.
//! * An opening begins with new files: recycled files of the previous process are deleted.

mod durable_end;
mod error;
mod former;
mod record;
mod recovery;
mod salvage;
mod segment;
mod segment_pool;
mod unsynced_files;
mod writer;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, types};
use sisyphus_env as env;

pub use error::WalError;
pub use record::{PAYLOAD_BYTES_MAX, Record, SegmentId};
#[doc(hidden)]
pub use recovery::is_own_name;
pub use recovery::{LocatedRecord, Recovered};
pub use salvage::{Salvage, remove_before};
#[doc(hidden)]
pub use salvage::{intact_records, read_records};
pub use segment_pool::{RetiredFiles, SegmentRemover};
pub use writer::Wal;

#[cfg(test)]
mod tests;
