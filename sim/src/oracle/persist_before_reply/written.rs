//! Recovery returns what was written: the log that a node finds on its disk contains nothing that it was not given.
//!
//! | recovered | must be |
//! |---|---|
//! | an entry | equal in all its content to the one that the node persisted there, or else to one that it received, fetched or sent |
//! | a vote | for the node itself, or for a candidate that asked it in that term |
//! | a term without a vote | one that some node has reached |
//! | the base | an entry that some node persisted, with the membership as of that entry |
//!
//! A node reports neither an entry that it proposes nor a batch before it is durable. So the content of an entry is unknown,
//! and not checked, if the node led its term and has neither persisted nor sent it. The first start of a node is not checked
//! either, because its disk may come from a backup. Nor is the first state of a shard, which comes from a split.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sisyphus::{
    node::Event,
    raft::{Body, Entry, HardState, Membership, Message, Payload, Restored},
    types::{LogPosition, NodeId, Term},
};
use sisyphus_sim_core::trace::{describe_difference, describe_state};

use crate::oracle::durable_log::DurableLog;

/// Everything that the replicas of a shard have given to their logs. Nothing is forgotten, because a damaged disk may show an
/// older state.
#[derive(Clone, Debug, Default)]
pub(super) struct WrittenLogs {
    replicas: BTreeMap<NodeId, WrittenLog>,
    /// The highest term of any event, or that a fetch may have begun.
    term_max: Term,
    /// The entries that any replica persisted, with the last membership up to them. `None` if no entry has changed it.
    positions: BTreeMap<LogPosition, Option<Arc<Membership>>>,
    /// The memberships that replicas have used, each once.
    memberships: Vec<Membership>,
}

/// Everything that one replica has given to its log.
#[derive(Clone, Debug, Default)]
struct WrittenLog {
    /// The entries that it persisted or recovered.
    persisted: BTreeMap<LogPosition, Payload>,
    /// The other entries that it received or sent.
    pending: BTreeMap<LogPosition, Vec<Payload>>,
    /// The terms that it led.
    led: BTreeSet<Term>,
    /// The candidates that asked for its vote, with their terms.
    candidates: BTreeSet<(Term, NodeId)>,
    /// The base of its log, if it has just started on a log without a membership. It then uses that of the base.
    started_on: Option<LogPosition>,
}

impl WrittenLogs {
    /// Checks and records an event of `node`, whose durable `log` includes the event. Errors: the invented state.
    pub fn event(
        &mut self,
        node: NodeId,
        log: &DurableLog,
        event: &Event<'_>,
    ) -> Result<(), String> {
        let replica = self.replicas.get_mut(&node);
        let started_on = replica.and_then(|replica| replica.started_on.take());
        match *event {
            Event::Restored {
                hard_state,
                base,
                entries,
                ..
            } => {
                let checked = self.check_log(node, hard_state, base, entries);
                checked.map_err(|what| format!("restarts, but {what}"))?;
                self.positions.entry(base).or_default();
                self.persisted(node, log, Some(hard_state), entries);
                let has_none = entries
                    .iter()
                    .all(|entry| entry.payload.membership().is_none());
                self.of(node).started_on = has_none.then_some(base);
            }
            Event::Members { membership } => {
                let checked =
                    started_on.map_or(Ok(()), |base| self.check_members(base, membership));
                if !self.memberships.contains(membership) {
                    self.memberships.push(membership.clone());
                }
                checked.map_err(|what| format!("restarts, but {what}"))?;
            }
            Event::Persisted {
                hard_state,
                entries,
                ..
            } => self.persisted(node, log, hard_state, entries),
            Event::Sent { message } | Event::Received { message } => {
                self.term_max = self.term_max.max(message.term);
                self.of(node).exchanged(message);
            }
            Event::Leader { term } => {
                self.term_max = self.term_max.max(term);
                self.of(node).led.insert(term);
            }
            _ => {}
        }
        Ok(())
    }

    /// Records entries that `node` has fetched from another replica. If they overwrite its own, it enters the next term.
    pub fn fetched(&mut self, node: NodeId, entries: &[Entry]) {
        self.term_max += 1;
        self.of(node).add_pending(entries);
    }

    /// Returns the part that concerns the log of `node`.
    pub fn for_node(&self, node: NodeId) -> WrittenLogs {
        let replica = self
            .replicas
            .get(&node)
            .map(|replica| (node, replica.clone()));
        WrittenLogs {
            replicas: replica.into_iter().collect(),
            term_max: self.term_max,
            positions: self.positions.clone(),
            memberships: self.memberships.clone(),
        }
    }

    /// Checks the log in a disk image of `node`. Errors: the invented state.
    pub fn check_image(&self, node: NodeId, found: &Restored) -> Result<(), String> {
        self.check_log(node, found.hard_state, found.base.at, &found.entries)?;
        self.check_members(found.base.at, &found.base.membership)
    }

    fn of(&mut self, node: NodeId) -> &mut WrittenLog {
        self.replicas.entry(node).or_default()
    }

    fn persisted(
        &mut self,
        node: NodeId,
        log: &DurableLog,
        hard_state: Option<HardState>,
        entries: &[Entry],
    ) {
        self.term_max = self.term_max.max(hard_state.unwrap_or_default().term);
        let replica = self.replicas.entry(node).or_default();
        for Entry { at, payload } in entries {
            replica.pending.remove(at);
            replica.persisted.insert(*at, payload.clone());
            if !self.positions.contains_key(at) {
                let index = at.index - 1;
                let before = log.term(index).map(|term| LogPosition { term, index });
                let inherited = || self.positions.get(&before?)?.clone();
                let own = payload.membership().cloned().map(Arc::new);
                let membership = own.or_else(inherited);
                self.positions.insert(*at, membership);
            }
        }
    }

    fn check_log(
        &self,
        node: NodeId,
        hard_state: HardState,
        base: LogPosition,
        entries: &[Entry],
    ) -> Result<(), String> {
        let is_founded = base.index == 1 && entries.is_empty() && hard_state.term == base.term;
        let is_first_state = is_founded && hard_state.vote.is_none();
        let Some(replica) = self.replicas.get(&node).filter(|_| !is_first_state) else {
            return Ok(());
        };
        let is_possible = match hard_state.vote {
            None => hard_state.term <= self.term_max,
            Some(vote) => vote == node || replica.candidates.contains(&(hard_state.term, vote)),
        };
        if !is_possible {
            let state = describe_state(hard_state);
            return Err(format!("{state} is recovered, which it never had"));
        }
        if base.index > 0 && !self.positions.contains_key(&base) {
            return Err(format!(
                "its log begins after {base}, which no node has persisted"
            ));
        }
        entries.iter().try_for_each(|entry| replica.check(entry))
    }

    /// Checks the membership of a base. At index 0 it comes from the configuration, and a node that joined may know none.
    fn check_members(&self, base: LogPosition, found: &Membership) -> Result<(), String> {
        let recovered = || format!("the membership {found} is recovered for {base}");
        match self.positions.get(&base).filter(|_| base.index > 0) {
            Some(Some(expected)) if **expected != *found => {
                Err(format!("{}, instead of {expected}", recovered()))
            }
            Some(None)
                if !(found.is_empty()
                    || self.memberships.is_empty()
                    || self.memberships.contains(found)) =>
            {
                Err(format!("{}, which no node has used", recovered()))
            }
            _ => Ok(()),
        }
    }
}

impl WrittenLog {
    fn exchanged(&mut self, message: &Message) {
        match &message.body {
            Body::Vote { .. } => _ = self.candidates.insert((message.term, message.from)),
            Body::Append { entries, .. } => self.add_pending(entries),
            _ => {}
        }
    }

    fn add_pending(&mut self, entries: &[Entry]) {
        let is_new = |entry: &&Entry| !self.persisted.contains_key(&entry.at);
        for Entry { at, payload } in entries.iter().filter(is_new) {
            let known = self.pending.entry(*at).or_default();
            if !known.contains(payload) {
                known.push(payload.clone());
            }
        }
    }

    fn check(&self, Entry { at, payload }: &Entry) -> Result<(), String> {
        let persisted = self.persisted.get(at).map(std::slice::from_ref);
        let written = persisted.or(self.pending.get(at).map(Vec::as_slice));
        match written {
            Some(written) if written.contains(payload) => Ok(()),
            Some([written, ..]) => Err(format!(
                "{at} is recovered with other content than was written; {}",
                describe_difference(payload, written)
            )),
            _ if self.led.contains(&at.term) => Ok(()),
            _ => Err(format!("{at} is recovered, which it was never given")),
        }
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::raft::Base;

    use super::*;
    use crate::oracle::testing::*;

    #[test]
    fn only_state_that_was_given_to_the_log_may_be_recovered() {
        let voters = |count| Membership::of_voters((1..=count).map(NodeId));
        let at = |index| LogPosition { term: 1, index };
        let change = Entry {
            at: at(1),
            payload: Payload::of_membership(voters(3), Default::default()),
        };
        let durable = [change, entry(2, 1, "a")];
        let log = DurableLog::restored(HardState::default(), LogPosition::default(), &durable);
        let (prev, entries) = (at(2), vec![entry(3, 1, "b")]);
        let append = message(
            2,
            1,
            1,
            Body::Append {
                prev,
                entries,
                commit: 0,
            },
        );
        let mut written = WrittenLogs::default();
        for event in [persisted(&durable), Event::Received { message: &append }] {
            written.event(NodeId(1), &log, &event).unwrap();
        }
        let image = |(term, vote): (Term, Option<u64>), base, members, last: Entry| Restored {
            hard_state: HardState {
                term,
                vote: vote.map(NodeId),
            },
            base: Base {
                at: at(base),
                membership: voters(members),
            },
            entries: vec![last],
            ..Restored::default()
        };
        for (found, complaint) in [
            (image((1, None), 1, 3, entry(2, 1, "a")), ""),
            (image((2, Some(1)), 2, 3, entry(3, 1, "b")), ""),
            (image((1, None), 1, 3, entry(2, 1, "x")), "other content"),
            (image((1, None), 2, 3, entry(3, 1, "x")), "other content"),
            (image((1, None), 2, 3, entry(3, 2, "b")), "never given"),
            (image((2, None), 1, 3, entry(2, 1, "a")), "never had"),
            (image((1, Some(2)), 1, 3, entry(2, 1, "a")), "never had"),
            (image((1, None), 2, 2, entry(3, 1, "b")), "instead of"),
            (
                image((1, None), 7, 3, entry(8, 1, "b")),
                "no node has persisted",
            ),
        ] {
            let what = written
                .check_image(NodeId(1), &found)
                .err()
                .unwrap_or_default();
            assert!(
                what.contains(complaint) && what.is_empty() == complaint.is_empty(),
                "{complaint}: {what}"
            );
        }
    }
}
