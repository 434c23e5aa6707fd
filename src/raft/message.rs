//! The log entries and messages that the replicas of one shard exchange.

use std::sync::Arc;

use bytes::Bytes;

use super::{Membership, NewMembership};
use crate::types::{Index, LogPosition, NodeId, Term};

/// An entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's index, and the term of the leader that created it.
    pub at: LogPosition,
    /// The entry's content.
    pub payload: Payload,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// No content. A leader begins its term with it (§8).
    Noop,
    /// A command for the state machine.
    Command {
        /// The leader's log time when it proposed the command, in milliseconds. Opaque to Raft.
        log_time_ms: u64,
        /// The encoded command; not empty.
        data: Bytes,
    },
    /// A new membership. It is in force as soon as the entry is in a log (thesis §4.1). SharedState, so that the
    /// far more frequent other kinds stay small.
    Membership(Arc<NewMembership>),
}

impl Payload {
    /// Returns the payload of a command, or the no-op if `data` is empty.
    pub fn of_command(log_time_ms: u64, data: Bytes) -> Payload {
        match data.is_empty() {
            true => Payload::Noop,
            false => Payload::Command { log_time_ms, data },
        }
    }

    /// Creates the payload of a membership.
    pub fn of_membership(membership: Membership, context: Bytes) -> Payload {
        Payload::Membership(Arc::new(NewMembership {
            membership,
            context,
        }))
    }

    /// Returns the membership, or `None` if the payload is of another kind.
    pub fn membership(&self) -> Option<&Membership> {
        match self {
            Payload::Membership(new) => Some(&new.membership),
            Payload::Noop | Payload::Command { .. } => None,
        }
    }

    /// Returns the leader's log time of a command, in milliseconds; 0 for all other entries.
    pub fn log_time_ms(&self) -> u64 {
        match self {
            Payload::Command { log_time_ms, .. } => *log_time_ms,
            Payload::Noop | Payload::Membership(_) => 0,
        }
    }

    /// Returns the bytes that are opaque here: the command, or the data that accompanies a membership.
    pub fn data(&self) -> &[u8] {
        match self {
            Payload::Noop => &[],
            Payload::Command { data, .. } => data,
            Payload::Membership(new) => &new.context,
        }
    }
}

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. For a pre-vote and its positive answer, the term that the election would begin.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// The kinds of messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A request for a pre-vote: whether the receiver would vote for the sender. It changes no term (thesis
    /// §9.6).
    PreVote {
        /// The position of the candidate's last entry.
        last: LogPosition,
    },
    /// The answer to a pre-vote request.
    PreVoteReply {
        /// The sender would vote for the candidate.
        granted: bool,
    },
    /// RequestVote (§5.2).
    Vote {
        /// The position of the candidate's last entry (§5.4.1).
        last: LogPosition,
        /// The candidate campaigns on behalf of its leader (leadership transfer). Recent contact with that
        /// leader is then no reason to refuse the vote (thesis §4.2.3).
        transfer: bool,
    },
    /// The answer to a vote request.
    VoteReply {
        /// The sender voted for the candidate.
        granted: bool,
    },
    /// Accompanies the refusal of a vote or pre-vote if the candidate lacks a committed entry, and answers a
    /// leader that lacks one. No majority elects such a candidate, unless a disk has lost data.
    LogBehind {
        /// An entry that the sender knows to be committed.
        commit: LogPosition,
    },
    /// AppendEntries (§5.3). Without entries it only probes where the logs match.
    Append {
        /// The position of the entry before the first one sent.
        prev: LogPosition,
        /// Consecutive entries after `prev`.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
    },
    /// The acknowledgement of an append: the follower's durable log matches up to `matched`.
    AppendAccepted {
        /// The last index that is known to match.
        matched: Index,
        /// The term of the entry there, by which the leader verifies it.
        entry_term: Term,
    },
    /// The refusal of an append because the follower lacks the entry `prev`.
    AppendRejected {
        /// The `prev.index` of the refused append.
        prev: Index,
        /// The largest position at which the two logs may still match, as far as the follower can tell
        /// (conflict hint, §5.3).
        hint: LogPosition,
    },
    /// A heartbeat. Its answers confirm that the sender still leads.
    Heartbeat {
        /// The last entry that the follower acknowledged, committed or not. If the follower lacks that entry,
        /// its disk has lost data.
        matched: LogPosition,
        /// The leader's commit index, as far as the follower has acknowledged.
        commit: Index,
        /// The number of the heartbeat round within the leader's term. Reads wait until a quorum has answered
        /// theirs (thesis §6.4).
        round: u64,
    },
    /// The answer to a heartbeat.
    HeartbeatReply {
        /// The round that is answered.
        round: u64,
        /// The index of the follower's last durable entry, by which the leader detects a lost append.
        last: Index,
        /// The follower's priority, for the choice of a successor.
        priority: u8,
        /// The duration of a lease promise in microseconds, 0 for none. For at least this time after the
        /// heartbeat's arrival, on its own clock, the follower votes for no other candidate, unless this
        /// leader transfers leadership (thesis §6.4.1).
        promise_us: u64,
    },
    /// A request to campaign immediately, by which the leader transfers leadership (thesis §3.10).
    TimeoutNow,
    /// A follower's request for the end of the leader's log, after it lost part of its own.
    Recover {
        /// A random number that matches the answer with the request, so that an answer to an earlier process
        /// does not count.
        id: u64,
        /// The last index up to which the follower's durable log certainly matches the leader's. Its
        /// acknowledgements beyond that are void.
        last: Index,
    },
    /// The answer to [`Body::Recover`]. A follower whose log reaches `last` lacks nothing that it
    /// acknowledged.
    RecoverReply {
        /// The id of the request.
        id: u64,
        /// The index of the leader's last entry when it received the request.
        last: Index,
    },
    /// A follower's request for a read index (thesis §6.4).
    ReadIndex {
        /// A random number that matches the answer with the request.
        id: u64,
    },
    /// The answer to [`Body::ReadIndex`]. Reads that began before the request may be served once `index` is
    /// applied.
    ReadIndexReply {
        /// The id of the request.
        id: u64,
        /// The commit index that was confirmed.
        index: Index,
    },
}

impl Body {
    /// Returns the name of the kind, for traces and tests.
    pub fn kind(&self) -> &'static str {
        match self {
            Body::PreVote { .. } => "pre-vote",
            Body::PreVoteReply { .. } => "pre-vote-reply",
            Body::Vote { .. } => "vote",
            Body::VoteReply { .. } => "vote-reply",
            Body::LogBehind { .. } => "log-behind",
            Body::Append { .. } => "append",
            Body::AppendAccepted { .. } => "append-accepted",
            Body::AppendRejected { .. } => "append-rejected",
            Body::Heartbeat { .. } => "heartbeat",
            Body::HeartbeatReply { .. } => "heartbeat-reply",
            Body::ReadIndex { .. } => "read-index",
            Body::ReadIndexReply { .. } => "read-index-reply",
            Body::TimeoutNow => "timeout-now",
            Body::Recover { .. } => "recover",
            Body::RecoverReply { .. } => "recover-reply",
        }
    }
}
