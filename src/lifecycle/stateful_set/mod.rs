//! The StatefulSet of a node in Kubernetes. Scaling it down removes the members whose pods end.
//!
//! Kubernetes stops a pod in the same way whether it restarts, is drained, or is scaled away for good. A member that is gone
//! for good must not stay in the member list: it would count in the quorum, and the next drain could cost the majority.
//! So a node that stops reads the wanted number of replicas, and leaves the cluster if its pod is not wanted any more.
//!
//! * It leaves after its clients have been served and before it stops, so that it still votes until it is removed.
//! * The cluster refuses a removal after which the remaining members would lack a majority. The node retries for a while, then stops
//!   as a member. It does the same if Kubernetes does not answer. In both cases it stays while the majority depends on it:
//!   no pod would return in its place.
//! * The leader removes members that could not leave, for example since their machine had failed. It waits until they are
//!   unreachable: the removal of one that still votes could make the majority depend on another one that has just ended.
//! * For the same reason, of two nodes that leave a third one, each first removes the other if that has stopped serving clients.
//! * A set with no replicas is paused. Nobody leaves, and the cluster continues when the pods return.
//!
//! A pod that returns later joins as a new member, and discards the data on its old volume (`node/data_dir/removal`).
//!
//! A pod that a rollout stops waits while the majority depends on it ([`turn`]). That of each data shard counts as well.
//!
//! Once the cluster has a leader, a node writes `SISYPHUS_JOIN` to the ConfigMap that the set names in an annotation. Pods take
//! their variables from there, so none that starts later founds a second cluster.
//!
//! The pod's service account must be permitted to read its StatefulSet, pod and namespace and to patch that ConfigMap, and nothing
//! else. A Job with another account prepares each rollout ([`prepare`]).
//!
//! Left out: an operator that orders rollouts itself. It would need the permission to change pods, and `kubectl rollout` and
//! `helm --wait` would not work.

mod api;
mod pods;
mod prepare;
mod rollout;
mod turn;
mod wait;

use std::{sync::Arc, time::Duration};

use serde_json::json;

use self::{
    api::{CONFIG_MAPS, KubernetesApi, STATEFUL_SETS},
    pods::{WantedPods, ordinal},
    turn::{Reliance, Turn},
    wait::{CHECK_PAUSE, ClientPorts},
};
use super::{Dialer, PeerPorts};
use crate::{
    cluster::{AdminCommand, Member},
    config::ConfigError,
    env::{rare, task::timeout},
    gateway::{Gateway, SHARD},
    machine::Caller,
    node::Node,
    types::NodeId,
};

pub use self::{
    api::{KubernetesError, KubernetesServer},
    prepare::{PlannedRollout, PrepareError},
    rollout::PeerSecrets,
};

/// The annotation of a StatefulSet that names the ConfigMap which records that the cluster has formed.
const FOUNDED_ANNOTATION: &str = "sisyphus-founded-config-map";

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
pub struct StatefulSet {
    name: String,
    ordinal: u32,
    api: KubernetesApi,
    /// Asks the other members whether they are ready.
    dialer: Dialer,
    /// Asks those that serve no clients any more whether they still vote.
    peer_ports: Arc<dyn PeerPorts>,
}

impl StatefulSet {
    /// Returns the set `name`, as its pod with this ordinal sees it.
    pub fn new(
        name: &str,
        ordinal: u32,
        server: Arc<dyn KubernetesServer>,
        mut dialer: Dialer,
        peer_ports: Arc<dyn PeerPorts>,
    ) -> StatefulSet {
        // The list of members needs no user.
        dialer.security.login = None;
        StatefulSet {
            name: name.to_owned(),
            ordinal,
            api: KubernetesApi::new(server),
            dialer,
            peer_ports,
        }
    }

    /// Returns the ordinal of the node `pod` in the set `name`. Errors: it does not have the name of a pod.
    pub fn ordinal_of(name: &str, pod: &str) -> Result<u32, ConfigError> {
        ordinal(name, pod).ok_or_else(|| {
            let problem = format!("has no pod with the name of this node, {pod:?}");
            let remedy =
                "set SISYPHUS_NAME to the name of the pod, which ends in a dash and a number";
            ConfigError::new("stateful_set", format!("{name:?}"), &problem, remedy)
        })
    }

    /// Removes this node from the cluster if the set was scaled down and has no place for its pod any more. If that fails, the
    /// node stays for as long as its end would be that of the majority. The grace period of the pod bounds the wait.
    pub async fn leave(&self, host: &Node, gateway: &Gateway) {
        let (mut turn, mut has_waited) = (Turn::new(self.ordinal), false);
        let has_left = loop {
            let reason = match self.try_leaving(host, gateway).await {
                Ok(has_left) => break has_left,
                Err(reason) => reason,
            };
            // Pods that stop together have closed their ports for clients by now, so none counts on another one.
            let (reliance, _) = self.reliance(host, Reliance::of_loss, |_| false).await;
            if turn.has_come(reliance) || gateway.status().failure.is_some() {
                tracing::warn!("this node stops as a member: {reason}");
                return;
            }
            tracing::warn!("the majority may depend on this node, so it keeps voting: {reason}");
            self.dialer.clock.sleep(CHECK_PAUSE).await;
            has_waited = true;
        };
        // The pod may be wanted after all. If a rollout stops it, the majority did not depend on it yet when it had its turn.
        if has_waited && !has_left {
            self.wait(host, gateway, turn, ClientPorts::Closed).await;
        }
    }

    /// Leaves the cluster if this pod is not wanted, and returns true then. Errors: the reason why it may end for good as a
    /// member.
    async fn try_leaving(&self, host: &Node, gateway: &Gateway) -> Result<bool, String> {
        let name = &self.name;
        let unknown = format!("cannot tell whether StatefulSet {name:?} was scaled down");
        let pods = match self.wanted().await {
            Ok(Some(pods)) if pods.lack(self.ordinal) => pods,
            Ok(_) => return Ok(false),
            Err(KubernetesError::Failed(reason)) if self.api.has_answered() => {
                return Err(format!("{unknown}: {reason}"));
            }
            // No later request would succeed.
            Err(reason) => {
                tracing::warn!("{unknown}, so this node stays a member: {reason}");
                return Ok(false);
            }
        };
        let (node, replicas) = (host.id(), pods.replicas);
        tracing::info!("StatefulSet {name:?} was scaled down to {replicas}: leaving the cluster");
        let earlier = self.earlier_leaver(host, &pods).await;
        let leaving = async {
            for next in earlier.into_iter().chain([node]) {
                while let Err(reason) = remove(next, gateway).await
                    && !gateway.members().was_removed(node)
                {
                    tracing::warn!("{next} is not removed yet: {reason}");
                    self.dialer.clock.sleep(PAUSE).await;
                }
            }
        };
        let within = rare::interval("leaving at shutdown", LEAVE_TIMEOUT, PAUSE);
        timeout(within, leaving).await.map_err(|_| {
            let pod = self.pod();
            format!("not removed within {within:?}: run `sicli cluster remove {pod}` unless the leader does it")
        })?;
        tracing::info!("left the cluster");
        Ok(true)
    }

    /// Records that the cluster has formed. Then removes members whose pods were scaled away, as long as this node leads.
    pub async fn maintain(self, host: Node, gateway: Gateway) {
        while !gateway.has_leader() {
            self.dialer.clock.sleep(PAUSE).await;
        }
        let mut is_recorded = false;
        loop {
            if !is_recorded {
                let recorded = self.record_founding().await;
                is_recorded = recorded.is_ok();
                if let Err(reason) = recorded {
                    tracing::warn!("cannot record yet that the cluster has formed: {reason}");
                }
            }
            let interval = rare::interval("check for members without a pod", CHECK_INTERVAL, PAUSE);
            self.dialer.clock.sleep(interval).await;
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
                if self.is_scaled_away(member, &pods) && is_unreachable(&gateway, member.id) {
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

    /// Returns true if a member is a pod of this set, which has no place for it.
    fn is_scaled_away(&self, member: &Member, pods: &WantedPods) -> bool {
        ordinal(&self.name, &member.name).is_some_and(|ordinal| pods.lack(ordinal))
    }

    /// Makes pods that start from now on join this cluster, if the set names a ConfigMap for that.
    async fn record_founding(&self) -> Result<(), KubernetesError> {
        let set = self
            .api
            .get(STATEFUL_SETS, &self.name)
            .await?
            .unwrap_or_default();
        if let Some(name) = set["metadata"]["annotations"][FOUNDED_ANNOTATION].as_str() {
            let patch = json!({ "data": { "SISYPHUS_JOIN": format!("{}:2379", self.name) } });
            if !self.api.patch(CONFIG_MAPS, name, &patch).await? {
                return Err(KubernetesError::Failed(format!(
                    "ConfigMap {name} does not exist"
                )));
            }
        }
        Ok(())
    }

    /// Reads the wanted pods. `None` if all pods are to stop.
    async fn wanted(&self) -> Result<Option<WantedPods>, KubernetesError> {
        match self.api.get(STATEFUL_SETS, &self.name).await? {
            Some(set) => WantedPods::parse(&set).map_err(KubernetesError::Failed),
            None => Ok(None),
        }
    }
}

/// Returns true if this node leads, and has not heard from a member for several election timeouts.
fn is_unreachable(gateway: &Gateway, member: NodeId) -> bool {
    let status = gateway.status();
    let follower = (status.shards.first()).and_then(|shard| shard.followers.get(&member));
    follower.is_some_and(|follower| !follower.is_reachable)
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
