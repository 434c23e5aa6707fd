//! The objects in Kubernetes, and their form in its API.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::plan::{ApiOutage, GENERATED_SECRET, NO_SECRET, PauseKind, PodTemplate};

/// The name of the StatefulSet, of its Service for clients, and of its cluster.
pub(in crate::world) const SET: &str = "db";

/// The name of the ConfigMap that records the founding.
pub(super) const FOUNDED: &str = "db-founded";

/// The state of the API server.
#[derive(Debug, Default)]
pub(super) struct KubernetesObjects {
    /// The wanted number of pods, apart from a pause.
    pub replicas: usize,
    pub pause: Option<PauseKind>,
    /// The number of changes of the specification.
    pub generation: u64,
    /// All revisions of the template; none before the installation.
    pub templates: Vec<PodTemplate>,
    /// The revision that the specification has.
    pub update: usize,
    pub status: SetStatus,
    /// The pods by ordinal.
    pub pods: BTreeMap<usize, Pod>,
    /// The value of `SISYPHUS_JOIN` in the ConfigMap.
    pub join: Option<String>,
    /// The generated Secret: true if it has a secret.
    pub generated: Option<bool>,
    /// True while `kubectl scale` owns the number of replicas.
    pub is_scaled_by_hand: bool,
    /// The latest outage, with its end in milliseconds.
    pub outage: Option<(ApiOutage, u64)>,
    /// The pods whose running node has had an answer from the API.
    pub answered: BTreeSet<usize>,
    /// The status that the Job has read last.
    pub read_by_job: SetStatus,
}

/// The status of the set, which the controller writes after it has acted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SetStatus {
    pub observed_generation: u64,
    /// The revision of the oldest pods.
    pub current: usize,
    pub update: usize,
    pub pods: usize,
    pub ready: usize,
}

/// A pod.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pod {
    pub revision: usize,
    /// The time since which it is ready, in milliseconds.
    pub ready_ms: Option<u64>,
    pub deletion: Option<PodDeletion>,
}

/// The deletion of a pod.
#[derive(Clone, Copy, Debug)]
pub(super) struct PodDeletion {
    /// The time of its SIGTERM, in milliseconds.
    pub signal_ms: u64,
    pub is_signalled: bool,
    pub grace_s: u64,
}

/// Returns the name of a pod.
pub(in crate::world) fn pod_name(ordinal: usize) -> String {
    format!("{SET}-{ordinal}")
}

/// Returns the ordinal in the name of a pod or a revision.
pub(super) fn ordinal_in(name: &str) -> Option<usize> {
    name.rsplit_once('-')?.1.parse().ok()
}

fn revision_name(revision: usize) -> String {
    format!("{SET}-revision-{revision}")
}

impl KubernetesObjects {
    /// Returns the number of pods that should exist.
    pub fn wanted(&self) -> usize {
        self.pause.map_or(self.replicas, |_| 0)
    }

    /// Returns true if the set has pods, but no place for this one.
    pub fn lacks(&self, ordinal: usize) -> bool {
        self.pause.is_none() && ordinal >= self.replicas
    }

    /// Returns true if the controller has a reason to delete a pod, other than a pause.
    pub fn replaces(&self, ordinal: usize) -> bool {
        let is_outdated = self
            .pods
            .get(&ordinal)
            .is_some_and(|pod| pod.revision != self.update);
        self.pause.is_none() && (is_outdated || self.lacks(ordinal))
    }

    /// Describes the set and its pods, one line each.
    pub fn describe(&self) -> Vec<String> {
        let (wanted, update) = (self.wanted(), self.update);
        let founding = self.join.as_ref().map_or("not recorded", |_| "recorded");
        let set = format!(
            "the set wants {wanted} pods of revision {update}; the bootstrap is {founding}"
        );
        let pods = self.pods.iter().map(|(ordinal, pod)| {
            let since = |deletion: PodDeletion| format!(", deleted at {} ms", deletion.signal_ms);
            let deleted = pod.deletion.map(since).unwrap_or_default();
            format!("pod {ordinal} has revision {}{deleted}", pod.revision)
        });
        std::iter::once(set).chain(pods).collect()
    }

    /// Returns true if the bootstrap is recorded, and exactly the wanted pods exist, with the present template.
    pub fn is_rolled_out(&self) -> bool {
        let is_current = |pod: &Pod| pod.revision == self.update && pod.deletion.is_none();
        self.join.is_some()
            && self.status.current == self.update
            && self.pods.keys().copied().eq(0..self.replicas)
            && self.pods.values().all(is_current)
    }

    /// Returns the contents of a template's Secrets; `None` stands for one without a secret.
    pub fn resolve(&self, template: &PodTemplate) -> Vec<Option<String>> {
        let is_empty = |name: &str| {
            name == NO_SECRET || name == GENERATED_SECRET && self.generated == Some(false)
        };
        let contents = |name: &str| (!is_empty(name)).then(|| name.to_owned());
        template.secret_names().map(contents).collect()
    }

    /// Returns the StatefulSet; `None` if it does not exist.
    pub fn set_object(&self) -> Option<Value> {
        let exists =
            !self.templates.is_empty() && matches!(self.pause, None | Some(PauseKind::NoReplicas));
        let mut owners = vec![json!({ "manager": "helm" })];
        owners.extend(
            self.is_scaled_by_hand
                .then(|| json!({ "manager": "kubectl", "subresource": "scale" })),
        );
        exists.then(|| {
            json!({
                "metadata": {
                    "generation": self.generation,
                    "resourceVersion": self.generation.to_string(),
                    "annotations": { "sisyphus-founded-config-map": FOUNDED },
                    "managedFields": owners,
                },
                "spec": { "replicas": self.wanted() },
                "status": {
                    "observedGeneration": self.status.observed_generation,
                    "currentRevision": revision_name(self.status.current),
                    "updateRevision": revision_name(self.status.update),
                    "replicas": self.status.pods,
                    "readyReplicas": self.status.ready,
                },
            })
        })
    }

    /// Returns a pod; `None` if it does not exist.
    pub fn pod_object(&self, ordinal: usize) -> Option<Value> {
        let pod = self.pods.get(&ordinal)?;
        Some(json!({ "metadata": {
            "labels": { "controller-revision-hash": revision_name(pod.revision) },
            "deletionGracePeriodSeconds": pod.deletion.map(|deletion| deletion.grace_s),
        } }))
    }

    /// Returns a ControllerRevision; `None` if it does not exist.
    pub fn revision_object(&self, name: &str) -> Option<Value> {
        let PodTemplate { secrets, is_legacy } = self.templates.get(ordinal_in(name)?)?;
        let template = match is_legacy {
            true if secrets == NO_SECRET => json!({ "spec": { "volumes": [] } }),
            true => {
                json!({ "spec": { "volumes": [{ "name": "secret", "secret": { "secretName": secrets } }] } })
            }
            false => {
                json!({ "metadata": { "annotations": { "sisyphus-peer-secrets": secrets } } })
            }
        };
        Some(json!({ "data": { "spec": { "template": template } } }))
    }

    /// Returns the generated Secret; `None` if it does not exist.
    pub fn secret_object(&self) -> Option<Value> {
        self.generated.map(|has_secret| match has_secret {
            true => json!({ "data": { "secret": "c2VjcmV0" } }),
            false => json!({ "data": { "absent": "dHJ1ZQ==" } }),
        })
    }
}
