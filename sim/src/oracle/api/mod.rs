//! The oracles of the whole API: every response is complete and true, and every call ends as it should.
//!
//! A call has a *window*: the states from the one that its node had, or that any node had, when the handler began, up to the
//! present. A response must equal, field by field, the one that the reference store gives in one of these states. A write has
//! one state only, because the entry in the log that it caused is known.
//!
//! | code | property |
//! |---|---|
//! | API | [`responses`]: a response or an error is the right one; a command does what its request says; a refused request has no effect, and no request has two; [`retention`]: the leader keeps as much history as it should |
//! | PERM | the same, if the difference is a permission ([`window`]) |
//! | WAT | [`watches`]: a watch receives every change of its range once, in order, and wholly |
//! | LOCK | [`locks`]: a lock has one holder, who keeps it; a caller that has given up leaves the queue |
//! | LEAS | [`leases`]: no lease ends early |
//! | AUD | [`derived`]: the settings in a node's memory are those of the log |
//! | LIVE | after the faults, every stream receives what it is owed; it does so at once unless a fault holds it up |
//!
//! [`reads`] and [`maintenance`] have the responses of requests that write nothing. [`requests`] and [`encoding`] translate
//! between etcd's messages and the reference store. They share no code with the server.

mod call_record;
mod derived;
mod encoding;
mod entries;
mod leases;
mod locks;
mod maintenance;
mod reads;
mod requests;
mod responses;
mod retention;
mod watch_faults;
mod watch_state;
mod watches;
mod window;

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    machine::{Command, tag_of_command},
    rpc::etcd::is_not_done,
    types::{Index, LogPosition, NodeId, Revision},
};
use sisyphus_sim_core::{
    api::{ApiResponse, SHORT_LEASE_S},
    oracle::{
        OracleResult, Violation,
        calls::{CallEvent, CallId, LiveLease},
    },
    plan::{Deployment, FaultKind, Plan},
};
use tonic::Status;

use self::{
    call_record::{CallProgress, CallRecord},
    entries::{caused_entry, may_be_upkeep},
    leases::LeaseExpiry,
    locks::Locks,
    retention::RetainedHistory,
    window::{CallWindow, Logins, WindowStart},
};
pub(super) use self::{derived::check_settings, leases::drift_ppm_max};
use super::reference::ReferenceStore;

/// The beginning of the last line of a violation that concerns a call.
pub(crate) const REQUEST_LINE: &str = "request:  ";

/// The oracles with all calls of a run.
pub(super) struct ApiOracles {
    calls: BTreeMap<CallId, CallRecord>,
    /// The calls that have submitted each command. Only commands without a tag can be equal.
    commands: BTreeMap<Bytes, Vec<CallId>>,
    /// The last entry that any node had applied when each node started.
    started: BTreeMap<NodeId, Index>,
    logins: Logins,
    leases: LeaseExpiry,
    locks: Locks,
    retention: RetainedHistory,
    /// True if nothing keeps a node from learning an outcome: the plan has neither faults nor small bounds.
    is_calm: bool,
    /// True if the plan has an operator who raises an alarm.
    has_alarm_fault: bool,
    /// True if the nodes have etcd's settings.
    has_etcd_settings: bool,
}

impl ApiOracles {
    /// The oracles of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        ApiOracles {
            calls: BTreeMap::new(),
            commands: BTreeMap::new(),
            started: BTreeMap::new(),
            logins: Logins::new(plan),
            leases: LeaseExpiry::new(plan),
            locks: Locks::default(),
            retention: RetainedHistory::new(plan),
            is_calm: plan.is_calm() && !plan.small_bounds,
            has_etcd_settings: plan.deployment == Deployment::EtcdFlags,
            has_alarm_fault: plan.has_fault(|what| *what == FaultKind::Alarm),
        }
    }

    /// Records the start of a node.
    pub fn started(&mut self, reference: &ReferenceStore, node: NodeId) {
        self.started.insert(node, reference.applied());
        // Its last process may have ended before it had cleaned up after these calls.
        let own = self
            .calls
            .values_mut()
            .filter(|call| call.facts.node == node);
        for call in own.filter(|call| call.progress == CallProgress::Failed) {
            call.progress = CallProgress::Broken;
        }
    }

    /// Records that a node has received the entries after `applied` in a snapshot, which does not tell whose call has created a
    /// key in a queue.
    pub fn installed(&mut self, node: NodeId, applied: Index) {
        let own = self.calls.values_mut().filter(|it| it.facts.node == node);
        for call in own.filter(|call| call.facts.request.is_blocking()) {
            call.is_ambiguous |= call.entries.iter().any(|it| it.at.index > applied);
        }
    }

    /// Records a proposal.
    pub fn stamped(&mut self, at: LogPosition, now_us: u64) {
        self.retention.stamped(at, now_us);
    }

    /// Checks a step of a call, whose node had then applied the entry `applied`.
    pub fn event(
        &mut self,
        reference: &ReferenceStore,
        applied: Index,
        (now_us, id, event): (u64, CallId, CallEvent),
    ) -> OracleResult {
        let start = |node| WindowStart {
            local: applied,
            caught_up: applied.max(self.started.get(&node).copied().unwrap_or(0)),
            fresh: reference.applied(),
            began_us: now_us,
        };
        if let CallEvent::Began(facts) = event {
            let start = start(facts.node);
            self.logins.used(&facts.credential, now_us);
            self.calls.insert(id, CallRecord::new(*facts, start));
            return Ok(());
        }
        let Some(call) = self.calls.get_mut(&id) else {
            return Ok(());
        };
        match event {
            CallEvent::Received(message) => call.received(&message, start(call.facts.node)),
            CallEvent::Waits => {
                call.awaited = reference.revision_after(applied);
                call.waits_since_us = now_us;
            }
            CallEvent::Silent => return call.check_silence(reference, now_us),
            CallEvent::Submitted(command) => self.submitted(id, &command),
            CallEvent::Answered { result, roster } => {
                let mut call = self.calls.remove(&id).expect("it was just found");
                let answer = (result.as_ref(), roster.as_deref());
                let checked = self.answered(reference, &mut call, answer, now_us);
                self.calls.insert(id, call);
                return checked;
            }
            CallEvent::Ended if call.progress == CallProgress::Running => {
                call.progress = CallProgress::Failed
            }
            CallEvent::Broken => call.progress = CallProgress::Broken,
            CallEvent::Began(_) | CallEvent::Ended => {}
        }
        Ok(())
    }

    fn submitted(&mut self, id: CallId, command: &Bytes) {
        let senders = self.commands.entry(command.clone()).or_default();
        if !senders.contains(&id) {
            senders.push(id);
        }
        let is_ambiguous = senders.len() > 1 || may_be_upkeep(command, self.has_alarm_fault);
        for sender in senders.iter().filter(|_| is_ambiguous) {
            self.calls
                .entry(*sender)
                .and_modify(|call| call.is_ambiguous = true);
        }
    }

    fn answered(
        &mut self,
        reference: &ReferenceStore,
        call: &mut CallRecord,
        (result, roster): (
            &Result<ApiResponse, Status>,
            Option<&sisyphus::cluster::Roster>,
        ),
        now_us: u64,
    ) -> OracleResult {
        match result {
            Ok(_) if !call.facts.request.is_stream() => call.progress = CallProgress::Succeeded,
            Err(status) if is_not_done(status) => call.refusal = Some(status.message().to_owned()),
            _ => {}
        }
        let facts = call.facts.clone();
        let start = call
            .renewals
            .first()
            .map_or(call.start, |(_, start)| *start);
        let window = CallWindow::new(
            reference,
            &facts,
            start,
            &self.logins,
            (self.is_calm, now_us),
        );
        let checked = self.check_answer(&window, call, result, roster);
        self.logins.record(&window, result);
        let checked = checked.and_then(|()| call.check_effects());
        checked.map_err(|violation| call.explain(violation))
    }

    /// Checks the entry that the reference store has just applied.
    pub fn applied(
        &mut self,
        reference: &ReferenceStore,
        at: LogPosition,
        data: &Bytes,
        now_us: u64,
    ) -> OracleResult {
        let is_requested = self.commands.contains_key(data);
        self.leases.applied(reference, is_requested, now_us)?;
        (self.retention).applied(reference, (at, data), is_requested)
    }

    /// Checks the command that the reference store has just executed, within the entry at `at`.
    pub fn executed(
        &mut self,
        reference: &ReferenceStore,
        at: LogPosition,
        data: &Bytes,
        now_us: u64,
    ) -> OracleResult {
        let senders = self.commands.get(data).cloned().unwrap_or_default();
        if senders.is_empty() {
            return Ok(());
        }
        let command = Command::decode(data.clone())
            .map_err(|error| Violation::new("API", error.to_string()))?;
        for id in senders {
            let Some(call) = self.calls.get_mut(&id) else {
                continue;
            };
            let Some(before) = reference.before_last() else {
                call.is_repeated = true;
                continue;
            };
            let window = CallWindow::new(
                reference,
                &call.facts,
                call.start,
                &self.logins,
                (false, now_us),
            );
            let entry = caused_entry(
                &window,
                before,
                at,
                &command,
                tag_of_command(data).is_some(),
            );
            let checked = entry.and_then(|entry| {
                if call.facts.request.is_blocking() {
                    self.locks.applied(reference, &entry)?;
                }
                if !entry.is_preliminary || entry.outcome.is_err() {
                    call.entries.push(entry);
                }
                call.check_effects()
            });
            checked.map_err(|violation| call.explain(violation))?;
        }
        Ok(())
    }

    /// Checks that every open stream has received what it is owed up to a revision.
    pub fn check_streams(&self, reference: &ReferenceStore, revision: Revision) -> OracleResult {
        let open = self
            .calls
            .values()
            .filter(|call| call.progress == CallProgress::Running);
        for call in open {
            if let Some(owed) = call.owed(reference, revision) {
                return Err(call.explain(Violation::new(
                    "LIVE",
                    format!("after all faults ended, it lacks {owed}"),
                )));
            }
        }
        Ok(())
    }

    /// Checks that the callers who have given up have left their queues. A fault may keep a node from doing that.
    pub fn check_abandoned(&self, reference: &ReferenceStore) -> OracleResult {
        let failed = self
            .calls
            .values()
            .filter(|call| call.progress == CallProgress::Failed);
        let mut failed = failed
            .filter(|call| self.is_calm && call.facts.request.is_blocking() && !call.is_ambiguous);
        failed.try_for_each(|call| {
            locks::check_left(reference, &call.entries).map_err(|violation| call.explain(violation))
        })
    }

    /// Returns the leases that exist.
    pub fn leases(&self, reference: &ReferenceStore) -> Vec<LiveLease> {
        let leases = reference
            .now()
            .leases()
            .iter()
            .map(|(id, lease)| LiveLease {
                id: *id,
                must_expire: lease.ttl_s <= SHORT_LEASE_S && !self.locks.has_granted(*id),
            });
        leases.collect()
    }
}
