//! One run of a plan: a fresh thread, a fresh runtime, and a verdict.
//!
//! The thread is fresh, with the runtime as its first object, because hash maps on a reused thread iterate in
//! another order. A panic anywhere ends the run and is its verdict (`PAN`). So is the end of its budget of steps
//! (`TIME`), which does not depend on the machine or its load. A loop
//! without an await stops virtual time and never ends: the run is abandoned when the process has used much CPU
//! time meanwhile.

use std::{
    cell::RefCell,
    num::NonZero,
    panic::{self, AssertUnwindSafe},
    sync::{Once, mpsc},
    thread,
    time::Duration,
};

use madsim::Config;
use rustix::time::ClockId;

use sisyphus_sim_core::{runtime::LIVELOCK, scenario};

use crate::{
    oracle::{OracleSet, Violation},
    plan::Plan,
    server_log::ServerLog,
    trace,
    world::{Notes, RunOutcome},
};

/// The CPU time of this process, per processor, after which an unfinished run counts as hanging. A loaded or
/// suspended machine does not use it up.
const PROCESS_MAX: Duration = Duration::from_secs(60);

/// The wall-clock time after which an unfinished run counts as hanging, for a process that uses no CPU time.
const WALL_CLOCK_MAX: Duration = Duration::from_secs(600);

/// The interval between two checks for a hanging run.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The most further runs of a plan to find the first difference between two runs.
const COMPARED_RUNS_MAX: usize = 4;

/// The name of threads whose panics are verdicts.
const THREAD: &str = "seed";

thread_local! {
    /// The message of the panic on this thread.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs `plan`. The outcome contains the events as lines if `lines`.
pub fn run(plan: &Plan, lines: bool) -> RunOutcome {
    let simulated = plan.clone();
    let notes = Notes::new(lines);
    let recorded = notes.clone();
    let outcome = isolated(move || run_on_this_thread(&simulated, recorded));
    outcome.unwrap_or_else(|violation| notes.of_broken(violation))
}

/// Runs `work` on a fresh thread. Errors: its panic (`PAN`), or that it hangs or uses up its steps (`TIME`).
pub fn isolated<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Violation> {
    capture_panics();
    let (report, verdict) = mpsc::sync_channel(1);
    // The thread of a hanging run remains until the process ends.
    let spawned = thread::Builder::new()
        .name(THREAD.to_owned())
        .spawn(move || {
            let outcome = panic::catch_unwind(AssertUnwindSafe(work));
            let _ = report.send(outcome.map_err(|_| panic_message()));
        });
    spawned.expect("a thread can be started");
    let outcome = Watchdog::usual().wait(&verdict);
    let outcome = outcome.map_err(|what| Violation::new("TIME", what))?;
    outcome.map_err(|what| match what.find(LIVELOCK) {
        Some(at) => Violation::new("TIME", &what[at..]),
        None => Violation::new("PAN", what),
    })
}

/// The limits after which an unfinished run counts as hanging.
struct Watchdog {
    poll_interval: Duration,
    /// CPU time of this process.
    process_max: Duration,
    wall_clock_max: Duration,
}

impl Watchdog {
    fn usual() -> Watchdog {
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        Watchdog {
            poll_interval: POLL_INTERVAL,
            process_max: PROCESS_MAX * processors as u32,
            wall_clock_max: WALL_CLOCK_MAX,
        }
    }

    /// Waits for a verdict. Errors: the run hangs.
    fn wait<T>(&self, verdict: &mpsc::Receiver<T>) -> Result<T, String> {
        let began = cpu_time(ClockId::ProcessCPUTime);
        // Counted in polls, not by the clock: a suspended process does not poll.
        let mut waited = Duration::ZERO;
        loop {
            if let Ok(verdict) = verdict.recv_timeout(self.poll_interval) {
                return Ok(verdict);
            }
            waited += self.poll_interval;
            let worked = cpu_time(ClockId::ProcessCPUTime).saturating_sub(began);
            if worked > self.process_max || waited > self.wall_clock_max {
                return Err(format!(
                    "no verdict after {waited:?}, in which this process worked for {worked:?}: it hangs"
                ));
            }
        }
    }
}

/// Runs `plan` twice; a second run that differs is a violation of `DET`.
pub fn run_twice(plan: &Plan) -> RunOutcome {
    let (first, second) = (run(plan, false), run(plan, false));
    if first.violation.is_some() || first.hash == second.hash {
        return first;
    }
    let what = format!(
        "the first run has hash {:016x} after {} events, the second {:016x} after {}{}",
        first.hash,
        first.events,
        second.hash,
        second.events,
        first_difference(plan)
    );
    RunOutcome {
        violation: Some(Violation::new("DET", what)),
        ..first
    }
}

/// Runs `plan` to reproduce a failure of this oracle: `DET` needs two runs.
pub fn run_for(oracle: &str, plan: &Plan) -> RunOutcome {
    match oracle {
        "DET" => run_twice(plan),
        _ => run(plan, false),
    }
}

/// Returns the first difference between two runs of `plan`, found by further runs with their lines.
fn first_difference(plan: &Plan) -> String {
    let first = run(plan, true).lines;
    for _ in 0..COMPARED_RUNS_MAX {
        if let Some(parting) = trace::first_difference(&first, &run(plan, true).lines) {
            return format!("\n{parting}");
        }
    }
    format!("; {COMPARED_RUNS_MAX} further runs were all alike")
}

fn run_on_this_thread(plan: &Plan, notes: Notes) -> RunOutcome {
    let log = ServerLog::default();
    let outcome = log.check(plan, log.during(|| simulate(plan, notes)));
    RunOutcome {
        // The thread has done nothing besides this run.
        cpu_us: thread_cpu_time().as_micros() as u64,
        ..outcome
    }
}

fn simulate(plan: &Plan, notes: Notes) -> RunOutcome {
    let mut config = Config::default();
    // The latency between clients and servers. The plan defines the links between servers.
    config.net.send_latency = Duration::from_micros(200)..Duration::from_micros(1_500);
    let order = plan.order.unwrap_or(plan.seed);
    let runtime = sisyphus_sim_core::runtime::new(order, config);
    let oracles = Box::new(OracleSet::new(plan));
    runtime.block_on(scenario::run(plan, notes, oracles))
}

/// Returns the CPU time of this thread.
pub(crate) fn thread_cpu_time() -> Duration {
    cpu_time(ClockId::ThreadCPUTime)
}

/// Returns the CPU time of this thread or of this process.
fn cpu_time(of: ClockId) -> Duration {
    let time = rustix::time::clock_gettime(of);
    Duration::try_from(time).unwrap_or_default()
}

/// Keeps the panics of runs for their verdicts, instead of printing them.
fn capture_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if thread::current().name() == Some(THREAD) {
                PANIC.set(Some(info.to_string()));
            } else {
                usual(info);
            }
        }));
    });
}

fn panic_message() -> String {
    let message = PANIC.take();
    message.unwrap_or_else(|| "a panic without a message".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    };

    use super::*;

    fn own_time() -> Duration {
        cpu_time(ClockId::ThreadCPUTime)
    }

    #[test]
    fn a_livelock_ends_with_the_budget_of_steps() {
        let verdict = isolated(|| {
            let runtime = sisyphus_sim_core::runtime::new(1, Config::default());
            runtime.block_on(async {
                let mut tasks = sisyphus::env::task::Tasks::default();
                tasks.spawn(std::future::poll_fn(|context| {
                    context.waker().wake_by_ref();
                    std::task::Poll::Pending
                }));
                tasks.join().await;
            });
        });
        let violation = verdict.unwrap_err();
        assert_eq!(violation.oracle, "TIME");
        assert!(violation.what.starts_with(LIVELOCK), "{}", violation.what);
    }

    #[test]
    fn the_cpu_time_of_a_run_is_that_of_its_own_thread() {
        let busy = isolated(|| {
            let started = own_time();
            while own_time() - started < Duration::from_millis(30) {}
            own_time()
        });
        assert!(busy.unwrap() >= Duration::from_millis(30));
        let idle = isolated(own_time).unwrap();
        assert!(idle < Duration::from_millis(30), "{idle:?}");
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a thread that spins while this one waits"
    )]
    fn a_run_hangs_after_much_cpu_time_or_very_long_wall_clock_time() {
        let watchdog = |process_ms, wall_clock_ms| Watchdog {
            poll_interval: Duration::from_millis(1),
            process_max: Duration::from_millis(process_ms),
            wall_clock_max: Duration::from_millis(wall_clock_ms),
        };
        let (idle, verdict) = mpsc::sync_channel::<()>(1);
        let waited = watchdog(60_000, 5).wait(&verdict);
        assert!(waited.is_err_and(|what| what.contains("after 6ms")));
        let over = Arc::new(AtomicBool::new(false));
        let is_over = over.clone();
        let spinning = thread::spawn(move || while !is_over.load(Ordering::Relaxed) {});
        let waited = watchdog(20, 600_000).wait(&verdict);
        assert!(waited.is_err_and(|what| what.contains("it hangs")));
        over.store(true, Ordering::Relaxed);
        spinning.join().unwrap();
        idle.send(()).unwrap();
        assert_eq!(watchdog(0, 0).wait(&verdict), Ok(()));
    }

    #[test]
    fn a_run_frees_its_world() {
        for seed in 0..4 {
            let (plan, notes) = (Plan::draw(seed), Notes::new(false));
            let recorded = notes.clone();
            isolated(move || run_on_this_thread(&plan, recorded)).unwrap();
            assert_eq!(Arc::strong_count(&notes.record), 1, "of seed {seed}");
        }
    }

    #[test]
    fn clients_reach_servers_by_grpc_and_directly() {
        for direct in [false, true] {
            let mut plan = Plan::draw(1);
            plan.faults.clear();
            plan.workload.direct = direct;
            let outcome = run(&plan, false);
            assert_eq!(outcome.violation, None);
            let tally = &outcome.operations;
            assert!(tally.done > 100, "direct is {direct}: {tally:?}");
        }
    }

    #[test]
    fn a_panic_is_a_verdict_with_its_message() {
        let violation = isolated(|| panic!("two leaders")).err();
        let Violation { oracle, what, .. } = violation.unwrap();
        assert_eq!(oracle, "PAN");
        assert!(what.contains("two leaders"), "{what}");
    }
}
