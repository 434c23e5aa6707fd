//! The effect of each kind of fault, and how it is undone.

use std::{sync::Arc, time::Duration};

use sisyphus::types::NodeId;
use tokio::time::sleep;

use super::{ActiveFault, Nemesis, Task};
use crate::{
    plan::{Corruption, FaultKind},
    workbench::as_process,
    world::failure_policy::Copies,
};

impl Nemesis {
    /// Applies a fault to `nodes`.
    pub(super) fn apply(&self, index: usize, fault: &FaultKind, nodes: &[NodeId]) {
        let world = &self.world.get();
        let each = |act: &dyn Fn(NodeId)| nodes.iter().for_each(|node| act(*node));
        match fault {
            FaultKind::Crash { .. } => each(&|node| {
                world.inspector.take_crash_images(node);
                world.hold_down(node);
            }),
            FaultKind::PowerLoss { .. } => each(&|node| {
                world.inspector.take_crash_images(node);
                world.hold_down(node);
                world.drive(node).lose_power();
            }),
            FaultKind::Relocate { .. } => each(&|node| {
                world.hold_down(node);
                world.relocate(node);
            }),
            FaultKind::Impostor { .. } => {
                world.hold_down(nodes[0]);
                world.outsiders.impersonate(nodes[0]);
            }
            FaultKind::Pause { slice_ms: 0, .. } => each(&|node| world.pause(node)),
            FaultKind::Partition { cut } => self.cut(index, cut, nodes),
            FaultKind::Links { link, way, .. } => {
                for (from, to) in self.links_of(nodes, *way) {
                    world.net.degrade(from, to, index as u64, *link);
                }
            }
            FaultKind::Disks { disk, .. } => each(&|node| world.drive(node).set_model(*disk)),
            FaultKind::Failing { .. } => each(&|node| self.fail_drive(node, fault)),
            FaultKind::Stuck { syncs_only, .. } => {
                each(&|node| world.drive(node).stick(*syncs_only));
            }
            FaultKind::Wipe { directory, .. } => {
                world.hold_down(nodes[0]);
                match directory.as_str() {
                    "" => world.empty(nodes[0]),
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
            FaultKind::Resign { .. } => each(&|node| world.operator.resign(node)),
            FaultKind::Replace { .. } => world.retire(nodes[0]),
            FaultKind::Crowd { .. } => each(&|node| {
                world
                    .drive(node)
                    .crowd(Some(world.plan.limits.disk_reserve_bytes / 2))
            }),
            FaultKind::Stop { .. } => each(&|node| {
                world.hold(node);
                world.signal_stop(node);
            }),
            FaultKind::Kubectl { .. } => world.kubernetes.request_step(index),
            FaultKind::ObjectStore { faults } => world.backups.begin_fault(index, *faults),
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
            | FaultKind::Burst { .. } => self.schedule(Task::Begin(index), world.now_us()),
            FaultKind::Clock {
                offset_ms,
                drift_ppm,
                leap_ms,
                ..
            } => each(&|node| {
                world.bend_clock(node, *offset_ms, *drift_ppm);
                world.leap_clock(node, Duration::from_millis(*leap_ms));
            }),
        }
    }

    /// Starts a fault that takes a while, unless it has ended already.
    pub(super) fn begin_operation(self: &Arc<Self>, index: usize) {
        let world = &self.world.get();
        let state = self.state.lock();
        let Some(ActiveFault { nodes, .. }) = state.active.get(&index).cloned() else {
            return;
        };
        drop(state);
        match &world.plan.faults[index].what {
            FaultKind::Grow => drop(madsim::task::spawn(world.operator.clone().grow(false))),
            FaultKind::Learner => drop(madsim::task::spawn(world.operator.clone().grow(true))),
            FaultKind::Upgrade { returns } => drop(madsim::task::spawn(
                world.operator.clone().upgrade(*returns),
            )),
            FaultKind::Rollback {
                file_ms: Some(ms), ..
            } => {
                drop(madsim::task::spawn(
                    self.clone().copy_files(index, nodes[0], *ms),
                ));
            }
            FaultKind::Pause { slice_ms, .. } => {
                drop(madsim::task::spawn(
                    self.clone().slow_down(index, nodes, *slice_ms),
                ));
            }
            FaultKind::Shrink { .. } => {
                drop(madsim::task::spawn(world.operator.clone().shrink(nodes[0])))
            }
            FaultKind::Lead { .. } => {
                drop(madsim::task::spawn(
                    world.operator.clone().transfer_leadership(nodes[0]),
                ));
            }
            FaultKind::Reconfigure { limits, .. } => {
                let limits = limits.as_ref().clone();
                drop(madsim::task::spawn(self.clone().reconfigure(nodes, limits)));
            }
            FaultKind::Forgery { .. } => drop(madsim::task::spawn(
                world.outsiders.clone().forge(index, nodes),
            )),
            FaultKind::Drill { .. } => drop(madsim::task::spawn(Box::pin(
                world.backups.clone().drill(index),
            ))),
            FaultKind::Disaster { .. } => {
                drop(madsim::task::spawn(Box::pin(
                    world.disasters.clone().prepare_disaster(index),
                )));
            }
            FaultKind::Diverge { .. } => {
                drop(madsim::task::spawn(Box::pin(
                    world.falsifier.clone().diverge(index, nodes[0]),
                )));
            }
            FaultKind::WrongValue { .. } => {
                drop(madsim::task::spawn(
                    world.falsifier.clone().falsify_value(index, nodes[0]),
                ));
            }
            FaultKind::ForeignCluster { .. } => {
                let cluster = world.outsiders.clone().run_foreign_cluster(index, nodes[0]);
                drop(madsim::task::spawn(as_process(cluster)));
            }
            FaultKind::RivalCluster => {
                drop(madsim::task::spawn(as_process(
                    world.outsiders.clone().run_rival_cluster(index),
                )));
            }
            FaultKind::DividedFounders => drop(madsim::task::spawn(as_process(
                world.outsiders.clone().divide_founders(index),
            ))),
            FaultKind::UpdateMember { .. } => {
                drop(madsim::task::spawn(
                    world.operator.clone().update_member(nodes[0]),
                ));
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
        let world = &self.world.get();
        while self.is_active(index) {
            nodes.iter().for_each(|node| world.pause(*node));
            sleep(Duration::from_millis(slice_ms)).await;
            nodes.iter().for_each(|node| world.resume(*node));
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Undoes the effect of a fault.
    pub(super) fn undo(&self, index: usize, fault: &FaultKind, active: &ActiveFault) {
        let world = &self.world.get();
        let each = |act: &dyn Fn(NodeId)| {
            active
                .nodes
                .iter()
                .for_each(|node| act(world.successor(*node)))
        };
        match fault {
            FaultKind::Crash { .. } | FaultKind::PowerLoss { .. } | FaultKind::Relocate { .. } => {
                each(&|node| world.release(node));
            }
            FaultKind::Impostor { .. } => {
                world.outsiders.end_impersonation(active.nodes[0]);
                world.release(active.nodes[0]);
            }
            FaultKind::Wipe { .. } => world.release_emptied(active.nodes[0]),
            FaultKind::Pause { .. } => each(&|node| world.resume(node)),
            FaultKind::Partition { .. } => self.mend_cut(active),
            FaultKind::Links { way, .. } => {
                for (from, to) in self.links_of(&active.nodes, *way) {
                    world.net.restore(from, to, index as u64);
                }
            }
            FaultKind::Disks { .. } => each(&|node| world.drive(node).set_model(world.plan.disk)),
            FaultKind::Failing { .. } => each(&|node| self.repair_drive(node)),
            FaultKind::Stuck { syncs_only, .. } => {
                each(&|node| world.drive(node).unstick(*syncs_only));
            }
            FaultKind::Clock { .. } => each(&|node| world.bend_clock(node, 0, 0)),
            FaultKind::Crowd { .. } => each(&|node| world.drive(node).crowd(None)),
            FaultKind::Stop { .. } => each(&|node| {
                world.stop(node);
                world.release(node);
            }),
            FaultKind::ObjectStore { .. } => world.backups.end_fault(index),
            FaultKind::ShardCut { .. } => self.mend_shard(index),
            FaultKind::Rollback { .. }
            | FaultKind::NeededDamage { .. }
            | FaultKind::Clone { .. } => {
                let strike = Task::Strike(index, active.nodes[0]);
                self.schedule(strike, world.now_us());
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
