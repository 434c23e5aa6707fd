//! The requests that a node has forwarded to the leader of a shard. It has one forwarder for each shard: in its replica
//! (`replica/forwards`), or beside them if it has none (`remote/writes`). A request is repeated until it has an answer.
//!
//! A leader that is deposed may never answer. The sender then finds the outcome of a write in the log, because the
//! command has a tag and is proposed in one term or not at all:
//!
//! | the sender applies | outcome |
//! |---|---|
//! | an entry of that term with the tag | that of the entry |
//! | an entry of a later term first | not done: the write can be sent again |
//! | a snapshot first, or nothing because its disk hangs | unknown |
//! | nothing, and the leader still leads and says twice that it does not know | unknown |

use std::collections::BTreeMap;

use crate::{
    env::{rare, task::oneshot},
    machine::{CommandTag, tag_of_command},
    node::waiter::Waiter,
    raft::{Entry, Payload},
    rpc::{Forward, ForwardReply, LeaderRequest, LeaderResult},
    types::{Index, NodeId, Term},
};

/// Maximum number of forwarded requests without a reply. Further requests are rejected.
const SENT_MAX: usize = 16_384;

/// The further room for the node's own commands. The requests of clients may be repeated until one of these is executed: a
/// new cluster has no leases before its members have introduced themselves.
const ADMIN_RESERVE: usize = 16;

/// The time after which a request without an answer is repeated, in microseconds; doubles each time. Request or answer may
/// have been lost with the connection.
const REPEAT_US: u64 = 500_000;

/// The size of the requests that are repeated at a time, in bytes. One request may be larger.
const REPEATED_BYTES_MAX: usize = 1 << 20;

/// The longest time for which a result waits until this node has applied its entry, in microseconds.
const HELD_US_MAX: u64 = 100_000;

/// The forwarded requests of one shard.
#[derive(Debug)]
pub(crate) struct Forwarder {
    /// Distinguishes it from the others of the node, and from those of earlier processes.
    incarnation: u64,
    next: u64,
    /// The forwarded requests by number.
    sent: BTreeMap<u64, SentRequest>,
    /// The numbers of those whose entry this node will recognise in its log.
    traced: BTreeMap<(Term, CommandTag), u64>,
    /// The results whose entries this node has not applied yet, by index and number. A client that reads here next
    /// then finds its write, and a watch begins after it.
    held: BTreeMap<(Index, u64), HeldResult>,
}

/// A forwarded request without an answer.
#[derive(Debug)]
struct SentRequest {
    leader: NodeId,
    /// The term of that leader.
    term: Term,
    request: LeaderRequest,
    /// The tag of a write that is traced.
    tag: Option<CommandTag>,
    /// True if the leader has answered that it does not know the outcome.
    is_in_doubt: bool,
    waiter: oneshot::Sender<LeaderResult>,
    /// The time at which the request is repeated, and the interval until the next time, in microseconds.
    repeat_us: u64,
    interval_us: u64,
}

/// A result that waits until its entry is applied, or until this time in microseconds.
#[derive(Debug)]
struct HeldResult {
    until_us: u64,
    waiter: oneshot::Sender<LeaderResult>,
    result: LeaderResult,
}

impl Forwarder {
    /// Creates a forwarder with a random number, which tells it from all others of the node.
    pub(crate) fn new(incarnation: u64) -> Self {
        Forwarder {
            incarnation,
            next: 0,
            sent: BTreeMap::new(),
            traced: BTreeMap::new(),
            held: BTreeMap::new(),
        }
    }

    /// Returns false if too many requests are without an answer to register this one.
    pub(crate) fn has_room_for(&self, request: &LeaderRequest) -> bool {
        Forwarder::has_room_beside(self.sent.len() + self.held.len(), request)
    }

    /// Does the same for forwarders that share the bound, and have so many requests together.
    pub(crate) fn has_room_beside(waiting: usize, request: &LeaderRequest) -> bool {
        let reserve = match request {
            LeaderRequest::Admin(_) => ADMIN_RESERVE,
            _ => 0,
        };
        let room = rare::bound("forwarded requests", SENT_MAX, 2) + reserve;
        waiting < room && !rare::buggify("forward nothing")
    }

    /// Registers a request for the leader of `term`, and returns the message to it. There must be room for it.
    pub(crate) fn register(
        &mut self,
        leader: NodeId,
        term: Term,
        request: LeaderRequest,
        waiter: oneshot::Sender<LeaderResult>,
        now_us: u64,
    ) -> Forward {
        self.next += 1;
        let tag = match &request {
            LeaderRequest::Write(command) => tag_of_command(command),
            _ => None,
        };
        self.traced.extend(tag.map(|tag| ((term, tag), self.next)));
        let sent = SentRequest {
            leader,
            term,
            request,
            tag,
            is_in_doubt: false,
            waiter,
            repeat_us: now_us + repeat_us(),
            interval_us: 2 * repeat_us(),
        };
        let forward = sent.message(self.next, self.incarnation);
        self.sent.insert(self.next, sent);
        forward
    }

    /// Returns the requests to the leader of `term` that are due to be repeated. The leader executes each once.
    pub(crate) fn repeat(&mut self, term: Term, now_us: u64) -> Vec<(NodeId, Forward)> {
        let mut bytes = 0;
        let mut messages = Vec::new();
        for (number, sent) in &mut self.sent {
            if sent.repeat_us > now_us || sent.term != term {
                continue;
            }
            if let LeaderRequest::Write(command) = &sent.request {
                bytes += command.len();
            }
            if bytes > rare::bound("the size of repeated requests", REPEATED_BYTES_MAX, 64)
                && !messages.is_empty()
            {
                break;
            }
            sent.repeat_us = now_us + sent.interval_us;
            sent.interval_us *= 2;
            messages.push((sent.leader, sent.message(*number, self.incarnation)));
        }
        messages
    }

    /// Returns true if a reply is to one of these requests.
    pub(crate) fn owns(&self, reply: &ForwardReply) -> bool {
        reply.origin == self.incarnation
    }

    /// Completes a forwarded request, as soon as this node has applied its entry. `applied` is the last one so far, `leader`
    /// the present one. Duplicate replies and replies to an earlier process are ignored.
    pub(crate) fn replied(
        &mut self,
        reply: ForwardReply,
        leader: Option<NodeId>,
        applied: Index,
        now_us: u64,
    ) {
        let ForwardReply {
            number,
            origin,
            result,
        } = reply;
        let Some(sent) = self
            .sent
            .get_mut(&number)
            .filter(|_| origin == self.incarnation)
        else {
            return;
        };
        if matches!(result, LeaderResult::Unknown(_)) && sent.tag.is_some() {
            // The log will tell more than a leader that does not know, unless that one has refused the write and leads on.
            let was_in_doubt = std::mem::replace(&mut sent.is_in_doubt, true);
            if !was_in_doubt || leader != Some(sent.leader) {
                return;
            }
        }
        let Some(waiter) = self.remove(number) else {
            return;
        };
        let index = match &result {
            LeaderResult::Applied { at, .. } => at.index,
            _ => 0,
        };
        let held = HeldResult {
            until_us: now_us
                + rare::bound("the wait for a written entry", HELD_US_MAX as usize, 100) as u64,
            waiter,
            result,
        };
        match index > applied {
            true => drop(self.held.insert((index, number), held)),
            false => held.pass_on(),
        }
    }

    /// Removes and returns the waiter of a committed entry, if it has a write of this process.
    pub(crate) fn take(&mut self, entry: &Entry) -> Option<Waiter> {
        let (false, Payload::Command { data, .. }) = (self.traced.is_empty(), &entry.payload)
        else {
            return None;
        };
        let number = *self.traced.get(&(entry.at.term, tag_of_command(data)?))?;
        self.remove(number).map(Waiter::Local)
    }

    /// Removes and returns the waiters of writes that are in no log that counts: all committed entries up to one of the
    /// later `term` have been offered to [`take`](Self::take).
    pub(crate) fn overtaken(&mut self, term: Term) -> Vec<Waiter> {
        let earlier = self
            .traced
            .iter()
            .take_while(|((sent_in, _), _)| *sent_in < term);
        let numbers: Vec<u64> = earlier.map(|(_, number)| *number).collect();
        self.remove_all(numbers)
    }

    /// Ends the search for the present writes in the log, because this node may miss their entries.
    pub(crate) fn stop_tracing(&mut self) {
        for number in std::mem::take(&mut self.traced).into_values() {
            self.sent.entry(number).and_modify(|sent| sent.tag = None);
        }
    }

    fn remove(&mut self, number: u64) -> Option<oneshot::Sender<LeaderResult>> {
        let sent = self.sent.remove(&number)?;
        if let Some(tag) = sent.tag {
            self.traced.remove(&(sent.term, tag));
        }
        Some(sent.waiter)
    }

    fn remove_all(&mut self, numbers: Vec<u64>) -> Vec<Waiter> {
        let waiters = numbers.into_iter().filter_map(|number| self.remove(number));
        waiters.map(Waiter::Local).collect()
    }

    /// Passes on the results whose entries are applied up to `index`.
    pub(crate) fn applied(&mut self, index: Index) {
        while let Some(first) = self.held.first_entry()
            && first.key().0 <= index
        {
            first.remove().pass_on();
        }
    }

    /// Returns the number of requests that wait for an answer.
    pub(crate) fn waiting(&self) -> usize {
        self.sent.len()
    }

    /// Removes and returns the waiters of requests to leaders of earlier terms, whose replies may be lost, and
    /// which are not traced.
    pub(crate) fn orphans(&mut self, term: Term) -> Vec<Waiter> {
        let old: Vec<u64> = self
            .sent
            .iter()
            .filter(|(_, sent)| sent.term < term && sent.tag.is_none())
            .map(|(n, _)| *n)
            .collect();
        self.remove_all(old)
    }

    /// Removes the requests whose callers have stopped waiting.
    pub(crate) fn sweep(&mut self, now_us: u64) {
        self.sent.retain(|_, sent| !sent.waiter.is_closed());
        self.traced
            .retain(|_, number| self.sent.contains_key(number));
        // This node lags behind. The request was executed all the same.
        let late = self.held.iter().filter(|(_, held)| held.until_us <= now_us);
        let late: Vec<(Index, u64)> = late.map(|(key, _)| *key).collect();
        for key in late {
            if let Some(held) = self.held.remove(&key) {
                held.pass_on();
            }
        }
    }
}

fn repeat_us() -> u64 {
    rare::bound("the repetition of a request", REPEAT_US as usize, 10_000) as u64
}

impl SentRequest {
    fn message(&self, number: u64, origin: u64) -> Forward {
        Forward {
            number,
            origin,
            term: self.term,
            request: self.request.clone(),
        }
    }
}

impl HeldResult {
    fn pass_on(self) {
        // A request that timed out has dropped its receiver.
        let _ = self.waiter.send(self.result);
    }
}

#[cfg(test)]
mod tests;
