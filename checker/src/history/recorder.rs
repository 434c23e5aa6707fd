//! Recording of events as they happen.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    Call, Event, EventKind, History, InitialState, ListStep, OpId, Outcome, PairError, line,
};

/// A recorder that all clients of one process share. Call [`invoke`](Recorder::invoke) before the request is
/// sent, and the completion after the answer arrived: the order of these calls is the order of the history.
#[derive(Clone, Debug)]
pub struct Recorder {
    shared: Arc<Mutex<RecorderState>>,
}

#[derive(Debug)]
struct RecorderState {
    next_op: OpId,
    sink: Sink,
}

enum Sink {
    Memory(Vec<Event>),
    /// The output and the first error. Nothing is written after it, because a history with a gap could be
    /// misjudged.
    Lines(Box<dyn io::Write + Send>, Option<io::Error>),
}

impl Recorder {
    /// Creates a recorder that keeps the events in memory.
    pub fn in_memory() -> Self {
        Recorder::new(Sink::Memory(Vec::new()))
    }

    /// Creates a recorder that writes each event to `out` as one line. The writer should be buffered. `initial` is
    /// the state of the keys before the first event.
    pub fn to_writer(mut out: impl io::Write + Send + 'static, initial: InitialState) -> Self {
        let error = line::encode_begin(&mut out, &initial).err();
        Recorder::new(Sink::Lines(Box::new(out), error))
    }

    fn new(sink: Sink) -> Self {
        let shared = RecorderState { next_op: 0, sink };
        Recorder {
            shared: Arc::new(Mutex::new(shared)),
        }
    }

    /// Records that `process` is about to send `call`. Returns the operation's id.
    pub fn invoke(&self, process: u64, time_us: u64, call: Call) -> OpId {
        let mut shared = self.shared.lock();
        let op = shared.next_op;
        shared.next_op += 1;
        shared.sink.take(Event {
            process,
            op,
            time_us,
            kind: EventKind::Invoke(call),
        });
        op
    }

    /// Records that the operation took effect, with this answer.
    pub fn ok(&self, process: u64, op: OpId, time_us: u64, outcome: Outcome) {
        self.complete(process, op, time_us, EventKind::Ok(outcome));
    }

    /// Records that the operation has no effect and never will.
    pub fn fail(&self, process: u64, op: OpId, time_us: u64, reason: impl Into<String>) {
        self.complete(process, op, time_us, EventKind::Fail(reason.into()));
    }

    /// Records that it is unknown whether the operation has or will have an effect.
    pub fn unknown(&self, process: u64, op: OpId, time_us: u64, reason: impl Into<String>) {
        self.complete(process, op, time_us, EventKind::Unknown(reason.into()));
    }

    /// Records in a file that `process` is about to send a transaction on lists. Returns the operation's id.
    pub fn invoke_lists(&self, process: u64, time_us: u64, steps: &[ListStep]) -> OpId {
        let mut shared = self.shared.lock();
        let op = shared.next_op;
        shared.next_op += 1;
        shared
            .sink
            .write(|out| line::encode_lists(out, (process, op, time_us), "invoke", steps));
        op
    }

    /// Records in a file that a transaction on lists took effect. Its steps have the lists that it read.
    pub fn ok_lists(&self, process: u64, op: OpId, time_us: u64, steps: &[ListStep]) {
        let sink = &mut self.shared.lock().sink;
        sink.write(|out| line::encode_lists(out, (process, op, time_us), "ok", steps));
    }

    /// Records a fault, or its end, in a file. The checker shows it in the picture.
    pub fn fault(&self, time_us: u64, name: &str, detail: &str) {
        self.shared
            .lock()
            .sink
            .write(|out| line::encode_fault(out, time_us, name, detail));
    }

    /// Records in a file that a write which the history cannot express is about to be sent. The checker judges its keys only up to
    /// here. They are a range as in etcd: an empty `range_end` stands for `key` alone, and a zero byte for all keys from there on.
    pub fn unrecorded(&self, time_us: u64, key: &Bytes, range_end: &Bytes, reason: &str) {
        let sink = &mut self.shared.lock().sink;
        sink.write(|out| line::encode_unrecorded(out, time_us, [key, range_end], reason));
    }

    fn complete(&self, process: u64, op: OpId, time_us: u64, kind: EventKind) {
        self.shared.lock().sink.take(Event {
            process,
            op,
            time_us,
            kind,
        });
    }

    /// Returns the events so far; none if they go to a writer.
    pub fn events(&self) -> Vec<Event> {
        match &self.shared.lock().sink {
            Sink::Memory(events) => events.clone(),
            Sink::Lines(..) => Vec::new(),
        }
    }

    /// Returns the history so far; an empty one if the events go to a writer. Errors: the recorded events
    /// contradict each other.
    pub fn history(&self) -> Result<History, PairError> {
        match &self.shared.lock().sink {
            Sink::Memory(events) => History::pair(events.iter().cloned()),
            Sink::Lines(..) => Ok(History::default()),
        }
    }

    /// Flushes the writer. Errors: the first one that ever occurred.
    pub fn finish(&self) -> io::Result<()> {
        match &mut self.shared.lock().sink {
            Sink::Memory(_) => Ok(()),
            Sink::Lines(out, error) => match error.take() {
                Some(error) => Err(error),
                None => out.flush(),
            },
        }
    }
}

impl Sink {
    fn take(&mut self, event: Event) {
        match self {
            Sink::Memory(events) => events.push(event),
            Sink::Lines(..) => self.write(|out| line::encode(out, &event)),
        }
    }

    /// Writes a line, if the events go to a writer that never failed.
    fn write(&mut self, encode: impl FnOnce(&mut dyn io::Write) -> io::Result<()>) {
        if let Sink::Lines(out, error) = self
            && error.is_none()
        {
            *error = encode(out).and_then(|()| out.write_all(b"\n")).err();
        }
    }
}

impl fmt::Debug for Sink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sink::Memory(events) => write!(f, "Memory({} events)", events.len()),
            Sink::Lines(_, error) => write!(f, "Lines(error: {error:?})"),
        }
    }
}
