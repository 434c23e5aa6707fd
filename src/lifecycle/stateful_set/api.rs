//! A client of the Kubernetes API.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;

use crate::env::task::timeout;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A kind of object in the pod's namespace: its API group with the version, and its plural.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResourceKind(&'static str, &'static str);

pub(super) const CONFIG_MAPS: ResourceKind = ResourceKind("api/v1", "configmaps");
/// The namespace itself, whose name is left empty.
pub(super) const NAMESPACE: ResourceKind = ResourceKind("api/v1", "");
pub(super) const PODS: ResourceKind = ResourceKind("api/v1", "pods");
pub(super) const REVISIONS: ResourceKind = ResourceKind("apis/apps/v1", "controllerrevisions");
pub(super) const SECRETS: ResourceKind = ResourceKind("api/v1", "secrets");
pub(super) const STATEFUL_SETS: ResourceKind = ResourceKind("apis/apps/v1", "statefulsets");

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    /// The service account lacks the permission, or does not exist any more.
    #[error("{0} is denied: permit it for the service account of this pod")]
    Denied(String),
    /// Any other failure, which may be temporary.
    #[error("{0}")]
    Failed(String),
}

/// The connection to the API server of a Kubernetes cluster.
#[async_trait]
pub trait KubernetesServer: Send + Sync {
    /// Returns the namespace of this pod. Errors: the cause in words.
    async fn namespace(&self) -> Result<String, String>;

    /// Sends an HTTP request with a body in JSON. Returns the status code and the body. Errors: the cause in words. The
    /// caller sets the timeout.
    async fn exchange(&self, method: &str, path: &str, body: Bytes)
    -> Result<(u16, Bytes), String>;
}

/// A client of the Kubernetes API.
#[derive(Clone)]
pub(super) struct KubernetesApi {
    server: Arc<dyn KubernetesServer>,
    has_answered: Arc<AtomicBool>,
}

impl KubernetesApi {
    /// Creates the client.
    pub fn new(server: Arc<dyn KubernetesServer>) -> KubernetesApi {
        KubernetesApi {
            server,
            has_answered: Arc::default(),
        }
    }

    /// Returns true if any request of this client or its clones has had an answer.
    pub fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    /// Reads an object. `None` if it does not exist.
    pub async fn get(
        &self,
        kind: ResourceKind,
        name: &str,
    ) -> Result<Option<Value>, KubernetesError> {
        self.send("GET", kind, name, Bytes::new()).await
    }

    /// Creates an object.
    pub async fn create(&self, kind: ResourceKind, object: &Value) -> Result<(), KubernetesError> {
        let created = self.send("POST", kind, "", object.to_string().into());
        created.await.map(drop)
    }

    /// Changes an object by a JSON merge patch. Returns false if it does not exist.
    pub async fn patch(
        &self,
        kind: ResourceKind,
        name: &str,
        patch: &Value,
    ) -> Result<bool, KubernetesError> {
        let patched = self.send("PATCH", kind, name, patch.to_string().into());
        Ok(patched.await?.is_some())
    }

    async fn send(
        &self,
        method: &str,
        ResourceKind(group, plural): ResourceKind,
        name: &str,
        body: Bytes,
    ) -> Result<Option<Value>, KubernetesError> {
        let namespace = self.server.namespace().await;
        let namespace = namespace.map_err(KubernetesError::Failed)?;
        let path = format!("/{group}/namespaces/{namespace}/{plural}/{name}");
        let path = path.trim_end_matches('/');
        let what = format!("{method} {path}");
        let failed = |reason: String| KubernetesError::Failed(format!("{what}: {reason}"));
        let answer = timeout(TIMEOUT, self.server.exchange(method, path, body)).await;
        let answer = answer.map_err(|_| failed("the Kubernetes API does not answer".to_owned()))?;
        let (status, body) = answer.map_err(failed)?;
        self.has_answered.store(true, Ordering::Relaxed);
        let object = serde_json::from_slice::<Value>(&body);
        match status {
            200 | 201 => object.map(Some).map_err(|error| failed(error.to_string())),
            404 => Ok(None),
            401 | 403 => Err(KubernetesError::Denied(what)),
            _ => {
                let object = object.unwrap_or_default();
                let message = object["message"].as_str().unwrap_or_default();
                Err(failed(format!("status {status} {message}")))
            }
        }
    }
}
