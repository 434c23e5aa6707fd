//! Iterators: many sorted sources read as one, forwards and backwards.
//!
//! A [`ReadView`] pins a set of memtables and tables. Each memtable, each table of level 0 and each
//! lower level is a [`MergeSource`]. A [`MergeIter`] merges the sources into one order, and a
//! [`range_tombstones`] tells which versions range tombstones hide. Callers of the engine see a
//! [`Range`], the keys as of one version number, or the [`Entries`] of a [`DbSnapshot`], which are
//! all versions.
//!
//! # Invariants
//! 1. Sources are given from new to old. Of versions with equal key and number, the newest source
//!    wins.
//! 2. An iterator shows what existed when it was created, whatever is written and compacted
//!    meanwhile.
//! 3. After an error an iterator fails again at every call.

mod copies;
mod merge;
mod prefix;
mod range;
mod range_tombstones;
mod reverse;
mod snapshot;
mod source;
mod view;

pub use prefix::prefix_bounds;
pub use range::{KeyFilter, Range, VersionedValue};
pub use snapshot::{DbSnapshot, Entries, OwnedEntry};

pub(crate) use merge::MergeIter;
pub(crate) use source::{MergeSource, RunCursor};
pub(crate) use view::ReadView;
