//! The Job before each installation, upgrade and rollback, and `ROLL`: it permits exactly the rollouts that can complete.

use std::sync::Arc;

use sisyphus::lifecycle::{PlannedRollout, PrepareError};
use tokio::sync::oneshot;

use super::{
    api_server::ApiConnection,
    controller::SetController,
    objects::SET,
    plan::{GENERATED, PodTemplate},
};
use crate::{
    deployment::site::{MACHINES, ProcessExit, Supervisor},
    oracle::{OracleResult, Violation},
};

/// The machine of the Job, which never has a pod.
const JOB_MACHINE: usize = MACHINES - 1;

/// The time between two attempts of the Job, in milliseconds.
const BACKOFF_MS: u64 = 1_000;

/// The most attempts. They outlast every outage.
const ATTEMPTS_MAX: u32 = 60;

impl SetController<'_> {
    /// Runs the Job for a template. Returns true if it permits the rollout.
    pub async fn prepare(&mut self, new: &PodTemplate) -> Result<bool, Violation> {
        let mut failure = String::new();
        for _ in 0..ATTEMPTS_MAX {
            let had_secret = self.objects.lock().generated.is_some();
            let refusal = match self.run_job(new).await? {
                Ok(_) => None,
                Err(PrepareError::Refused(reason)) => Some(reason),
                Err(error) => {
                    failure = error.to_string();
                    self.wait(BACKOFF_MS).await?;
                    continue;
                }
            };
            self.site
                .note(format_args!("the Job ends with the refusal {refusal:?}"));
            self.check_verdict(new, had_secret, refusal.as_deref())?;
            return Ok(refusal.is_none());
        }
        Err(Violation::new(
            "ROLL",
            format!("the Job keeps failing: {failure}"),
        ))
    }

    /// Runs the command of the Job once, with the arguments that the chart gives it.
    async fn run_job(
        &mut self,
        new: &PodTemplate,
    ) -> Result<Result<Vec<String>, PrepareError>, Violation> {
        let rollout = PlannedRollout {
            set: SET.to_owned(),
            generated: new.secrets.iter().find(|name| *name == GENERATED).cloned(),
            secrets: Some(new.secrets.join(",").as_str().into()),
            releases_replicas: true,
        };
        let (site, (sender, mut receiver)) = (self.site.clone(), oneshot::channel());
        let api = Arc::new(ApiConnection {
            site: site.clone(),
            objects: self.objects.clone(),
            ordinal: None,
        });
        site.start_program(JOB_MACHINE, |_| async move {
            drop(sender.send(rollout.prepare_on(api, [7; 32]).await));
            ProcessExit::Stopped
        });
        self.until("the Job ends", |_| !site.is_running(JOB_MACHINE))
            .await?;
        Ok(receiver
            .try_recv()
            .expect("no fault strikes the machine of the Job"))
    }

    /// Compares the verdict of the Job with the pods, as it has seen them.
    fn check_verdict(
        &self,
        new: &PodTemplate,
        had_secret: bool,
        refusal: Option<&str>,
    ) -> OracleResult {
        let objects = self.objects.lock();
        let (seen, wrong) = (objects.read_by_job, |what: String| {
            Err(Violation::new("ROLL", what))
        });
        let old = objects.templates.get(seen.current);
        let is_legacy = old.is_some_and(|old| old.is_legacy) && seen.pods > 0;
        // Pods of release 0.2 cannot accept a secret beside their own, so they must get none unasked.
        if new.secrets.iter().any(|name| name == GENERATED)
            && !had_secret
            && objects.generated != Some(!is_legacy)
        {
            return wrong(format!(
                "the generated Secret has a secret: {:?}; the pods are {old:?}",
                objects.generated
            ));
        }
        let is_compatible = old.filter(|_| seen.ready > 0).is_none_or(|old| {
            let [old, new] = [old, new].map(|template| objects.resolve(&template.secrets));
            old.contains(&new[0]) && new.contains(&old[0])
        });
        let is_majority = |pods: usize| 2 * pods > seen.pods;
        let costs_majority =
            is_legacy && seen.pods >= 3 && is_majority(seen.ready) && !is_majority(seen.ready - 1);
        match refusal {
            None if !is_compatible || costs_majority => wrong(format!(
                "the Job permits {new:?} after {old:?}, with {seen:?}"
            )),
            None if objects.is_scaled_by_hand => {
                wrong("`kubectl scale` still owns the number of replicas".to_owned())
            }
            Some(reason) if is_compatible && !costs_majority => wrong(format!(
                "the Job refuses {new:?} after {old:?}, with {seen:?}: {reason}"
            )),
            _ => Ok(()),
        }
    }
}
