//! The metadata of the state machine: all its state that is not in the engine's keys.
//!
//! `metadata` is its format. `settings` has the users and alarms, and `origin` identifies the data with which the cluster began.
//!
//! # Exactly once
//!
//! A client that receives no response retries, and the log may hold its request twice. So a request carries a
//! client id and a sequence number, and the machine keeps the last number and outcome of every client
//! (`session`). The same number is answered with the first outcome; a smaller one is refused. Refusals are kept
//! like replies, because a request that was refused must not succeed later.
//!
//! The memory for this is bounded in number and in size, and all replicas hit both bounds alike. Beyond the
//! first, the session that was used longest ago, by log position, is evicted, and its later requests are
//! refused, since they may be retries. A request tells where in the log its session began, which distinguishes
//! the first request of a new client from such a retry. An outcome beyond the second is not kept: its retry learns that the
//! request was applied, at which revision, and that the reply is gone. Evicting sessions by the size of their
//! outcomes instead would let one client with large replies take exactly-once from all others.

pub(crate) mod metadata;
pub(crate) mod origin;
pub(crate) mod revision_times;
pub(crate) mod session;
pub(crate) mod session_limit;
pub(crate) mod settings;

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    ClusterSettings, Members,
    lease::leases::Leases,
    mirror::MirrorState,
    raft::Membership,
    sharding::ShardRole,
    since,
    state::{origin::Origin, revision_times::RevisionTimes, session::Sessions},
    types::{LogPosition, NodeId, Revision},
};

/// Held in memory, changed by every entry, and stored as the engine's metadata in the same atomic step as
/// every flush. So data and metadata on disk are always of the same entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State {
    /// The last entry that was applied.
    pub applied: LogPosition,
    /// The revision of the last transaction that changed something.
    pub revision: Revision,
    /// The oldest revision that is readable; what only older ones show is removed.
    pub compacted: Revision,
    /// The cluster version.
    pub version: u32,
    /// Milliseconds since the cluster was founded, as leaders stamped them on applied entries.
    pub log_time_ms: u64,
    /// The revisions that the store had in the past.
    pub revision_times: RevisionTimes,
    /// The hash chain of all entries and their outcomes.
    pub hash: u64,
    /// Voters and learners as of the last entry; empty on a node that joins and has not received them.
    pub membership: Membership,
    /// True until the log has confirmed or corrected `membership`, if it is in doubt. Not stored.
    pub are_founders_assumed: bool,
    /// Their names and addresses.
    pub members: Members,
    /// The clients and their last requests.
    pub sessions: Sessions,
    /// The leases that exist.
    pub leases: Leases,
    /// The settings of the cluster. Readers share them.
    pub settings: Arc<ClusterSettings>,
    /// The data with which the cluster began.
    pub origin: Origin,
    /// The members whose state was replaced because it was wrong, until an operator ends the alarm.
    pub corrupt: BTreeSet<NodeId>,
    /// The part that the machine has in its cluster.
    pub role: ShardRole,
    /// The role of the cluster towards others.
    pub mirror: MirrorState,
}

/// An empty store stands here, so that 0 can mean "latest" and "does not exist".
pub(crate) const FIRST_REVISION: Revision = 1;

impl Default for State {
    fn default() -> Self {
        State {
            applied: LogPosition::default(),
            revision: FIRST_REVISION,
            compacted: FIRST_REVISION,
            version: 1,
            log_time_ms: 0,
            revision_times: RevisionTimes::default(),
            hash: 0,
            membership: Membership::default(),
            are_founders_assumed: false,
            members: Members::default(),
            sessions: Sessions::default(),
            leases: Leases::default(),
            settings: Arc::default(),
            origin: Origin::default(),
            corrupt: BTreeSet::new(),
            role: ShardRole::default(),
            mirror: MirrorState::default(),
        }
    }
}

impl State {
    /// Records the entry at `at`, its log time, its content and its encoded outcome. Panics if the entry
    /// does not follow the last one.
    pub fn advance(&mut self, at: LogPosition, log_time_ms: u64, data: &[u8], outcome: &[u8]) {
        self.assert_next(at);
        // Membership entries of release 0.1 have no mark of their own, and must not begin the chain (`carried_over`).
        let stays_carried = outcome.is_empty() && self.hash == carried_hash(self.applied);
        self.applied = at;
        // A new leader may stamp less than its predecessor did. Time does not run backwards for that.
        self.log_time_ms = self.log_time_ms.max(log_time_ms);
        if stays_carried {
            self.hash = carried_hash(at);
            return;
        }
        // The outcome is in the chain because the log alone is what Raft agrees on already: a
        // replica whose *store* differs shows itself with the first answer that depends on it.
        let hash = mix(mix(mix(self.hash, at.term), at.index), log_time_ms);
        let hash = match self.version >= since::HASH_LANES && data.len() >= LANES_BYTES_MIN {
            true => mix_in_lanes(hash, data),
            false => mix_bytes(hash, data),
        };
        self.hash = mix_bytes(hash, outcome);
    }

    /// Continues at a later position and revision, as if entries without effect had led there. Older revisions are
    /// compacted, unless the revision stays.
    pub fn skip_to(&mut self, at: LogPosition, revision: Revision) {
        assert!(
            at.index > self.applied.index && at.term >= self.applied.term,
            "{at} does not follow {}",
            self.applied
        );
        self.hash = mix(mix(mix(self.hash, at.term), at.index), revision);
        self.applied = at;
        self.skip_revisions(revision);
    }

    /// Continues at a revision, if it is a later one. Older revisions are then compacted.
    pub fn skip_revisions(&mut self, revision: Revision) {
        if revision > self.revision {
            (self.revision, self.compacted) = (revision, revision);
            self.revision_times.compact(revision);
            self.revision_times.record(self.log_time_ms, revision);
        }
    }

    /// Continues at the revision of a new role, and makes that a part of the hash: founders with other shards have another origin.
    pub fn take_role(&mut self) {
        let mut role = Vec::new();
        self.role.encode(&mut role);
        self.hash = mix_bytes(self.hash, &role);
        self.revision = self.role.order().map_or(self.revision, |it| it.revision());
    }

    /// Returns the leases whose times this cluster measures. Those of a mirror end by the clock of its source.
    pub fn timed_leases(&self) -> &Leases {
        match self.mirror.source {
            Some(_) => Leases::none(),
            None => &self.leases,
        }
    }

    /// Panics if `at` is not the position of an entry that may follow the last one: a log that
    /// skips or repeats an entry is a contradiction of our own.
    pub fn assert_next(&self, at: LogPosition) {
        assert!(
            at.index == self.applied.index + 1 && at.term >= self.applied.term,
            "entry {at} does not follow {}",
            self.applied
        );
    }
}

/// Returns the hash after an entry of release 0.1. It depends on the position alone, because the members of a migrated
/// cluster have no common chain.
pub(crate) fn carried_hash(at: LogPosition) -> u64 {
    mix(mix(u64::from_le_bytes(*b"format 1"), at.term), at.index)
}

/// One step of the chain: for each word a bijection of the hash, for each hash one of the words, so
/// that no difference is ever lost in a step.
pub(crate) fn mix(hash: u64, word: u64) -> u64 {
    let product = (hash ^ word)
        .wrapping_add(0x9e37_79b9_7f4a_7c15)
        .wrapping_mul(0xd6e8_feb8_6659_fd93);
    product ^ (product >> 32)
}

/// The length first, so that where one piece ends and the next begins is part of the hash.
pub(crate) fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let hash = mix(hash, bytes.len() as u64);
    let (words, rest) = bytes.as_chunks();
    let hash = words
        .iter()
        .copied()
        .map(u64::from_le_bytes)
        .fold(hash, mix);
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    mix(hash, u64::from_le_bytes(last))
}

/// The size from which on an entry is hashed in lanes, in bytes.
const LANES_BYTES_MIN: usize = 1 << 10;

/// Does the same in four chains, whose multiplications the processor overlaps.
fn mix_in_lanes(hash: u64, bytes: &[u8]) -> u64 {
    let mut lanes = [0; 4];
    let (stripes, rest) = bytes.as_chunks::<32>();
    for stripe in stripes {
        for (lane, word) in lanes.iter_mut().zip(stripe.as_chunks().0) {
            *lane = mix(*lane, u64::from_le_bytes(*word));
        }
    }
    mix_bytes(lanes.into_iter().fold(hash, mix), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_a_long_entry_is_frozen_for_each_cluster_version() {
        let data = Vec::from_iter((0..=250).cycle().take(2_000));
        for (version, expected) in [(4, 0xd3c1_fc78_1e31_20e2), (5, 0x9568_8d19_b72f_42e0)] {
            let mut state = State {
                version,
                hash: 0,
                ..State::default()
            };
            state.advance(LogPosition { term: 1, index: 1 }, 0, &data, b"done");
            assert_eq!(state.hash, expected);
        }
    }

    fn hash_of(entries: &[(u64, &[u8], &[u8])]) -> u64 {
        let mut state = State::default();
        for (term, data, outcome) in entries {
            let at = LogPosition {
                term: *term,
                index: state.applied.index + 1,
            };
            state.advance(at, 0, data, outcome);
        }
        state.hash
    }

    #[test]
    fn the_chain_is_frozen() {
        // Replicas of different builds compare it.
        assert_eq!(
            hash_of(&[(1, b"", b""), (2, b"a command", b"reply")]),
            FROZEN
        );
    }

    const FROZEN: u64 = 0x12f42d80c09dc890;

    #[test]
    fn every_part_of_an_entry_counts() {
        let hashes = [
            hash_of(&[(1, b"ab", b"c")]),
            hash_of(&[(1, b"a", b"bc")]),
            hash_of(&[(2, b"ab", b"c")]),
            hash_of(&[(1, b"ab\0", b"c")]),
            hash_of(&[(1, b"ab", b"")]),
            hash_of(&[(1, b"ab", b"c"), (1, b"", b"")]),
        ];
        for (n, hash) in hashes.iter().enumerate() {
            assert!(!hashes[..n].contains(hash), "hash {n}");
        }
    }

    #[test]
    fn log_time_never_runs_backwards_and_is_part_of_the_hash() {
        let at = |index| LogPosition { term: 1, index };
        let mut state = State::default();
        state.advance(at(1), 70, b"", b"");
        let mut other = state.clone();
        state.advance(at(2), 50, b"", b"");
        other.advance(at(2), 60, b"", b"");
        assert_eq!((state.log_time_ms, other.log_time_ms), (70, 70));
        assert_ne!(state.hash, other.hash);
    }

    #[test]
    #[should_panic(expected = "entry 3@1 does not follow 1@1")]
    fn an_entry_may_not_be_skipped() {
        let mut state = State::default();
        state.advance(LogPosition { term: 1, index: 1 }, 0, b"", b"");
        state.advance(LogPosition { term: 1, index: 3 }, 0, b"", b"");
    }
}
