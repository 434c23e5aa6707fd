//! Generated histories of a correct store, for tests and measurements.
//!
//! Clients take turns at random. Each operation has three steps: its invocation, its effect on a plain store, and its completion.
//! So every history is linearizable, unless a mistake is planted. This file has the registers, and `workloads.rs` the other models.

mod workloads;

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;

pub use workloads::{WorkloadKind, WorkloadShape, write_workload};

use crate::history::{Call, Event, EventKind, OpId, Outcome, Recorder, Revision, Seen};

/// The parameters of a generated history.
#[derive(Clone, Copy, Debug)]
pub struct HistoryShape {
    /// The number of clients.
    pub processes: u64,
    /// The number of keys.
    pub keys: u64,
    /// The number of operations.
    pub operations: u64,
    /// The number of operations in a thousand that end without an answer.
    pub unknown_per_mille: u64,
    /// Answers contain revisions.
    pub revisions: bool,
    /// The number of different values; 0 if every value is written once.
    pub values: u64,
}

#[derive(Clone)]
enum ClientState {
    Idle,
    Invoked(OpId, Call),
    Applied(OpId, Outcome),
}

struct HistoryGenerator {
    shape: HistoryShape,
    rng: Rng,
    recorder: Recorder,
    clients: Vec<ClientState>,
    /// Writes whose clients have given up, and which may still take effect.
    abandoned: Vec<Call>,
    store: BTreeMap<Bytes, (Bytes, Revision)>,
    revision: Revision,
    invoked: u64,
    now_us: u64,
}

/// Returns the events of a correct store whose clients race, time out, and leave writes behind.
pub fn correct_events(shape: HistoryShape, seed: u64) -> Vec<Event> {
    let mut generator = HistoryGenerator {
        shape,
        rng: Rng::with_seed(seed),
        recorder: Recorder::in_memory(),
        clients: vec![ClientState::Idle; shape.processes as usize],
        abandoned: Vec::new(),
        store: BTreeMap::new(),
        revision: 1,
        invoked: 0,
        now_us: 0,
    };
    while generator.invoked < shape.operations {
        generator.step();
    }
    generator.recorder.events()
}

/// Replaces the answer of the last read that found a value with that of the first one. Returns the read's id. Panics if there
/// is none.
pub fn make_stale(events: &mut [Event]) -> OpId {
    let found = |event: &&mut Event| {
        matches!(
            &event.kind,
            EventKind::Ok(Outcome::Get { seen: Some(_), .. })
        )
    };
    let first = events
        .iter_mut()
        .find(found)
        .map(|event| event.kind.clone());
    let last = events.iter_mut().rev().find(found).expect("a read");
    last.kind = first.expect("a read");
    last.op
}

impl HistoryGenerator {
    fn step(&mut self) {
        self.now_us += self.rng.u64(..50);
        if !self.abandoned.is_empty() && self.rng.f64() < 0.05 {
            let at = self.rng.usize(..self.abandoned.len());
            let write = self.abandoned.swap_remove(at);
            self.apply(&write);
        }
        let process = self.rng.u64(..self.shape.processes);
        let client = std::mem::replace(&mut self.clients[process as usize], ClientState::Idle);
        self.clients[process as usize] = match client {
            ClientState::Idle => {
                self.invoked += 1;
                let call = self.draw();
                let op = self.recorder.invoke(process, self.now_us, call.clone());
                ClientState::Invoked(op, call)
            }
            ClientState::Invoked(op, call) if self.gives_up() => {
                self.recorder.unknown(process, op, self.now_us, "gone");
                self.abandoned.push(call);
                ClientState::Idle
            }
            ClientState::Invoked(op, call) => ClientState::Applied(op, self.apply(&call)),
            ClientState::Applied(op, _) if self.gives_up() => {
                self.recorder.unknown(process, op, self.now_us, "gone");
                ClientState::Idle
            }
            ClientState::Applied(op, outcome) => {
                self.recorder.ok(process, op, self.now_us, outcome);
                ClientState::Idle
            }
        };
    }

    fn gives_up(&mut self) -> bool {
        self.rng.u64(..1_000) < self.shape.unknown_per_mille
    }

    fn draw(&mut self) -> Call {
        let key = Bytes::from(format!("k{}", self.rng.u64(..self.shape.keys)));
        match self.rng.u64(..10) {
            0..4 => Call::Get { key },
            4..7 => Call::Put {
                value: self.value(),
                key,
            },
            7 => Call::Delete { key },
            _ => Call::CompareAndSet {
                expected: self.expected(&key),
                new: self.value(),
                key,
            },
        }
    }

    fn value(&mut self) -> Bytes {
        match self.shape.values {
            0 => Bytes::from(format!("v{}", self.invoked)),
            values => Bytes::from(format!("v{}", self.rng.u64(..values))),
        }
    }

    /// Returns mostly the present value, so that some comparisons succeed.
    fn expected(&mut self, key: &Bytes) -> Option<Bytes> {
        if self.rng.f64() < 0.2 {
            return Some(self.value());
        }
        self.store.get(key).map(|(value, _)| value.clone())
    }

    fn apply(&mut self, call: &Call) -> Outcome {
        let key = call.key().clone();
        let present = self.store.get(&key).cloned();
        match call {
            Call::Put { value, .. } => {
                self.store.insert(key, (value.clone(), self.revision + 1));
                let revision = self.advance(true);
                Outcome::Put { revision }
            }
            Call::Get { .. } => {
                let seen = present.map(|(value, revision)| Seen {
                    value,
                    mod_revision: self.shape.revisions.then_some(revision),
                });
                let revision = self.advance(false);
                Outcome::Get { seen, revision }
            }
            Call::Delete { .. } => {
                let deleted = self.store.remove(&key).is_some();
                let revision = self.advance(deleted);
                Outcome::Delete { deleted, revision }
            }
            Call::CompareAndSet { expected, new, .. } => {
                let succeeded = present.map(|(value, _)| value) == *expected;
                if succeeded {
                    self.store.insert(key, (new.clone(), self.revision + 1));
                }
                let revision = self.advance(succeeded);
                Outcome::CompareAndSet {
                    succeeded,
                    revision,
                }
            }
        }
    }

    fn advance(&mut self, changed: bool) -> Option<Revision> {
        self.revision += u64::from(changed);
        self.shape.revisions.then_some(self.revision)
    }
}
