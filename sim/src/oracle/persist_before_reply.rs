//! PROM, persist before reply: when a promise leaves a node, disks back it (Raft figure 2: "updated on stable
//! storage before responding to RPCs").
//!
//! Promises of one node are a granted vote, a candidate's vote for itself, an acknowledged append with its
//! term, and the last durable index in a heartbeat reply. A quorum backs the acknowledgement of a write. A read
//! index (thesis §6.4) must not be older than any result that a client had received before the read was
//! requested.
//!
//! This oracle detects a missing sync without a crash. [`monotonicity`](super::monotonicity) detects the
//! consequence: the disk has lost something that the node had reported as durable. Both rely on the reports of
//! nodes. Samples compare these with the disk, in the image that a power loss might leave at that moment
//! ([`DurablePromises`]). The converse is checked at every restart and in those images: the disk contains nothing else than
//! what was written ([`written`]).

mod written;

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    raft::{Body, Entry, HardState, Message, Restored},
    types::{Index, NodeId, ShardId},
};

use sisyphus_sim_core::{
    oracle::{OracleResult, RecoveryCheck, Violation},
    trace::describe_state,
};

use self::written::WrittenLogs;
use super::{durable_log::DurableLog, observed_state::ObservedState, state_oracle::StateOracle};

/// The number of requests for a read index that are kept for each follower: the latest ones.
const REQUESTS_MAX: usize = 64;

/// The oracle with the least index that each read must reflect.
#[derive(Debug, Default)]
pub struct PersistBeforeReply {
    /// For each reader, the ids of its requests, with the last entry that any client knew of at that time.
    reads: BTreeMap<(ShardId, NodeId), Vec<(u64, Index)>>,
    /// The state that was given to the logs of each shard.
    written: BTreeMap<ShardId, WrittenLogs>,
}

impl StateOracle for PersistBeforeReply {
    fn check(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        let log = state.replica(node, shard).map(|replica| &replica.log);
        let written = self.written.entry(shard).or_default();
        let recovered = log.map_or(Ok(()), |log| written.event(node, log, event));
        let backed = match *event {
            Event::Sent { message } => {
                self.read_requested(state, node, shard, message);
                log.map_or(Ok(()), |log| check(log, message))
            }
            Event::Received { message } => self.check_read_index(node, shard, message),
            Event::Acknowledged { at } if at.index > state.committed(shard) => {
                Err(format!("acknowledges {at} before it is committed"))
            }
            _ => Ok(()),
        };
        (recovered.and(backed)).map_err(|what| Violation::new("PROM", format!("{node} {what}")))
    }
}

impl PersistBeforeReply {
    /// Records entries that `node` has fetched, and may give to its log.
    pub(super) fn fetched(&mut self, node: NodeId, shard: ShardId, entries: &[Entry]) {
        self.written
            .entry(shard)
            .or_default()
            .fetched(node, entries);
    }

    /// Returns the check of a disk image that `node` might leave at this moment.
    pub(super) fn recovery_check(
        &self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
    ) -> ImageCheck {
        let written = self
            .written
            .get(&shard)
            .map(|written| written.for_node(node));
        ImageCheck {
            node,
            promises: DurablePromises::of(state.replica(node, shard).map(|replica| &replica.log)),
            written: written.unwrap_or_default(),
        }
    }

    fn read_requested(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        message: &Message,
    ) {
        let Body::ReadIndex { id } = message.body else {
            return;
        };
        let asked = self.reads.entry((shard, node)).or_default();
        if asked.iter().all(|(other, _)| *other != id) {
            asked.push((id, state.acknowledged(shard)));
        }
        if asked.len() > REQUESTS_MAX {
            asked.remove(0);
        }
    }

    fn check_read_index(
        &self,
        node: NodeId,
        shard: ShardId,
        message: &Message,
    ) -> Result<(), String> {
        let Body::ReadIndexReply { id, index } = message.body else {
            return Ok(());
        };
        let asked = self.reads.get(&(shard, node));
        let question = asked.and_then(|asked| asked.iter().find(|(other, _)| *other == id));
        match question {
            Some((_, told)) if index < *told => Err(format!(
                "receives from {} the read index {index}, but {told} had been acknowledged before the request",
                message.from
            )),
            _ => Ok(()),
        }
    }
}

/// The state that a disk image of a node must contain, and the state that it may contain.
pub(super) struct ImageCheck {
    node: NodeId,
    promises: DurablePromises,
    written: WrittenLogs,
}

impl RecoveryCheck for ImageCheck {
    fn allows_empty(&self) -> bool {
        self.promises.allows_empty()
    }

    fn check(&self, found: &Restored) -> Result<(), String> {
        self.promises.check(found)?;
        self.written.check_image(self.node, found)
    }

    fn check_vote(&self, found: &Restored) -> Result<(), String> {
        self.promises.check_vote(found)
    }
}

/// The state that a node's disk must contain, because the node has reported it as durable.
#[derive(Clone, Debug, Default)]
struct DurablePromises(DurableLog);

impl DurablePromises {
    /// The contents of this log, or nothing if there is none.
    pub fn of(log: Option<&DurableLog>) -> Self {
        DurablePromises(log.cloned().unwrap_or_default())
    }
}

impl RecoveryCheck for DurablePromises {
    fn allows_empty(&self) -> bool {
        self.0.hard_state == HardState::default() && self.0.last() == 0
    }

    fn check(&self, found: &Restored) -> Result<(), String> {
        self.check_vote(found)?;
        let found = DurableLog::restored(found.hard_state, found.base.at, &found.entries);
        match self.0.lost_in(&found) {
            Some(at) => Err(format!("{at} was durable, but is missing")),
            None => Ok(()),
        }
    }

    fn check_vote(&self, found: &Restored) -> Result<(), String> {
        let (before, after) = (self.0.hard_state, found.hard_state);
        let forgot_vote = before.vote.is_some() && before.vote != after.vote;
        if after.term < before.term || (after.term == before.term && forgot_vote) {
            let (before, after) = (describe_state(before), describe_state(after));
            return Err(format!("{before} was durable, but {after} is restored"));
        }
        Ok(())
    }
}

fn check(log: &DurableLog, message: &Message) -> Result<(), String> {
    let term = message.term;
    let vote_is_durable = |vote| {
        let vote = Some(vote);
        log.hard_state == HardState { term, vote }
    };
    match message.body {
        Body::Vote { .. } if !vote_is_durable(message.from) => Err(format!(
            "requests votes in term {term} before its own vote is durable"
        )),
        Body::VoteReply { granted: true } if !vote_is_durable(message.to) => Err(format!(
            "votes for {} in term {term} before the vote is durable",
            message.to
        )),
        Body::AppendAccepted { .. } if log.hard_state.term < term => Err(format!(
            "acknowledges entries in term {term}, but only term {} is durable",
            log.hard_state.term
        )),
        Body::AppendAccepted { matched, .. } if matched > log.last() => Err(format!(
            "acknowledges entries up to {matched}, but only those up to {} are durable",
            log.last()
        )),
        // A pre-vote in the term of its own last entry is the answer to a roll call. Entry 1 stands for no log.
        Body::PreVote { last } if last.term == term && last.index > log.last().max(1) => {
            Err(format!(
                "reports {last} to a roll call, but only entries up to {} are durable",
                log.last()
            ))
        }
        Body::HeartbeatReply { last, .. } if last > log.last() => Err(format!(
            "reports entries up to {last} as durable, but only those up to {} are",
            log.last()
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::LogPosition;

    use super::*;
    use crate::oracle::{state_oracle::WithState, testing::*};

    #[test]
    fn a_vote_that_is_sent_before_it_is_durable_is_a_violation() {
        let mut prom = WithState::<PersistBeforeReply>::default();
        let vote = message(1, 2, 3, Body::VoteReply { granted: true });
        let durable = |vote| HardState { term: 3, vote };
        assert!(show(&mut prom, 1, sent(&vote)).is_err());
        show(&mut prom, 1, hard_state(durable(None))).unwrap();
        assert!(show(&mut prom, 1, sent(&vote)).is_err());
        show(&mut prom, 1, hard_state(durable(Some(NodeId(2))))).unwrap();
        assert_eq!(show(&mut prom, 1, sent(&vote)), Ok(()));
    }

    #[test]
    fn an_acknowledgement_before_the_commit_is_a_violation() {
        let mut prom = WithState::<PersistBeforeReply>::default();
        let at = LogPosition { term: 1, index: 1 };
        show(&mut prom, 1, Event::Leader { term: 1 }).unwrap();
        assert!(show(&mut prom, 1, Event::Acknowledged { at }).is_err());
        show(&mut prom, 1, Event::Committed { index: 1 }).unwrap();
        assert_eq!(show(&mut prom, 1, Event::Acknowledged { at }), Ok(()));
    }

    #[test]
    fn a_read_index_older_than_an_earlier_acknowledgement_is_a_violation() {
        let mut prom = WithState::<PersistBeforeReply>::default();
        let at = LogPosition { term: 1, index: 5 };
        let asks = |id| message(2, 1, 1, Body::ReadIndex { id });
        let hears = |id, index| message(1, 2, 1, Body::ReadIndexReply { id, index });
        show(&mut prom, 1, Event::Leader { term: 1 }).unwrap();
        show(&mut prom, 1, Event::Committed { index: 5 }).unwrap();
        show(&mut prom, 2, sent(&asks(7))).unwrap();
        show(&mut prom, 1, Event::Acknowledged { at }).unwrap();
        show(&mut prom, 2, sent(&asks(8))).unwrap();
        for (id, index, is_right) in [(7, 4, true), (8, 5, true), (8, 4, false)] {
            let message = &hears(id, index);
            let seen = show(&mut prom, 2, Event::Received { message });
            assert_eq!(seen.is_ok(), is_right, "{id} at {index}");
        }
    }

    #[test]
    fn an_image_that_lacks_durable_state_is_a_violation() {
        let log = [entry(1, 1, "a"), entry(2, 1, "b")];
        let hard_state = HardState {
            term: 2,
            vote: Some(NodeId(1)),
        };
        let log_of = DurableLog::restored(hard_state, LogPosition::default(), &log);
        let called = DurablePromises::of(Some(&log_of));
        let image = |hard_state, entries: &[_]| Restored {
            hard_state,
            entries: entries.to_vec(),
            ..Restored::default()
        };
        let newer = HardState {
            term: 3,
            vote: None,
        };
        let forgot = HardState {
            vote: None,
            ..hard_state
        };
        let more = [log[0].clone(), log[1].clone(), entry(3, 2, "c")];
        for (state, entries, is_right) in [
            (hard_state, &log[..], true),
            (newer, &more[..], true),
            (hard_state, &log[..1], false),
            (forgot, &log[..], false),
        ] {
            let seen = called.check(&image(state, entries));
            assert_eq!(seen.is_ok(), is_right, "{seen:?}");
        }
    }

    #[test]
    fn a_durable_snapshot_backs_an_acknowledgement() {
        let mut prom = WithState::<PersistBeforeReply>::default();
        let accepted = message(1, 2, 1, ack(9));
        assert!(show(&mut prom, 1, sent(&accepted)).is_err());
        show(
            &mut prom,
            1,
            hard_state(HardState {
                term: 1,
                vote: None,
            }),
        )
        .unwrap();
        let at = LogPosition { term: 1, index: 9 };
        show(&mut prom, 1, Event::Installed { at, hash: 0 }).unwrap();
        assert_eq!(show(&mut prom, 1, sent(&accepted)), Ok(()));
    }

    #[test]
    fn an_acknowledgement_of_entries_that_are_not_durable_is_a_violation() {
        let mut prom = WithState::<PersistBeforeReply>::default();
        let accepted = message(1, 2, 1, ack(2));
        let alive = message(
            1,
            2,
            1,
            Body::HeartbeatReply {
                round: 1,
                last: 2,
                priority: 0,
                promise_us: 0,
            },
        );
        let newer = message(1, 2, 2, ack(1));
        show(
            &mut prom,
            1,
            hard_state(HardState {
                term: 1,
                vote: None,
            }),
        )
        .unwrap();
        show(&mut prom, 1, persisted(&[entry(1, 1, "a")])).unwrap();
        assert!(show(&mut prom, 1, sent(&newer)).is_err());
        assert!(show(&mut prom, 1, sent(&accepted)).is_err());
        assert!(show(&mut prom, 1, sent(&alive)).is_err());
        show(&mut prom, 1, persisted(&[entry(2, 1, "b")])).unwrap();
        assert_eq!(show(&mut prom, 1, sent(&accepted)), Ok(()));
        assert_eq!(show(&mut prom, 1, sent(&alive)), Ok(()));
    }
}
