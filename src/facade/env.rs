//! The only access to the environment: time, randomness, disk, network and tasks. [`sisyphus_env`] documents its design.

pub use sisyphus_env::{
    Clock, Disk, DiskError, DiskResult, DiskSpace, File, Inbound, Lane, LogLimit, MemDisk, Overlay,
    RateLimiter, Suppressed, Timer, TokenBucket, Transport, machine_rng, rare, run_blocking, watch,
};
#[cfg(not(feature = "simulated"))]
pub use sisyphus_env::{
    OsDisk, ProcessUsage, dropped_log_lines, end_log_output, free_bytes, log_output, measure_syncs,
    memory_limit, open_file, open_files_max, raise_open_files, read_file, start_background_threads,
};

// The names of release 0.1.
pub use sisyphus_env::{RateLimiter as Rate, TokenBucket as Debt};

/// Tasks, channels and timers. Handles, timers and instants are tokio's own types, which the twin package replaces with
/// madsim's; the crates below have types that serve both.
pub mod task {
    #[cfg(test)]
    pub use sisyphus_env::task::block_on;
    pub use sisyphus_env::task::{
        Notify, OwnedSemaphorePermit, Receiver, Semaphore, Sender, Tasks, TrySendError, channel,
        oneshot, select, watch, yield_now,
    };
    #[cfg(not(feature = "simulated"))]
    pub use tokio::task::JoinSet;
    pub use tokio::{
        task::JoinHandle,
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
