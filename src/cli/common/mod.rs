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

use crate::env::{serving_runtime, single_runtime, start_background_threads};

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

/// Returns the number of threads for tasks: one fewer than there are cores. The spare core is left to the kernel and to the
/// threads that block on the disk. `SISYPHUS_THREADS` sets another number. Errors: that is invalid.
fn thread_count() -> io::Result<usize> {
    let Some(text) = std::env::var_os("SISYPHUS_THREADS") else {
        let cores = available_parallelism().map_or(1, NonZero::get);
        return Ok((cores - 1).max(1));
    };
    let number = text
        .to_str()
        .and_then(|text| text.parse::<NonZero<u8>>().ok());
    let problem = format!("SISYPHUS_THREADS is {text:?}: use a number from 1 to 255");
    Ok(number.ok_or(io::Error::other(problem))?.get().into())
}

/// Creates the async runtime of a client.
pub fn runtime() -> io::Result<Runtime> {
    match thread_count()? {
        1 => single_runtime(),
        threads => Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build(),
    }
}

/// Creates the runtime of a server, and up to as many threads for flushes and compactions.
pub fn server_runtime() -> io::Result<Runtime> {
    let threads = thread_count()?;
    start_background_threads(threads.min(BACKGROUND_THREADS_MAX))?;
    serving_runtime(threads)
}

/// Creates an async runtime that uses all cores, for work that no client waits for.
pub fn parallel_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().enable_all().build()
}
