//! The status of a cluster's nodes, and waits for it.

use std::time::{Duration, Instant};

use sisyphus::{client::Connections, env::Clock, rpc::proto::etcdserverpb::StatusResponse};

use super::{Cluster, PATIENCE, POLL_INTERVAL};

/// The findings that a busy machine causes, and that last for minutes.
pub const OF_THE_LOAD: [&str; 3] = ["slow-disk", "frequent-elections", "member-slow"];

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Returns the status of every running node, or `None` if one does not respond.
    pub async fn statuses(&self) -> Option<Vec<StatusResponse>> {
        let connections = Connections::new(&self.endpoints()).unwrap();
        let mut statuses = Vec::new();
        for (at, node) in self.nodes.iter().enumerate() {
            if node.process.is_some() {
                statuses.push(connections.status(at, STATUS_TIMEOUT).await.ok()?);
            }
        }
        Some(statuses)
    }

    /// Waits until all running nodes report the same leader. Returns its index.
    pub async fn leader(&self) -> usize {
        let began = Instant::now();
        loop {
            let statuses = self.statuses().await.unwrap_or_default();
            let leader = statuses.first().map_or(0, |status| status.leader);
            let agreed = leader != 0 && statuses.iter().all(|status| status.leader == leader);
            let is_leader = |status: &StatusResponse| {
                status.header.map(|header| header.member_id) == Some(leader)
            };
            let at = statuses.iter().position(is_leader);
            if let Some(at) = at.filter(|_| agreed) {
                return self.running()[at];
            }
            assert!(began.elapsed() < PATIENCE, "no leader: {statuses:?}");
            Clock::system().sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all running nodes have applied the same entries.
    pub async fn caught_up(&self) {
        let began = Instant::now();
        loop {
            let statuses = self.statuses().await.unwrap_or_default();
            let applied = statuses.first().map(|status| status.raft_applied_index);
            let same = |status: &StatusResponse| {
                Some(status.raft_applied_index) == applied && Some(status.raft_index) == applied
            };
            if applied.is_some() && statuses.iter().all(same) {
                return;
            }
            assert!(
                began.elapsed() < PATIENCE,
                "the nodes do not catch up: {statuses:?}"
            );
            Clock::system().sleep(POLL_INTERVAL).await;
        }
    }
}
