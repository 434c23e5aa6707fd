//! The life of a StatefulSet as plain data.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use crate::{
    deployment::{
        plan::TimedStep,
        site::{DiskCut, MachineFault},
    },
    draw::log_uniform,
};

/// The Secret that the Job creates.
pub(super) const GENERATED: &str = "db-cluster-secret";

/// The name in a list of Secrets that stands for none.
pub(super) const NO_SECRET: &str = "-";

/// The names in the lists of Secrets that the chart renders together with its Job.
const SECRETS: [&str; 3] = [GENERATED, "first", "second"];

/// The most pods.
pub(in crate::deployment) const REPLICAS_MAX: usize = 5;

/// A StatefulSet from its installation on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct StatefulSetPlan {
    /// The number of initial members, and of the first pods.
    pub(super) founders: usize,
    /// The first template.
    pub(super) template: PodTemplate,
    /// The time from the deletion of a pod to its SIGTERM, in milliseconds.
    pub(super) pre_stop_ms: u64,
    /// The time for which a pod must be ready before a rollout goes on, in milliseconds.
    pub(super) min_ready_ms: u64,
    /// True if a pod that is scaled away loses its volume.
    pub(super) deletes_volumes: bool,
    /// The steps of the operator, and the faults.
    pub steps: Vec<TimedStep<SetStep>>,
    /// True if a majority of the volumes is lost at the very end.
    pub(super) loses_majority: bool,
}

/// The template of pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PodTemplate {
    /// The Secrets that a pod accepts from its peers. It sends the first one.
    pub secrets: Vec<String>,
    /// True for the chart of release 0.2, whose pods do not wait for their turn.
    pub is_legacy: bool,
}

/// A step of the operator, or a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum SetStep {
    /// `kubectl scale`, and an outage that begins with it.
    Scale {
        replicas: usize,
        outage: Option<ApiOutage>,
    },
    /// An upgrade with the same Secrets.
    Rollout,
    /// An upgrade with other Secrets, after all earlier ones are complete.
    ChangeSecrets(Vec<String>),
    /// The return to the previous template.
    Rollback,
    /// All pods stop, and return `ms` after the last one has gone.
    Pause { how: PauseKind, ms: u64 },
    /// `kubectl delete pod`, with or without `--now`.
    DeletePod { ordinal: usize, at_once: bool },
    /// The loss of one volume of a settled cluster.
    LoseVolume { ordinal: usize },
    /// A failure of the Kubernetes API.
    Outage(ApiOutage),
    /// A fault of a pod's machine.
    Fault(MachineFault),
    /// A wait until the cluster is settled.
    Settle,
    /// A short wait until a pod is being deleted.
    AwaitDeletion { ordinal: usize },
}

/// A way to stop all pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::deployment) enum PauseKind {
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
pub(in crate::deployment) struct ApiOutage {
    /// The only pod whose requests fail; `None` for all.
    pub(super) ordinal: Option<usize>,
    /// True if requests get no answer, false if they get an error.
    pub(super) hangs: bool,
    /// Its duration in milliseconds.
    pub(super) ms: u64,
}

impl StatefulSetPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> StatefulSetPlan {
        let (founders, is_legacy) = (*rng.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5]), rng.chance(0.15));
        let secret = *rng.pick(&SECRETS[..2]);
        // Release 0.2 generates no Secret.
        let first = if is_legacy && secret == GENERATED {
            NO_SECRET
        } else {
            secret
        };
        let (mut steps, mut replicas) = (Vec::new(), founders);
        if rng.chance(0.7) {
            steps.push(TimedStep::next(SetStep::Settle));
        }
        for _ in 0..rng.between(1, 5) {
            let mut episode = episode(rng, &mut replicas, secret).into_iter();
            steps.extend(episode.next().map(|first| TimedStep::later(rng, first)));
            steps.extend(episode.map(TimedStep::next));
        }
        StatefulSetPlan {
            founders,
            template: PodTemplate {
                secrets: vec![first.to_owned()],
                is_legacy,
            },
            pre_stop_ms: *rng.pick(&[0, 0, 400, 1_500]),
            min_ready_ms: *rng.pick(&[0, 600]),
            deletes_volumes: rng.chance(0.3),
            steps,
            loses_majority: rng.chance(0.15),
        }
    }
}

impl ApiOutage {
    fn draw(rng: &mut Rng, replicas: usize) -> ApiOutage {
        ApiOutage {
            ordinal: rng.chance(0.4).then(|| rng.below(replicas as u64) as usize),
            hangs: rng.chance(0.5),
            ms: log_uniform(rng, 1_000, 15_000),
        }
    }
}

/// Draws steps that follow each other at once. `secret` is the first Secret of the set.
fn episode(rng: &mut Rng, replicas: &mut usize, secret: &str) -> Vec<SetStep> {
    let (count, ordinal) = (*replicas, rng.below(*replicas as u64) as usize);
    match rng.below(20) {
        0..5 => {
            let sizes = count.saturating_sub(2).max(1)..=REPLICAS_MAX.min(count + 2);
            *replicas = *rng.pick(&Vec::from_iter(sizes.filter(|size| *size != count)));
            let outage = rng.chance(0.4).then(|| ApiOutage::draw(rng, count));
            let mut steps = vec![SetStep::Scale {
                replicas: *replicas,
                outage,
            }];
            if *replicas > count && rng.chance(0.5) {
                let cut = DiskCut::draw(rng, 40);
                steps.insert(
                    0,
                    SetStep::Fault(MachineFault::Cut {
                        machine: count,
                        cut,
                    }),
                );
            } else if *replicas < count && rng.chance(0.3) {
                // The leader has to remove this one.
                steps.push(SetStep::Fault(crash(count - 1, 1_000)));
            }
            steps
        }
        5 => vec![SetStep::Rollout],
        6..9 if count >= 3 => {
            // The majority depends on the pod that the rollout stops first.
            let mut steps = bare_majority(count, log_uniform(rng, 1_000, 12_000));
            steps.push(SetStep::Rollout);
            steps.extend(
                rng.chance(0.4)
                    .then(|| SetStep::Outage(ApiOutage::draw(rng, count))),
            );
            steps
        }
        9 if count >= 3 => {
            // It depends on two pods that wait together.
            let mut steps = vec![
                SetStep::Settle,
                SetStep::Rollout,
                SetStep::AwaitDeletion { ordinal: count - 2 },
            ];
            steps.extend(bare_majority(count, rng.between(4_000, 9_000)));
            steps.push(SetStep::Rollout);
            steps
        }
        10 | 11 => {
            let mut names = vec![*rng.pick(&SECRETS), *rng.pick(&[secret, secret, GENERATED])];
            rng.shuffle(&mut names);
            names.truncate(*rng.pick(&[1, 2, 2]));
            names.dedup();
            vec![SetStep::ChangeSecrets(
                names.into_iter().map(str::to_owned).collect(),
            )]
        }
        12 => vec![SetStep::Rollback],
        13 => {
            let kinds = [
                PauseKind::NoReplicas,
                PauseKind::NoReplicas,
                PauseKind::Deleted,
                PauseKind::Uninstalled,
            ];
            vec![SetStep::Pause {
                how: *rng.pick(&kinds),
                ms: rng.below(2_000),
            }]
        }
        14 => vec![SetStep::DeletePod {
            ordinal,
            at_once: rng.chance(0.5),
        }],
        15 | 16 => {
            let cut = MachineFault::Cut {
                machine: ordinal,
                cut: DiskCut::draw(rng, 40),
            };
            let cut = rng.chance(0.5).then_some(SetStep::Fault(cut));
            [SetStep::LoseVolume { ordinal }]
                .into_iter()
                .chain(cut)
                .collect()
        }
        17 => vec![SetStep::Outage(ApiOutage::draw(rng, count))],
        _ => vec![SetStep::Fault(MachineFault::draw(rng, count))],
    }
}

/// Returns the crashes of the lowest pods that leave exactly a majority.
fn bare_majority(replicas: usize, ms: u64) -> Vec<SetStep> {
    (0..(replicas - 1) / 2)
        .map(|machine| SetStep::Fault(crash(machine, ms)))
        .collect()
}

fn crash(machine: usize, ms: u64) -> MachineFault {
    MachineFault::Crash {
        machine,
        loses_power: false,
        ms,
    }
}
