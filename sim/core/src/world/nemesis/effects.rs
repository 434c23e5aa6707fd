//! The effect of each kind of fault, and how it is undone.

use std::{sync::Arc, time::Duration};

use sisyphus::types::NodeId;
use tokio::time::sleep;

use super::{ActiveFault, Task};
use crate::{
    plan::{Corruption, FaultKind},
    workbench::as_process,
    world::{World, failure_policy::Copies},
};

impl World {
    /// Applies a fault to `nodes`.
    pub(super) fn apply(&self, index: usize, fault: &FaultKind, nodes: &[NodeId]) {
        let each = |act: &dyn Fn(NodeId)| nodes.iter().for_each(|node| act(*node));
        match fault {
            FaultKind::Crash { .. } => each(&|node| {
                self.take_crash_images(node);
                self.hold_down(node);
            }),
            FaultKind::PowerLoss { .. } => each(&|node| {
                self.take_crash_images(node);
                self.hold_down(node);
                self.drive(node).lose_power();
            }),
            FaultKind::Relocate { .. } => each(&|node| {
                self.hold_down(node);
                self.relocate(node);
            }),
            FaultKind::Impostor { .. } => {
                self.hold_down(nodes[0]);
                self.impersonate(nodes[0]);
            }
            FaultKind::Pause { slice_ms: 0, .. } => each(&|node| self.pause(node)),
            FaultKind::Partition { cut } => self.cut(index, cut, nodes),
            FaultKind::Links { link, way, .. } => {
                for (from, to) in self.links_of(nodes, *way) {
                    self.net.degrade(from, to, index as u64, *link);
                }
            }
            FaultKind::Disks { disk, .. } => each(&|node| self.drive(node).set_model(*disk)),
            FaultKind::Failing { .. } => each(&|node| self.fail_drive(node, fault)),
            FaultKind::Stuck { syncs_only, .. } => {
                each(&|node| self.drive(node).stick(*syncs_only));
            }
            FaultKind::Wipe { directory, .. } => {
                self.hold_down(nodes[0]);
                match directory.as_str() {
                    "" => self.empty(nodes[0]),
                    directory => self.damage(
                        index,
                        nodes[0],
                        Corruption::Gone,
                        directory,
                        Copies::Majority,
                    ),
                }
            }
            FaultKind::Damage { how, prefix, .. } => {
                self.damage(index, nodes[0], *how, prefix, Copies::Majority)
            }
            FaultKind::Rollback { file_ms: None, .. } | FaultKind::Clone { .. } => {
                self.copy_directory(index, nodes[0]);
            }
            // Their checks carry them out, between the writes that they demand.
            FaultKind::Divergence
            | FaultKind::Rot(_)
            | FaultKind::LostVolumes
            | FaultKind::Disagreement
            | FaultKind::LostShard => {}
            // It strikes at its end.
            FaultKind::NeededDamage { .. } => {}
            FaultKind::Resign { .. } => each(&|node| self.resign(node)),
            FaultKind::Replace { .. } => self.retire(nodes[0]),
            FaultKind::Crowd { .. } => each(&|node| {
                self.drive(node)
                    .crowd(Some(self.plan.limits.disk_reserve_bytes / 2))
            }),
            FaultKind::Stop { .. } => each(&|node| {
                self.hold(node);
                self.signal_stop(node);
            }),
            FaultKind::Kubectl { .. } => self.kubernetes.request_step(index),
            FaultKind::ObjectStore { faults } => self.backups.begin_fault(index, *faults),
            FaultKind::ShardCut { .. } => self.cut_shard(index, self.shard_of(index), nodes),
            // These need a task, which the agenda starts.
            FaultKind::Grow
            | FaultKind::Learner
            | FaultKind::Upgrade { .. }
            | FaultKind::Rollback { .. }
            | FaultKind::Split { .. }
            | FaultKind::FirstSplit { .. }
            | FaultKind::CancelSplit
            | FaultKind::Alarm
            | FaultKind::Move { .. }
            | FaultKind::Drain { .. }
            | FaultKind::SystemVoters { .. }
            | FaultKind::Replicas { .. }
            | FaultKind::Shrink { .. }
            | FaultKind::Lead { .. }
            | FaultKind::Reconfigure { .. }
            | FaultKind::Forgery { .. }
            | FaultKind::Drill { .. }
            | FaultKind::Disaster { .. }
            | FaultKind::Diverge { .. }
            | FaultKind::WrongValue { .. }
            | FaultKind::ForeignCluster { .. }
            | FaultKind::RivalCluster
            | FaultKind::DividedFounders
            | FaultKind::UpdateMember { .. }
            | FaultKind::Pause { .. }
            | FaultKind::Burst { .. } => self.nemesis.schedule(Task::Begin(index), self.now_us()),
            FaultKind::Clock {
                offset_ms,
                drift_ppm,
                leap_ms,
                ..
            } => each(&|node| {
                self.bend_clock(node, *offset_ms, *drift_ppm);
                self.leap_clock(node, Duration::from_millis(*leap_ms));
            }),
        }
    }

    /// Starts a fault that takes a while, unless it has ended already.
    pub(super) fn begin_operation(self: &Arc<Self>, index: usize) {
        let state = self.nemesis.state.lock();
        let Some(ActiveFault { nodes, .. }) = state.active.get(&index).cloned() else {
            return;
        };
        drop(state);
        let world = self.clone();
        match &self.plan.faults[index].what {
            FaultKind::Grow => drop(madsim::task::spawn(world.grow(false))),
            FaultKind::Learner => drop(madsim::task::spawn(world.grow(true))),
            FaultKind::Upgrade { returns } => drop(madsim::task::spawn(world.upgrade(*returns))),
            FaultKind::Rollback {
                file_ms: Some(ms), ..
            } => {
                drop(madsim::task::spawn(world.copy_files(index, nodes[0], *ms)));
            }
            FaultKind::Pause { slice_ms, .. } => {
                drop(madsim::task::spawn(
                    world.slow_down(index, nodes, *slice_ms),
                ));
            }
            FaultKind::Shrink { .. } => drop(madsim::task::spawn(world.shrink(nodes[0]))),
            FaultKind::Lead { .. } => {
                drop(madsim::task::spawn(world.transfer_leadership(nodes[0])));
            }
            FaultKind::Reconfigure { limits, .. } => {
                let limits = limits.as_ref().clone();
                drop(madsim::task::spawn(world.reconfigure(nodes, limits)));
            }
            FaultKind::Forgery { .. } => drop(madsim::task::spawn(world.forge(index, nodes))),
            FaultKind::Drill { .. } => drop(madsim::task::spawn(Box::pin(
                world.backups.clone().drill(index),
            ))),
            FaultKind::Disaster { .. } => {
                drop(madsim::task::spawn(Box::pin(world.prepare_disaster(index))));
            }
            FaultKind::Diverge { .. } => {
                drop(madsim::task::spawn(Box::pin(
                    world.diverge(index, nodes[0]),
                )));
            }
            FaultKind::WrongValue { .. } => {
                drop(madsim::task::spawn(world.falsify_value(index, nodes[0])));
            }
            FaultKind::ForeignCluster { .. } => {
                let cluster = world.run_foreign_cluster(index, nodes[0]);
                drop(madsim::task::spawn(as_process(cluster)));
            }
            FaultKind::RivalCluster => {
                drop(madsim::task::spawn(as_process(
                    world.run_rival_cluster(index),
                )));
            }
            FaultKind::DividedFounders => drop(madsim::task::spawn(as_process(
                world.divide_founders(index),
            ))),
            FaultKind::UpdateMember { .. } => {
                drop(madsim::task::spawn(world.update_member(nodes[0])));
            }
            FaultKind::Split { .. }
            | FaultKind::FirstSplit { .. }
            | FaultKind::CancelSplit
            | FaultKind::Alarm
            | FaultKind::Move { .. }
            | FaultKind::Drain { .. }
            | FaultKind::SystemVoters { .. }
            | FaultKind::Replicas { .. } => world.shards.clone().operate(index, nodes),
            FaultKind::Burst {
                clients,
                operations,
            } => self.burst(*clients, *operations),
            _ => unreachable!("all other faults take effect at once"),
        }
    }

    /// Lets processes run for a millisecond after each slice, until the fault ends.
    async fn slow_down(self: Arc<Self>, index: usize, nodes: Vec<NodeId>, slice_ms: u64) {
        while self.is_active(index) {
            nodes.iter().for_each(|node| self.pause(*node));
            sleep(Duration::from_millis(slice_ms)).await;
            nodes.iter().for_each(|node| self.resume(*node));
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Undoes the effect of a fault.
    pub(super) fn undo(&self, index: usize, fault: &FaultKind, active: &ActiveFault) {
        let each = |act: &dyn Fn(NodeId)| {
            active
                .nodes
                .iter()
                .for_each(|node| act(self.successor(*node)))
        };
        match fault {
            FaultKind::Crash { .. } | FaultKind::PowerLoss { .. } | FaultKind::Relocate { .. } => {
                each(&|node| self.release(node));
            }
            FaultKind::Impostor { .. } => {
                self.end_impersonation(active.nodes[0]);
                self.release(active.nodes[0]);
            }
            FaultKind::Wipe { .. } => self.release_emptied(active.nodes[0]),
            FaultKind::Pause { .. } => each(&|node| self.resume(node)),
            FaultKind::Partition { .. } => self.mend_cut(active),
            FaultKind::Links { way, .. } => {
                for (from, to) in self.links_of(&active.nodes, *way) {
                    self.net.restore(from, to, index as u64);
                }
            }
            FaultKind::Disks { .. } => each(&|node| self.drive(node).set_model(self.plan.disk)),
            FaultKind::Failing { .. } => each(&|node| self.repair_drive(node)),
            FaultKind::Stuck { syncs_only, .. } => {
                each(&|node| self.drive(node).unstick(*syncs_only));
            }
            FaultKind::Clock { .. } => each(&|node| self.bend_clock(node, 0, 0)),
            FaultKind::Crowd { .. } => each(&|node| self.drive(node).crowd(None)),
            FaultKind::Stop { .. } => each(&|node| {
                self.stop(node);
                self.release(node);
            }),
            FaultKind::ObjectStore { .. } => self.backups.end_fault(index),
            FaultKind::ShardCut { .. } => self.mend_shard(index),
            FaultKind::Rollback { .. }
            | FaultKind::NeededDamage { .. }
            | FaultKind::Clone { .. } => {
                let strike = Task::Strike(index, active.nodes[0]);
                self.nemesis.schedule(strike, self.now_us());
            }
            // An operator sees the end of the fault by itself.
            FaultKind::Move { .. } | FaultKind::Drain { .. } | FaultKind::Alarm => {}
            FaultKind::Damage { .. }
            | FaultKind::Split { .. }
            | FaultKind::FirstSplit { .. }
            | FaultKind::CancelSplit
            | FaultKind::SystemVoters { .. }
            | FaultKind::Replicas { .. }
            | FaultKind::Drill { .. }
            | FaultKind::Disaster { .. }
            | FaultKind::Diverge { .. }
            | FaultKind::WrongValue { .. }
            | FaultKind::ForeignCluster { .. }
            | FaultKind::RivalCluster
            | FaultKind::DividedFounders
            | FaultKind::UpdateMember { .. }
            | FaultKind::Kubectl { .. }
            | FaultKind::Divergence
            | FaultKind::Rot(_)
            | FaultKind::LostVolumes
            | FaultKind::Disagreement
            | FaultKind::LostShard
            | FaultKind::Resign { .. }
            | FaultKind::Replace { .. }
            | FaultKind::Grow
            | FaultKind::Learner
            | FaultKind::Upgrade { .. }
            | FaultKind::Shrink { .. }
            | FaultKind::Lead { .. }
            | FaultKind::Reconfigure { .. }
            | FaultKind::Forgery { .. }
            | FaultKind::Burst { .. } => {}
        }
    }
}
