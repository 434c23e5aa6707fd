//! A machine on which a tool or a server runs alone, and which crashes at an event of its disk.

use std::sync::{Arc, Weak};

use madsim::{net::NetSim, runtime::Handle};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sisyphus::{env::Disk, node::LOG_DIR, rng::Rng, types::NodeId};
use tokio::sync::{Notify, oneshot};

use crate::{
    disk::{DiskEvent, Drive},
    draw::log_uniform,
    plan::DiskModel,
    trace::SideTrace,
};

/// A disk whose syncs only let other tasks run, so that a tool delays no run.
const QUICK: DiskModel = DiskModel {
    sync_us_min: 1,
    sync_us_max: 1,
    ..DiskModel::IDEAL
};

/// A drive for one program at a time.
pub(crate) struct Workbench {
    pub drive: Drive,
    /// The crash that awaits the running program.
    cut: Mutex<Option<DiskCut>>,
    /// Notified by that crash.
    crashed: Notify,
    node: NodeId,
    trace: SideTrace,
}

/// A crash at an event of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DiskCut {
    /// The events that count.
    counts: CountedEvents,
    /// The number of the event, from 1.
    nth: u64,
    /// True for a power loss.
    loses_power: bool,
}

/// A kind of events of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum CountedEvents {
    /// All of them.
    Any,
    /// Syncs and changes of names.
    Step,
    /// The same from the first event of the log on. Restores write the log last.
    StepFromLog,
    /// Renames and removals in the root, by which a directory passes from one state to the next.
    Transition,
}

impl DiskCut {
    /// Draws a crash within the next `events`.
    pub fn draw(rng: &mut Rng, events: u64) -> DiskCut {
        let (counts, nth) = match rng.below(3) {
            0 => (CountedEvents::Transition, rng.between(1, 4)),
            1 => (CountedEvents::Any, log_uniform(rng, 1, events)),
            _ => (CountedEvents::Any, rng.between(1, events)),
        };
        let loses_power = rng.chance(0.6);
        DiskCut {
            counts,
            nth,
            loses_power,
        }
    }

    /// Draws a crash between a transition and its sync, and a power loss at one of the first transitions of the next process.
    pub fn draw_pair(rng: &mut Rng) -> [DiskCut; 2] {
        [(4, false), (2, true)].map(|(most, loses_power)| DiskCut {
            counts: CountedEvents::Transition,
            nth: rng.between(1, most),
            loses_power,
        })
    }

    /// Draws a power loss during a restore, or during the forcing of a new cluster.
    pub fn draw_for_recovery(rng: &mut Rng) -> DiskCut {
        let (counts, nth) = match rng.chance(0.6) {
            true => (CountedEvents::StepFromLog, rng.between(1, 14)),
            false => (CountedEvents::Step, log_uniform(rng, 1, 200)),
        };
        DiskCut {
            counts,
            nth,
            loses_power: true,
        }
    }

    /// Counts an event. Returns true if the crash is due.
    fn count(&mut self, event: DiskEvent, path: &str) -> bool {
        if self.counts == CountedEvents::StepFromLog && path.starts_with(LOG_DIR) {
            self.counts = CountedEvents::Step;
        }
        let counts = match self.counts {
            CountedEvents::Any => true,
            CountedEvents::Step => event != DiskEvent::Wrote,
            CountedEvents::StepFromLog => false,
            CountedEvents::Transition => {
                matches!(event, DiskEvent::Renamed | DiskEvent::Removed) && !path.contains('/')
            }
        };
        self.nth = self.nth.saturating_sub(u64::from(counts));
        self.nth == 0
    }
}

impl Workbench {
    /// Creates an empty drive for `node`.
    pub fn new(node: NodeId, rng: &mut Rng) -> Arc<Workbench> {
        Workbench::traced(node, rng, SideTrace::default())
    }

    /// Creates an empty drive for `node` whose events and programs are recorded.
    pub fn traced(node: NodeId, rng: &mut Rng, trace: SideTrace) -> Arc<Workbench> {
        Arc::new_cyclic(|bench: &Weak<Workbench>| {
            let bench = bench.clone();
            let hook = move |event, path: &str| {
                if let Some(bench) = bench.upgrade() {
                    bench.count(event, path);
                }
            };
            Workbench {
                drive: Drive::new(rng.next_u64(), node, QUICK, Arc::new(hook)),
                cut: Mutex::default(),
                crashed: Notify::new(),
                node,
                trace,
            }
        })
    }

    /// Sets the crash of the present or the next program, if that causes so many events.
    pub fn arm(&self, cut: Option<DiskCut>) {
        *self.cut.lock() = cut;
    }

    fn count(&self, event: DiskEvent, path: &str) {
        self.trace.disk_event(self.node, event.name(), path);
        let Some(cut) = self.cut.lock().take_if(|cut| cut.count(event, path)) else {
            return;
        };
        match cut.loses_power {
            true => self.drive.lose_power(),
            false => self.drive.stop(),
        }
        self.crashed.notify_one();
    }

    /// Runs a program as a process of its own. Returns `None` if the machine crashes meanwhile.
    pub async fn execute<T: Send + 'static>(
        &self,
        program: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        (self.trace).note(self.node, "running", || "a program starts".to_owned());
        let result = tokio::select! {
            biased;
            () = self.crashed.notified() => None,
            result = as_process(program) => Some(result),
        };
        let end = match result {
            Some(_) => "the program ends",
            None => "the machine crashes",
        };
        self.trace.note(self.node, "stopped", || end.to_owned());
        self.arm(None);
        self.drive.stop();
        result
    }

    /// Does the same with a tool. The power fails afterwards in any case, so that only durable results remain.
    pub async fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        tool: impl FnOnce(Arc<dyn Disk>) -> F,
    ) -> Option<T> {
        let result = self.execute(tool(self.drive.boot())).await;
        self.drive.lose_power();
        result
    }
}

/// Runs a program on a machine of its own. All its tasks end when it has returned, or when the caller gives up.
pub(crate) async fn as_process<T: Send + 'static>(
    program: impl Future<Output = T> + Send + 'static,
) -> T {
    let handle = Handle::current();
    let machine = handle.create_node().name("workbench").build();
    let id = machine.id();
    assign_unused_address(id);
    let (_caller, has_left) = oneshot::channel::<()>();
    machine.spawn(async move {
        let _ = has_left.await;
        handle.kill(id);
    });
    let result = machine.spawn(Box::pin(program)).await;
    result.expect("only its caller ends the machine")
}

/// Gives a machine an address that no other one has, and at which nobody calls it.
pub(crate) fn assign_unused_address(machine: madsim::task::NodeId) {
    // The numbers of machines are unique within the run.
    let number: u16 = machine.to_string().parse().expect("a run has few machines");
    let [high, low] = number.to_be_bytes();
    NetSim::current().set_ip(machine, [10, 1, high, low].into());
}
