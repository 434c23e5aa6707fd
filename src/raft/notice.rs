//! Notices: the messages by which replicas end a wait that Raft's own rules would never end.
//!
//! | notice | purpose | module |
//! |---|---|---|
//! | `Inquiry`, `Report` | a replica that has lost entries learns of all other logs | `census.rs` |
//! | `Inquiry`, `Report` | a replica learns of voters that it has forgotten, or of a removal that the others have | `forgotten.rs` |
//! | `Fetch`, `Entries` | a replica gets the log of one that does not manage to lead | `fetch.rs` |
//! | `Busy` | a leader tells a slow follower from a broken link | `stall.rs` |
//! | `Probe`, `Echo` | a leader learns that its links lose large packets | `link_check.rs` |
//! | `Call` | a standby that is to vote writes its entries at once | `standby.rs` |
//!
//! [`Body`](super::Body) is released and cannot grow, so notices travel beside it. Release 0.4 drops them, and a replica that gets
//! no answer waits as that release does. Only a replica with a roll call sends any.

use super::shared::SharedState;
use super::{Base, Entry, Membership, Raft};
use crate::types::{LogPosition, NodeId, Term};

/// A notice between two replicas. It may be lost, repeated or late.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term.
    pub term: Term,
    /// The content.
    pub body: NoticeBody,
}

/// The kinds of notices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoticeBody {
    /// A request for a report.
    Inquiry {
        /// The number of the sender's recovery, which shows that the report is later than its loss; 0 if it has lost nothing.
        id: u64,
    },
    /// The state of the sender.
    Report {
        /// The id of the inquiry; 0 if there was none.
        id: u64,
        /// The state.
        report: Box<ReplicaReport>,
    },
    /// A request for entries.
    Fetch {
        /// The last position at which the two logs may match.
        after: LogPosition,
    },
    /// The answer to a fetch.
    Entries {
        /// The position of the entry before the first one.
        prev: LogPosition,
        /// Consecutive entries after `prev`.
        entries: Vec<Entry>,
        /// The end of the sender's log.
        last: LogPosition,
    },
    /// The sender receives entries, but its disk or its state machine holds them up.
    Busy,
    /// A request for an echo. Its frame is padded to several packets.
    Probe,
    /// The answer, which is as large.
    Echo,
    /// The leader waits for the acknowledgement of a standby, in order to promote it.
    Call,
}

/// The state of a replica, as it tells others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The end of its durable log.
    pub end: LogPosition,
    /// The membership in force.
    pub membership: Membership,
    /// The last entry that it knows to be committed, with the membership there.
    pub committed: Base,
    /// The entries that it may have acknowledged and lost.
    pub loss: Loss,
    /// True if it has no leader, and is not about to discard its log.
    pub awaits_election: bool,
}

/// The entries that a replica may have acknowledged and lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// None.
    Nothing,
    /// None after this position.
    UpTo(LogPosition),
    /// Any.
    Unknown,
    /// Some that no replica has. Its node has kept the files, and will raise the alarm.
    Recorded,
}

impl Loss {
    /// Returns whether a log that ends at `last` certainly has every committed entry among them.
    pub(super) fn is_covered_by(self, last: LogPosition) -> bool {
        match self {
            Loss::Nothing => true,
            Loss::UpTo(end) => last >= end,
            Loss::Unknown | Loss::Recorded => false,
        }
    }
}

impl SharedState {
    /// Sends a notice, if this replica has a roll call.
    pub fn notify(&mut self, to: NodeId, body: NoticeBody) {
        if self.roll_call.is_enabled() {
            let (from, term) = (self.id(), self.term);
            self.notices.push(Notice {
                from,
                to,
                term,
                body,
            });
        }
    }

    /// Asks a replica for its report.
    pub fn inquire(&mut self, to: NodeId) {
        let id = self.recovering.unwrap_or_default();
        self.notify(to, NoticeBody::Inquiry { id });
    }

    /// Sends this replica's report, as the answer to the inquiry `id`.
    pub fn send_report(&mut self, to: NodeId, id: u64, has_leader: bool) {
        let report = Box::new(self.report(has_leader));
        self.notify(to, NoticeBody::Report { id, report });
    }

    /// Returns this replica's report.
    pub fn report(&self, has_leader: bool) -> ReplicaReport {
        let committed = self.log.base_at(self.commit);
        ReplicaReport {
            end: self.durable_end(),
            membership: self.membership().clone(),
            committed: committed.expect("the commit index is in the log"),
            loss: self.loss,
            awaits_election: !has_leader && !self.is_outvoted(),
        }
    }
}

#[doc(hidden)]
impl Raft {
    /// Handles a notice.
    pub fn notice(&mut self, notice: Notice) {
        let Notice {
            from,
            to,
            term,
            body,
        } = notice;
        let id = self.shared.id();
        if to != id || from == id || !self.is_plausible(term) {
            return;
        }
        match body {
            NoticeBody::Inquiry { id } => self.shared.send_report(from, id, self.has_leader()),
            NoticeBody::Report { id, report } => {
                self.compare_memberships(from, &report.committed);
                self.shared.count_report(from, id, *report);
            }
            // Its leader will send the entries.
            NoticeBody::Fetch { .. } if self.has_leader() => {}
            NoticeBody::Fetch { after } => self.shared.serve_fetch(from, after),
            NoticeBody::Entries {
                prev,
                entries,
                last,
            } => self.adopt(from, term, (prev, entries), last),
            NoticeBody::Busy => self.excuse(from),
            NoticeBody::Probe => self.shared.notify(from, NoticeBody::Echo),
            NoticeBody::Echo => self.probe_answered(from),
            NoticeBody::Call => self.answer_call(),
        }
    }

    /// Removes and returns the notices to send.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.shared.notices)
    }

    /// Counts a tick, and asks for what may end a long wait for a leader.
    pub(super) fn tick_notices(&mut self) {
        if self.has_leader() {
            self.shared.leaderless_ticks = 0;
            self.shared.roll_call.recent.clear();
            return self.shared.census.clear();
        }
        self.shared.leaderless_ticks += 1;
        self.shared.tick_census();
        self.shared.tick_fetch();
    }
}
