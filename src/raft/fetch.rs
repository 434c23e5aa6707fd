//! Fetching the log of a replica that has the most recent one, and does not manage to lead.
//!
//! A roll call and a census defer to such a *holder*. Its disk may be full, or it may be a learner. Its entries may have been
//! acknowledged, so they must not be dropped because time has passed. A replica that has waited for its whole patience therefore
//! copies them, and can then lead in the holder's place.
//!
//! A replica that defers to nobody copies them too, if a quorum refuses to elect it: it may be the only one that the holder's log
//! still reaches.
//!
//! That needs no leader. A more recent log has every committed entry of an older one (§5.4.1), so the copy overwrites only
//! entries that a leader could overwrite too. It commits nothing.
//!
//! | the entries cannot be copied, because | the replica |
//! |---|---|
//! | they contradict its committed entries | has proof of a loss: it reports that, and stops deferring |
//! | the holder has compacted them, and the replica is the only voter | does the same |
//! | the holder has compacted them, and there are other voters | may merely lag, and waits for a leader's snapshot |

use super::role::{Role, Transition};
use super::roll_call::NO_LOG;
use super::shared::SharedState;
use super::step::are_sound;
use super::{Entry, LossFinding, NoticeBody, Raft};
use crate::types::{LogPosition, NodeId, Term};

impl SharedState {
    /// Returns true once in every election timeout, if no leader has emerged within the patience.
    pub fn is_due_to_ask(&self) -> bool {
        let waited = self.leaderless_ticks.checked_sub(self.roll_call.patience());
        let interval = self.config.election_ticks.into();
        waited.is_some_and(|ticks| ticks.is_multiple_of(interval))
    }

    /// Asks a holder for its entries, if that is due.
    pub fn tick_fetch(&mut self) {
        if !self.is_due_to_ask() {
            return;
        }
        let after = self.log.last();
        let preferred = self.take_preferred();
        let holder = self.roll_call.holder(after).or(self.census_holder());
        if let Some(holder) = holder.or(preferred) {
            self.notify(holder, NoticeBody::Fetch { after });
        }
    }

    /// Returns the voter with the most recent log, if a quorum has reported since the last call and that log is ahead of this one.
    fn take_preferred(&mut self) -> Option<NodeId> {
        let recent = std::mem::take(&mut self.roll_call.recent);
        let is_heard = |id| id == self.id() || recent.contains_key(&id);
        let (holder, last) = recent.iter().max_by_key(|(_, last)| **last)?;
        (*last > self.log.last().max(NO_LOG) && self.membership().has_quorum(is_heard))
            .then_some(*holder)
    }

    /// Sends the entries after the last position at which a log with `after` may match this one; none if that is compacted.
    pub fn serve_fetch(&mut self, to: NodeId, after: LogPosition) {
        let last = self.log.last();
        let prev = self.log.newest_at_most(after.index, after.term);
        let is_compacted = prev.index > after.index || prev.term > after.term;
        let end = if is_compacted { prev } else { last };
        let entries = (self.log).slice(prev.index + 1, end.index, self.config.append_bytes_max);
        let body = NoticeBody::Entries {
            prev,
            entries,
            last,
        };
        self.notify(to, body);
    }

    /// Stops deferring to a holder whose log proves that acknowledged entries are lost.
    fn give_up_on(&mut self, holder: NodeId) {
        if self.roll_call.pass_over(holder) {
            self.finding = Some(LossFinding::Unfetchable { holder });
        }
    }
}

impl Raft {
    /// Copies a part of the log of a holder, which is in `term` and ends at `last`, and asks for the rest.
    pub(super) fn adopt(
        &mut self,
        holder: NodeId,
        term: Term,
        (prev, entries): (LogPosition, Vec<Entry>),
        last: LogPosition,
    ) {
        let is_free = !self.has_leader() && !matches!(self.role, Role::Candidate(_));
        if !is_free || last <= self.shared.log.last() || !are_sound(prev, &entries, term) {
            return;
        }
        let shared = &mut self.shared;
        let is_compacted = entries.is_empty();
        if shared.contradicted(prev, &entries).is_some() || is_compacted && shared.is_only_voter() {
            return shared.give_up_on(holder);
        }
        if is_compacted {
            return;
        }
        if !shared.log.has(prev) {
            let after = shared.log.newest_at_most(prev.index, prev.term);
            // Only the base can be later, and would get the same answer.
            if after.index <= prev.index {
                shared.notify(holder, NoticeBody::Fetch { after });
            }
            return;
        }
        // A new term ends the role, and with it the acknowledgements of entries that are overwritten.
        let overwrites = (entries.iter()).any(|entry| shared.log.other_entry(entry.at).is_some());
        let term = term.max(shared.term + u64::from(overwrites));
        let before = shared.log.last();
        if term > shared.term {
            self.transition(Transition::Follow { term, leader: None });
        }
        let shared = &mut self.shared;
        shared.merge(entries, shared.commit);
        let after = shared.log.last();
        if after != before && after < last {
            shared.notify(holder, NoticeBody::Fetch { after });
        }
    }
}
