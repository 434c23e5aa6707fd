//! The runtime of a run: madsim, installed as the simulator of the server's crates.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use sisyphus_env::simulator::{self, SimulatedSleep, SimulatedTask, Simulator};

use crate::{
    api::{current_call, on_behalf_of},
    rare,
};

/// The budget of a run: the most polls of the server's tasks. The longest of 600 runs with shards or Redis took 70,000.
const STEPS_MAX: u64 = 2_000_000;

/// The beginning of the panic with which a run ends that has used up its budget.
pub const LIVELOCK: &str = "a livelock";

thread_local! {
    /// The polls of the run on this thread.
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// So few that some clients exceed it: then evictions are common. All nodes of a simulation are of one build.
pub const SESSIONS_MAX: usize = 32;

/// Creates the runtime of a run. Code of the server must not run on any other, where it would look for tokio.
pub fn new(seed: u64, config: madsim::Config) -> madsim::runtime::Runtime {
    install();
    madsim::runtime::Runtime::with_seed_and_config(seed, config)
}

/// Makes the server's crates use madsim and the limits of a simulation, in the whole process.
fn install() {
    simulator::install(Simulator {
        spawn: |work| {
            let work = counted(work);
            Box::new(MadsimTask(match current_call() {
                Some(call) => tokio::spawn(on_behalf_of(call, work)),
                None => tokio::spawn(work),
            }))
        },
        sleep: |duration| Box::pin(MadsimSleep(tokio::time::sleep(duration))),
        probe: rare::probe,
        buggify: rare::buggify,
        limit: rare::limit,
        bound: rare::bound,
        sessions_max: SESSIONS_MAX,
    });
}

#[derive(Debug)]
struct MadsimTask(tokio::task::JoinHandle<()>);

impl SimulatedTask for MadsimTask {
    fn abort(&self) {
        self.0.abort();
    }

    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

#[derive(Debug)]
struct MadsimSleep(tokio::time::Sleep);

impl Future for MadsimSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx)
    }
}

impl SimulatedSleep for MadsimSleep {
    fn is_elapsed(&self) -> bool {
        self.0.is_elapsed()
    }
}

/// Counts the polls of a task. Tasks that keep each other busy thus end the run at the same step on every machine.
fn counted<F: Future + Unpin>(mut work: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let steps = STEPS.replace(STEPS.get() + 1);
        assert!(
            steps < STEPS_MAX,
            "{LIVELOCK}: the servers have taken {STEPS_MAX} steps"
        );
        Pin::new(&mut work).poll(context)
    })
}
