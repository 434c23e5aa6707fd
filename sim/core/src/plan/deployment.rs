//! The ways of deployment: the rules by which servers find their places, and the tools of their operator.

use serde::{Deserialize, Serialize};

use super::FaultKind;

/// The Secret that the Job of the Helm chart creates.
pub const GENERATED_SECRET: &str = "db-cluster-secret";

/// The name in a list of Secrets that stands for none.
pub const NO_SECRET: &str = "-";

/// The most pods of a StatefulSet.
pub const PODS_MAX: usize = 5;

/// The way in which the servers of a run are started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Deployment {
    /// The founders list each other in the server's own settings, and later nodes join.
    #[default]
    Listed,
    /// The servers have etcd's flags. Their operator changes the members by etcd's commands, and makes mistakes.
    EtcdFlags,
    /// The servers are the pods of a StatefulSet, as the Helm chart installs it.
    Kubernetes(ChartValues),
}

/// The settings with which a StatefulSet is installed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChartValues {
    /// The first template.
    pub template: PodTemplate,
    /// The time from the deletion of a pod to its SIGTERM, in milliseconds.
    pub pre_stop_ms: u64,
    /// The time for which a pod must be ready before a rollout goes on, in milliseconds.
    pub min_ready_ms: u64,
    /// True if a pod that is scaled away loses its volume.
    pub deletes_volumes: bool,
}

/// The template of pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PodTemplate {
    /// The Secrets that a pod accepts from its peers, separated by commas. It sends the first one.
    pub secrets: String,
    /// True for the chart of release 0.2, whose pods do not wait for their turn.
    pub is_legacy: bool,
}

/// A step of the operator of a StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "verb", rename_all = "kebab-case", deny_unknown_fields)]
pub enum SetStep {
    /// `kubectl scale`.
    Scale {
        /// The number of pods.
        replicas: usize,
        /// An outage that begins with it.
        outage: Option<ApiOutage>,
    },
    /// An upgrade with the same Secrets.
    Rollout,
    /// An upgrade with other Secrets, after all earlier ones are complete.
    ChangeSecrets {
        /// The Secrets, as in a [`PodTemplate`].
        secrets: String,
    },
    /// The return to the previous template.
    Rollback,
    /// All pods stop, and return.
    Pause {
        /// The means.
        how: PauseKind,
        /// The time after the last pod has gone, in milliseconds.
        length_ms: u64,
    },
    /// `kubectl delete pod`.
    DeletePod {
        /// The pod.
        ordinal: usize,
        /// True for `--now`.
        at_once: bool,
    },
    /// The loss of one volume, as soon as the cluster is settled.
    LoseVolume {
        /// The pod, counted in a circle.
        ordinal: usize,
    },
    /// A failure of the Kubernetes API.
    Outage(ApiOutage),
}

/// A way to stop all pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseKind {
    /// The set is scaled to 0.
    NoReplicas,
    /// The set is deleted.
    Deleted,
    /// The set and its service account are deleted.
    Uninstalled,
}

/// A time in which requests to the Kubernetes API fail. The controller and the kubelets are not affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiOutage {
    /// The only pod whose requests fail; `None` for all.
    pub ordinal: Option<usize>,
    /// True if requests get no answer, false if they get an error.
    pub hangs: bool,
    /// Its duration in milliseconds.
    pub length_ms: u64,
}

impl Deployment {
    /// Returns the settings of the StatefulSet, if the servers are pods.
    pub fn chart(&self) -> Option<&ChartValues> {
        match self {
            Deployment::Kubernetes(values) => Some(values),
            Deployment::Listed | Deployment::EtcdFlags => None,
        }
    }

    /// Returns true if its operator has the means to cause a fault, and to deal with it.
    pub fn permits(&self, fault: &FaultKind) -> bool {
        use FaultKind::*;
        match fault {
            Kubectl { .. } | LostVolumes => self.chart().is_some(),
            UpdateMember { .. } => *self == Deployment::EtcdFlags,
            // These rest on the server's own settings for members.
            Relocate { .. }
            | Disaster { .. }
            | Clone { .. }
            | ForeignCluster { .. }
            | Learner
            | DividedFounders
            | RivalCluster => *self == Deployment::Listed,
            Wipe { directory, .. } if directory.is_empty() => *self == Deployment::Listed,
            // In Kubernetes the members follow the pods, which only a kubelet stops.
            Grow
            | Upgrade { .. }
            | Shrink { .. }
            | Replace { .. }
            | Stop { .. }
            | Impostor { .. }
            | Forgery { .. }
            | Drill { .. }
            | NeededDamage { .. }
            | Rollback { .. }
            | Divergence
            | Rot(_)
            | Disagreement
            | LostShard
            | WrongValue { .. } => self.chart().is_none(),
            _ => true,
        }
    }
}

impl PodTemplate {
    /// Returns the names of its Secrets; at least one.
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        self.secrets.split(',')
    }

    /// Returns true if its pods use the Secret that the Job creates.
    pub fn uses_generated_secret(&self) -> bool {
        self.secret_names().any(|name| name == GENERATED_SECRET)
    }
}
