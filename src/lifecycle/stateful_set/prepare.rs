//! The preparation of a rollout, which a Job of the chart runs before each installation and upgrade.
//!
//! Templates cannot do this: they must render the same objects each time, and a GitOps tool renders them without a cluster.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{
    api::{KubernetesApi, KubernetesError, KubernetesServer, REVISIONS, SECRETS, STATEFUL_SETS},
    rollout::{NO_SECRET, PeerSecrets, RunningPods},
};
use crate::config::ConfigError;

/// The path of the generated secret in a pod.
const SECRET_PATH: &str = "/etc/sisyphus-generated/secret";

/// A rollout that is about to begin.
#[derive(Debug)]
pub struct PlannedRollout {
    /// The name of the StatefulSet.
    pub set: String,
    /// The name of the Secret to create unless it exists.
    pub generated: Option<String>,
    /// The Secrets of the new pods. `None` if they use certificates.
    pub secrets: Option<PeerSecrets>,
    /// True to give up the ownership of `spec.replicas` that `kubectl scale` has taken.
    pub releases_replicas: bool,
}

/// The reason why a rollout must not begin.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// It would stall, or cost the majority.
    #[error("{0}")]
    Refused(String),
    /// This is not a pod with a service account.
    #[error(transparent)]
    Account(#[from] ConfigError),
    /// A request has failed. The preparation can be repeated.
    #[error(transparent)]
    Api(#[from] KubernetesError),
}

impl PlannedRollout {
    /// Creates the cluster secret once, from `random`, and checks that the new pods can replace the running ones. Returns what
    /// it did.
    pub async fn prepare_on(
        &self,
        server: Arc<dyn KubernetesServer>,
        random: [u8; 32],
    ) -> Result<Vec<String>, PrepareError> {
        let api = KubernetesApi::new(server);
        let set = api.get(STATEFUL_SETS, &self.set).await?.unwrap_or_default();
        let revision = match set["status"]["currentRevision"].as_str() {
            Some(name) => api.get(REVISIONS, name).await?.unwrap_or_default(),
            None => Value::Null,
        };
        let running = RunningPods::of(&set, &revision["data"]["spec"]["template"]);
        let mut done = Vec::new();
        // Before the checks: without Helm this runs beside the rollout, whose pods wait for the Secret.
        let mut empty = None;
        if let Some(name) = &self.generated {
            let has_secret = match api.get(SECRETS, name).await? {
                Some(secret) => secret["data"]["secret"].is_string(),
                None => {
                    let has_secret = running
                        .may_get_secret(name)
                        .map_err(PrepareError::Refused)?;
                    api.create(SECRETS, &secret(name, has_secret.then_some(random)))
                        .await?;
                    done.push(match has_secret {
                        true => format!("created Secret {name}"),
                        false => format!("created Secret {name} without a secret, because the running pods do not know one"),
                    });
                    has_secret
                }
            };
            empty = (!has_secret).then_some(name.as_str());
        }
        running.check_majority().map_err(PrepareError::Refused)?;
        if let Some(secrets) = &self.secrets {
            let empty = empty.unwrap_or(NO_SECRET);
            running
                .check_secrets(secrets, empty)
                .map_err(PrepareError::Refused)?;
        }
        if let Some(patch) = without_scale_owners(&set).filter(|_| self.releases_replicas) {
            api.patch(STATEFUL_SETS, &self.set, &patch).await?;
            done.push("the chart sets the number of replicas again".to_owned());
        }
        Ok(done)
    }
}

/// Returns the generated Secret. Its entries `path` and `absent` become variables of the pods, so that one template
/// serves with and without a secret.
fn secret(name: &str, random: Option<[u8; 32]>) -> Value {
    let entries = match random {
        Some(random) => json!({ "secret": BASE64_STANDARD.encode(random), "path": SECRET_PATH }),
        None => json!({ "absent": "true" }),
    };
    let metadata = json!({ "name": name, "labels": { "app.kubernetes.io/name": "sisyphus" } });
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "immutable": true, "stringData": entries })
}

/// Returns the patch that removes the field managers who have scaled the set, or `None` if there are none. Helm 4 applies
/// on the server, and would conflict with them.
fn without_scale_owners(set: &Value) -> Option<Value> {
    let all = set["metadata"]["managedFields"].as_array()?;
    let others: Vec<&Value> = all
        .iter()
        .filter(|owner| owner["subresource"] != "scale")
        .collect();
    // The version makes the patch fail if the list has changed.
    let metadata =
        json!({ "managedFields": others, "resourceVersion": set["metadata"]["resourceVersion"] });
    (others.len() < all.len()).then(|| json!({ "metadata": metadata }))
}
