//! The cluster version: what all members understand, as replicated state.
//!
//! An entry that a node cannot decode, or whose outcome it computes by other rules, would stop or
//! diverge that node. So the *cluster version* in the state decides both, and not the software: it
//! selects the kinds of requests that may be proposed and every rule that affects an outcome
//! (`bounds`). It starts at 1 and only rises, by an entry of its own, once every member has announced
//! that it supports the next one. A member announces a version above 4 when it has seen all others run it. So during a rolling
//! upgrade all nodes behave like the oldest, and afterwards all switch at the same entry.
//!
//! A new cluster must not wait for its last member. So it reaches version 4 as soon as a majority has started, and all
//! of those support it. The others have applied nothing that they could lose, and need a release that supports it.
//!
//! A node whose software is older than the cluster version cannot apply the log any more. It stays up,
//! is not ready, and says which version it needs.

use crate::cluster::{Member, Members};

/// The newest cluster version that this software supports. Version 2 introduced leases, nested transactions, and
/// comparisons of ranges and leases. Version 3 introduced users, and alarms that are set by hand. [`since`] lists
/// what the later versions introduced.
///
/// Versions up to 5 are released, and so frozen: nodes of release 0.4 apply the same log. A new command, a new stored format
/// or a changed outcome belongs to version 6.
pub const VERSION: u32 = 6;

/// The cluster versions from which on features exist.
#[doc(hidden)]
pub mod since {
    /// Commands carry the tag by which their origin recognises them.
    pub const TAGS: u32 = 4;
    /// A range in a transaction is complete or refused, and can be sorted and filtered.
    pub const WHOLE_RANGES: u32 = 4;
    /// A forwarded administrative command names its caller.
    pub const ADMIN_CALLERS: u32 = 4;
    /// Members raise an alarm when their state was replaced.
    pub const CORRUPTION_ALARMS: u32 = 4;
    /// The state records the data with which its cluster began.
    pub const ORIGINS: u32 = 4;
    /// The stored reply to a request shows a caller only keys that it may read.
    pub const PRIVATE_REPLIES: u32 = 4;
    /// An alarm that names no member outlasts changes of the members.
    pub const LASTING_ALARMS: u32 = 4;
    /// Tables store large values apart from their keys.
    pub const VALUE_BLOCKS: u32 = 4;
    /// The keys can be divided among several shards.
    pub const SHARDS: u32 = 4;
    /// An entry can have a sequence of writes.
    pub const SEQUENCES: u32 = 4;
    /// Keys can have deadlines.
    pub const DEADLINES: u32 = 4;
    /// The one version that does not wait for members that have never started.
    pub const MAJORITY_SUFFICES: u32 = 4;
    /// Data shards can be reconciled with the system group.
    pub const RECONCILIATION: u32 = 5;
    /// A query to another node's replica tells whether it serves a stale read.
    pub const STALE_QUERIES: u32 = 5;
    /// The frames of data shards are relayed around a broken link.
    pub const RELAYS: u32 = 5;
    /// Each data shard has its own backlog of directives.
    pub const BACKLOGS: u32 = 5;
    /// A decision stores the deletion of a range once.
    pub const SHARED_DELETIONS: u32 = 5;
    /// The replicas of a member that stays down can be rebuilt elsewhere.
    pub const REBUILDS: u32 = 5;
    /// A cluster with shards can be split further.
    pub const FURTHER_SPLITS: u32 = 5;
    /// A replica sends another node only the events that it watches.
    pub const FILTERED_FEEDS: u32 = 5;
    /// A replica keeps the counts of ranges for other nodes.
    pub const REMOTE_SUMMARIES: u32 = 5;
    /// Only some members vote in the system group.
    pub const STANDBYS: u32 = 5;
    /// A data shard can be recovered from one replica.
    pub const EPOCHS: u32 = 5;
    /// A data directory has a file with events. Earlier releases refuse a directory with that name in it.
    pub const EVENTS_FILE: u32 = 5;
    /// A data directory has a marker that keeps etcd out. Earlier releases refuse its folder.
    pub const MEMBER_MARKER: u32 = 5;
    /// A sequence can keep the value of a key, a transaction keeps only so many bytes, and tables store a repeated value once.
    pub const REPEATED_VALUES: u32 = 5;
    /// The hash chain takes a long entry in several lanes.
    pub const HASH_LANES: u32 = 5;
    /// The record of the log's durable end has a name that is copied before the segments. Earlier releases refuse that name.
    pub const LEADING_LOG_END: u32 = 6;
    /// A transaction can delete any number of keys.
    pub const UNLIMITED_DELETIONS: u32 = 6;
    /// Eight times as many leases can exist.
    pub const MANY_LEASES: u32 = 6;
    /// A leader checks that its links pass large packets.
    pub const LINK_CHECKS: u32 = 6;
    /// The log of a new shard begins in the term of its split.
    pub const SPLIT_TERMS: u32 = 6;
    /// A replica tells the membership in its log to the recovery of its shard.
    pub const LOGGED_MEMBERS: u32 = 6;
    /// A cluster can be the mirror of another, and can be fenced by a mirror of its own.
    pub const MIRRORS: u32 = 6;
    /// The members of a cluster with shards report their room, their replicas and their delay.
    pub const LOAD_REPORTS: u32 = 6;
    /// One entry assigns revisions to several shards.
    pub const SHARED_ALLOCATIONS: u32 = 6;
    /// A transaction over several slots reads the changes of earlier ones in its batch.
    pub const OVERLAYS: u32 = 6;
    /// A replica sends another node the previous values with its events.
    pub const PREVIOUS_VALUES: u32 = 6;
    /// The system group knows the last revision at which each shard may have been written.
    pub const WRITE_MARKS: u32 = 6;
    /// Shards can be reconciled while those of a further split are being founded.
    pub const RECONCILED_SPLITS: u32 = 6;
}

/// Returns the newest cluster version that these members permit.
#[doc(hidden)]
pub fn permitted_version(members: &Members) -> u32 {
    let started = || members.iter().filter(|member| member.started);
    let is_majority = 2 * started().count() > members.len();
    let is_ready = |member: &Member| member.supported_version >= since::MAJORITY_SUFFICES;
    match is_majority && started().all(is_ready) {
        true => members.supported_version().max(since::MAJORITY_SUFFICES),
        false => members.supported_version(),
    }
}

/// The cluster version from which on commands name their caller.
pub const CALLERS_VERSION: u32 = 3;

/// A version that no release has: tests run nodes that support it beside others that do not. It
/// introduces a kind of request and changes one bound.
pub const TEST_VERSION: u32 = 1_000;
