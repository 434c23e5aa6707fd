//! The generation of a StatefulSet, and of the episodes in its life: steps of its operator, with the faults that make them hard.

use sisyphus::{rng::Rng, types::NodeId};

use super::deployments::cut_start;
use crate::{
    draw::log_uniform,
    plan::{
        ApiOutage, ChartValues, Deployment, Fault, FaultKind, FaultTarget, GENERATED_SECRET,
        NO_SECRET, NodeEvent, PODS_MAX, PauseKind, Plan, PodTemplate, SetStep, Trigger, Until,
    },
};

/// The names in the lists of Secrets that the chart renders together with its Job.
const SECRETS: [&str; 3] = [GENERATED_SECRET, "first", "second"];

/// The time for all remaining steps after the faults, in milliseconds. It covers several turns of a rollout, and two searches of the
/// leader for members without a pod.
const PATIENCE_MS: u64 = 300_000;

/// The factor by which clients send fewer requests than in other runs.
const CLIENT_SLOWDOWN: u64 = 4;

/// Generates the episodes of one set.
struct SetGenerator<'a> {
    rng: &'a mut Rng,
    faults: Vec<Fault>,
    /// The beginning of the present episode, in milliseconds.
    ms: u64,
    /// The number of pods by then.
    replicas: usize,
    /// The number of members so far, if each has joined at its first attempt.
    members: u64,
    /// The first Secret of the set.
    secret: &'static str,
}

/// Makes the servers of a plan the pods of a StatefulSet, and returns its episodes. Pods take turns over many seconds, so the
/// run becomes longer, and its ticks and clients slower.
pub(super) fn install(plan: &mut Plan, rng: &mut Rng) -> Vec<Fault> {
    plan.nodes = *rng.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5]);
    let secret = *rng.pick(&SECRETS[..2]);
    plan.deployment = Deployment::Kubernetes(chart_values(secret, rng));
    let mut generator = SetGenerator {
        ms: *rng.pick(&[300, 2_500, 2_500]),
        rng,
        faults: Vec::new(),
        replicas: plan.nodes as usize,
        members: plan.nodes,
        secret,
    };
    for _ in 0..generator.rng.between(1, 4) {
        generator.episode();
        generator.ms += log_uniform(generator.rng, 1_000, 15_000);
    }
    let safety_ms = plan.safety_ms.max(generator.ms + 5_000);
    let slowdown = (CLIENT_SLOWDOWN * safety_ms).div_ceil(plan.safety_ms);
    plan.workload.think_ms_max *= slowdown;
    plan.api.think_ms_max *= if plan.api.roles.is_empty() {
        1
    } else {
        slowdown
    };
    plan.safety_ms = safety_ms;
    plan.liveness_ms += PATIENCE_MS;
    plan.limits.tick_ms = 100;
    plan.limits.heartbeat_ticks = 1;
    plan.limits.election_ticks = 5;
    generator.faults
}

fn chart_values(secret: &str, rng: &mut Rng) -> ChartValues {
    let is_legacy = rng.chance(0.15);
    // Release 0.2 generates no Secret.
    let has_none = is_legacy && secret == GENERATED_SECRET;
    ChartValues {
        template: PodTemplate {
            secrets: if has_none { NO_SECRET } else { secret }.to_owned(),
            is_legacy,
        },
        pre_stop_ms: *rng.pick(&[0, 0, 400, 1_500]),
        min_ready_ms: *rng.pick(&[0, 600]),
        deletes_volumes: rng.chance(0.3),
    }
}

impl SetGenerator<'_> {
    fn episode(&mut self) {
        let ordinal = self.rng.below(self.replicas as u64) as usize;
        match self.rng.below(18) {
            0..5 => self.scale(),
            5 => self.step(SetStep::Rollout),
            6..9 if self.replicas >= 3 => {
                // The majority depends on the pod that the rollout stops first.
                let down_ms = log_uniform(self.rng, 1_000, 12_000);
                self.roll_out_over_bare_majority(self.now(), down_ms);
                if self.rng.chance(0.4) {
                    let outage = self.outage();
                    self.step(SetStep::Outage(outage));
                }
            }
            9 if self.replicas >= 3 => {
                // It depends on two pods that wait together.
                self.step(SetStep::Rollout);
                let second_deletion = Trigger::Event {
                    node: None,
                    event: NodeEvent::PodDeleted,
                    nth: 2,
                    from_ms: self.ms,
                };
                let down_ms = self.rng.between(4_000, 9_000);
                self.roll_out_over_bare_majority(second_deletion, down_ms);
                self.ms += down_ms;
            }
            10 | 11 => self.change_secrets(),
            12 => self.step(SetStep::Rollback),
            13 => self.pause(),
            14 => {
                let at_once = self.rng.chance(0.5);
                self.step(SetStep::DeletePod { ordinal, at_once });
            }
            15 | 16 => {
                self.step(SetStep::LoseVolume { ordinal });
                self.join();
            }
            17 => {
                let outage = self.outage();
                self.step(SetStep::Outage(outage));
            }
            _ => self.step(SetStep::Rollout),
        }
    }

    fn now(&self) -> Trigger {
        Trigger::At { ms: self.ms }
    }

    fn step(&mut self, step: SetStep) {
        self.step_at(self.now(), step);
    }

    fn step_at(&mut self, when: Trigger, step: SetStep) {
        let fault = Fault::new(when, FaultKind::Kubectl { step }, Until::After { ms: 1 });
        self.faults.push(fault);
    }

    fn crash(&mut self, when: Trigger, ordinals: std::ops::Range<usize>, ms: u64) {
        let slots = ordinals.map(|ordinal| NodeId(ordinal as u64 + 1));
        let who = FaultTarget::Nodes(slots.collect());
        let fault = Fault::new(when, FaultKind::Crash { who }, Until::After { ms });
        self.faults.push(fault);
    }

    fn outage(&mut self) -> ApiOutage {
        let rng = &mut *self.rng;
        let ordinal = rng.below(self.replicas as u64) as usize;
        ApiOutage {
            ordinal: rng.chance(0.4).then_some(ordinal),
            hangs: rng.chance(0.5),
            length_ms: log_uniform(rng, 1_000, 15_000),
        }
    }

    fn scale(&mut self) {
        let before = self.replicas;
        let sizes = before.saturating_sub(2).max(1)..=PODS_MAX.min(before + 2);
        let sizes = Vec::from_iter(sizes.filter(|size| *size != before));
        let outage = self.rng.chance(0.4).then(|| self.outage());
        let replicas = *self.rng.pick(&sizes);
        self.replicas = replicas;
        self.step(SetStep::Scale { replicas, outage });
        (before..replicas).for_each(|_| self.join());
        if replicas < before && self.rng.chance(0.3) {
            // The leader has to remove this one.
            let when = Trigger::At { ms: self.ms + 1 };
            self.crash(when, before - 1..before, 1_000);
        }
    }

    /// Counts a new member. In half of the cases its start is cut short, or the discarding of its pod's old data.
    fn join(&mut self) {
        self.members += 1;
        if self.rng.chance(0.5) {
            let node = NodeId(self.rng.between(self.members - 1, self.members));
            let node = self.rng.chance(0.7).then_some(node);
            self.faults.push(cut_start(node, self.ms, self.rng));
        }
    }

    /// Crashes so many of the lowest pods that exactly a majority is left, and begins a rollout.
    fn roll_out_over_bare_majority(&mut self, when: Trigger, down_ms: u64) {
        self.crash(when.clone(), 0..(self.replicas - 1) / 2, down_ms);
        self.step_at(when, SetStep::Rollout);
    }

    fn change_secrets(&mut self) {
        let rng = &mut *self.rng;
        let secret = self.secret;
        let mut names = vec![
            *rng.pick(&SECRETS),
            *rng.pick(&[secret, secret, GENERATED_SECRET]),
        ];
        rng.shuffle(&mut names);
        names.truncate(*rng.pick(&[1, 2, 2]));
        names.dedup();
        let secrets = names.join(",");
        self.step(SetStep::ChangeSecrets { secrets });
    }

    fn pause(&mut self) {
        let kinds = [
            PauseKind::NoReplicas,
            PauseKind::NoReplicas,
            PauseKind::Deleted,
            PauseKind::Uninstalled,
        ];
        let how = *self.rng.pick(&kinds);
        let length_ms = self.rng.below(2_000);
        self.step(SetStep::Pause { how, length_ms });
    }
}
