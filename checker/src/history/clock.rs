//! The order of the events of any system: which invocation a completion belongs to, and when both happened.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{OpId, PairError};

/// The fields that every event has, whatever system it is about.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventHead {
    /// The client.
    pub process: u64,
    /// The operation. `None` if the process has one operation at a time and so identifies it.
    pub op: Option<OpId>,
    /// The time in microseconds, if it is known.
    pub time_us: Option<u64>,
    /// The nanoseconds after `time_us`.
    pub extra_ns: u16,
}

/// The place of an event that was added.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventPlace {
    /// The index of its operation, in the order of the invocations.
    pub operation: usize,
    /// Its index among all events.
    pub index: u32,
    /// Its time, or that of the last event that has one.
    pub time_us: u64,
}

/// The identity of an operation in progress.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum OpenId {
    Op(OpId),
    Process(u64),
}

/// An operation in progress.
#[derive(Clone, Copy)]
struct OpenOperation {
    /// Its index in the order of the invocations.
    at: usize,
    invoked_ns: u128,
    /// The latest invocation time of the operations that were over before it began.
    predecessor_ns: u128,
}

/// The clock of a history that is being read. It counts the events and pairs them.
#[derive(Default)]
pub(crate) struct EventClock {
    /// Several logs were joined: ids may be used again after the completion, and the events are ordered by time.
    pub joined: bool,
    /// The number of operations that contradict the order of the events by their timestamps.
    pub misplaced: usize,
    /// An invocation or an answer has no timestamp.
    pub lacks_times: bool,
    /// The number of events by which a process without an operation reported its own end.
    pub idle_reports: usize,
    /// The number of events so far, which is the time within the history.
    pub events: u32,
    operations: usize,
    open: FxHashMap<OpenId, OpenOperation>,
    /// The used ids that were greater than all before them, as runs from a first to a last one, in order.
    rising_ids: Vec<(OpId, OpId)>,
    /// The other used ids.
    other_ids: FxHashSet<OpId>,
    /// The latest invocation time of all operations that are over.
    latest_invocation_ns: u128,
    /// The time of the latest event, as microseconds and further nanoseconds.
    now: (u64, u16),
    /// The times of the invocations and answers, if `joined`: nanoseconds, whether it is an answer, and the operation.
    moments: Vec<(u128, bool, usize)>,
}

impl EventClock {
    /// Begins an operation.
    pub fn invoke(&mut self, head: EventHead) -> Result<EventPlace, PairError> {
        let (id, now_ns) = self.advance(head);
        self.lacks_times |= head.time_us.is_none();
        let at = self.operations;
        let open = OpenOperation {
            at,
            invoked_ns: now_ns,
            predecessor_ns: self.latest_invocation_ns,
        };
        let was_open = self.open.insert(id, open).is_some();
        match id {
            _ if self.joined => self.moments.push((now_ns, false, at)),
            OpenId::Op(op) if !self.is_new(op) => return Err(PairError::InvokedTwice(op)),
            OpenId::Process(process) if was_open => return Err(PairError::Busy(process)),
            _ => {}
        }
        self.operations += 1;
        Ok(self.place(at))
    }

    /// Ends an operation with an answer.
    pub fn answer(&mut self, head: EventHead) -> Result<EventPlace, PairError> {
        let (open, now_ns) = self.close(head)?;
        self.lacks_times |= head.time_us.is_none();
        if self.joined {
            // A clock that was set back must not end an operation before it began.
            self.moments
                .push((now_ns.max(open.invoked_ns), true, open.at));
        }
        Ok(self.place(open.at))
    }

    /// Ends an operation that certainly had no effect.
    pub fn fail(&mut self, head: EventHead) -> Result<EventPlace, PairError> {
        let (open, _) = self.close(head)?;
        Ok(self.place(open.at))
    }

    /// Ends an operation whose outcome is unknown. `None` if a process without an operation reports its own end.
    pub fn give_up(&mut self, head: EventHead) -> Result<Option<EventPlace>, PairError> {
        match self.close(head) {
            Ok((open, _)) => Ok(Some(self.place(open.at))),
            Err(PairError::Idle(_)) => {
                self.idle_reports += 1;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the index of the operation in progress to which an event belongs.
    pub fn in_progress(&self, head: EventHead) -> Option<usize> {
        self.open.get(&open_id(head)).map(|open| open.at)
    }

    /// Returns for each operation the indexes of its invocation and its answer in the order of time. Every operation is
    /// extended at both ends by `clock_error_us`.
    pub fn order_by_time(&mut self, clock_error_us: u64) -> Vec<(u32, u32)> {
        let mut moments = std::mem::take(&mut self.moments);
        for (time_ns, _, _) in moments.iter_mut().filter(|(_, is_answer, _)| *is_answer) {
            // Twice at the end is the same as once at both ends.
            *time_ns += 2_000 * u128::from(clock_error_us);
        }
        // At equal times invocations come first: such operations may have overlapped.
        moments.sort_unstable();
        let mut spans = vec![(0, u32::MAX); self.operations];
        for (index, (_, is_answer, at)) in (0..).zip(moments) {
            match is_answer {
                true => spans[at].1 = index,
                false => spans[at].0 = index,
            }
        }
        spans
    }

    #[inline]
    fn advance(&mut self, head: EventHead) -> (OpenId, u128) {
        if let Some(time_us) = head.time_us {
            self.now = (time_us, head.extra_ns);
        }
        (
            open_id(head),
            u128::from(self.now.0) * 1_000 + u128::from(self.now.1),
        )
    }

    #[inline]
    fn close(&mut self, head: EventHead) -> Result<(OpenOperation, u128), PairError> {
        let (id, now_ns) = self.advance(head);
        let open = self.open.remove(&id).ok_or(match id {
            OpenId::Op(op) => PairError::NotUnderWay(op),
            OpenId::Process(process) => PairError::Idle(process),
        })?;
        self.misplaced += usize::from(now_ns < open.predecessor_ns);
        self.latest_invocation_ns = self.latest_invocation_ns.max(open.invoked_ns);
        Ok((open, now_ns))
    }

    #[inline]
    fn place(&mut self, operation: usize) -> EventPlace {
        self.events += 1;
        EventPlace {
            operation,
            index: self.events - 1,
            time_us: self.now.0,
        }
    }

    /// Adds an id. Returns `false` if it was used before.
    #[inline]
    fn is_new(&mut self, id: OpId) -> bool {
        match self.rising_ids.last_mut() {
            Some((_, last)) if id.checked_sub(1) == Some(*last) => *last = id,
            Some((_, last)) if id <= *last => {
                let run = self.rising_ids.partition_point(|(_, last)| *last < id);
                return id < self.rising_ids[run].0 && self.other_ids.insert(id);
            }
            _ => self.rising_ids.push((id, id)),
        }
        true
    }
}

fn open_id(head: EventHead) -> OpenId {
    head.op.map_or(OpenId::Process(head.process), OpenId::Op)
}
