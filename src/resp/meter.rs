//! The meter of a run: it counts the work of units, and aborts one that reaches a limit.
//!
//! The unit of work is an instruction of a script, about 10 ns. An abort is no error of a command: nothing can catch it, and the whole
//! unit has no effect.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    env::{Clock, rare},
    frame::{Fallible, RespFrame, error},
    gateway::GatewayError,
    threads::KillSwitch,
};

/// The work and the time, in microseconds, for which a unit may keep others waiting.
const QUICK_WORK: u64 = 1 << 18;
const QUICK_US: u64 = 20_000;

/// The work between two looks at the clock.
const CHECK_WORK: u64 = 2_000;

/// The number of bytes whose copy or inspection counts as one instruction.
const WORK_BYTES: usize = 16;

/// The reason why a unit has ended without an effect.
#[derive(Clone)]
pub(crate) enum UnitAbort {
    /// A permission or a limit of the server forbids it. This is its reply.
    Refused(RespFrame),
    /// It may succeed with more.
    Lacks(Shortage),
}

/// A resource of which a run has had too little.
#[derive(Clone, Copy)]
pub(crate) enum Shortage {
    /// Work or time.
    Work,
    /// Reserved memory, of which it needs at least so many bytes.
    Memory(usize),
    /// The memory of an interpreter.
    ScriptMemory,
}

/// The limit of a run.
#[derive(Clone)]
pub(crate) enum RunLimit {
    /// Other clients wait for it.
    Quick,
    /// It has a thread of its own until a time, in microseconds, or until it is killed.
    Until(u64, Option<Arc<KillSwitch>>),
}

/// The work of a run.
pub(crate) struct WorkMeter {
    limit: RunLimit,
    clock: Clock,
    began_us: u64,
    /// The work so far, that before the present unit, and that at which the limit is checked next.
    work: Cell<u64>,
    earlier_work: Cell<u64>,
    checked_work: Cell<u64>,
    /// The work for which a unit may keep others waiting.
    quick_work: u64,
    abort: RefCell<Option<UnitAbort>>,
}

/// Returns the work for which a unit may keep others waiting.
pub(crate) fn quick_work() -> u64 {
    rare::bound("the work of a quick unit", QUICK_WORK as usize, 64) as u64
}

/// Returns the error of a command that its deadline has ended.
pub(crate) fn too_slow() -> GatewayError {
    GatewayError::Unavailable("it did not end within `resp.timeout_ms`".into())
}

/// Returns the reply to a script that was killed.
pub(crate) fn killed() -> RespFrame {
    error("Script killed by user with SCRIPT KILL, and had no effect")
}

/// Returns the error with which the commands of an aborted unit return. No client sees it.
fn aborted() -> RespFrame {
    RespFrame::Error(Bytes::from_static(b"ERR aborted"))
}

impl WorkMeter {
    /// Begins a run.
    pub fn new(limit: RunLimit, clock: Clock) -> WorkMeter {
        WorkMeter {
            limit,
            began_us: clock.now_us(),
            clock,
            work: Cell::new(0),
            earlier_work: Cell::new(0),
            checked_work: Cell::new(CHECK_WORK.min(quick_work())),
            quick_work: quick_work(),
            abort: RefCell::new(None),
        }
    }

    /// Counts work that is about to be done. Errors: the unit is aborted.
    pub fn charge(&self, work: u64) -> Fallible<()> {
        self.work.set(self.work.get().saturating_add(work));
        if self.abort.borrow().is_some() {
            return Err(aborted());
        }
        if self.work.get() < self.checked_work.get() {
            return Ok(());
        }
        let step = CHECK_WORK.min(self.quick_work);
        self.checked_work.set(self.work.get().saturating_add(step));
        self.excess().map_or(Ok(()), |it| Err(self.abort(it)))
    }

    /// Makes the next charge look at the clock, however small it is.
    pub fn check_next(&self) {
        self.checked_work.set(0);
    }

    /// Counts a pass over so many bytes.
    pub fn charge_bytes(&self, bytes: usize) -> Fallible<()> {
        self.charge((bytes / WORK_BYTES) as u64)
    }

    fn excess(&self) -> Option<UnitAbort> {
        let now_us = self.clock.now_us();
        match &self.limit {
            RunLimit::Quick => {
                let is_slow = self.work.get() - self.earlier_work.get() > self.quick_work
                    || now_us - self.began_us > QUICK_US;
                is_slow.then_some(UnitAbort::Lacks(Shortage::Work))
            }
            RunLimit::Until(_, Some(switch)) if switch.is_thrown() => {
                Some(UnitAbort::Refused(killed()))
            }
            RunLimit::Until(deadline_us, _) => {
                (now_us > *deadline_us).then(|| UnitAbort::Refused(too_slow().into()))
            }
        }
    }

    /// Aborts the present unit, unless it has been. Returns the error for its command.
    pub fn abort(&self, reason: UnitAbort) -> RespFrame {
        self.abort.borrow_mut().get_or_insert(reason);
        aborted()
    }

    /// Aborts it with this reply.
    pub fn refuse(&self, reply: RespFrame) -> RespFrame {
        self.abort(UnitAbort::Refused(reply))
    }

    /// Ends the present unit. Returns the reason if it was aborted.
    pub fn end_unit(&self) -> Option<UnitAbort> {
        self.earlier_work.set(self.work.get());
        self.abort.take()
    }

    /// Returns true if the run has had enough work for a batch.
    pub fn is_used_up(&self) -> bool {
        self.work.get() > self.quick_work
    }
}
