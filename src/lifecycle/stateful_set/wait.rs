//! The wait of a pod for its turn: the questions to the other members and to Kubernetes.
//!
//! Several pods of a rollout may wait with closed ports for clients, because the API fails. Once it answers, the one with the lowest
//! ordinal stops first.

use std::time::Duration;

use super::{
    StatefulSet,
    api::{KubernetesError, NAMESPACE, PODS, STATEFUL_SETS},
    pods::{WantedPods, ordinal},
    turn::{Reliance, StopCause, Turn},
};
use crate::{
    cluster::Member,
    env::task::{spawn, timeout},
    gateway::{Gateway, SHARD},
    node::Node,
    types::NodeId,
};

/// The time that another voter has for a linearizable read. It is longer than an election.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two checks.
pub(super) const CHECK_PAUSE: Duration = Duration::from_secs(2);

/// The state of this node's ports for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientPorts {
    /// Other pods may count on this one.
    Open,
    /// Only a pod whose ports are closed too, and that has a lower ordinal, counts on this one.
    Closed,
}

impl StatefulSet {
    /// Waits while a rollout stops this pod and the majority depends on it. The grace period of the pod bounds the wait.
    pub async fn await_turn(&self, host: &Node, gateway: &Gateway) {
        let turn = Turn::new(self.ordinal);
        self.wait(host, gateway, turn, ClientPorts::Open).await;
    }

    /// Continues the wait for a turn.
    ///
    /// Pods with closed ports never become ready, so they would wait for each other. Such a pod therefore also counts on those
    /// with higher ordinals that still vote. They do not count on it, and stay until its successor is ready.
    pub(super) async fn wait(
        &self,
        host: &Node,
        gateway: &Gateway,
        mut turn: Turn,
        ports: ClientPorts,
    ) {
        let stops_later = |member: &Member| {
            ports == ClientPorts::Closed && ordinal(&self.name, &member.name) > Some(self.ordinal)
        };
        let mut is_waiting = false;
        while gateway.status().failure.is_none() {
            match self.stop_cause().await {
                Ok(StopCause::Rollout) => {}
                // A rollback makes this pod current again, and Kubernetes still replaces it.
                Ok(StopCause::Deletion) if is_waiting => {}
                // A brief failure must not end a wait. A pod that never reaches the API cannot tell a pause from a rollout.
                Err(KubernetesError::Failed(_)) if self.api.has_answered() => {}
                // An uninstallation also deletes the service account, so its requests are denied.
                Ok(StopCause::Deletion | StopCause::Final) | Err(_) => return,
            }
            let (reliance, unready) = self.reliance(host, Reliance::of, stops_later).await;
            if turn.has_come(reliance) {
                return;
            }
            if reliance == Reliance::Needed && !std::mem::replace(&mut is_waiting, true) {
                tracing::warn!(
                    "the majority depends on this node, so it keeps serving until another member is ready; not ready: {}. \
                     To stop it regardless: kubectl delete pod {} --now",
                    unready.join(", "),
                    self.pod()
                );
            }
            self.dialer.clock.sleep(CHECK_PAUSE).await;
        }
    }

    /// Returns the name of this pod.
    pub(super) fn pod(&self) -> String {
        format!("{}-{}", self.name, self.ordinal)
    }

    async fn stop_cause(&self) -> Result<StopCause, KubernetesError> {
        let set = self.api.get(STATEFUL_SETS, &self.name).await?;
        let pod = self.api.get(PODS, &self.pod()).await?;
        let namespace = self.api.get(NAMESPACE, "").await?;
        Ok(match (set, pod, namespace) {
            (Some(set), Some(pod), Some(namespace)) => {
                StopCause::of(self.ordinal, &set, &pod, &namespace)
            }
            _ => StopCause::Final,
        })
    }

    /// Asks the other voters for a linearizable read. Returns the importance of this node by the rule `judge`, and the names of
    /// those that failed. A voter that `stops_later` may answer at its port for peers.
    pub(super) async fn reliance(
        &self,
        host: &Node,
        judge: fn(usize, usize) -> Reliance,
        stops_later: impl Fn(&Member) -> bool,
    ) -> (Reliance, Vec<String>) {
        let Some(others) = other_voters(host) else {
            return (Reliance::Spare, Vec::new());
        };
        let unready = self.unready(&others, stops_later).await;
        let names = unready.iter().map(|member| member.name.clone()).collect();
        let is_ready = |id: &&NodeId| **id != host.id() && unready.iter().all(|it| it.id != **id);
        let groups = host.status_of_quorums().shards.into_iter();
        let memberships = groups.map(|it| it.roster.membership);
        let shards = memberships.filter(|it| it.is_voter(host.id()));
        let shards =
            shards.map(|it| judge(it.voters.len(), it.voters.iter().filter(is_ready).count()));
        let own = judge(others.len() + 1, others.len() - unready.len());
        (own.with_shards(shards), names)
    }

    /// Returns a voter that has to leave before this node: its pod is scaled away and serves no more, and the wanted pods would be
    /// no majority with it. It may have ended as a member, in the belief that this node stays.
    pub(super) async fn earlier_leaver(&self, host: &Node, pods: &WantedPods) -> Option<NodeId> {
        let mut voters = other_voters(host)?;
        let count = voters.len();
        voters.retain(|member| self.is_scaled_away(member, pods));
        if 2 * voters.len() < count {
            return None;
        }
        let unready = self.unready(&voters, |_| false).await;
        unready.first().map(|member| member.id)
    }

    /// Returns the members that serve no linearizable read to clients, nor to peers if they are asked there too.
    async fn unready<'a>(
        &self,
        members: &'a [Member],
        is_asked_as_peer: impl Fn(&Member) -> bool,
    ) -> Vec<&'a Member> {
        let reads = members.iter().map(|member| {
            let addresses = Vec::from_iter(member.client.iter().map(ToString::to_string));
            let client = self.dialer.client(&addresses, READY_TIMEOUT);
            let as_client = spawn(async move { client.ok()?.members().await.ok()?.header });
            let peer = member.peer.as_ref().filter(|_| is_asked_as_peer(member));
            let as_peer = peer.map(ToString::to_string).map(|address| {
                let ports = self.peer_ports.clone();
                spawn(async move {
                    let list = timeout(READY_TIMEOUT, ports.members(address, true)).await;
                    list.ok()?.ok()?.header
                })
            });
            (member, [Some(as_client), as_peer])
        });
        let mut unready = Vec::new();
        for (member, reads) in Vec::from_iter(reads) {
            let mut is_ready = false;
            for read in reads.into_iter().flatten() {
                // The replacement of a lost member answers at its address before it votes.
                let header = read.await.ok().flatten();
                is_ready |= header.is_some_and(|header| header.member_id == member.id.0);
            }
            if !is_ready {
                unready.push(member);
            }
        }
        unready
    }
}

/// Returns the voters beside `host`; `None` if it is no voter.
fn other_voters(host: &Node) -> Option<Vec<Member>> {
    let roster = host.roster(SHARD).ok()?.borrow().clone();
    let is_other =
        |member: &&Member| member.id != host.id() && roster.membership.is_voter(member.id);
    let others = roster.members.iter().filter(is_other).cloned();
    (roster.membership.is_voter(host.id())).then(|| others.collect())
}
