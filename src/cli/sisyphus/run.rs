//! Runtime, allocator, logging and signal handling for the commands of the server.

use std::{
    convert::Infallible,
    fmt::Display,
    future::pending,
    io::{self, IsTerminal, Write, stderr, stdout},
    pin::pin,
    time::Duration,
};

use futures_util::future::select_all;
use tokio::{
    runtime::Runtime,
    signal::unix::{Signal, SignalKind, signal},
};

use super::{ProgramError, etcd::WARNINGS_TARGET, log_filter, readiness, systemd};
use crate::{
    env::{
        log_output, platform,
        task::{select, timeout},
    },
    lifecycle::settings::Settings,
    server::{Server, process_budget},
};

/// Signals within this time after the first one do not count as a second one. A terminal, a shell and a supervisor
/// often send theirs at the same moment.
const REPEAT_TIME: Duration = Duration::from_secs(1);

/// The time that a start has to complete after a signal. A node serves clients shortly before its start returns, and then needs a
/// graceful stop.
const START_GRACE: Duration = Duration::from_secs(1);

/// The signals that stop the server.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    /// True if the server ends with its terminal.
    ends_with_terminal: bool,
}

/// Prints the result of a command for whoever started it, and may have gone. It waits for the output, so a server
/// must not use it.
pub(super) fn say(line: impl Display) {
    let _ = writeln!(stdout(), "{line}");
}

/// Makes the allocator return freed memory to the system at once, if the budget is small. Otherwise it keeps it for a second, which
/// saves page faults, but adds up to 100 MiB after a few large requests. Huge pages would also fill the gaps in each thread's heap.
pub(super) fn limit_unused_memory(settings: &Settings) {
    const ROOMY_BYTES: u64 = 512 << 20;
    if process_budget(settings).is_some_and(|bytes| bytes < ROOMY_BYTES) {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
        platform::avoid_huge_pages();
    }
}

/// Runs a command to completion. Errors: those of the command, or the runtime could not be built.
pub(super) fn block_on(
    runtime: io::Result<Runtime>,
    program: impl Future<Output = Result<(), ProgramError>>,
) -> Result<(), ProgramError> {
    let runtime = runtime.map_err(|error| ProgramError::System {
        what: "start threads",
        error,
    })?;
    let ended = runtime.block_on(program);
    // Does not wait for background tasks: they hold no unfinished work.
    runtime.shutdown_background();
    ended
}

/// Starts logging to standard error, filtered by `filter`.
pub(super) fn start_logging(filter: &str) -> Result<(), ProgramError> {
    let (parsed, usual) = log_filter::parse(filter)?;
    let warnings = format!("{WARNINGS_TARGET}=warn").parse();
    tracing_subscriber::fmt()
        .with_env_filter(parsed.add_directive(warnings.expect("a valid constant")))
        .with_writer(log_output())
        .with_ansi(stderr().is_terminal())
        .init();
    if let Some(usual) = usual {
        tracing::warn!(target: WARNINGS_TARGET, "`log` is {filter:?}, which is read as {usual:?}");
    }
    Ok(())
}

/// Starts servers and runs them until a signal arrives or one of them ends, then stops them all. A start that does not complete
/// within [`START_GRACE`] after a signal is abandoned.
pub(super) async fn run_until_stopped(
    ends_with_terminal: bool,
    start: impl Future<Output = Result<Vec<Server>, ProgramError>>,
) -> Result<(), ProgramError> {
    let mut signals = Signals::listen(ends_with_terminal)?;
    let mut start = pin!(start);
    let started = select! {
        biased;
        () = signals.next() => None,
        servers = &mut start => Some(servers?),
    };
    let (servers, ended) = if let Some(servers) = started {
        let ended = serve_until_signal(&servers, &mut signals).await;
        (servers, ended)
    } else if let Ok(Ok(servers)) = timeout(START_GRACE, start).await {
        (servers, Ok(()))
    } else {
        return Ok(());
    };
    if ended.is_ok() {
        systemd::report_stopping();
    }
    tracing::info!("stopping");
    let stopping = async {
        for server in servers {
            server.stop().await;
        }
    };
    select! {
    biased;
    () = stopping => {}
    () = signals.next_after(REPEAT_TIME) => tracing::warn!("second signal received: stopping without waiting"),
    }
    ended
}

/// Waits for a signal. Errors: a server has ended before.
async fn serve_until_signal(servers: &[Server], signals: &mut Signals) -> Result<(), ProgramError> {
    select! {
        biased;
        () = signals.next() => Ok(()),
        (end, ..) = select_all(servers.iter().map(|it| Box::pin(it.ended()))) => Err(ProgramError::Ended(end)),
        never = report_ready(servers) => match never {},
    }
}

/// Announces when the servers have started. Never returns.
async fn report_ready(servers: &[Server]) -> Infallible {
    if let Some(server) = servers.last() {
        readiness::announce(server).await;
    }
    pending().await
}

impl Signals {
    fn listen(ends_with_terminal: bool) -> Result<Signals, ProgramError> {
        let listen = |kind| {
            signal(kind).map_err(|error| ProgramError::System {
                what: "install signal handlers",
                error,
            })
        };
        Ok(Signals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hang_up: listen(SignalKind::hangup())?,
            ends_with_terminal,
        })
    }

    /// Waits for a signal to stop.
    async fn next(&mut self) {
        loop {
            select! {
                biased;
                _ = self.terminate.recv() => return,
                _ = self.interrupt.recv() => return,
                _ = self.hang_up.recv() => {
                    if self.ends_with_terminal {
                        return;
                    }
                    tracing::info!("SIGHUP ignored: changed certificates are reloaded without it");
                }
            }
        }
    }

    /// Waits for a signal that arrives after `time`.
    async fn next_after(&mut self, time: Duration) {
        let earlier = async {
            loop {
                self.next().await;
            }
        };
        // Ends with the timeout only.
        let _ = timeout(time, earlier).await;
        self.next().await;
    }
}
