//! Reads, which run while entries are applied.
//!
//! A [`Reader`](crate::Reader) takes the *view*, which names the latest revision whose changes are all in the engine, and reads at
//! that revision. It reads again if a snapshot or a compaction has overtaken it (`attempts`). Lists use the results of earlier
//! ones (`listing`), which `cache_check` verifies. `key_reads` reads several single keys, and `key_hash` computes a checksum of all.
//!
//! The machine changes the view through its `ViewPublisher`, which also creates the readers (`publisher`).
//!
//! # Left out
//!
//! * An index with counts. A response contains the number of keys in the range, as in etcd, so the first page
//!   of a listing reads all keys of the range. The next ones do not (`count_cache`), nor do listings that follow
//!   soon (`range_summaries`).

pub(crate) mod attempts;
mod cache_check;
mod count_cache;
pub(crate) mod hot_ranges;
pub(crate) mod key_hash;
pub(crate) mod key_reads;
mod listing;
pub(crate) mod publisher;
pub(crate) mod range_summaries;
pub(crate) mod reader;
