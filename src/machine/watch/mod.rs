//! Watches: the changes of key ranges, in the order of their revisions.
//!
//! Each revision is matched once against the watched ranges (`dispatcher`). The watches that it concerns then read their
//! events (`watch_set`): recent ones from memory (`events`), older ones from the store, as a group (`catch_up`).
//! A `page` from the store may end within a revision, because a deletion can have any number of events.
//!
//! `RecentEvents` owns the events in memory and the dispatcher. `reads` selects the source of a page of events. With shards,
//! the watches of single keys can go `ahead` of the others, and a node has only the events that pass its `filter`.
//!
//! An event is stored once, but not in its encoded form. Encoding is a few numbers and one copy into the stream's buffer,
//! which an encoded event needs too. It takes about 5 % of the CPU time with 1,000 watches of one key, headers included;
//! a cache of encodings would add a copy for the usual event, which has one watch on a node.

pub(crate) mod ahead;
pub(crate) mod catch_up;
mod dispatcher;
pub(crate) mod events;
pub(crate) mod filter;
pub(crate) mod page;
mod reads;
pub(crate) mod revision_events;
mod segments;
pub(crate) mod watch_set;
