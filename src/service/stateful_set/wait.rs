//! The wait of a pod for its turn: the questions to the other members and to Kubernetes.

use std::time::Duration;

use super::{
    StatefulSet,
    api::{KubernetesError, NAMESPACE, PODS, STATEFUL_SETS},
    pods::WantedPods,
    turn::{Reliance, StopCause, Turn},
};
use crate::{
    cluster::Member,
    env::task::spawn,
    gateway::{Gateway, SHARD},
    node::Node,
    types::NodeId,
};

/// The time that another voter has for a linearizable read. It is longer than an election.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two checks.
pub(super) const CHECK_PAUSE: Duration = Duration::from_secs(2);

impl StatefulSet {
    /// Waits while a rollout stops this pod and the majority depends on it. The grace period of the pod bounds the wait.
    pub async fn await_turn(&self, host: &Node, gateway: &Gateway) {
        let (mut turn, mut is_waiting) = (Turn::new(self.ordinal), false);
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
            let (reliance, unready) = self.reliance(host, Reliance::of).await;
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
            self.clock.sleep(CHECK_PAUSE).await;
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
    /// those that failed.
    pub(super) async fn reliance(
        &self,
        host: &Node,
        judge: fn(usize, usize) -> Reliance,
    ) -> (Reliance, Vec<String>) {
        let Some(others) = other_voters(host) else {
            return (Reliance::Spare, Vec::new());
        };
        let unready = self.unready(&others).await;
        let names = unready.iter().map(|member| member.name.clone()).collect();
        (judge(others.len() + 1, others.len() - unready.len()), names)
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
        self.unready(&voters).await.first().map(|member| member.id)
    }

    /// Returns the members that serve no linearizable read.
    async fn unready<'a>(&self, members: &'a [Member]) -> Vec<&'a Member> {
        let reads = members.iter().map(|member| {
            let addresses = Vec::from_iter(member.client.iter().map(ToString::to_string));
            let client = self.dialer.client(&addresses, READY_TIMEOUT);
            let read = async move { client.ok()?.members().await.ok()?.header };
            (member, spawn(read))
        });
        let mut unready = Vec::new();
        for (member, read) in Vec::from_iter(reads) {
            // The replacement of a lost member answers at its address before it votes.
            let header = read.await.ok().flatten();
            if header.is_none_or(|header| header.member_id != member.id.0) {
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
