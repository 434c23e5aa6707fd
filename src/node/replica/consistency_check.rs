//! The consistency check: replicas that have applied the same entries must have the same state.
//!
//! Every replica keeps a rolling hash of the applied entries and their outcomes. After certain entries ([`is_due`]) it
//! sends the hash to all members and compares theirs. While no entries come, it repeats its last hash, for a member that
//! has restarted or installed a snapshot. A replica is corrupt if it differs from a quorum of voters that agree with each other. The cause does
//! not matter: memory, disk, operator or software. The replica then quarantines itself, and never serves this state again.
//!
//! This also finds logs that differ in entries of equal index and term, which Raft takes for equal. They arise when a
//! majority loses synced data and uses a term twice.
//!
//! Every replica judges only itself. So a corrupt peer cannot quarantine a healthy one, and the leader is
//! treated like any other. If no quorum agrees, for example because two voters differ, it is unknown which
//! replica is corrupt. All continue, and each comparison that shows it asks the node for an alarm.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    env::task::Notify,
    node::{
        data_dir::quarantine::INHERITED,
        replica::{applier::ApplierJob, group::RaftGroup},
    },
    raft::{Entry, Membership, Payload},
    rpc::{PeerBody, StateHash},
    types::{Index, NodeId},
};

/// Hashes are compared at the multiples of this index. It limits the number of entries that are applied to a
/// corrupt state, at a negligible cost.
const EVERY: Index = 64;

/// Hashes are also compared at this interval, in milliseconds. It limits the time for which a corrupt state is served.
const INTERVAL_MS: u64 = 1_000;

/// The number of hashes that are kept per replica, for the comparison with slower replicas.
const KEPT: usize = 8;

/// Maximum number of replicas whose hashes are kept; more than a cluster has.
const REPLICAS_MAX: usize = 64;

/// Returns true if hashes are compared after an entry that has moved the log time from `before_ms` to `after_ms`. All
/// replicas choose the same entries. A leader begins its term with a no-op.
pub(super) fn is_due(entry: &Entry, before_ms: u64, after_ms: u64) -> bool {
    entry.at.index.is_multiple_of(EVERY)
        || entry.payload == Payload::Noop
        || before_ms / INTERVAL_MS != after_ms / INTERVAL_MS
}

/// The hashes of a batch of applied entries.
#[derive(Debug)]
pub(in crate::node) struct BatchHashes {
    /// After the entries that are [due](is_due).
    pub(super) due: Vec<StateHash>,
    /// After the last entry.
    pub(super) last: StateHash,
}

/// The hashes of all replicas.
#[derive(Debug, Default)]
pub(crate) struct ConsistencyCheck {
    told: BTreeMap<NodeId, BTreeMap<Index, u64>>,
    /// The present state of this replica; `None` if it is empty or unknown.
    present: Option<StateHash>,
    /// The time at which that hash is sent unless the state has changed, in microseconds.
    repeat_us: u64,
    /// The last entry after which a difference was logged.
    logged: Index,
    /// The last entry of a snapshot that this process has installed, until a quorum has agreed with the state.
    unconfirmed: Option<Index>,
    /// Notified of every [`Difference::Undecided`].
    disagreement: Arc<Notify>,
}

/// A difference between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    /// A quorum has another hash than this replica.
    Wrong {
        /// The hash of the quorum.
        theirs: u64,
        /// The hash of this replica.
        own: u64,
    },
    /// The replicas differ, and no quorum can agree any more.
    Undecided,
}

impl ConsistencyCheck {
    /// Creates the check of a replica that starts with this state.
    pub(super) fn new(state: StateHash, now_us: u64, disagreement: Arc<Notify>) -> Self {
        let mut check = ConsistencyCheck {
            disagreement,
            ..ConsistencyCheck::default()
        };
        check.changed(state, now_us);
        check
    }

    /// Records the present state of this replica.
    pub(super) fn changed(&mut self, state: StateHash, now_us: u64) {
        self.present = Some(state).filter(|state| state.index > 0);
        self.repeat_us = now_us + INTERVAL_MS * 1_000;
    }

    /// Records that a snapshot has replaced the state.
    pub(super) fn installed(&mut self, state: StateHash, now_us: u64) {
        self.unconfirmed = Some(state.index);
        self.changed(state, now_us);
    }

    /// Records the agreement of a quorum with the state of `own` at an index, if there is one.
    fn confirm(&mut self, own: NodeId, index: Index, membership: &Membership) {
        let at = |replica: &NodeId| self.told.get(replica)?.get(&index).copied();
        if self.unconfirmed.is_some_and(|installed| installed <= index)
            && let Some(mine) = at(&own)
        {
            let agreeing = (membership.voters.iter()).filter(|voter| at(voter) == Some(mine));
            if 2 * agreeing.count() > membership.voters.len() {
                self.unconfirmed = None;
            }
        }
    }

    /// Returns the present state once in each interval in which it has not changed.
    fn repetition(&mut self, now_us: u64) -> Option<StateHash> {
        let state = self.present.filter(|_| now_us >= self.repeat_us)?;
        self.changed(state, now_us);
        Some(state)
    }

    /// Stores a hash. If there is no room, it is dropped, and a later one is compared.
    pub(crate) fn note(&mut self, replica: NodeId, state: StateHash) {
        if self.told.len() >= REPLICAS_MAX && !self.told.contains_key(&replica) {
            return;
        }
        let told = self.told.entry(replica).or_default();
        // The state at an index never changes, so the first hash counts.
        told.entry(state.index).or_insert(state.hash);
        if told.len() > KEPT {
            told.pop_first();
        }
    }

    /// Returns the last hashes of a replica, in the order of the log.
    pub(crate) fn known(&self, replica: NodeId) -> impl Iterator<Item = StateHash> {
        let told = self.told.get(&replica).into_iter().flatten();
        told.map(|(index, hash)| StateHash {
            index: *index,
            hash: *hash,
        })
    }

    /// Compares the known hashes at an index with the hash of `own`. `None` if there is no difference, or not
    /// yet enough hashes.
    pub(crate) fn judge(
        &self,
        own: NodeId,
        index: Index,
        membership: &Membership,
    ) -> Option<Difference> {
        let at = |replica: &NodeId| self.told.get(replica)?.get(&index).copied();
        let mine = at(&own)?;
        // During a joint change there is no single quorum. A node that joins may not know any voter yet.
        if membership.is_joint() || membership.voters.is_empty() {
            return None;
        }
        let voters = &membership.voters;
        let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
        for hash in voters.iter().filter_map(at) {
            *votes.entry(hash).or_default() += 1;
        }
        let quorum = voters.len() / 2 + 1;
        let agreed = votes.iter().find(|(_, count)| **count >= quorum);
        match agreed {
            Some((theirs, _)) if *theirs != mine => Some(Difference::Wrong {
                theirs: *theirs,
                own: mine,
            }),
            Some(_) => None,
            None => {
                let missing = voters.iter().filter(|voter| at(voter).is_none()).count();
                let most = votes.values().max().copied().unwrap_or_default();
                (most + missing < quorum).then_some(Difference::Undecided)
            }
        }
    }
}

impl ConsistencyCheck {
    /// Publishes the hashes of a batch of entries.
    pub(super) fn publish_batch(
        &mut self,
        group: &RaftGroup,
        BatchHashes { due, last }: BatchHashes,
    ) {
        self.changed(last, group.now_us());
        // Nobody would keep the earlier ones.
        for state in &due[due.len().saturating_sub(KEPT)..] {
            self.publish(group, *state);
        }
    }

    /// Publishes the hash of a state that has not changed for a while.
    pub(super) fn tick(&mut self, group: &RaftGroup) {
        if let Some(state) = self.repetition(group.now_us()) {
            self.publish(group, state);
        }
    }

    /// Sends a hash of this replica to all members, and compares it.
    fn publish(&mut self, group: &RaftGroup, state: StateHash) {
        self.note(group.outbox.node, state);
        group.broadcast(&PeerBody::StateHash(state));
        self.compare(group, state.index);
    }

    /// Processes the hash of another replica.
    pub(super) fn receive(&mut self, group: &RaftGroup, from: NodeId, state: StateHash) {
        if group.raft.membership().contains(from) {
            self.note(from, state);
            self.compare(group, state.index);
        }
    }

    fn compare(&mut self, group: &RaftGroup, index: Index) {
        let (own, shard) = (group.outbox.node, group.outbox.shard);
        self.confirm(own, index, group.raft.membership());
        let verdict = self.judge(own, index, group.raft.membership());
        match verdict {
            None => {}
            Some(Difference::Undecided) => {
                self.disagreement.notify_one();
                if index > self.logged {
                    self.logged = index;
                    tracing::error!(
                        "{shard}: replicas differ after entry {index}, and no majority agrees: make the node whose \
                         data you trust the leader, and replace the others one at a time"
                    );
                }
            }
            Some(Difference::Wrong { theirs, own }) => {
                let origin = self.unconfirmed.map_or("", |_| INHERITED);
                let what = format!(
                    "{shard}: after entry {index} this replica's state has hash {own:016x}, that of a majority {theirs:016x}{origin}"
                );
                if !group.applier.offer(ApplierJob::Quarantine(what.clone())) {
                    group.failure.report(what);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(hashes: &[(u64, u64)]) -> ConsistencyCheck {
        let mut consistency = ConsistencyCheck::default();
        for (replica, hash) in hashes {
            let state = StateHash {
                index: EVERY,
                hash: *hash,
            };
            consistency.note(NodeId(*replica), state);
        }
        consistency
    }

    fn judge(own: u64, voters: u64, hashes: &[(u64, u64)]) -> Option<Difference> {
        let membership = Membership::of_voters((1..=voters).map(NodeId));
        told(hashes).judge(NodeId(own), EVERY, &membership)
    }

    #[test]
    fn only_who_differs_from_a_quorum_is_wrong() {
        let wrong = |theirs, own| Some(Difference::Wrong { theirs, own });
        let hashes = [(1, 7), (2, 7), (3, 9)];
        assert_eq!(judge(3, 3, &hashes), wrong(7, 9));
        assert_eq!(judge(1, 3, &hashes), None);
        assert_eq!(judge(2, 3, &hashes), None);
        // A learner is compared with the voters, and does not count among them.
        let learner = [(1, 7), (2, 7), (4, 9)];
        assert_eq!(judge(4, 3, &learner), wrong(7, 9));
        assert_eq!(judge(1, 3, &[(1, 7), (4, 9), (5, 9), (6, 9)]), None);
    }

    #[test]
    fn without_a_quorum_nobody_is_wrong() {
        assert_eq!(judge(1, 3, &[(1, 7), (2, 9)]), None, "the third may tell");
        assert_eq!(judge(1, 2, &[(1, 7), (2, 9)]), Some(Difference::Undecided));
        let all_differ = [(1, 7), (2, 8), (3, 9)];
        assert_eq!(judge(1, 3, &all_differ), Some(Difference::Undecided));
        assert_eq!(judge(1, 3, &[(2, 9), (3, 9)]), None, "not there yet");
        let five = [(1, 7), (2, 9), (3, 9), (4, 8)];
        assert_eq!(judge(1, 5, &five), None, "the fifth decides");
    }

    #[test]
    fn a_hash_is_repeated_while_the_state_does_not_change() {
        const SECOND: u64 = 1_000_000;
        let state = |index| StateHash { index, hash: 7 };
        let mut consistency = ConsistencyCheck::new(state(0), 0, Arc::default());
        assert_eq!(consistency.repetition(SECOND), None, "it is empty");
        consistency.changed(state(5), SECOND);
        assert_eq!(consistency.repetition(2 * SECOND - 1), None);
        assert_eq!(consistency.repetition(2 * SECOND), Some(state(5)));
        assert_eq!(consistency.repetition(2 * SECOND + 1), None);
        assert_eq!(consistency.repetition(3 * SECOND), Some(state(5)));
    }

    #[test]
    fn what_is_kept_is_bounded() {
        let mut consistency = ConsistencyCheck::default();
        for replica in 1..=1_000 {
            for index in 1..=100 {
                let state = StateHash { index, hash: index };
                consistency.note(NodeId(replica), state);
            }
        }
        assert_eq!(consistency.told.len(), REPLICAS_MAX);
        assert!(consistency.told.values().all(|told| told.len() == KEPT));
        let first = consistency.told[&NodeId(1)].first_key_value();
        assert_eq!(first, Some((&93, &93)), "the newest stay");
    }
}
