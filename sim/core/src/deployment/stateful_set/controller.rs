//! The StatefulSet controller with the policy `Parallel`, the kubelets, and the Services. The pod with ordinal n runs on
//! machine n, whose disk is its volume.

use std::sync::Arc;

use madsim::net::NetSim;
use parking_lot::Mutex;
use sisyphus::config::Config;

use super::{
    api_server::ApiConnection,
    objects::{KubernetesObjects, Pod, PodDeletion, SET, SetStatus, pod_name},
    plan::{GENERATED, StatefulSetPlan},
    stays::MemberTenures,
    turns::TurnOracle,
};
use crate::{
    deployment::site::{
        CLIENT_PORT, MACHINES, ProcessExit, ServerLaunch, Site, Supervisor, WayIn, address_of,
        limits,
    },
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
};

/// The grace period of a pod, in seconds.
const GRACE_S: u64 = 86_400;

/// That of a pod of release 0.2.
const LEGACY_GRACE_S: u64 = 30;

/// The pod that the Service for clients leads to.
const SERVICE: Stream = Stream::new("kubernetes service");

/// The control plane and the kubelets.
pub(super) struct SetController<'a> {
    pub site: Arc<Site>,
    pub plan: &'a StatefulSetPlan,
    pub objects: Arc<Mutex<KubernetesObjects>>,
    pub tenures: MemberTenures,
    turns: TurnOracle,
    /// The generation and the revision of the specification in the last round.
    acted_on: (u64, usize),
}

impl Supervisor for SetController<'_> {
    fn site(&self) -> &Arc<Site> {
        &self.site
    }

    fn faults_end_ms(&self) -> u64 {
        self.objects.lock().outage.map_or(0, |(_, end_ms)| end_ms)
    }

    fn describe(&self) -> Vec<String> {
        self.objects.lock().describe()
    }

    fn supervise(&mut self) -> OracleResult {
        let shared = self.objects.clone();
        let objects = &mut *shared.lock();
        let roster = self.site.roster();
        self.tenures.check(&self.site, objects, &roster)?;
        // The status describes the previous round: the controller deletes a pod before it writes the status.
        self.write_status(objects);
        for ordinal in Vec::from_iter(objects.pods.keys().copied()) {
            match self.site.take_exit(ordinal) {
                Some(ProcessExit::Refused(reason) | ProcessExit::Failed(reason)) => {
                    return Err(Violation::new(
                        "PAN",
                        format!("pod {ordinal} does not serve: {reason}"),
                    ));
                }
                Some(ProcessExit::Stopped) => {
                    self.turns.stopped(&self.site, objects, &roster, ordinal)?
                }
                _ => {}
            }
        }
        self.reconcile(objects);
        self.acted_on = (objects.generation, objects.update);
        for ordinal in Vec::from_iter(objects.pods.keys().copied()) {
            self.run_pod(objects, ordinal);
        }
        self.route(objects);
        self.turns.observe(&self.site, objects, &roster);
        Ok(())
    }
}

impl<'a> SetController<'a> {
    /// Returns the controller of a set that is not installed yet.
    pub fn new(site: &Arc<Site>, plan: &'a StatefulSetPlan) -> SetController<'a> {
        for ordinal in 0..MACHINES {
            NetSim::current().add_dns_record(&host_name(ordinal), address_of(ordinal).ip());
        }
        SetController {
            site: site.clone(),
            plan,
            objects: Arc::default(),
            tenures: MemberTenures::default(),
            turns: TurnOracle::default(),
            acted_on: (0, 0),
        }
    }

    /// Begins the deletion of a pod, if it exists and is not being deleted.
    pub fn delete(&self, objects: &mut KubernetesObjects, ordinal: usize) {
        let Some(pod) = objects
            .pods
            .get_mut(&ordinal)
            .filter(|pod| pod.deletion.is_none())
        else {
            return;
        };
        self.site.note(format_args!("pod {ordinal} is deleted"));
        pod.deletion = Some(PodDeletion {
            signal_ms: self.site.now_ms() + self.plan.pre_stop_ms,
            is_signalled: false,
            grace_s: match objects.templates[pod.revision].is_legacy {
                true => LEGACY_GRACE_S,
                false => GRACE_S,
            },
        });
    }

    /// Ends the process of a pod, and empties its volume.
    pub fn lose_volume(&mut self, ordinal: usize) {
        self.site
            .note(format_args!("pod {ordinal} loses its volume"));
        self.tenures.record_serving(&self.site);
        self.site.kill(ordinal);
        self.site.drive(ordinal).wipe();
        self.tenures.lose_volume(ordinal);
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
    fn reconcile(&self, objects: &mut KubernetesObjects) {
        let (wanted, revision) = (objects.wanted(), objects.update);
        for ordinal in 0..wanted {
            objects.pods.entry(ordinal).or_insert(Pod {
                revision,
                ..Pod::default()
            });
        }
        (wanted..MACHINES).for_each(|ordinal| self.delete(objects, ordinal));
        for ordinal in (0..wanted).rev() {
            let pod = objects.pods[&ordinal];
            if pod.revision != revision {
                return self.delete(objects, ordinal);
            }
            let is_available = |since| since + self.plan.min_ready_ms <= self.site.now_ms();
            if pod.deletion.is_some() || !pod.ready_ms.is_some_and(is_available) {
                return;
            }
        }
    }

    /// Does the work of the kubelet for a pod.
    fn run_pod(&mut self, objects: &mut KubernetesObjects, ordinal: usize) {
        let (site, mut pod) = (self.site.clone(), objects.pods[&ordinal]);
        let (now, is_running) = (site.now_ms(), site.is_running(ordinal));
        pod.ready_ms = pod
            .ready_ms
            .or(Some(now))
            .filter(|_| site.is_ready(ordinal));
        match &mut pod.deletion {
            _ if !site.is_up(ordinal) => {}
            None if is_running => {}
            None => {
                if let Some(launch) = self.launch(objects, ordinal) {
                    site.start_server(ordinal, launch);
                }
            }
            Some(_) if !is_running => {
                objects.pods.remove(&ordinal);
                if self.plan.deletes_volumes && objects.lacks(ordinal) {
                    self.lose_volume(ordinal);
                }
                return;
            }
            Some(deletion) if now >= deletion.signal_ms + deletion.grace_s * 1_000 => {
                site.kill(ordinal)
            }
            Some(deletion) if now >= deletion.signal_ms && !deletion.is_signalled => {
                (deletion.signal_ms, deletion.is_signalled) = (now, true);
                site.terminate(ordinal);
            }
            Some(_) => {}
        }
        objects.pods.insert(ordinal, pod);
    }

    /// Points the Service for clients to one of the ready pods, or to a machine without a pod.
    fn route(&self, objects: &KubernetesObjects) {
        let ready = objects
            .pods
            .iter()
            .filter(|(_, pod)| pod.ready_ms.is_some() && pod.deletion.is_none());
        let mut ready: Vec<usize> = ready.map(|(ordinal, _)| *ordinal).collect();
        draw(self.site.seed, SERVICE, self.site.now_ms()).shuffle(&mut ready);
        let target = address_of(ready.first().copied().unwrap_or(MACHINES - 1));
        NetSim::current().add_dns_record(SET, target.ip());
    }

    /// Returns the command line of a pod, as the chart renders it; `None` while the pod waits for a Secret.
    fn launch(&self, objects: &KubernetesObjects, ordinal: usize) -> Option<ServerLaunch> {
        let secrets = &objects.templates[objects.pods[&ordinal].revision].secrets;
        if objects.generated.is_none() && secrets.iter().any(|name| name == GENERATED) {
            return None;
        }
        let addresses = |ordinal| {
            format!(
                "peer = \"{0}:2380\"\nclient = \"{0}:{CLIENT_PORT}\"\n",
                host_name(ordinal)
            )
        };
        let mut text = format!(
            "cluster = {SET:?}\nstateful_set = {SET:?}\nname = {:?}\n",
            pod_name(ordinal)
        );
        text.extend(
            objects
                .join
                .iter()
                .map(|address| format!("join = [{address:?}]\n")),
        );
        text += &format!("[advertise]\n{}", addresses(ordinal));
        for founder in 0..self.plan.founders {
            let (id, name) = (founder + 1, pod_name(founder));
            text += &format!(
                "[[members]]\nid = {id}\nname = {name:?}\n{}",
                addresses(founder)
            );
        }
        let config = Config::load(&text, Vec::new()).expect("a valid configuration");
        let (site, shared) = (self.site.clone(), self.objects.clone());
        let way_in = WayIn::Pod(Arc::new(move || {
            shared.lock().answered.remove(&ordinal);
            Arc::new(ApiConnection {
                site: site.clone(),
                objects: shared.clone(),
                ordinal: Some(ordinal),
            })
        }));
        Some(ServerLaunch {
            secrets: objects.resolve(secrets),
            ..ServerLaunch::new(
                Config {
                    limits: limits(),
                    ..config
                },
                way_in,
            )
        })
    }
}

/// Returns the name of a pod in the Service for peers.
fn host_name(ordinal: usize) -> String {
    format!("{}.{SET}-peers", pod_name(ordinal))
}
