//! The Kubernetes API, as a pod reaches it with its service account.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use hyper::{
    Method, Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use serde_json::Value;

use crate::{
    config::{ConfigError, TlsFiles},
    env::{Clock, read_file, task::timeout},
    rpc::tls::TlsContext,
    types::Endpoint,
};

/// The files that Kubernetes gives to a pod which may use its API.
const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The Kubernetes API, under the name that every cluster gives it.
const API: &str = "https://kubernetes.default.svc:443";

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
pub(crate) enum KubernetesError {
    /// The service account lacks the permission, or does not exist any more.
    #[error("{0} is denied: permit it for the service account of this pod")]
    Denied(String),
    /// Any other failure, which may be temporary.
    #[error("{0}")]
    Failed(String),
}

/// A client of the Kubernetes API.
#[derive(Clone)]
pub(super) struct KubernetesApi {
    tls: TlsContext,
    server: Endpoint,
    has_answered: Arc<AtomicBool>,
}

impl KubernetesApi {
    /// Creates the client. Errors: the certificate of the API cannot be read.
    pub async fn load(clock: &Clock) -> Result<KubernetesApi, ConfigError> {
        let files = TlsFiles {
            trusted_ca_file: Some(Path::new(ACCOUNT_DIR).join("ca.crt")),
            ..TlsFiles::default()
        };
        Ok(KubernetesApi {
            tls: TlsContext::load("stateful_set", &files, Vec::new(), clock.clone()).await?,
            server: API.parse().expect("a constant URL"),
            has_answered: Arc::default(),
        })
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
        self.send(Method::GET, kind, name, Bytes::new()).await
    }

    /// Creates an object.
    pub async fn create(&self, kind: ResourceKind, object: &Value) -> Result<(), KubernetesError> {
        let created = self.send(Method::POST, kind, "", object.to_string().into());
        created.await.map(drop)
    }

    /// Changes an object by a JSON merge patch. Returns false if it does not exist.
    pub async fn patch(
        &self,
        kind: ResourceKind,
        name: &str,
        patch: &Value,
    ) -> Result<bool, KubernetesError> {
        let patched = self.send(Method::PATCH, kind, name, patch.to_string().into());
        Ok(patched.await?.is_some())
    }

    async fn send(
        &self,
        method: Method,
        ResourceKind(group, plural): ResourceKind,
        name: &str,
        body: Bytes,
    ) -> Result<Option<Value>, KubernetesError> {
        // Read again each time, because Kubernetes replaces the token every hour.
        let (namespace, token) = (account("namespace").await?, account("token").await?);
        let path = format!("/{group}/namespaces/{namespace}/{plural}/{name}");
        let path = path.trim_end_matches('/');
        let what = format!("{method} {path}");
        let failed = |reason: String| KubernetesError::Failed(format!("{what}: {reason}"));
        let format = match method {
            Method::PATCH => "application/merge-patch+json",
            _ => "application/json",
        };
        let request = Request::builder().method(method).uri(path);
        let request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        let request = request.header(CONTENT_TYPE, format).body(body);
        let request = request.map_err(|error| failed(error.to_string()))?;
        let answer = timeout(TIMEOUT, self.tls.exchange(&self.server, request)).await;
        let answer = answer.map_err(|_| failed(format!("{} does not answer", self.server)))?;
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

/// Reads a file of the service account.
async fn account(file: &str) -> Result<String, KubernetesError> {
    let bytes = read_file(&Path::new(ACCOUNT_DIR).join(file)).await;
    let bytes =
        bytes.map_err(|error| KubernetesError::Failed(format!("{ACCOUNT_DIR}/{file}: {error}")))?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
