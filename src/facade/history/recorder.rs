//! The recorder of release 0.1.

use std::io;

use sisyphus_checker::history::{InitialState, Recorder};

use super::{Call, Event, History, OpId, Outcome, PairError};

/// A recorder that all clients of one process share. The order of its calls is the order of the history.
#[derive(Clone, Debug)]
pub struct FormerRecorder(Recorder);

impl FormerRecorder {
    /// Creates a recorder that keeps the events in memory.
    pub fn in_memory() -> Self {
        FormerRecorder(Recorder::in_memory())
    }

    /// Creates a recorder that writes each event to `out` as one line. No key may exist before the first event.
    pub fn to_writer(out: impl io::Write + Send + 'static) -> Self {
        FormerRecorder(Recorder::to_writer(out, InitialState::Absent))
    }

    /// Records that `process` is about to send `call`. Returns the operation's id.
    pub fn invoke(&self, process: u64, time_us: u64, call: Call) -> OpId {
        self.0.invoke(process, time_us, call)
    }

    /// Records that the operation took effect, with this answer.
    pub fn ok(&self, process: u64, op: OpId, time_us: u64, outcome: Outcome) {
        self.0.ok(process, op, time_us, outcome);
    }

    /// Records that the operation has no effect and never will.
    pub fn fail(&self, process: u64, op: OpId, time_us: u64, reason: impl Into<String>) {
        self.0.fail(process, op, time_us, reason);
    }

    /// Records that it is unknown whether the operation has or will have an effect.
    pub fn unknown(&self, process: u64, op: OpId, time_us: u64, reason: impl Into<String>) {
        self.0.unknown(process, op, time_us, reason);
    }

    /// Returns the events so far; none if they go to a writer.
    pub fn events(&self) -> Vec<Event> {
        let events = self.0.events().into_iter().map(|event| Event {
            process: event.process,
            op: event.op,
            time_us: event.time_us,
            what: event.kind,
        });
        events.collect()
    }

    /// Returns the history so far; an empty one if the events go to a writer. Errors: the events contradict each other.
    pub fn history(&self) -> Result<History, PairError> {
        Ok(History::of(&self.0.history()?))
    }

    /// Flushes the writer. Errors: the first one that ever occurred.
    pub fn finish(&self) -> io::Result<()> {
        self.0.finish()
    }
}
