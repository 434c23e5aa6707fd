//! The operator of a StatefulSet, who takes one step after the other. Steps may outlast the faults.
//!
//! The operator keeps the rules of docs/kubernetes.md that protect the majority, and no others. A volume is lost, and the secret
//! changes, only in a settled cluster. A scale-down after which the remaining pods may be no majority of a group begins in a
//! settled cluster. While the data of a pod is damaged, no other one
//! loses its volume, and the set does not shrink.

use std::{sync::Arc, time::Duration};

use parking_lot::MutexGuard;
use tokio::time::sleep;

use super::{Kubernetes, controller::ROUND, objects::KubernetesObjects};
use crate::{
    oracle::OracleResult,
    plan::{ApiOutage, FaultKind, GENERATED_SECRET, NO_SECRET, PauseKind, PodTemplate, SetStep},
    world::{POLL, World, failure_policy::Copies},
};

/// The operator of a release.
struct ReleaseOperator {
    world: Arc<World>,
    /// The revision before the present one.
    previous: Option<usize>,
}

impl Kubernetes {
    /// Gives the step of the fault with this index to the operator.
    pub(in crate::world) fn request_step(&self, index: usize) {
        self.steps.lock().push_back(index);
    }

    /// Installs the set, and takes the requested steps until the run ends.
    pub(super) async fn operate_set(self: Arc<Self>) {
        let world = self.world.get();
        let mut operator = ReleaseOperator {
            world: world.clone(),
            previous: None,
        };
        let mut verdict = operator.install().await;
        while verdict.is_ok() {
            let next = self.steps.lock().front().copied();
            match next.map(|index| &world.plan.faults[index].what) {
                Some(FaultKind::Kubectl { step }) => {
                    verdict = operator.take(step).await;
                    self.steps.lock().pop_front();
                }
                _ => sleep(ROUND / 4).await,
            }
        }
        world.check(|_| verdict);
    }
}

impl ReleaseOperator {
    fn objects(&self) -> MutexGuard<'_, KubernetesObjects> {
        self.world.kubernetes.objects.lock()
    }

    async fn install(&self) -> OracleResult {
        let plan = &self.world.plan;
        let values = plan.deployment.chart().expect("the servers are pods");
        // Release 0.2 has no Job.
        if !values.template.is_legacy {
            self.world
                .kubernetes
                .prepare_rollout(&values.template)
                .await?;
        }
        let mut objects = self.objects();
        objects.templates.push(values.template.clone());
        objects.replicas = plan.nodes as usize;
        objects.generation = 1;
        Ok(())
    }

    /// Takes one step. One that the state of the set does not permit is left out.
    async fn take(&mut self, step: &SetStep) -> OracleResult {
        match *step {
            SetStep::Scale { replicas, outage } => self.scale(replicas, outage).await,
            SetStep::Rollout => match self.template().secrets {
                // The chart gives the generated Secret to pods that have none.
                secrets if secrets == NO_SECRET => self.upgrade(GENERATED_SECRET).await?,
                secrets => self.upgrade(&secrets).await?,
            },
            SetStep::ChangeSecrets { ref secrets } => {
                self.settle().await;
                self.upgrade(secrets).await?;
            }
            SetStep::Rollback => self.roll_back().await?,
            SetStep::Pause { how, length_ms } => self.pause(how, length_ms).await,
            SetStep::DeletePod { ordinal, at_once } => {
                self.world
                    .kubernetes
                    .delete_pod(&mut self.objects(), ordinal);
                if at_once {
                    self.world
                        .restart_after(self.world.kubernetes.pod_node(ordinal), || {});
                }
            }
            SetStep::LoseVolume { ordinal } if self.replicas() >= 3 => {
                self.settle().await;
                if self.world.impaired().is_empty() {
                    self.world.kubernetes.lose_volume(ordinal % self.replicas());
                }
            }
            SetStep::LoseVolume { .. } => {}
            SetStep::Outage(outage) => self.begin(outage),
        }
        Ok(())
    }

    /// Changes the number of pods.
    async fn scale(&self, replicas: usize, outage: Option<ApiOutage>) {
        if replicas < self.replicas() && !self.world.impaired().is_empty() {
            return;
        }
        if !self.keeps_majority(replicas) {
            self.settle().await;
        }
        if self.keeps_majority(replicas) {
            return self.set_replicas(replicas, outage);
        }
        // These pods end after their grace period, whether they have left or not.
        if self.template().is_legacy {
            return;
        }
        self.settle().await;
        self.until(|objects| objects.pods.keys().all(|it| objects.answered.contains(it)))
            .await;
        self.set_replicas(replicas, outage);
        let disturbs = |it: &FaultKind| it.who().is_some() || it.cuts_links();
        let was_disturbed = self.world.nemesis.has_active_fault(disturbs);
        let strikes = self.world.nemesis.count_strikes(disturbs);
        while !self.is_settled() {
            // A pod that does not serve ends at once, with its vote.
            if was_disturbed || self.world.nemesis.count_strikes(disturbs) > strikes {
                self.world.weigh_loss(Copies::None);
            }
            sleep(POLL).await;
        }
    }

    fn set_replicas(&self, replicas: usize, outage: Option<ApiOutage>) {
        let text = || format!("the set is scaled to {replicas}");
        self.world.tell("kubernetes", text);
        outage.into_iter().for_each(|outage| self.begin(outage));
        let mut objects = self.objects();
        objects.replicas = replicas;
        objects.is_scaled_by_hand = true;
        objects.generation += 1;
    }

    /// Returns true if a change to `replicas` is no scale-down, or if the pods that stay have the volumes of a majority of all
    /// that are or may become voters. Two pods may be the majority of a data shard.
    fn keeps_majority(&self, replicas: usize) -> bool {
        let roster = self.world.agreed_roster();
        let objects = self.objects();
        let tenures = self.world.kubernetes.tenures.lock();
        let is_below = |member, end| tenures.pod_of(member).is_some_and(|pod| pod < end);
        let voters = roster.membership.voters.iter();
        let staying = voters.filter(|voter| is_below(**voter, replicas));
        replicas >= objects.replicas
            || objects.pods.keys().all(|pod| *pod < objects.replicas)
                && (roster.members.iter()).all(|member| is_below(member.id, objects.replicas))
                && 2 * staying.count() > objects.replicas
                && (self.world.plan.shards == 1 || replicas + 1 == objects.replicas)
    }

    async fn pause(&self, how: PauseKind, length_ms: u64) {
        let set_pause = |pause| {
            let mut objects = self.objects();
            objects.pause = pause;
            objects.generation += 1;
        };
        set_pause(Some(how));
        self.until(|objects| objects.pods.is_empty()).await;
        sleep(Duration::from_millis(length_ms)).await;
        set_pause(None);
    }

    /// Rolls a new template out, if the Job permits it.
    async fn upgrade(&mut self, secrets: &str) -> OracleResult {
        let template = PodTemplate {
            secrets: secrets.to_owned(),
            is_legacy: false,
        };
        if self.world.kubernetes.prepare_rollout(&template).await? {
            let revision = self.objects().templates.len();
            self.objects().templates.push(template);
            self.roll_out(revision);
        }
        Ok(())
    }

    /// Returns to the previous template, if it has a Job and that permits it.
    async fn roll_back(&mut self) -> OracleResult {
        let Some(revision) = self.previous else {
            return Ok(());
        };
        let template = self.objects().templates[revision].clone();
        if !template.is_legacy && self.world.kubernetes.prepare_rollout(&template).await? {
            self.roll_out(revision);
        }
        Ok(())
    }

    fn roll_out(&mut self, revision: usize) {
        let mut objects = self.world.kubernetes.objects.lock();
        self.previous = Some(std::mem::replace(&mut objects.update, revision));
        objects.generation += 1;
    }

    /// Begins an outage. It lasts at least as long as the one before.
    fn begin(&self, outage: ApiOutage) {
        let mut objects = self.objects();
        let earlier_end_ms = objects.outage.map_or(0, |(_, end_ms)| end_ms);
        let end_ms = self.world.now_ms().saturating_add(outage.length_ms);
        objects.outage = Some((outage, end_ms.max(earlier_end_ms)));
    }

    /// Waits until the members are the pods, and each of them is ready and knows that.
    async fn settle(&self) {
        while !self.is_settled() {
            sleep(ROUND).await;
        }
    }

    fn is_settled(&self) -> bool {
        let world = &self.world;
        let is_informed = |node| {
            let own = world.roster_at(node);
            own.is_some_and(|own| own.members == world.agreed_roster().members)
        };
        let is_settled = |node| world.kubernetes.is_ready(node) && is_informed(node);
        world.kubernetes.is_rolled_out() && world.node_ids().into_iter().all(is_settled)
    }

    /// Waits for a state of the objects. The final checks bound every wait of the operator.
    async fn until(&self, is_reached: impl Fn(&KubernetesObjects) -> bool) {
        while !is_reached(&self.objects()) {
            sleep(ROUND).await;
        }
    }

    fn replicas(&self) -> usize {
        self.objects().replicas
    }

    /// Returns the template in the specification.
    fn template(&self) -> PodTemplate {
        let objects = self.objects();
        objects.templates[objects.update].clone()
    }
}
