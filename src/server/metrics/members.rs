//! Metrics of the membership, and of the other members as their leader sees them.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::encode::encode;
use crate::{
    node::{FollowerStatus, ShardStatus},
    raft::RoleName,
    types::NodeId,
};

/// Encodes the membership of a shard.
pub(super) fn encode(shard: &ShardStatus, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let membership = &shard.roster.membership;
    encode! { encoder;
        /// Members whose votes count, whether they run or not
        gauge "sisyphus_voters" = membership.voters.len() as u64;
        /// Members that receive all data and do not vote
        gauge "sisyphus_learners" = membership.learners.len() as u64;
    }
    if shard.raft.role != RoleName::Leader {
        return Ok(());
    }
    let is_silent = |id: &NodeId| {
        let follower = shard.followers.get(id);
        follower.is_some_and(|follower| !follower.is_reachable)
    };
    let silent = membership.voters.iter().filter(|id| is_silent(id));
    encode! { encoder;
        /// Voters that do not answer this leader
        gauge "sisyphus_unreachable_voters" = silent.count() as u64;
    }
    let followers = |value: fn(&FollowerStatus) -> Option<u64>| {
        shard.followers.iter().filter_map(move |(id, follower)| {
            let member = shard.roster.members.get(*id);
            let name = member.map(|member| member.name.clone());
            let name = name.filter(|name| !name.is_empty());
            Some((name.unwrap_or_else(|| id.to_string()), value(follower)?))
        })
    };
    encode! { encoder;
        /// 1 if the member answers this leader
        gauges "sisyphus_member_reachable" = ("member", followers(|follower| Some(follower.is_reachable.into())));
        /// Entries in the log of this leader that the member has not confirmed; absent while that is unknown
        gauges "sisyphus_member_lag_entries" = ("member", followers(FollowerStatus::known_lag));
    }
    Ok(())
}
