//! The detection of a replica that is damaged or wrong, and its repair.
//!
//! | finding | detected by | module |
//! |---|---|---|
//! | a file of the state is damaged, unreadable or missing | a read, the scrub, the start | `replacement` |
//! | the entries or their outcomes differ from a majority's | a rolling hash | `consistency_check` |
//! | the stored keys differ from a majority's | a digest of the whole state | `verification` |
//! | a majority has committed other entries | Raft | `log_loss` |
//! | acknowledged writes may be in no log any more | Raft | `log_loss` |
//! | the log is damaged or has lost its end | the start | `log_store/salvage`, `log_store/damaged_log` |
//!
//! The first four have one repair, which concerns one shard (`data_dir/repair_marks`). The replica is marked and starts
//! again, alone (`sharding/data_replicas`); a node without data shards starts again as a whole. The state is
//! moved aside, and a snapshot replaces it. Term, vote and entries stay, so the replica keeps voting; only a log that contradicts a
//! majority is discarded. The third repair of a shard within a day stops the node, because its machine is suspect.
//!
//! # Who is right
//!
//! A snapshot changes no value that its receiver has (`machine/snapshot/contradiction.rs`). It copies the others, a wrong one as
//! faithfully as a right one. So a state from a snapshot is *unverified* until its digest has agreed with the others, and counts
//! only if it differs from its sender (`comparison`). Its node is not ready meanwhile, and a learner is not promoted, so that a
//! rolling replacement cannot overwrite the last right copy. An unverified replica may lead and serve reads: its copy is no worse
//! than that of its sender, which does both.
//!
//! If voters differ, and too few verified ones agree, the shard is *disputed*. It refuses writes and linearizable reads
//! (`findings`) until further voters decide, or an operator names the replica to keep. It still sends snapshots: a lagging replica
//! keeps its values, and can be compared or chosen only once it has caught up.
//!
//! # Older releases
//!
//! None of this needs a cluster version. The entry that begins a verification is a no-op, and the digests travel in a field that
//! release 0.3 skips. Its replicas report none, so they can only be outvoted by the rolling hash. The marks that it does not know
//! are in `damaged/`, where it tolerates them.

mod comparison;
pub(crate) mod consistency_check;
pub(crate) mod log_loss;
mod replacement;
mod successors;
pub(crate) mod verification;

pub(crate) use consistency_check::ConsistencyCheck;
pub(crate) use log_loss::ReportedLosses;
pub(crate) use replacement::{StateDamage, report_unreadable};
