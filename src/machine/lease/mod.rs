//! Leases and deadlines: keys that are deleted after a time.
//!
//! The state has the leases that exist (`leases`), and a keyspace with the keys of each (`attached_keys`). The leader measures
//! when they expire, and ends them by entries. A single key can have a deadline instead (`deadlines`).
//!
//! `Lessor` changes the leases of the state, and keeps the changes until the node takes them for its timers. `DeadlineBoard`
//! tells the node the log time and the first deadline.

pub(crate) mod attached_keys;
pub(crate) mod deadlines;
pub(crate) mod leases;
