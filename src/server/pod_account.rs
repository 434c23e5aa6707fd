//! The access of a pod to Kubernetes: the files of its service account, and HTTPS.

use std::{path::Path, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use hyper::{
    Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use ring::rand::{SystemRandom, generate};

use crate::{
    certificates::Certificates,
    config::{Config, ConfigError, TlsFiles},
    env::{Clock, read_file},
    lifecycle::stateful_set::{
        KubernetesError, KubernetesServer, PlannedRollout, PrepareError, StatefulSet,
    },
    ports::OtherPeers,
    tls::TlsContext,
    types::Endpoint,
};

/// The files that Kubernetes gives to a pod which may use its API.
const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The Kubernetes API, under the name that every cluster gives it.
const API: &str = "https://kubernetes.default.svc:443";

/// The Kubernetes API, as a pod reaches it with its service account.
struct PodAccount {
    tls: TlsContext,
    server: Endpoint,
}

/// Returns the configured StatefulSet, or `None` if the node is not in one. Errors: the node does not have the name of a pod,
/// or the certificate of the Kubernetes API cannot be read.
pub(crate) async fn stateful_set(
    config: &Config,
    certificates: &Certificates,
    clock: &Clock,
) -> Result<Option<StatefulSet>, ConfigError> {
    let Some(name) = &config.stateful_set else {
        return Ok(None);
    };
    let dialer = certificates.dialer(clock);
    let ordinal = StatefulSet::ordinal_of(name, &config.member().name)?;
    let account = PodAccount::load(clock).await?;
    let peer_ports = Arc::new(OtherPeers(certificates.peer.clone()));
    let set = StatefulSet::new(name, ordinal, account, dialer, peer_ports);
    Ok(Some(set))
}

/// Does the same as [`PlannedRollout::prepare_on`] with the service account of this pod.
pub async fn prepare_rollout(
    rollout: &PlannedRollout,
    clock: &Clock,
) -> Result<Vec<String>, PrepareError> {
    let account = PodAccount::load(clock).await?;
    let random = generate(&SystemRandom::new());
    let random = random
        .map_err(|_| KubernetesError::Failed("the system has no random numbers".to_owned()))?;
    rollout.prepare_on(account, random.expose()).await
}

impl PodAccount {
    /// Errors: the certificate of the API cannot be read.
    async fn load(clock: &Clock) -> Result<Arc<PodAccount>, ConfigError> {
        let files = TlsFiles {
            trusted_ca_file: Some(Path::new(ACCOUNT_DIR).join("ca.crt")),
            ..TlsFiles::default()
        };
        Ok(Arc::new(PodAccount {
            tls: TlsContext::load("stateful_set", &files, Vec::new(), clock.clone()).await?,
            server: API.parse().expect("a constant URL"),
        }))
    }
}

#[async_trait]
impl KubernetesServer for PodAccount {
    async fn namespace(&self) -> Result<String, String> {
        account("namespace").await
    }

    async fn exchange(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<(u16, Bytes), String> {
        // Read again each time, because Kubernetes replaces the token every hour.
        let token = account("token").await?;
        let format = match method {
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        let request = Request::builder().method(method).uri(path);
        let request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        let request = request.header(CONTENT_TYPE, format).body(body);
        let request = request.map_err(|error| error.to_string())?;
        self.tls.exchange(&self.server, request).await
    }
}

/// Reads a file of the service account.
async fn account(file: &str) -> Result<String, String> {
    let bytes = read_file(&Path::new(ACCOUNT_DIR).join(file)).await;
    let bytes = bytes.map_err(|error| format!("{ACCOUNT_DIR}/{file}: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
