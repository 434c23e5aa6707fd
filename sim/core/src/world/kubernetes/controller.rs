//! The StatefulSet controller with the policy `Parallel`, the kubelets, and the Services.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use madsim::net::NetSim;
use sisyphus::types::NodeId;

use super::{
    Kubernetes,
    objects::{KubernetesObjects, Pod, PodDeletion, SET, SetStatus},
};
use crate::{
    draw::{Stream, draw},
    oracle::OracleResult,
    plan::{ChartValues, NodeEvent, PODS_MAX},
    world::World,
};

/// The interval at which the controller and the kubelets act.
pub(super) const ROUND: Duration = Duration::from_millis(200);

/// The grace period of a pod, in seconds.
const GRACE_S: u64 = 86_400;

/// That of a pod of release 0.2.
const LEGACY_GRACE_S: u64 = 30;

/// The pod that the Service for clients leads to.
const SERVICE: Stream = Stream::new("kubernetes service");

/// The control plane and the kubelets.
struct SetController<'a> {
    world: &'a World,
    values: &'a ChartValues,
    /// The generation and the revision of the specification in the last round.
    acted_on: (u64, usize),
    /// The pods whose processes a kubelet starts again when they end. It holds those of the others down.
    supervised: BTreeSet<usize>,
    /// The nodes whose pods it has begun to delete in this round.
    deleted: Vec<NodeId>,
}

impl Kubernetes {
    /// Runs the controller and the kubelets until the run ends.
    pub(super) async fn control_pods(self: Arc<Self>) {
        let world = self.world.get();
        let mut controller = SetController {
            world: &world,
            values: world.plan.deployment.chart().expect("the servers are pods"),
            acted_on: (0, 0),
            supervised: BTreeSet::new(),
            deleted: Vec::new(),
        };
        loop {
            let verdict = controller.act(&mut self.objects.lock());
            world.check(|_| verdict);
            for node in controller.deleted.drain(..) {
                world.count_event(node, NodeEvent::PodDeleted);
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Begins the deletion of a pod. Returns false if there is none, or if it is being deleted.
    pub(super) fn delete_pod(&self, objects: &mut KubernetesObjects, ordinal: usize) -> bool {
        let world = self.world.get();
        let pod = objects.pods.get_mut(&ordinal);
        let Some(pod) = pod.filter(|pod| pod.deletion.is_none()) else {
            return false;
        };
        world.tell("kubernetes", || format!("pod {ordinal} is deleted"));
        let pre_stop_ms = world.plan.deployment.chart().map_or(0, |it| it.pre_stop_ms);
        pod.deletion = Some(PodDeletion {
            signal_ms: world.now_ms() + pre_stop_ms,
            is_signalled: false,
            grace_s: match objects.templates[pod.revision].is_legacy {
                true => LEGACY_GRACE_S,
                false => GRACE_S,
            },
        });
        true
    }
}

impl SetController<'_> {
    /// Acts once. Errors: a violation since the last round.
    fn act(&mut self, objects: &mut KubernetesObjects) -> OracleResult {
        let world = self.world;
        let roster = world.agreed_roster();
        let mut verdict = world
            .kubernetes
            .tenures
            .lock()
            .check(world, objects, &roster);
        // The status describes the previous round: the controller deletes a pod before it writes the status.
        self.write_status(objects);
        for ordinal in 0..PODS_MAX {
            let node = world.kubernetes.pod_node(ordinal);
            if world.with_node(node, |state| std::mem::take(&mut state.has_obeyed_signal)) {
                let mut turns = world.kubernetes.turns.lock();
                verdict = verdict.and(turns.stopped(world, objects, &roster, ordinal));
            }
        }
        self.reconcile(objects);
        self.acted_on = (objects.generation, objects.update);
        for ordinal in Vec::from_iter(objects.pods.keys().copied()) {
            self.run_pod(objects, ordinal);
        }
        self.assign_slots(objects);
        self.route(objects);
        (world.kubernetes.turns.lock()).observe(world, objects, roster);
        verdict
    }

    fn write_status(&self, objects: &mut KubernetesObjects) {
        let pods = || objects.pods.values();
        let is_rolled_out =
            pods().all(|pod| pod.revision == objects.update && pod.ready_ms.is_some());
        objects.status = SetStatus {
            current: if is_rolled_out {
                objects.update
            } else {
                objects.status.current
            },
            pods: pods().count(),
            ready: pods().filter(|pod| pod.ready_ms.is_some()).count(),
            ..objects.status
        };
        (objects.status.observed_generation, objects.status.update) = self.acted_on;
    }

    /// Creates missing pods, deletes surplus ones, and deletes the highest outdated one if all above it are available.
    fn reconcile(&mut self, objects: &mut KubernetesObjects) {
        let wanted = objects.wanted();
        let revision = objects.update;
        for ordinal in 0..wanted {
            objects.pods.entry(ordinal).or_insert(Pod {
                revision,
                ..Pod::default()
            });
        }
        (wanted..PODS_MAX).for_each(|ordinal| self.delete(objects, ordinal));
        for ordinal in (0..wanted).rev() {
            let pod = objects.pods[&ordinal];
            if pod.revision != revision {
                return self.delete(objects, ordinal);
            }
            let is_available = |since| since + self.values.min_ready_ms <= self.world.now_ms();
            if pod.deletion.is_some() || !pod.ready_ms.is_some_and(is_available) {
                return;
            }
        }
    }

    fn delete(&mut self, objects: &mut KubernetesObjects, ordinal: usize) {
        if self.world.kubernetes.delete_pod(objects, ordinal) {
            self.deleted.push(self.world.kubernetes.pod_node(ordinal));
        }
    }

    /// Does the work of the kubelet for a pod.
    fn run_pod(&mut self, objects: &mut KubernetesObjects, ordinal: usize) {
        let world = self.world;
        let mut pod = objects.pods[&ordinal];
        let node = world.kubernetes.pod_node(ordinal);
        let now = world.now_ms();
        pod.ready_ms = pod
            .ready_ms
            .or(Some(now))
            .filter(|_| world.kubernetes.is_ready(node));
        if pod.deletion.is_some() && self.supervised.remove(&ordinal) {
            world.hold(node);
        }
        match &mut pod.deletion {
            None => self.supervise(objects, ordinal),
            Some(_) if !world.is_running(node) => {
                objects.pods.remove(&ordinal);
                if self.values.deletes_volumes && objects.lacks(ordinal) {
                    world.kubernetes.empty_volume(ordinal);
                }
                return;
            }
            Some(deletion) if now >= deletion.signal_ms + deletion.grace_s * 1_000 => {
                world.stop(node);
            }
            Some(deletion) if now >= deletion.signal_ms && !deletion.is_signalled => {
                (deletion.signal_ms, deletion.is_signalled) = (now, true);
                world.signal_stop(node);
            }
            Some(_) => {}
        }
        objects.pods.insert(ordinal, pod);
    }

    /// Starts the process of a new pod, as soon as its Secrets exist.
    fn supervise(&mut self, objects: &KubernetesObjects, ordinal: usize) {
        let template = &objects.templates[objects.pods[&ordinal].revision];
        let has_secrets = objects.generated.is_some() || !template.uses_generated_secret();
        if has_secrets && self.supervised.insert(ordinal) {
            let node = self.world.kubernetes.pod_node(ordinal);
            let secrets = objects.resolve(template);
            self.world.with_node(node, |state| state.secrets = secrets);
            self.world.release(node);
        }
    }

    /// Makes the pods that exist or are to exist the nodes that clients and faults address.
    fn assign_slots(&self, objects: &KubernetesObjects) {
        let is_present = |pod: &usize| *pod < objects.replicas || objects.pods.contains_key(pod);
        let slot = |ordinal| (ordinal as u64 + 1, self.world.kubernetes.pod_node(ordinal));
        let slots = (0..PODS_MAX).filter(is_present).map(slot).collect();
        if objects.replicas > 0 {
            self.world.fleet.lock().slots = slots;
        }
    }

    /// Points the Service for clients to one of the ready pods, or to an address without a server.
    fn route(&self, objects: &KubernetesObjects) {
        let pods = objects.pods.iter();
        let ready = pods.filter(|(_, pod)| pod.ready_ms.is_some() && pod.deletion.is_none());
        let mut ready =
            Vec::from_iter(ready.map(|(ordinal, _)| self.world.kubernetes.pod_node(*ordinal)));
        draw(self.world.seed.get(), SERVICE, self.world.now_ms()).shuffle(&mut ready);
        let target = match ready.first() {
            Some(node) => self.world.address(*node).ip(),
            None => super::CONTROL_PLANE.into(),
        };
        NetSim::current().add_dns_record(SET, target);
    }
}
