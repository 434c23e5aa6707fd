//! The sending side of a replica: addresses and encodes messages, and reports events to the observer.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    env::{Lane, Transport, rare},
    node::{
        Event, Observer,
        replica::sent_answers::{RequestKey, SentAnswers},
        waiter::Waiter,
    },
    raft::{Message, Notice},
    rpc::{Envelope, ForwardReply, LeaderResult, PeerBody, encode, encode_notice},
    types::{NodeId, ShardId},
};

/// The identity of a replica and its transport, which all its stages use.
#[derive(Clone)]
pub(crate) struct Outbox {
    pub(crate) cluster: u64,
    pub(crate) node: NodeId,
    pub(crate) shard: ShardId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) observer: Option<Arc<dyn Observer>>,
    pub(crate) answers: SentAnswers,
}

impl Outbox {
    /// Reports the mark of an incomplete log to the observer, if there is one.
    pub(crate) fn observe_mark(&self, is_incomplete: bool) {
        if let Some(observer) = &self.observer {
            observer.marks_log(self.shard, is_incomplete);
        }
    }

    /// Reports an event to the observer, if there is one.
    pub(crate) fn observe(&self, event: Event<'_>) {
        if let Some(observer) = &self.observer {
            observer.event(self.node, self.shard, event);
        }
    }

    /// Sends a Raft message.
    pub(crate) fn send_raft(&self, message: Message) {
        self.observe(Event::Sent { message: &message });
        self.send(message.to, PeerBody::Raft(message));
    }

    /// Sends a notice of Raft.
    pub(crate) fn send_notice(&self, notice: &Notice) {
        let (lane, frame) = encode_notice(self.cluster, self.shard, notice);
        self.transport.send(notice.to, lane, frame);
    }

    /// Sends a message.
    pub(crate) fn send(&self, to: NodeId, body: PeerBody) {
        let lane = body.lane();
        self.transport.send(to, lane, self.frame(to, body));
    }

    fn frame(&self, to: NodeId, body: PeerBody) -> Bytes {
        encode(&Envelope {
            cluster: self.cluster,
            shard: self.shard,
            from: self.node,
            to,
            body,
        })
    }

    /// Sends the result of a request to its caller.
    pub(crate) fn answer(&self, waiter: Waiter, result: LeaderResult) {
        if let LeaderResult::Applied { at, .. } = &result {
            self.observe(Event::Acknowledged { at: *at });
        }
        match waiter {
            // A request that timed out has dropped its receiver.
            Waiter::Local(sender) => drop(sender.send(result)),
            Waiter::Remote { to, origin, number } => {
                let body = PeerBody::ForwardReply(ForwardReply {
                    number,
                    origin,
                    result,
                });
                let lane = body.lane();
                let frame = self.frame(to, body);
                self.answers.add((to, origin, number), frame.clone());
                self.transport.send(to, lane, frame);
            }
        }
    }

    /// Sends the answer to a repeated request again, if it was sent already. If it may never come, because it was dropped or the
    /// request `is_old`, the outcome is unknown: the other node must not wait for it.
    pub(super) fn repeat_answer(&self, request: RequestKey, is_old: bool) {
        let (to, origin, number) = request;
        if let Some(frame) = self.answers.get(request) {
            rare::probe("an answer to another node was repeated");
            self.transport.send(to, Lane::Bulk, frame);
        } else if is_old || self.answers.may_have_dropped(request) {
            let reason = "the answer of the leader was lost, and it has not kept it";
            let waiter = Waiter::Remote { to, origin, number };
            self.answer(waiter, LeaderResult::Unknown(reason.into()));
        }
    }
}
