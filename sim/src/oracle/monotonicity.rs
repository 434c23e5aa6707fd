//! MONO, monotonicity. These never go back:
//! * term and vote (Raft §5.1, §5.2: "persistent state", figure 2);
//! * the commit index of a process;
//! * the durable log across restarts, except where a newer leader replaces entries (§5.3, rule 3 of
//!   AppendEntries) or a snapshot covers them (§7). A log that is known to have lost entries stays marked
//!   as incomplete until it has all that the replica had applied. Only a standby may apply what it has not stored.
//!
//! Three sources are compared: the promises of a node to others, the state that it reports as durable, and the
//! state that it finds on its disk at the next start. A vote that was sent binds the node, whatever the disk
//! contains. So does an acknowledged append: after it the node must reject leaders of older terms. Other
//! messages promise nothing, so a node that crashes may forget their term.
//!
//! A received message of an older term must change nothing. The world checks that (`world/observer`).

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::{Body, Entry, HardState, Message},
    types::{Index, NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::{EventOracle, durable_log::DurableLog};

/// The oracle with the highest known state of each replica.
#[derive(Debug, Default)]
pub struct Monotonicity {
    replicas: BTreeMap<(ShardId, NodeId), ReplicaHistory>,
    /// The nodes whose drives were damaged, even before their first event.
    damaged: BTreeSet<NodeId>,
    /// The nodes whose drives were emptied. They are no longer checked here: ELS, LC and SMS detect whether
    /// other nodes accept them under their old ids.
    emptied: BTreeSet<NodeId>,
    /// The replicas that are being removed, until they start without their entries.
    removed: BTreeSet<(ShardId, NodeId)>,
    /// The replicas that a leader has ever named as standbys.
    standbys: BTreeSet<(ShardId, NodeId)>,
}

#[derive(Debug, Default)]
struct ReplicaHistory {
    /// Its vote in each term, as sent to others or reported as durable.
    votes: BTreeMap<Term, NodeId>,
    /// The highest term of its messages since its start.
    sent_term: Term,
    /// The highest term of its promises, across restarts.
    promised: Term,
    commit: Index,
    log: DurableLog,
    started: bool,
    /// Set after damage to its drive: entries may be lost, but not term and vote.
    damaged: bool,
    /// The last entry that it has applied, across restarts.
    applied: Index,
    /// True while its log is marked as incomplete.
    is_marked: bool,
}

impl EventOracle for Monotonicity {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        if let Event::Sent { message } = event
            && let Body::Append { entries, .. } = &message.body
        {
            let memberships = entries.iter().filter_map(|it| it.payload.membership());
            let standbys = memberships.flat_map(|it| it.standbys());
            self.standbys.extend(standbys.map(|id| (shard, id)));
        }
        if self.emptied.contains(&node) {
            return Ok(());
        }
        let replica = self.replicas.entry((shard, node)).or_default();
        // The damage may precede the first event, during the first start.
        replica.damaged = self.damaged.contains(&node) || self.removed.contains(&(shard, node));
        if let Event::Restored { entries: [], .. } = event {
            self.removed.remove(&(shard, node));
        }
        let result = match *event {
            Event::Sent { message } => replica.sent(message),
            Event::Received { message } => {
                replica.log.append_received(message);
                Ok(())
            }
            Event::Persisted {
                hard_state,
                reset,
                entries,
            } => {
                let result = hard_state.map_or(Ok(()), |next| replica.hard_state(next));
                replica.log.persisted(hard_state, reset, entries);
                result
            }
            Event::Committed { index } => replica.committed(index),
            Event::Applied { at, .. } => {
                let owed = match self.standbys.contains(&(shard, node)) {
                    true => at.index.min(replica.log.last()),
                    false => at.index,
                };
                replica.applied = replica.applied.max(owed);
                Ok(())
            }
            Event::Restored {
                hard_state,
                base,
                entries,
                ..
            } => replica.restored(DurableLog::restored(hard_state, base, entries)),
            _ => Ok(()),
        };
        result.map_err(|what| Violation::new("MONO", format!("{node} {what}")))
    }
}

impl Monotonicity {
    /// Checks a log that is not marked as incomplete. Only one on a damaged drive may lack entries without ever being marked.
    pub fn log_marked(&mut self, node: NodeId, shard: ShardId, is_marked: bool) -> OracleResult {
        let replica = self.replicas.entry((shard, node)).or_default();
        let was_marked = std::mem::replace(&mut replica.is_marked, is_marked);
        let last = replica.log.last();
        let applied = replica.applied;
        let is_excused =
            self.emptied.contains(&node) || !was_marked && self.damaged.contains(&node);
        if is_marked || is_excused || last >= applied {
            return Ok(());
        }
        let what = format!(
            "in {shard}, {node} takes its log for complete at index {last}, but had applied {applied}"
        );
        Err(Violation::new("MONO", what))
    }

    /// Records entries that `node` has fetched, and may give to its log.
    pub fn fetched(&mut self, node: NodeId, shard: ShardId, entries: &[Entry]) {
        let replica = self.replicas.entry((shard, node)).or_default();
        replica.log.fetched(entries);
    }

    /// Allows `node`, whose drive was damaged, to lose log entries. Its terms and votes still bind it.
    pub fn drive_damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// Allows a replica that is being removed to lose its entries. Its terms and votes still bind it.
    pub fn replica_removed(&mut self, node: NodeId, shard: ShardId) {
        self.removed.insert((shard, node));
    }

    /// Stops checking `node`, whose drive was emptied: it returns as another member.
    pub fn drive_emptied(&mut self, node: NodeId) {
        self.emptied.insert(node);
    }
}

impl ReplicaHistory {
    fn sent(&mut self, message: &Message) -> Result<(), String> {
        let term = message.term;
        match message.body {
            // Pre-votes name a term that has not begun.
            Body::PreVote { .. } | Body::PreVoteReply { .. } => return Ok(()),
            Body::Vote { .. } => self.vote(term, message.from)?,
            Body::VoteReply { granted: true } => self.vote(term, message.to)?,
            Body::AppendAccepted { .. } => self.promised = self.promised.max(term),
            _ => {}
        }
        if term < self.sent_term {
            return Err(format!(
                "sends a message of term {term} after term {}",
                self.sent_term
            ));
        }
        self.sent_term = term;
        Ok(())
    }

    fn vote(&mut self, term: Term, candidate: NodeId) -> Result<(), String> {
        self.promised = self.promised.max(term);
        let first = *self.votes.entry(term).or_insert(candidate);
        match first == candidate {
            true => Ok(()),
            false => Err(format!("votes for {first} and {candidate} in term {term}")),
        }
    }

    fn hard_state(&mut self, next: HardState) -> Result<(), String> {
        let before = self.log.hard_state;
        if next.term < before.term {
            return Err(format!(
                "goes back from term {} to term {}",
                before.term, next.term
            ));
        }
        if next.term == before.term && next.vote.is_none() && before.vote.is_some() {
            return Err(format!("loses its vote in term {}", next.term));
        }
        next.vote.map_or(Ok(()), |vote| self.vote(next.term, vote))
    }

    fn committed(&mut self, index: Index) -> Result<(), String> {
        if index < self.commit {
            return Err(format!("commits index {index} after index {}", self.commit));
        }
        self.commit = index;
        Ok(())
    }

    fn restored(&mut self, found: DurableLog) -> Result<(), String> {
        if self.started {
            self.hard_state(found.hard_state)
                .map_err(|what| format!("restarts: {what}"))?;
            let (promised, term) = (self.promised, found.hard_state.term);
            if term < promised {
                return Err(format!(
                    "had promised term {promised}, but restarts in term {term}"
                ));
            }
            if let Some(at) = self.log.lost_in(&found)
                && !self.damaged
            {
                return Err(format!("had persisted {at}, but restarts without it"));
            }
        }
        self.started = true;
        self.commit = 0;
        self.sent_term = 0;
        self.log = found;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::LogPosition;

    use super::*;
    use crate::oracle::testing::*;

    fn fails(events: &[(u64, Event<'_>)], last: (u64, Event<'_>)) -> String {
        let mut mono = Monotonicity::default();
        for (node, event) in events {
            assert_eq!(show(&mut mono, *node, *event), Ok(()));
        }
        show(&mut mono, last.0, last.1).unwrap_err().what
    }

    #[test]
    fn a_second_vote_in_a_term_is_a_violation_even_after_a_restart() {
        let to_2 = message(1, 2, 5, Body::VoteReply { granted: true });
        let to_3 = message(1, 3, 5, Body::VoteReply { granted: true });
        let start = restored(5, 0, &[], (0, 0), 0);
        let events = [(1, start), (1, sent(&to_2)), (1, start)];
        assert!(fails(&events, (1, sent(&to_3))).contains("votes for n2 and n3"));
    }

    #[test]
    fn a_promised_term_that_is_lost_is_a_violation() {
        for body in [Body::VoteReply { granted: true }, ack(0)] {
            let promise = message(1, 2, 5, body);
            let events = [(1, restored(0, 0, &[], (0, 0), 0)), (1, sent(&promise))];
            let what = fails(&events, (1, restored(4, 0, &[], (0, 0), 0)));
            assert!(what.contains("had promised term 5, but restarts in term 4"));
        }
    }

    #[test]
    fn a_message_in_an_older_term_than_before_is_a_violation() {
        let body = || Body::VoteReply { granted: false };
        let (newer, older) = (message(1, 2, 5, body()), message(1, 2, 4, body()));
        let what = fails(&[(1, sent(&newer))], (1, sent(&older)));
        assert!(what.contains("sends a message of term 4 after term 5"));
    }

    #[test]
    fn a_durable_term_or_vote_that_goes_back_is_a_violation() {
        let voted = HardState {
            term: 3,
            vote: Some(NodeId(2)),
        };
        let forgot = HardState {
            vote: None,
            ..voted
        };
        let older = HardState { term: 2, ..voted };
        for worse in [forgot, older] {
            fails(&[(1, hard_state(voted))], (1, hard_state(worse)));
        }
    }

    #[test]
    fn a_commit_index_that_goes_back_is_a_violation() {
        let events = [(1, Event::Committed { index: 5 })];
        fails(&events, (1, Event::Committed { index: 4 }));
    }

    #[test]
    fn a_durable_entry_that_is_lost_is_a_violation() {
        let start = restored(1, 0, &[], (0, 0), 0);
        let log = [entry(1, 1, "a"), entry(2, 1, "b")];
        let events = [(1, start), (1, persisted(&log))];
        let what = fails(&events, (1, restored(1, 0, &log[..1], (0, 0), 0)));
        assert!(what.contains("had persisted 2@1"));
    }

    #[test]
    fn an_entry_of_an_older_term_may_replace_another_only_if_a_newer_leader_sent_it() {
        let log = [entry(1, 1, "a"), entry(2, 3, "b"), entry(3, 3, "c")];
        let theirs = vec![entry(2, 2, "x")];
        let append = |term| {
            let prev = LogPosition { term: 1, index: 1 };
            let entries = theirs.clone();
            message(
                2,
                1,
                term,
                Body::Append {
                    prev,
                    entries,
                    commit: 0,
                },
            )
        };
        let after = [entry(1, 1, "a"), entry(2, 2, "x")];
        for (sent, is_right) in [(Some(4), true), (Some(3), false), (None, false)] {
            let mut mono = Monotonicity::default();
            show(&mut mono, 1, restored(3, 0, &[], (0, 0), 0)).unwrap();
            show(&mut mono, 1, persisted(&log)).unwrap();
            if let Some(term) = sent {
                let message = &append(term);
                show(&mut mono, 1, Event::Received { message }).unwrap();
            }
            let seen = show(&mut mono, 1, restored(4, 0, &after, (0, 0), 0));
            assert_eq!(seen.is_ok(), is_right, "{sent:?}");
        }
    }

    #[test]
    fn a_newer_leader_or_a_snapshot_may_replace_entries() {
        let log = [entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")];
        let newer = [entry(1, 1, "a"), entry(2, 2, "x")];
        for after in [
            restored(2, 0, &newer, (0, 0), 0),
            restored(2, 2, &log[2..], (2, 1), 0),
            restored(2, 9, &[], (9, 2), 0),
        ] {
            let mut mono = Monotonicity::default();
            assert_eq!(show(&mut mono, 1, restored(1, 0, &[], (0, 0), 0)), Ok(()));
            assert_eq!(show(&mut mono, 1, persisted(&log)), Ok(()));
            assert_eq!(show(&mut mono, 1, after), Ok(()));
        }
    }
}
