//! Threads of a lower priority, for long work that no client waits for.
//!
//! On the threads that serve clients, such work delays each step of a request by one of its turns. And the kernel
//! prefers threads that mostly sleep, which these would no longer be.

use std::{io, sync::OnceLock};

use rustix::process::getpriority_process;
use tokio::runtime::{Builder, Runtime};

use super::{platform, task::Tasks};

/// The increase of the threads' nice value. Beside a busy thread they still get a quarter of a core.
const NICENESS: i32 = 5;

/// The threads of this process, which never end.
static THREADS: OnceLock<Runtime> = OnceLock::new();

/// Starts so many threads for [`Tasks::spawn_background`]. To be called once, outside of a runtime.
pub fn start_background_threads(threads: usize) -> io::Result<()> {
    let nice = getpriority_process(None).unwrap_or(0) + NICENESS;
    let lower_priority = move || platform::lower_thread_priority(nice);
    let runtime = Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("background")
        .on_thread_start(lower_priority)
        .enable_time()
        .build()?;
    THREADS.get_or_init(|| runtime);
    Ok(())
}

impl Tasks {
    /// Starts a task of this group on the threads for background work, as well as the tasks that it starts. It
    /// is an ordinary task in a program without such threads.
    pub fn spawn_background(&mut self, future: impl Future<Output = ()> + Send + 'static) {
        let _entered = THREADS.get().map(Runtime::enter);
        self.spawn(future);
    }
}
