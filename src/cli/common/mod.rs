//! The parts that the command lines of `sisyphus` and `sicli` share: switches, runtimes and progress bars.
//!
//! Those parse arguments, files and the environment, call the layers below, and print results and
//! errors. Exit codes: 0 success, 1 a negative result or a failed server, 2 a usage or configuration
//! error, 3 undecided or server unreachable.

pub mod help;
pub mod progress;

use std::{io, num::NonZero, thread::available_parallelism};

use clap::{Arg, ArgAction};
use tokio::runtime::{Builder, Runtime};

// The name by which the files of this crate import another layer.
use sisyphus_env as env;

use crate::env::start_background_threads;

/// The most threads for flushes and compactions.
const BACKGROUND_THREADS_MAX: usize = 4;

/// A method for the attribute `arg`, which calls methods of [`Arg`] only.
pub trait GoSwitch {
    /// Makes a flag take `=true` and `=false`, as the flags of Go do.
    fn switch(self) -> Self;
}

impl GoSwitch for Arg {
    fn switch(self) -> Arg {
        self.action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_parser(sisyphus_input::boolean)
            .value_name("BOOL")
            .hide_possible_values(true)
    }
}

/// Creates the async runtime, with one worker thread fewer than there are cores. The spare core is left
/// to the kernel and to the threads that block on the disk. With two cores there is a single thread, so
/// that passing work between tasks wakes no other thread; a write then costs a fifth less CPU time.
/// `SISYPHUS_THREADS` sets another number. Errors: that is invalid.
pub fn runtime() -> io::Result<Runtime> {
    let threads = match std::env::var_os("SISYPHUS_THREADS") {
        None => available_parallelism().map_or(1, NonZero::get) - 1,
        Some(text) => {
            let number = text
                .to_str()
                .and_then(|text| text.parse::<NonZero<u8>>().ok());
            let problem = format!("SISYPHUS_THREADS is {text:?}: use a number from 1 to 255");
            number.ok_or(io::Error::other(problem))?.get().into()
        }
    };
    match threads {
        0 | 1 => Builder::new_current_thread().enable_all().build(),
        _ => Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build(),
    }
}

/// Creates the same runtime, and up to as many threads for flushes and compactions.
pub fn server_runtime() -> io::Result<Runtime> {
    let runtime = runtime()?;
    start_background_threads(runtime.metrics().num_workers().min(BACKGROUND_THREADS_MAX))?;
    Ok(runtime)
}

/// Creates an async runtime that uses all cores, for work that no client waits for.
pub fn parallel_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().enable_all().build()
}
