//! The Job before each installation, upgrade and rollback, and `ROLL`: it permits exactly the rollouts that can complete.

use std::{sync::Arc, time::Duration};

use sisyphus::lifecycle::{PlannedRollout, PrepareError};
use tokio::time::sleep;

use super::{
    Kubernetes,
    api_server::ApiConnection,
    controller::ROUND,
    objects::{KubernetesObjects, SET},
};
use crate::{
    oracle::{OracleResult, Violation},
    plan::{GENERATED_SECRET, PodTemplate},
    retry::retry_times,
};

/// The time between two attempts of the Job.
const BACKOFF: Duration = Duration::from_secs(1);

/// The most attempts. They outlast every outage.
const ATTEMPTS_MAX: u32 = 60;

impl Kubernetes {
    /// Runs the Job for a template, with the arguments that the chart gives it. Returns true if it permits the rollout.
    pub(super) async fn prepare_rollout(&self, new: &PodTemplate) -> Result<bool, Violation> {
        let world = self.world.get();
        let objects = &self.objects;
        let is_uncounted = || {
            let objects = objects.lock();
            objects.status.pods == 0 && objects.wanted() > 0
        };
        // The pod of the Job starts later than the controller counts those of the set.
        while is_uncounted() {
            sleep(ROUND).await;
        }
        let attempt = || async {
            let had_secret = objects.lock().generated.is_some();
            let rollout = PlannedRollout {
                set: SET.to_owned(),
                generated: (new.uses_generated_secret()).then(|| GENERATED_SECRET.to_owned()),
                secrets: Some(new.secrets.as_str().into()),
                releases_replicas: true,
            };
            let api = Arc::new(ApiConnection::new(&world, None));
            match Box::pin(rollout.prepare_on(api, [7; 32])).await {
                Ok(_) => Ok((had_secret, None)),
                Err(PrepareError::Refused(reason)) => Ok((had_secret, Some(reason))),
                Err(error) => Err(format!("the Job keeps failing: {error}")),
            }
        };
        let verdict = retry_times(ATTEMPTS_MAX, BACKOFF, attempt).await;
        let (had_secret, refusal) = verdict.map_err(|what| Violation::new("ROLL", what))?;
        world.tell("kubernetes", || match &refusal {
            Some(reason) => format!("the Job refuses the rollout: {reason}"),
            None => "the Job permits the rollout".to_owned(),
        });
        objects
            .lock()
            .check_verdict(new, had_secret, refusal.as_deref())?;
        Ok(refusal.is_none())
    }
}

impl KubernetesObjects {
    /// Compares the verdict of the Job with the pods, as it has seen them.
    fn check_verdict(
        &self,
        new: &PodTemplate,
        had_secret: bool,
        refusal: Option<&str>,
    ) -> OracleResult {
        let seen = self.read_by_job;
        let wrong = |what: String| Err(Violation::new("ROLL", what));
        let old = self.templates.get(seen.current);
        let is_legacy = old.is_some_and(|old| old.is_legacy) && seen.pods > 0;
        // Pods of release 0.2 cannot accept a secret beside their own, so they must get none unasked.
        if new.uses_generated_secret() && !had_secret && self.generated != Some(!is_legacy) {
            let what = match is_legacy {
                true => "the Job generates a secret for pods of release 0.2",
                false => "the Job generates no secret",
            };
            return wrong(what.to_owned());
        }
        let is_compatible = old.filter(|_| seen.pods > 0).is_none_or(|old| {
            let [old, new] = [old, new].map(|template| self.resolve(template));
            old.contains(&new[0]) && new.contains(&old[0])
        });
        let is_majority = |pods: usize| 2 * pods > seen.pods;
        let costs_majority =
            is_legacy && seen.pods >= 3 && is_majority(seen.ready) && !is_majority(seen.ready - 1);
        let change = format!(
            "the change of the secrets from {} to {}, with {} of {} pods ready",
            old.map_or("none", |old| &old.secrets),
            new.secrets,
            seen.ready,
            seen.pods
        );
        match refusal {
            None if !is_compatible || costs_majority => wrong(format!("the Job permits {change}")),
            None if self.is_scaled_by_hand => {
                wrong("`kubectl scale` still owns the number of replicas".to_owned())
            }
            Some(reason) if is_compatible && !costs_majority => {
                wrong(format!("the Job refuses {change}: {reason}"))
            }
            _ => Ok(()),
        }
    }
}
