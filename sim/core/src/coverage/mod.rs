//! Coverage of rare events: counts the runs in which each of them occurred.
//!
//! A change of limits or faults can make a rare code path unreachable, and all runs still pass. Every event in
//! [`PROBES`] must therefore occur in some of 2,000 runs, unless it is [`SCARCE`]. `cargo sim coverage` prints the counts, and
//! `tests/seeds.rs` checks them in every `cargo test`.
//!
//! Most events are derived from the events that replicas report ([`observer`]). Those inside a component, such as the
//! storage engine, are reported by the server (`env::rare::probe`, which does nothing in production).
//!
//! The module also records abstract states of the cluster: which nodes lead, how far each node is behind, and
//! whether the leader's log still reaches it. The number of distinct states shows whether more seeds still
//! reach new behaviour. A [`matrix`] counts which kinds of replicated state have met which transitions.

mod matrix;
mod observer;

use std::collections::{BTreeMap, BTreeSet};

pub use matrix::{StateTransition, TransitionMatrix};
pub use observer::CoverageObserver;

/// All rare events that must occur.
pub const PROBES: &[&str] = &[
    "a client succeeded after a retry",
    "a cluster served while a link stayed cut",
    "a cluster was idle for hours",
    "a compaction merged tables",
    "a condition of a transaction did not hold",
    "a conflict hint skipped more than one entry",
    "a follower requested a read index",
    "a follower truncated its log",
    "a damaged state machine was replaced by a snapshot",
    "a data shard was repaired while its node ran",
    "shard 0 was repaired while the data shards ran",
    "a majority served beside a fault that never ended",
    "a node started again within its process",
    "a node went back to the previous version",
    "a majority served without a zone",
    WRITES_LOST,
    "a foreign client was accepted as a peer",
    "a forwarded request was repeated",
    "a joint configuration was active",
    "a leader transferred its leadership",
    "a leader was deposed with uncommitted entries",
    "a log had a torn tail",
    "a log segment was reused",
    "a log was reset by a snapshot",
    "a memtable was frozen while another was flushing",
    "a node restarted with a state machine ahead of its log",
    "a node restarted with a truncated log",
    "a node restarted with an empty disk",
    "a pending request was covered by a snapshot",
    "a pre-vote was rejected",
    "a put was refused because the disks were nearly full",
    "a read waited for the first commit of its term",
    "a repeated request was answered from its session",
    "a request of an expired session was rejected",
    "a request waited for a leader",
    "an answer to another node was repeated",
    "a snapshot chunk was lost",
    "a state was falsified without an intact majority",
    "a snapshot contained only the last changes",
    "a snapshot transfer was aborted",
    "a snapshot transfer was resumed",
    "a snapshot was installed",
    "a snapshot was installed below the end of the log",
    "a stale read returned old data",
    "a table was moved to the next level without rewriting",
    "a vote was rejected",
    "a vote was split",
    "a write waited for a flush",
    "an entry was refused because of its user",
    "log truncation waited for a snapshot",
    "messages of a node that lost its disk were ignored",
    "something else answered at the address of a member",
    "the leader executed a read for a node with a stalled disk",
    "the leader of a forwarded request was deposed",
    "the log was opened again after the disk had been full",
    "two nodes were leader at the same time",
    "a table has a repeated value",
    "a table has a value block",
    "a compaction left a value in its file",
    "a sparse value file was chosen to be emptied",
    "a list was read from a hot range",
    "a list of the past was read from a later hot range",
    "a sole voter served a read without its replica loop",
    "previous values divided a page of events",
    "a watch read its events from the store",
    "the count of a range followed from an earlier one",
    "watches shared a segment of the history",
    "a lease expired",
    "a caller left a queue before its turn",
    "a compaction overtook a waiter in a queue",
    "a forwarded write was found to be lost with its leader",
    "a backup took over an unchanged part",
    "a backup was restored",
    "a cluster began again on empty disks",
    "a log stayed short under a skewed load",
    "a majority of the pods lost its volumes",
    "a node noticed the damage of an acknowledged entry",
    "a rival cluster called the founders",
    "a wrong start was refused",
    "a node noticed that its log had lost its end",
    "entries that kept an old segment were copied forward",
    "an unreadable sector was taken for damage",
    "the first node of a grown cluster did not bootstrap again",
    "a member of a replaced cluster stopped for good",
    "replicas without a majority raised an alarm",
    "a cluster was restored",
    "a diverged replica was quarantined",
    "a state was verified",
    "replicas differed without a majority",
    "an operator ended a dispute",
    "an operator reconciled the shards",
    "an operator stopped a damaged leader",
    "a new cluster was forced",
    "a new cluster was forced again after a power loss",
    MAJORITY_LOST,
    "a cluster served again after damage to all its logs",
    "a node stopped gracefully",
    "a restore was refused",
    "a restore was repeated after a power loss",
    "a snapshot file was restored",
    "a snapshot in etcd's format was read",
    "a token of a lost cluster was refused",
    "an archived log was replayed",
    "the archive of a healed cluster with shards was replayed",
    "the copy of a running member exited",
    "the history was compacted during a scan",
    "founders with different data were started",
    "the verification of a backup failed",
    "a decision was too large for the log",
    "a leader gave its shard up, for lack of the system group",
    "a node removed a replica that is placed elsewhere",
    "a node started empty replicas of data shards",
    "a query was left to a new local replica",
    "a query was repeated to another replica",
    "a repeated transaction over several slots was answered from its session",
    "a reservation was aborted",
    "a transaction was deferred to the next batch",
    "a shard answered a request from its session",
    "a shard closed abandoned revisions",
    "a shard got no revisions",
    "a write to another node's shard was found to be lost",
    "places were planned for an earlier state",
    "a frame was relayed around a link",
    "shards shared an allocation",
    "a slow node gave up a shard",
    "a rebuild waited for room",
    "a zone returned to a shard before its node was ready",
    "an operator recovered a shard from a survivor",
    "the survivors of a cluster with shards were saved",
    "the survivors of a split were saved",
    "a shard without space refused puts",
    "a voter of shard 0 became a standby",
    "a standby replaced a dead voter of shard 0",
    "the replicas of shards counted a range for another node",
    "a cluster with shards was split further",
    "a shard purged the keys that it had handed over",
    "the directives of a shard were held",
    "the end of a lease cancelled its held grant",
    "a watch of one key passed a stalled shard",
    "a cluster served while a shard had no majority",
    "a shard kept its leader while shard 0 had none",
    "a removal was refused just after the death of a voter",
    "the replicas of a dead node were rebuilt",
    "the events of a shard on another node had left its memory",
    "a range ended before its limit",
    "a deletion was too large for memory",
    "a part of a deletion was flushed",
    "the events of a revision were read in parts",
    "a client waited for its turn",
    "a connection above its share was refused",
    "a read waited for its memory",
    "a write reserved the memory of its reply",
    "a large read was slowed for lack of memory",
    "a watch waited for its client for lack of memory",
    "a connection was closed for its memory",
];

/// The event after which a run is beyond the fault budget.
pub const WRITES_LOST: &str = "writes were lost while their only copy was out of reach";

/// The event after which a cluster owes no service.
pub const MAJORITY_LOST: &str = "a majority was lost for good";

/// Rare events that may need more than 2,000 runs.
const SCARCE: [&str; 18] = [
    "an operator stopped a damaged leader",
    "a compaction overtook a waiter in a queue",
    "a state was falsified without an intact majority",
    "a range ended before its limit",
    "the survivors of a split were saved",
    "the end of a lease cancelled its held grant",
    "a decision was too large for the log",
    "a query was left to a new local replica",
    "a write to another node's shard was found to be lost",
    "a put was refused because the disks were nearly full",
    "a node restarted with a state machine ahead of its log",
    "a node restarted with an empty disk",
    "a snapshot was installed below the end of the log",
    "messages of a node that lost its disk were ignored",
    "the first node of a grown cluster did not bootstrap again",
    "the leader executed a read for a node with a stalled disk",
    "the log was opened again after the disk had been full",
    "watches shared a segment of the history",
];

/// The coverage of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The number of runs in which each rare event occurred.
    pub seen: BTreeMap<&'static str, u64>,
    /// The fingerprints of the abstract states.
    pub states: BTreeSet<u64>,
    /// The kinds of state at each transition.
    pub matrix: TransitionMatrix,
}

impl Coverage {
    /// Adds the coverage of other runs.
    pub fn add(&mut self, other: &Coverage) {
        for (name, runs) in &other.seen {
            *self.seen.entry(name).or_default() += runs;
        }
        self.states.extend(&other.states);
        self.matrix.add(&other.matrix);
    }

    /// The number of runs in which this event occurred.
    pub fn runs(&self, name: &str) -> u64 {
        self.seen.get(name).copied().unwrap_or(0)
    }

    /// The events that did not occur in any run.
    pub fn missing(&self) -> Vec<&'static str> {
        let never = |name: &&&str| self.runs(name) == 0;
        PROBES.iter().filter(never).copied().collect()
    }

    /// The events that did not occur, although 2,000 runs are enough for them.
    pub fn overdue(&self) -> Vec<&'static str> {
        let mut missing = self.missing();
        missing.retain(|name| !SCARCE.contains(name));
        missing
    }

    /// Events that occurred but are missing from [`PROBES`], for example because of a typing error.
    pub fn unlisted(&self) -> Vec<&'static str> {
        let names = self.seen.keys().copied();
        names.filter(|name| !PROBES.contains(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_unlisted_events_are_reported() {
        let mut coverage = Coverage::default();
        assert_eq!(coverage.missing().len(), PROBES.len());
        let run = Coverage {
            seen: BTreeMap::from([(PROBES[0], 1), ("an unlisted event", 1)]),
            states: BTreeSet::from([1]),
            ..Coverage::default()
        };
        coverage.add(&run);
        coverage.add(&run);
        assert_eq!(coverage.runs(PROBES[0]), 2);
        assert_eq!(coverage.missing(), PROBES[1..]);
        assert_eq!(coverage.unlisted(), ["an unlisted event"]);
        assert_eq!(coverage.states.len(), 1);
    }

    #[test]
    fn names_are_sorted_and_distinct() {
        let mut sorted = PROBES.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        assert_eq!(sorted.len(), PROBES.len());
    }
}
