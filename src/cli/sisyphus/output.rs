//! The output of the server besides its log: announcements, the last error, and the message of a panic.
//!
//! Like the log, none of it decides whether a node runs or ends. An output may be a pipe that nobody reads, so a thread
//! that has other work never writes to it without a time limit.

use std::{
    fmt::Display,
    io::{Write, stderr, stdout},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use rustix::io::{retry_on_intr, write};

use crate::env::end_log_output;

/// Maximum number of announcements that wait to be written. Further ones are dropped.
const ANNOUNCEMENTS_MAX: usize = 64;

/// The time that each output has for its rest when the program ends.
const REST_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that the message of an error or a panic has to be written, with its backtrace.
const LAST_WORDS_TIMEOUT: Duration = Duration::from_secs(2);

/// The queue of announcements, and the thread that writes them.
static ANNOUNCEMENTS: Mutex<Option<(SyncSender<String>, OutputThread)>> = Mutex::new(None);

/// A thread that may block for ever. The channel closes when it ends, or if it cannot start.
struct OutputThread(Receiver<()>);

impl OutputThread {
    fn start(work: impl FnOnce() + Send + 'static) -> OutputThread {
        let (running, ended) = sync_channel(0);
        let _ = thread::Builder::new().name("output".into()).spawn(move || {
            work();
            drop(running);
        });
        OutputThread(ended)
    }

    fn wait(self, timeout: Duration) {
        let _ = self.0.recv_timeout(timeout);
    }
}

/// Prints a line of a running server to standard output, without waiting for it.
pub(super) fn announce(line: impl Display) {
    let mut announcements = ANNOUNCEMENTS.lock();
    let (queue, _) = announcements.get_or_insert_with(|| {
        let (queue, lines) = sync_channel(ANNOUNCEMENTS_MAX);
        let print = move || lines.into_iter().for_each(print_unlocked);
        (queue, OutputThread::start(print))
    });
    let _ = queue.try_send(format!("{line}\n"));
}

/// Writes to standard output without its lock, which [`end_output`] needs.
fn print_unlocked(line: String) {
    let mut rest = line.as_bytes();
    while !rest.is_empty() {
        match retry_on_intr(|| write(stdout(), rest)) {
            Ok(written @ 1..) => rest = &rest[written..],
            _ => return,
        }
    }
}

/// Writes the rest of the announcements and of the log, within a bounded time.
pub(super) fn end_output() {
    let announcements = ANNOUNCEMENTS.lock().take();
    if let Some((queue, thread)) = announcements {
        drop(queue);
        thread.wait(REST_TIMEOUT);
    }
    // The log's library complains about a full queue with `println!`, which panics if standard output is closed. With
    // the lock taken for good, it blocks instead.
    std::mem::forget(stdout().lock());
    OutputThread::start(end_log_output).wait(REST_TIMEOUT);
}

/// Prints the reason for the end of the program to standard error, within a bounded time.
pub(super) fn report_error(error: impl Display) {
    let line = format!("sisyphus: {error}\n");
    print_last_words(move || drop(stderr().write_all(line.as_bytes())));
}

/// Calls `print`, and waits for it for a bounded time.
pub(super) fn print_last_words(print: impl FnOnce() + Send + 'static) {
    OutputThread::start(print).wait(LAST_WORDS_TIMEOUT);
}

/// Makes a panic in any thread abort the process: after its message was printed, or when that takes too long.
pub(super) fn abort_on_panic() {
    let (panicked, panics) = sync_channel(1);
    // It starts now, because a lack of threads is one cause of panics.
    OutputThread::start(move || {
        if panics.recv().is_ok() {
            let (_open, never) = sync_channel::<()>(0);
            let _ = never.recv_timeout(LAST_WORDS_TIMEOUT);
            std::process::abort();
        }
    });
    let message = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if crate::backup::is_panic_contained() {
            // It only fails a backup. The log never blocks.
            return tracing::error!("{panic}");
        }
        let _ = panicked.try_send(());
        message(panic);
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::process::ExitStatusExt,
        process::{Command, Stdio},
    };

    use super::*;

    /// The variable that makes the test play the server.
    const IS_CHILD: &str = "SISYPHUS_TEST_PANICS";

    #[test]
    fn a_panic_ends_the_process_although_nobody_reads_its_message() {
        if std::env::var_os(IS_CHILD).is_some() {
            abort_on_panic();
            panic!("{}", "more than a pipe holds ".repeat(100_000));
        }
        let mut child = Command::new("sh")
            .args(["-c", "ulimit -c 0; exec \"$0\" \"$@\""])
            .arg(std::env::current_exe().unwrap())
            .args(["--nocapture", "a_panic_ends_the_process_although"])
            .env(IS_CHILD, "1")
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut polls = 0;
        while child.try_wait().unwrap().is_none() && polls < 600 {
            let (_open, never) = sync_channel::<()>(0);
            let _ = never.recv_timeout(Duration::from_millis(50));
            polls += 1;
        }
        let _ = child.kill();
        let abort = rustix::process::Signal::ABORT.as_raw();
        assert_eq!(child.wait().unwrap().signal(), Some(abort));
    }
}
