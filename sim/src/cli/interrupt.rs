//! Ctrl-C and SIGTERM during many runs. The first signal ends them with their result so far, a later one the process.

use std::{
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use signal_hook::{
    consts::{SIGINT, SIGTERM},
    flag,
};

/// The exit code of an interrupted run, as shells report it.
const INTERRUPTED: u8 = 130;

/// The handler of the signals.
pub(super) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Installs the handler. Errors: the message of the system.
    pub fn catch() -> Result<Interrupt, String> {
        let is_raised = Arc::<AtomicBool>::default();
        for signal in [SIGINT, SIGTERM] {
            flag::register_conditional_default(signal, is_raised.clone())
                .and_then(|_| flag::register(signal, is_raised.clone()))
                .map_err(|error| format!("signal {signal} cannot be caught: {error}"))?;
        }
        Ok(Interrupt(is_raised))
    }

    /// Returns true after a signal.
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Lets the next signal end the process. After a signal, prints where to continue and returns the exit code of a run without
    /// failures.
    pub fn release(&self, next_seed: u64) -> Option<ExitCode> {
        self.0.swap(true, Ordering::Relaxed).then(|| {
            eprintln!("interrupted: the next seed is {next_seed}");
            ExitCode::from(INTERRUPTED)
        })
    }
}
