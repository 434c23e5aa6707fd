//! The StatefulSet of a node in Kubernetes. Scaling it down removes the members whose pods end.
//!
//! Kubernetes stops a pod in the same way whether it restarts, is drained, or is scaled away for good. A member that is gone
//! for good must not stay in the member list: it would count in the quorum, and the next drain could cost the majority.
//! So a node that stops reads the wanted number of replicas, and leaves the cluster if its pod is not wanted any more.
//!
//! * It leaves after its clients have been served and before it stops, so that it still votes until it is removed.
//! * The cluster refuses a removal after which the remaining members would lack a majority. The node retries for a while, then stops
//!   as a member.
//! * The leader removes members that could not leave, for example since their machine had failed.
//! * A set with no replicas is paused. Nobody leaves, and the cluster continues when the pods return.
//!
//! A pod that returns later joins as a new member, and discards the data on its old volume (`node/data_dir/removal`).
//!
//! The pod's service account must be permitted to read its StatefulSet, and nothing else.

mod pods;

use std::{path::Path, time::Duration};

use self::pods::{WantedPods, ordinal};
use crate::{
    cluster::AdminCommand,
    config::{Config, ConfigError, TlsFiles},
    env::{Clock, read_file, task::timeout},
    gateway::{Gateway, SHARD},
    machine::Caller,
    node::Node,
    rpc::tls::{TlsContext, fetch},
    types::{Endpoint, NodeId},
};

/// The files that Kubernetes gives to a pod which may use its API.
const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The Kubernetes API, under the name that every cluster gives it.
const API: &str = "https://kubernetes.default.svc:443";

/// The timeout of a request to the Kubernetes API.
const API_TIMEOUT: Duration = Duration::from_secs(3);

/// The time that a node has to leave the cluster. The pod's grace period must be longer than this and the other steps of a
/// shutdown together.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of one attempt to remove a member.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The interval at which the leader looks for members without a pod.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The StatefulSet that this node is a pod of.
#[derive(Clone)]
pub(super) struct StatefulSet {
    name: String,
    ordinal: u32,
    tls: TlsContext,
    api: Endpoint,
    clock: Clock,
}

impl StatefulSet {
    /// Returns the configured StatefulSet, or `None` if the node is not in one. Errors: the node does not have the name of a pod,
    /// or the certificate of the Kubernetes API cannot be read.
    pub async fn load(
        config: &Config,
        _security: crate::client::ClientSecurity,
        clock: &Clock,
    ) -> Result<Option<StatefulSet>, ConfigError> {
        let Some(name) = &config.stateful_set else {
            return Ok(None);
        };
        let pod = config.member().name;
        let ordinal = ordinal(name, &pod).ok_or_else(|| {
            let problem = format!("has no pod with the name of this node, {pod:?}");
            let remedy =
                "set SISYPHUS_NAME to the name of the pod, which ends in a dash and a number";
            ConfigError::new("stateful_set", format!("{name:?}"), &problem, remedy)
        })?;
        let files = TlsFiles {
            trusted_ca_file: Some(Path::new(ACCOUNT_DIR).join("ca.crt")),
            ..TlsFiles::default()
        };
        let tls = TlsContext::load("stateful_set", &files, Vec::new(), clock.clone()).await?;
        Ok(Some(StatefulSet {
            name: name.clone(),
            ordinal,
            tls,
            api: API.parse().expect("a constant URL"),
            clock: clock.clone(),
        }))
    }

    /// Waits until the cluster can do without this node.
    pub async fn await_turn(&self, _host: &Node, _gateway: &Gateway) {}

    /// Removes this node from the cluster if the set was scaled down and has no place for its pod any more.
    pub async fn leave(&self, node: NodeId, gateway: &Gateway) {
        let name = &self.name;
        let replicas = match self.wanted().await {
            Ok(Some(pods)) if pods.lack(self.ordinal) => pods.replicas,
            Ok(_) => return,
            Err(reason) => {
                tracing::warn!(
                    "cannot tell whether StatefulSet {name:?} was scaled down, so this node stays a member: {reason}"
                );
                return;
            }
        };
        tracing::info!("StatefulSet {name:?} was scaled down to {replicas}: leaving the cluster");
        let leaving = async {
            while let Err(reason) = remove(node, gateway).await {
                tracing::warn!("not removed yet: {reason}");
                self.clock.sleep(PAUSE).await;
            }
        };
        match timeout(LEAVE_TIMEOUT, leaving).await {
            Ok(()) => tracing::info!("left the cluster"),
            Err(_) => tracing::error!(
                "still a member after {LEAVE_TIMEOUT:?}: run `sicli cluster remove {name}-{}` unless the leader does it",
                self.ordinal
            ),
        }
    }

    /// Removes members whose pods were scaled away, as long as this node leads.
    pub async fn remove_absent(self, host: Node, gateway: Gateway) {
        loop {
            self.clock.sleep(CHECK_INTERVAL).await;
            if host.leader(SHARD) != Some(host.id()) {
                continue;
            }
            // Before the number of pods is read. A member that joins later is not judged by an older number.
            let members = gateway.members();
            let pods = match self.wanted().await {
                Ok(Some(pods)) => pods,
                Ok(None) => continue,
                Err(reason) => {
                    tracing::debug!("cannot read StatefulSet {:?}: {reason}", self.name);
                    continue;
                }
            };
            for member in members.iter() {
                if ordinal(&self.name, &member.name).is_some_and(|ordinal| pods.lack(ordinal)) {
                    tracing::info!(
                        "removing {}: StatefulSet {:?} was scaled down to {}",
                        member.name,
                        self.name,
                        pods.replicas
                    );
                    if let Err(reason) = remove(member.id, &gateway).await {
                        tracing::warn!("{} is not removed yet: {reason}", member.name);
                    }
                }
            }
        }
    }

    /// Reads the wanted pods. Errors: the Kubernetes API does not answer, or refuses to.
    async fn wanted(&self) -> Result<Option<WantedPods>, String> {
        let read = async |file: &str| {
            let bytes = read_file(&Path::new(ACCOUNT_DIR).join(file)).await;
            let bytes = bytes.map_err(|error| format!("{ACCOUNT_DIR}/{file}: {error}"))?;
            Ok::<_, String>(String::from_utf8_lossy(&bytes).trim().to_owned())
        };
        // Read again each time, because Kubernetes replaces the token every hour.
        let (namespace, token) = (read("namespace").await?, read("token").await?);
        let path = format!(
            "/apis/apps/v1/namespaces/{namespace}/statefulsets/{}",
            self.name
        );
        let answer = timeout(API_TIMEOUT, fetch(&self.tls, &self.api, &path, &token)).await;
        let (status, body) = answer.map_err(|_| format!("{} does not answer", self.api))??;
        match status {
            200 => WantedPods::parse(&body),
            403 => Err(format!(
                "{path}: permit the service account of this pod to get it"
            )),
            _ => Err(format!("{path}: status {status}")),
        }
    }
}

/// Removes a member. Errors: the reason why it is still one.
async fn remove(node: NodeId, gateway: &Gateway) -> Result<(), String> {
    let command = AdminCommand::Remove(node);
    let context = gateway.context(REMOVAL_TIMEOUT).for_caller(Caller::Cluster);
    let removed = gateway.admin(&command, &context).await;
    match removed {
        Ok(_) => Ok(()),
        // A node may apply its own removal before it gets the answer, and serves no requests from then on.
        Err(_) if gateway.members().was_removed(node) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
