//! The only access to the environment: time, randomness, disk, network and tasks. [`sisyphus_env`] documents its design.

pub use sisyphus_env::{
    Clock, Disk, DiskError, DiskResult, DiskSpace, File, Inbound, Lane, LogLimit, MemDisk, OsDisk,
    Overlay, ProcessUsage, RateLimiter, Suppressed, Timer, TokenBucket, Transport,
    dropped_log_lines, end_log_output, free_bytes, log_output, machine_rng, measure_syncs,
    memory_limit, open_file, open_files_max, raise_open_files, read_file, run_blocking,
    start_background_threads, watch,
};

// The names of release 0.1.
pub use sisyphus_env::{RateLimiter as Rate, TokenBucket as Debt};

/// Hooks for system tests, which do nothing in production. Those of [`sisyphus_env::rare`] ask the simulator at run time,
/// and so cannot be `const`.
pub mod rare {
    pub use sisyphus_env::rare::{bound, interval, probe};

    /// Returns whether to take the unlikely path of this name: never in production.
    pub const fn buggify(_name: &'static str) -> bool {
        false
    }

    /// Returns the internal limit of this name: in production always `usual`.
    pub const fn limit(_name: &'static str, usual: usize, _least: usize) -> usize {
        usual
    }
}

/// Tasks, channels and timers. Handles, timers and instants are tokio's own types.
/// The crates below have types that also serve the simulation.
pub mod task {
    pub use sisyphus_env::task::{
        Notify, OwnedSemaphorePermit, Receiver, Semaphore, Sender, Tasks, TrySendError, channel,
        oneshot, select, watch, yield_now,
    };
    pub use tokio::{
        task::{JoinHandle, JoinSet},
        time::{Instant, Sleep, sleep, sleep_until, timeout},
    };

    /// Starts a detached task. It ends by itself or with the process.
    #[allow(
        clippy::disallowed_methods,
        reason = "env is the access to the environment"
    )]
    pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        tokio::spawn(future)
    }

    /// Returns the present time, to measure a duration. It stands still in a simulation, where work takes no time.
    #[allow(
        clippy::disallowed_methods,
        reason = "env is the access to the environment"
    )]
    pub fn now() -> Instant {
        Instant::now()
    }
}
