//! The cap on memory. A thread reads the peak of each node, and kills one that exceeds the cap, as a container's limit would.

use std::{
    sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    thread::{JoinHandle, spawn},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use sisyphus_bench_api::usage::peak_memory_mib;
use tokio::sync::watch;

/// The pause between two readings. The kernel keeps the peak, so none is missed.
const INTERVAL: Duration = Duration::from_millis(20);

/// The observations of a watchdog.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    /// The highest resident memory of any node.
    pub peak_mib: f64,
    /// The first node that has ended, counted from 0. The mix ends with it.
    pub ended: Option<usize>,
    /// True if the watchdog has killed that node.
    pub is_capped: bool,
}

/// A running watchdog. It must be dropped before its cluster, whose process ids may then be reused.
pub struct Watchdog {
    observed: watch::Receiver<Observed>,
    /// The thread, which ends when the sender is dropped.
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Watchdog {
    /// Begins to guard these processes.
    pub fn start(pids: Vec<u32>, cap_mib: f64) -> Watchdog {
        let (running, stopped) = channel();
        let (publisher, observed) = watch::channel(Observed::default());
        let thread = spawn(move || guard(&pids, cap_mib, &publisher, &stopped));
        Watchdog {
            observed,
            thread: Some((running, thread)),
        }
    }

    /// Waits until a node has ended.
    pub async fn node_ended(&mut self) {
        // The publisher lives as long as the watchdog.
        let _ = self.observed.wait_for(|it| it.ended.is_some()).await;
    }

    /// Ends the watchdog after a last reading.
    pub fn finish(self) -> Observed {
        let observed = self.observed.clone();
        drop(self);
        *observed.borrow()
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.thread.take() {
            drop(running);
            thread.join().expect("the watchdog does not panic");
        }
    }
}

fn guard(pids: &[u32], cap_mib: f64, publisher: &watch::Sender<Observed>, stopped: &Receiver<()>) {
    let mut observed = Observed::default();
    let mut is_last = false;
    while !is_last {
        is_last = stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
        for (node, &pid) in pids.iter().enumerate() {
            let peak_mib = peak_memory_mib(&[pid]);
            observed.peak_mib = observed.peak_mib.max(peak_mib);
            let is_capped = peak_mib > cap_mib;
            if is_capped && let Some(pid) = Pid::from_raw(pid as i32) {
                // It may have ended by itself.
                let _ = kill_process(pid, Signal::KILL);
            }
            // A process that has ended has no memory.
            if observed.ended.is_none() && (is_capped || peak_mib == 0.0) {
                observed.ended = Some(node);
                observed.is_capped = is_capped;
            }
        }
        publisher.send_replace(observed);
    }
}
