//! The applied part of the log, for an archive.

use super::{group::RaftGroup, log_clock::LogClock};
use crate::{
    node::replica::repair::ConsistencyCheck, raft::Entry, rpc::StateHash, types::LogPosition,
};

/// Consecutive entries of the log that a node has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntries {
    /// The position before the first entry.
    pub after: LogPosition,
    /// The entries; none if there are no later ones.
    pub entries: Vec<Entry>,
    /// Hashes of the state machine after some of the entries, by which a replay can be verified.
    pub states: Vec<StateHash>,
    /// The log time at this moment, in milliseconds.
    pub log_time_ms: u64,
}

impl AppliedEntries {
    /// Returns the applied entries after a position, of at most `bytes_max` together; at least one if there are any. `None` if
    /// the log does not contain the position.
    pub(super) fn read(
        group: &RaftGroup,
        consistency: &ConsistencyCheck,
        log_clock: &LogClock,
        after: LogPosition,
        bytes_max: usize,
    ) -> Option<AppliedEntries> {
        let entries = group.raft.applied_after(after, bytes_max)?;
        let last = after.index + entries.len() as u64;
        let states = consistency.known(group.outbox.node);
        let states = states.filter(|state| after.index < state.index && state.index <= last);
        Some(AppliedEntries {
            after,
            states: states.collect(),
            entries,
            log_time_ms: log_clock.now_ms(group.now_us()),
        })
    }
}
