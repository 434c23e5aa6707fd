//! Removals of voters, through the handle of a node.

use sisyphus::{
    cluster::AdminCommand,
    node::AdminResult,
    types::{NodeId, ShardId},
};

use crate::cluster::harness::*;

/// Returns three nodes that have applied a write, their leader, and its followers.
async fn settled() -> (Cluster, NodeId, Vec<NodeId>) {
    let cluster = Cluster::new(3, long_election_timeout()).await;
    for gateway in cluster.gateways.values() {
        write(gateway, "k", "v").await;
    }
    let leader = cluster.leader().await;
    let followers = (1..=3).map(NodeId).filter(|id| *id != leader).collect();
    (cluster, leader, followers)
}

async fn remove(cluster: &Cluster, through: NodeId, member: NodeId) -> AdminResult {
    let node = cluster.net.nodes.lock()[&through].clone();
    let command = AdminCommand::Remove(member);
    node.admin(ShardId(0), &command, u64::MAX).await.unwrap()
}

#[tokio::test]
async fn one_call_removes_a_voter_on_the_leader_and_on_a_follower() {
    for asks_leader in [true, false] {
        let (cluster, leader, followers) = settled().await;
        let through = if asks_leader { leader } else { followers[0] };
        let result = remove(&cluster, through, followers[1]).await;
        assert!(matches!(result, AdminResult::Done(_)), "{result:?}");
    }
}

#[tokio::test]
async fn a_voter_stays_if_another_one_has_just_died() {
    let (mut cluster, leader, followers) = settled().await;
    cluster.power_loss(followers[0]);
    // The leader takes the last messages of the dead node before it answers.
    write(&cluster.gateways[&leader], "k", "before").await;
    let result = remove(&cluster, leader, followers[1]).await;
    assert!(
        matches!(result, AdminResult::NotDone(_) | AdminResult::Rejected(_)),
        "{result:?}"
    );
    write(&cluster.gateways[&leader], "k", "after").await;
}
