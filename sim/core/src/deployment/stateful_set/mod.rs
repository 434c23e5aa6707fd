//! A cluster in Kubernetes, as the Helm chart installs it.
//!
//! * [`plan`]: the steps; [`objects`], [`api_server`], [`controller`]: Kubernetes.
//! * [`turns`], [`stays`], [`job`]: the oracles `TURN`, `STAY` and `ROLL`.
//!
//! The operator keeps the rules of docs/kubernetes.md that protect the majority, and no others. A volume is lost, and the secret
//! changes, only in a settled cluster. A scale-down after which the remaining pods are no majority of the members begins in a
//! settled cluster, and only the API fails until it is complete.

mod api_server;
mod controller;
mod job;
mod objects;
mod plan;
mod stays;
mod turns;

use std::sync::Arc;

pub(super) use self::plan::{REPLICAS_MAX, StatefulSetPlan};
use self::{
    controller::SetController,
    plan::{ApiOutage, GENERATED, NO_SECRET, PodTemplate, SetStep},
};
use super::site::{Site, Supervisor, audit, start_writer};
use crate::oracle::OracleResult;

/// The longest wait for the deletion of a pod, in milliseconds.
const DELETION_MS_MAX: u64 = 15_000;

/// The time in which pods without a majority could found a second cluster, in milliseconds.
const FOUNDING_MS: u64 = 3_000;

/// The operator of a release.
struct ReleaseOperator<'a> {
    controller: SetController<'a>,
    /// The revision before the present one.
    previous: Option<usize>,
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &StatefulSetPlan) -> OracleResult {
    let mut operator = ReleaseOperator {
        controller: SetController::new(site, plan),
        previous: None,
    };
    // Release 0.2 has no Job.
    if !plan.template.is_legacy {
        operator.controller.prepare(&plan.template).await?;
    }
    {
        let mut objects = operator.controller.objects.lock();
        (objects.replicas, objects.generation) = (plan.founders, 1);
        objects.templates.push(plan.template.clone());
    }
    start_writer(site);
    for step in &plan.steps {
        operator.controller.wait(step.after_ms).await?;
        site.note(format_args!("step {:?}", step.what));
        operator.take(&step.what).await?;
    }
    operator.settle().await?;
    let replicas = operator.replicas();
    audit(&mut operator.controller, 0..replicas).await?;
    if plan.loses_majority {
        (0..replicas).for_each(|ordinal| site.kill(ordinal));
        (0..=replicas / 2).for_each(|ordinal| operator.controller.lose_volume(ordinal));
        site.ledger.lock().is_majority_lost = true;
        operator.controller.wait(FOUNDING_MS).await?;
    }
    Ok(())
}

impl ReleaseOperator<'_> {
    /// Takes one step. One that the state of the set does not permit is left out.
    async fn take(&mut self, step: &SetStep) -> OracleResult {
        let (site, objects) = (
            self.controller.site.clone(),
            self.controller.objects.clone(),
        );
        match *step {
            SetStep::Scale { replicas, outage } => self.scale(replicas, outage).await?,
            SetStep::Rollout => match self.template().secrets {
                // The chart gives the generated Secret to pods that have none.
                secrets if secrets == [NO_SECRET] => {
                    self.upgrade(vec![GENERATED.to_owned()]).await?
                }
                secrets => self.upgrade(secrets).await?,
            },
            SetStep::ChangeSecrets(ref secrets) => {
                self.settle().await?;
                self.upgrade(secrets.clone()).await?;
            }
            SetStep::Rollback => {
                let previous = self
                    .previous
                    .map(|revision| (revision, objects.lock().templates[revision].clone()));
                if let Some((revision, template)) =
                    previous.filter(|(_, template)| !template.is_legacy)
                    && self.controller.prepare(&template).await?
                {
                    self.roll_out(revision);
                }
            }
            SetStep::Pause { how, ms } => {
                objects.lock().pause = Some(how);
                objects.lock().generation += 1;
                self.controller
                    .until("all pods have gone", |_| objects.lock().pods.is_empty())
                    .await?;
                self.controller.wait(ms).await?;
                objects.lock().pause = None;
                objects.lock().generation += 1;
            }
            SetStep::DeletePod { ordinal, at_once } => {
                self.controller.delete(&mut objects.lock(), ordinal);
                if at_once {
                    site.kill(ordinal);
                }
            }
            SetStep::LoseVolume { ordinal } if self.replicas() >= 3 => {
                self.settle().await?;
                self.controller.lose_volume(ordinal % self.replicas());
            }
            SetStep::LoseVolume { .. } => {}
            SetStep::Outage(outage) => self.begin(outage),
            SetStep::Fault(ref fault) => site.inject(fault),
            SetStep::Settle => self.settle().await?,
            SetStep::AwaitDeletion { ordinal } => {
                let end_ms = site.now_ms() + DELETION_MS_MAX;
                let is_deleted = || {
                    objects
                        .lock()
                        .pods
                        .get(&ordinal)
                        .is_none_or(|pod| pod.deletion.is_some())
                };
                self.controller
                    .until("a pod is deleted", |_| {
                        is_deleted() || site.now_ms() > end_ms
                    })
                    .await?;
            }
        }
        Ok(())
    }

    /// Changes the number of pods.
    async fn scale(&mut self, replicas: usize, outage: Option<ApiOutage>) -> OracleResult {
        let objects = self.controller.objects.clone();
        if !self.keeps_majority(replicas) {
            self.settle().await?;
        }
        let is_delicate = !self.keeps_majority(replicas);
        if is_delicate {
            // These pods end after their grace period, whether they have left or not.
            if self.template().is_legacy {
                return Ok(());
            }
            let has_answers = |_: &_| {
                let objects = objects.lock();
                objects
                    .pods
                    .keys()
                    .all(|pod| objects.answered.contains(pod))
            };
            self.controller
                .until("all pods have reached the API", has_answers)
                .await?;
        }
        {
            let mut objects = objects.lock();
            (objects.replicas, objects.is_scaled_by_hand) = (replicas, true);
            objects.generation += 1;
        }
        outage.into_iter().for_each(|outage| self.begin(outage));
        match is_delicate {
            true => self.settle().await,
            false => Ok(()),
        }
    }

    /// Returns true if a change to `replicas` is no scale-down, or if the pods that stay have the volumes of a majority of all
    /// that are or may become voters.
    fn keeps_majority(&self, replicas: usize) -> bool {
        let (roster, objects) = (
            self.controller.site.roster(),
            self.controller.objects.lock(),
        );
        let pod_of = |member| self.controller.tenures.pod_of(member);
        let is_wanted = |member| pod_of(member).is_some_and(|pod| pod < objects.replicas);
        let staying = roster
            .membership
            .voters
            .iter()
            .filter(|voter| pod_of(**voter).is_some_and(|pod| pod < replicas));
        replicas >= objects.replicas
            || objects.pods.keys().all(|pod| *pod < objects.replicas)
                && roster.members.iter().all(|member| is_wanted(member.id))
                && 2 * staying.count() > objects.replicas
    }

    /// Rolls a new template out, if the Job permits it.
    async fn upgrade(&mut self, secrets: Vec<String>) -> OracleResult {
        let template = PodTemplate {
            secrets,
            is_legacy: false,
        };
        if self.controller.prepare(&template).await? {
            let revision = self.controller.objects.lock().templates.len();
            self.controller.objects.lock().templates.push(template);
            self.roll_out(revision);
        }
        Ok(())
    }

    fn roll_out(&mut self, revision: usize) {
        let mut objects = self.controller.objects.lock();
        self.previous = Some(std::mem::replace(&mut objects.update, revision));
        objects.generation += 1;
    }

    /// Begins an outage. It lasts at least as long as the one before.
    fn begin(&self, outage: ApiOutage) {
        let mut objects = self.controller.objects.lock();
        let until_ms = objects.outage.map_or(0, |(_, until_ms)| until_ms);
        objects.outage = Some((
            outage,
            until_ms.max(self.controller.site.now_ms().saturating_add(outage.ms)),
        ));
    }

    /// Waits until all faults of machines have ended, the rollout is complete, the members are the pods, and the founding is
    /// recorded.
    async fn settle(&mut self) -> OracleResult {
        self.controller.site.disarm();
        let is_settled = |controller: &SetController<'_>| {
            let objects = controller.objects.lock();
            let pods = Vec::from_iter(0..objects.replicas);
            objects.join.is_some()
                && objects.status.current == objects.update
                && objects.pods.len() == pods.len()
                && objects
                    .pods
                    .values()
                    .all(|pod| pod.revision == objects.update && pod.deletion.is_none())
                && controller.site.is_settled(&pods)
        };
        let what =
            "the rollout is complete, the members are the pods, and the bootstrap is recorded";
        self.controller.until(what, is_settled).await
    }

    fn replicas(&self) -> usize {
        self.controller.objects.lock().replicas
    }

    /// Returns the template in the specification.
    fn template(&self) -> PodTemplate {
        let objects = self.controller.objects.lock();
        objects.templates[objects.update].clone()
    }
}
