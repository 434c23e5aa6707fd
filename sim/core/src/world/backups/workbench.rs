//! A machine on which an operator runs a tool, and which loses power meanwhile.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use sisyphus::{env::Disk, node::LOG_DIR, rng::Rng, types::NodeId};
use tokio::sync::Notify;

use crate::{
    disk::{DiskEvent, Drive},
    draw::log_uniform,
    plan::DiskModel,
    world::World,
};

/// A disk whose syncs only let other tasks run, so that a tool delays no run.
const QUICK: DiskModel = DiskModel {
    sync_us_min: 1,
    sync_us_max: 1,
    ..DiskModel::IDEAL
};

/// A drive for the tools of an operator.
pub(in crate::world) struct Workbench {
    pub drive: Drive,
    /// The power loss that awaits the running tool.
    fuse: Mutex<Option<Fuse>>,
    /// Notified by that power loss.
    blown: Notify,
}

/// The moment of a power loss.
struct Fuse {
    /// Events count from the first one of the log on. Tools write the log in their last steps.
    awaits_log: bool,
    /// The number of events to come, the last one included.
    left: u64,
}

impl Workbench {
    /// Creates an empty drive for `node`.
    pub fn new(node: NodeId, rng: &mut Rng) -> Arc<Workbench> {
        Arc::new_cyclic(|bench: &Weak<Workbench>| {
            let bench = bench.clone();
            let hook = move |event, path: &str| {
                if let Some(bench) = bench.upgrade() {
                    bench.count(event, path);
                }
            };
            Workbench {
                drive: Drive::new(rng.next_u64(), node, QUICK, Arc::new(hook)),
                fuse: Mutex::default(),
                blown: Notify::new(),
            }
        })
    }

    /// Makes the power fail at a random step of the next tool, if that has so many.
    pub fn arm(&self, rng: &mut Rng) {
        let awaits_log = rng.chance(0.6);
        let left = match awaits_log {
            true => rng.between(1, 14),
            false => log_uniform(rng, 1, 200),
        };
        *self.fuse.lock() = Some(Fuse { awaits_log, left });
    }

    fn count(&self, event: DiskEvent, path: &str) {
        let mut armed = self.fuse.lock();
        let Some(fuse) = armed.as_mut() else {
            return;
        };
        fuse.awaits_log &= !path.starts_with(LOG_DIR);
        fuse.left -= u64::from(!fuse.awaits_log && event != DiskEvent::Wrote);
        if fuse.left == 0 {
            *armed = None;
            self.drive.lose_power();
            self.blown.notify_one();
        }
    }

    /// Runs a tool as a process of its own. Returns `None` if the power fails meanwhile. Otherwise it fails afterwards, so
    /// that only durable results remain.
    pub async fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        world: &World,
        tool: impl FnOnce(Arc<dyn Disk>) -> F,
    ) -> Option<T> {
        let machine = world.handle.create_node().name("operator").build();
        world.helpers.lock().push(machine.id());
        let process = machine.spawn(Box::pin(tool(self.drive.boot())));
        let result = tokio::select! {
            biased;
            () = self.blown.notified() => None,
            result = process => result.ok(),
        };
        world.handle.kill(machine.id());
        *self.fuse.lock() = None;
        self.drive.lose_power();
        result
    }
}
