//! LC, leader completeness (Raft §5.4.3, figure 3): if a log entry is committed in a given term, then it is in
//! the logs of the leaders of all higher-numbered terms.
//!
//! Both directions are checked: a new leader's log contains all entries that older terms committed, and an
//! entry that a deposed leader commits late is in the logs of all newer leaders. LOGM implies that the
//! preceding entries are equal. A vote is durable before it is sent and a log is written in order, so a
//! leader's durable log contains everything that it was elected for.
//!
//! It follows that a follower never rejects an append whose previous entry it knows to be committed, even if it
//! no longer keeps that entry. The leader would search for a common entry below its whole log, and never find
//! one.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::{Body, Message},
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::{observed_state::ObservedState, state_oracle::StateOracle};

/// The oracle with the appends that followers must not reject.
#[derive(Debug, Default)]
pub struct LeaderCompleteness {
    /// By follower and leader.
    appends: BTreeMap<(ShardId, NodeId, NodeId), ReceivedAppends>,
}

/// The appends that a follower has received from one node, each as the index of its previous entry.
#[derive(Debug, Default)]
struct ReceivedAppends {
    /// The latest term among them.
    term: Term,
    /// Those of that term whose previous entry the follower knew to be committed.
    must_match: BTreeSet<Index>,
    /// Those of earlier terms. Each may be rejected once because its term is over, whether or not the logs match.
    late: Vec<Index>,
}

impl StateOracle for LeaderCompleteness {
    fn check(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        match *event {
            Event::Leader { term } => elected(state, node, shard, term),
            Event::Committed { index } => committed(state, node, shard, index),
            Event::Received { message } => {
                self.append_received(state, node, shard, message);
                Ok(())
            }
            Event::Sent { message } => self.check_rejection(node, shard, message),
            Event::Restored { .. } => {
                // The commit index is volatile, so the restarted process may not know it.
                let is_its = |of: &(ShardId, NodeId, NodeId)| (of.0, of.1) == (shard, node);
                self.appends.retain(|of, _| !is_its(of));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl LeaderCompleteness {
    /// Records an append that `node` receives.
    fn append_received(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        message: &Message,
    ) {
        let Body::Append { prev, .. } = message.body else {
            return;
        };
        let appends = self.appends.entry((shard, node, message.from)).or_default();
        if message.term > appends.term {
            appends.term = message.term;
            appends.late.extend(std::mem::take(&mut appends.must_match));
        }
        let replica = state.replica(node, shard);
        if message.term < appends.term {
            appends.late.push(prev.index);
        } else if replica.is_some_and(|replica| replica.commit >= prev.index) {
            appends.must_match.insert(prev.index);
        }
    }

    /// Checks that `node` does not reject an append at an index that it had committed.
    fn check_rejection(&mut self, node: NodeId, shard: ShardId, message: &Message) -> OracleResult {
        let Body::AppendRejected { prev, .. } = message.body else {
            return Ok(());
        };
        let Some(appends) = self.appends.get_mut(&(shard, node, message.to)) else {
            return Ok(());
        };
        if let Some(at) = appends.late.iter().position(|late| *late == prev) {
            appends.late.swap_remove(at);
            return Ok(());
        }
        if appends.term != message.term || !appends.must_match.contains(&prev) {
            return Ok(());
        }
        let what = format!(
            "{node} rejects an append of {} after {prev}, which it knew to be committed",
            message.to
        );
        Err(Violation::new("LC", what))
    }
}

fn elected(state: &ObservedState, node: NodeId, shard: ShardId, term: Term) -> OracleResult {
    let Some(at) = state.committed_before(shard, term) else {
        return Ok(());
    };
    let log = state.replica(node, shard).map(|replica| &replica.log);
    if log.is_some_and(|log| log.holds(at)) {
        return Ok(());
    }
    let what = format!("{node} leads term {term}, but lacks the committed entry {at}");
    Err(Violation::new("LC", what))
}

fn committed(state: &ObservedState, node: NodeId, shard: ShardId, index: Index) -> OracleResult {
    let leads = state.replica(node, shard).and_then(|one| one.leads);
    let Some(term) = leads else {
        return Ok(());
    };
    let at = LogPosition { term, index };
    for (other, replica) in state.replicas(shard) {
        let newer = replica.leads.filter(|newer| *newer > term);
        if let Some(newer) = newer.filter(|_| !replica.log.holds(at)) {
            let what =
                format!("{node} commits {at}, but {other}, which leads term {newer}, lacks it");
            return Err(Violation::new("LC", what));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{state_oracle::WithState, testing::*};

    #[test]
    fn a_leader_without_a_committed_entry_is_a_violation() {
        for has_it in [true, false] {
            let mut lc = WithState::<LeaderCompleteness>::default();
            let log = [entry(1, 1, "a"), entry(2, 1, "b")];
            show(&mut lc, 1, persisted(&log)).unwrap();
            show(&mut lc, 2, persisted(&log[..1 + usize::from(has_it)])).unwrap();
            show(&mut lc, 1, Event::Leader { term: 1 }).unwrap();
            show(&mut lc, 1, Event::Committed { index: 2 }).unwrap();
            let seen = show(&mut lc, 2, Event::Leader { term: 2 });
            assert_eq!(seen.is_ok(), has_it);
        }
    }

    #[test]
    fn what_an_old_leader_commits_late_must_be_in_the_newer_one_s_log() {
        let mut lc = WithState::<LeaderCompleteness>::default();
        show(&mut lc, 1, persisted(&[entry(1, 1, "a")])).unwrap();
        show(&mut lc, 1, Event::Leader { term: 1 }).unwrap();
        show(&mut lc, 2, Event::Leader { term: 2 }).unwrap();
        assert!(show(&mut lc, 1, Event::Committed { index: 1 }).is_err());
        show(&mut lc, 2, persisted(&[entry(1, 1, "a")])).unwrap();
        assert_eq!(show(&mut lc, 1, Event::Committed { index: 1 }), Ok(()));
    }

    fn append(index: Index, term: Term) -> Message {
        let prev = LogPosition { term: 1, index };
        let (entries, commit) = (Vec::new(), 0);
        let body = Body::Append {
            prev,
            entries,
            commit,
        };
        message(1, 2, term, body)
    }

    fn rejection(prev: Index, term: Term) -> Message {
        let hint = LogPosition::default();
        message(2, 1, term, Body::AppendRejected { prev, hint })
    }

    #[test]
    fn a_late_append_may_be_rejected_once() {
        for terms in [[3, 1, 3], [1, 3, 3], [3, 3, 1]] {
            let mut lc = WithState::<LeaderCompleteness>::default();
            show(&mut lc, 2, Event::Committed { index: 2 }).unwrap();
            for message in &terms.map(|term| append(2, term)) {
                show(&mut lc, 2, Event::Received { message }).unwrap();
            }
            assert_eq!(show(&mut lc, 2, sent(&rejection(2, 3))), Ok(()));
            assert!(show(&mut lc, 2, sent(&rejection(2, 3))).is_err());
        }
    }

    #[test]
    fn rejecting_an_append_at_a_committed_index_is_a_violation() {
        let mut lc = WithState::<LeaderCompleteness>::default();
        let first = append(2, 3);
        show(&mut lc, 2, Event::Received { message: &first }).unwrap();
        show(&mut lc, 2, Event::Committed { index: 2 }).unwrap();
        assert_eq!(
            show(&mut lc, 2, sent(&rejection(2, 3))),
            Ok(()),
            "said before"
        );
        show(&mut lc, 2, Event::Received { message: &first }).unwrap();
        assert_eq!(show(&mut lc, 2, sent(&rejection(3, 3))), Ok(()));
        assert_eq!(
            show(&mut lc, 2, sent(&rejection(2, 4))),
            Ok(()),
            "to another"
        );
        assert!(show(&mut lc, 2, sent(&rejection(2, 3))).is_err());
        show(&mut lc, 2, restored(3, 0, &[], (0, 0), 0)).unwrap();
        assert_eq!(
            show(&mut lc, 2, sent(&rejection(2, 3))),
            Ok(()),
            "forgotten"
        );
    }

    #[test]
    fn a_leader_of_an_older_term_may_lack_entries_of_newer_ones() {
        let mut lc = WithState::<LeaderCompleteness>::default();
        show(&mut lc, 1, persisted(&[entry(1, 3, "a")])).unwrap();
        show(&mut lc, 1, Event::Leader { term: 3 }).unwrap();
        show(&mut lc, 1, Event::Committed { index: 1 }).unwrap();
        assert_eq!(show(&mut lc, 2, Event::Leader { term: 2 }), Ok(()));
    }
}
