//! One call as the oracles know it: its effects so far, and the responses that it is owed.

use std::time::Duration;

use sisyphus::types::Revision;
use sisyphus_sim_core::{
    api::ApiRequest,
    oracle::{OracleResult, Violation, calls::CallFacts},
};

use super::{
    REQUEST_LINE, entries::CausedEntry, locks::ObserverState, watches::WatchStream,
    window::WindowStart,
};
use crate::oracle::reference::ReferenceStore;

/// The record of a call.
pub(super) struct CallRecord {
    pub facts: CallFacts,
    pub start: WindowStart,
    /// The entries that it has caused.
    pub entries: Vec<CausedEntry>,
    /// True if its commands cannot be told from those of another call, or of the leader itself.
    pub is_ambiguous: bool,
    /// True if an entry of it was answered from its session, perhaps with the reply to another call.
    pub is_repeated: bool,
    /// The error, if it has told the client that the call has no effect.
    pub refusal: Option<String>,
    pub progress: CallProgress,
    /// The keep-alives that wait for their responses.
    pub renewals: Vec<(i64, WindowStart)>,
    /// The revision of its node when the client began to wait for a response; `None` if it has sent a message since.
    pub awaited: Option<Revision>,
    /// The time at which it began to wait, in microseconds.
    pub waits_since_us: u64,
    pub watches: WatchStream,
    pub observer: ObserverState,
}

/// The stage of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallProgress {
    Running,
    Succeeded,
    /// It has failed or was cancelled, and its process has noticed that.
    Failed,
    /// Its process has ended.
    Broken,
}

impl CallRecord {
    /// Creates the record of a call that has begun.
    pub fn new(facts: CallFacts, start: WindowStart) -> Self {
        CallRecord {
            facts,
            start,
            entries: Vec::new(),
            is_ambiguous: false,
            is_repeated: false,
            refusal: None,
            progress: CallProgress::Running,
            renewals: Vec::new(),
            awaited: None,
            waits_since_us: 0,
            watches: WatchStream::default(),
            observer: ObserverState::default(),
        }
    }

    /// Records a message on its stream.
    pub fn received(&mut self, message: &ApiRequest, start: WindowStart) {
        match message {
            ApiRequest::Watch(message) => {
                self.awaited = None;
                self.watches.received(message, start);
            }
            ApiRequest::LeaseKeepAlive(message) => self.renewals.push((message.id, start)),
            _ => {}
        }
    }

    /// Describes a response that a stream is owed up to a revision.
    pub fn owed(&self, reference: &ReferenceStore, revision: Revision) -> Option<String> {
        match &self.facts.request {
            ApiRequest::Watch(_) => self.watches.owed(reference, revision),
            ApiRequest::Observe(request) => self.observer.owed(reference, &request.name, revision),
            _ => (self.renewals.first()).map(|(id, _)| format!("the renewal of lease {id}")),
        }
    }

    /// Checks that a silent stream is owed nothing that its node had when the silence began.
    pub fn check_silence(&mut self, reference: &ReferenceStore, now_us: u64) -> OracleResult {
        let awaited = self.awaited.filter(|_| !self.watches.has_pending_request());
        let silence = Duration::from_micros(now_us - self.waits_since_us);
        let owed = awaited.and_then(|revision| {
            let progress = self.watches.count_silence(revision, silence);
            self.owed(reference, revision).or(progress)
        });
        let Some(owed) = owed else {
            return Ok(());
        };
        let what = format!("no fault explains its silence, and it lacks {owed}");
        Err(self.explain(Violation::new("LIVE", what)))
    }

    /// Checks that a request of one step has one effect at most, and none if it was refused.
    pub fn check_effects(&self) -> OracleResult {
        let request = &self.facts.request;
        if self.is_ambiguous
            || request.is_blocking()
            || matches!(request, ApiRequest::Authenticate(_))
        {
            return Ok(());
        }
        let mut effects = self
            .entries
            .iter()
            .filter(|entry| entry.has_effect)
            .map(|entry| entry.at);
        let what = match (effects.next(), effects.next(), &self.refusal) {
            (Some(at), _, Some(refusal)) => {
                format!("it was refused ({refusal}), but entry {at} executes it")
            }
            (Some(first), Some(second), _) => {
                format!("entries {first} and {second} both execute it")
            }
            _ => return Ok(()),
        };
        Err(Violation::new("XO", what))
    }

    /// Names the call in a violation.
    pub fn explain(&self, violation: Violation) -> Violation {
        let CallFacts {
            node,
            request,
            credential,
            ..
        } = &self.facts;
        let method = request.method();
        let what = violation.what;
        // A request may fill a screen, so the first line has only its method.
        let what = format!("`{method}` on {node}: {what}\n{REQUEST_LINE}{request}{credential}");
        Violation {
            what,
            method: Some(method),
            ..violation
        }
    }
}
