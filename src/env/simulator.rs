//! The functions by which a simulator replaces the runtime.
//!
//! Channels, `select!` and `yield_now` work on any executor, and madsim intercepts the clocks of the standard library.
//! Only tasks and timers differ. Without a simulator, which is always so in the server, they are tokio's.

use std::{fmt::Debug, pin::Pin, sync::OnceLock, time::Duration};

static INSTALLED: OnceLock<Simulator> = OnceLock::new();

/// A future without an output, of any type.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The parts of the environment that a simulator provides for the whole process.
#[derive(Debug)]
pub struct Simulator {
    /// Starts a task on the present node.
    pub spawn: fn(Work) -> Box<dyn SimulatedTask>,
    /// Starts a timer in simulated time.
    pub sleep: fn(Duration) -> Pin<Box<dyn SimulatedSleep>>,
    /// Implements [`rare::probe`](super::rare::probe).
    pub probe: fn(&'static str),
    /// Implements [`rare::buggify`](super::rare::buggify).
    pub buggify: fn(&'static str) -> bool,
    /// Implements [`rare::limit`](super::rare::limit).
    pub limit: fn(&'static str, usize, usize) -> usize,
    /// Implements [`rare::bound`](super::rare::bound).
    pub bound: fn(&'static str, usize, usize) -> usize,
    /// The number of sessions that the state machine keeps. Replicas must agree on it, so `limit` cannot draw it.
    pub sessions_max: usize,
}

/// A task of the simulator. Dropping it detaches the task.
pub trait SimulatedTask: Debug + Send + Sync {
    /// Ends the task at its next await.
    fn abort(&self);

    /// Returns true if the task has ended.
    fn is_finished(&self) -> bool;
}

/// A timer of the simulator.
pub trait SimulatedSleep: Future<Output = ()> + Debug + Send + Sync {
    /// Returns true if its time has come.
    fn is_elapsed(&self) -> bool;
}

/// Makes this process a simulation, for the rest of its life. Calls after the first have no effect.
pub fn install(simulator: Simulator) {
    INSTALLED.get_or_init(|| simulator);
}

/// Returns the simulator; `None` in production.
#[inline]
pub fn installed() -> Option<&'static Simulator> {
    INSTALLED.get()
}
