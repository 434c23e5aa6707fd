//! The consistency check: replicas that have applied the same entries must have the same state.
//!
//! Every replica keeps a rolling hash of the applied entries and their outcomes. At every [`EVERY`]th index it
//! sends the hash to all members and compares theirs. A replica is corrupt if it differs from a quorum of voters
//! that agree with each other. The cause does not matter: memory, disk, operator or software. The replica then
//! quarantines itself, and never serves this state again.
//!
//! Every replica judges only itself. So a corrupt peer cannot quarantine a healthy one, and the leader is
//! treated like any other. If no quorum agrees, for example because two voters differ, it is unknown which
//! replica is corrupt. This is logged, and both continue.

use std::collections::BTreeMap;

use crate::{
    node::replica::{Replica, applier::ApplierJob},
    raft::Membership,
    rpc::{PeerBody, StateHash},
    types::{Index, NodeId},
};

/// Hashes are compared at the multiples of this index. It limits the number of entries that are applied to a
/// corrupt state, at a negligible cost.
pub(crate) const EVERY: Index = 64;

/// The number of hashes that are kept per replica, for the comparison with slower replicas.
const KEPT: usize = 8;

/// Maximum number of replicas whose hashes are kept; more than a cluster has.
const REPLICAS_MAX: usize = 64;

/// The hashes of all replicas.
#[derive(Debug, Default)]
pub(crate) struct ConsistencyCheck {
    told: BTreeMap<NodeId, BTreeMap<Index, u64>>,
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

impl Replica {
    /// Sends a hash of this replica to all members, and compares it.
    pub(crate) fn publish_state(&mut self, state: StateHash) {
        let own = self.outbox.node;
        self.consistency.note(own, state);
        for member in self.raft.membership().members() {
            if member != own {
                self.outbox.send(member, PeerBody::StateHash(state));
            }
        }
        self.compare(state.index);
    }

    /// Processes the hash of another replica.
    pub(crate) fn take_state(&mut self, from: NodeId, state: StateHash) {
        if self.raft.membership().contains(from) {
            self.consistency.note(from, state);
            self.compare(state.index);
        }
    }

    fn compare(&mut self, index: Index) {
        let (own, shard) = (self.outbox.node, self.outbox.shard);
        let verdict = self.consistency.judge(own, index, self.raft.membership());
        match verdict {
            None => {}
            Some(Difference::Undecided) => {
                tracing::error!(
                    "{shard}: replicas differ after entry {index}, and no majority agrees"
                );
            }
            Some(Difference::Wrong { theirs, own }) => {
                let what = format!(
                    "{shard}: after entry {index} this replica's state has hash {own:016x}, that of a majority {theirs:016x}"
                );
                if !self.applier_job(ApplierJob::Quarantine(what.clone())) {
                    self.failure.report(what);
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
