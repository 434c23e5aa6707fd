//! The manifest: a log of edits that lists the tables of the database and its owner's metadata.
//!
//! An edit is atomic: a flush adds its tables *and* replaces the metadata, a compaction removes
//! tables *and* adds others. It takes effect once it is synced. Until then a crash may undo it,
//! which leaves nothing but unused files.
//!
//! # The file
//! ```text
//! manifest = magic 8 bytes │ version u32 │ epoch u64 │ checksum u32 │ frame │ frame │ …
//!            checksum: CRC-32 of the bytes before it
//! frame    = epoch u64 │ at u64 │ synced u64 │ length u32 │ payload │ checksum u32
//!            epoch:    that of the file; the first is random, and every rewrite has the next one
//!            at:       the frame's own offset
//!            synced:   the length up to which the file was durable before the frame was written
//!            checksum: CRC-32 of all of the frame before it
//! payload  = an edit (`edit.rs`), or nothing: then the frame is a *mark*
//! ```
//! The first frame lists everything. When the file has become long, and at every opening, a new one
//! is written beside it, synced, renamed over it, and its name synced.
//!
//! # Torn tail or corruption?
//! After a crash the file may end with a partly written edit. Nobody was told that this edit
//! succeeded, so recovery drops it. An edit that *did* succeed must not be dropped because it is
//! damaged: the database would silently return to an older state. So each edit is followed by a
//! mark, which is written once the edit is durable and records this in `synced`. A bad frame is
//! corruption if any frame behind it records that it had been durable; otherwise it is a torn tail.
//!
//! # Invariants
//! 1. Everything to which an edit refers is durable before the edit is written, names included.
//! 2. An edit is acknowledged only after it and its mark are synced.
//! 3. Nothing is appended to a file before its name is durable, nor after an error. After an error
//!    a new, complete file replaces it before anything is acknowledged.
//! 4. A damaged byte before the last mark is an error. In the last mark it has no effect.
//!
//! # What is left out
//! The whole file is read into memory: it has about a hundred bytes for each table, and ten for each of its value files.

mod catalog;
mod edit;
mod frame;
mod log;
mod recovery;
mod rewind;

pub(crate) use catalog::Catalog;
pub(crate) use edit::Edit;
pub(crate) use log::Manifest;
pub(crate) use recovery::read;
pub use rewind::rewind;

#[cfg(test)]
mod tests;
