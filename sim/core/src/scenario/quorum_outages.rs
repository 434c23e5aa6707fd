//! Outages in which the system group has no majority, or would lose it by an operator's request.

use std::time::Duration;

use sisyphus::{
    cluster::AdminCommand,
    gateway::SHARD,
    rng::Rng,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::Judge;
use crate::oracle::{OracleResult, Violation};

/// The number of election timeouts for which a data shard must keep a leader without the system group, and within which it must do so.
const TENURE_TIMEOUTS: u64 = 7;
const UNREST_TIMEOUTS: u64 = 400;

impl Judge {
    /// Checks that a data shard stops changing its leader while the system group has none, and that all nodes serve afterwards.
    pub(super) async fn check_lost_system_group(
        &self,
        fault: usize,
        rng: &mut Rng,
    ) -> OracleResult {
        let world = &self.world;
        let shard = *rng.pick(&world.data_shards());

        let outage = format!("{SHARD} has no majority");
        self.begin_outage(&outage).await;
        if !self.comes_to_keep_leader(shard).await {
            let what = format!("while {outage}, {shard} keeps changing its leader");
            return Err(Violation::new("LIVE", what));
        }
        world.saw("a shard kept its leader while shard 0 had none");
        world.nemesis.end_fault(fault);
        for node in world.node_ids() {
            self.check_all_keys(node, "shard 0 has a majority again")
                .await?;
        }
        Ok(())
    }

    /// Returns true as soon as one node has led a shard for [`TENURE_TIMEOUTS`].
    async fn comes_to_keep_leader(&self, shard: ShardId) -> bool {
        let world = &self.world;
        let leader = || world.group(shard, |group| group.leader());
        let mut tenure = 0;
        for _ in 0..UNREST_TIMEOUTS {
            let before = leader();
            sleep(Duration::from_millis(world.plan.election_ms())).await;
            tenure = if leader() == before { tenure + 1 } else { 0 };
            if tenure == TENURE_TIMEOUTS {
                return true;
            }
        }
        false
    }

    /// Asks for the removal of one of three voters, just after another one has died. The two have to keep serving.
    pub(super) async fn try_hasty_removal(&self, dead: NodeId, rng: &mut Rng) {
        let world = &self.world;
        let mut voters = world.agreed_roster().membership.voters;
        if !voters.remove(&dead) || voters.len() != 2 {
            return;
        }
        let others = Vec::from_iter(voters);
        // The leader still takes it for active then.
        sleep(Duration::from_millis(world.plan.election_ms() / 2)).await;
        let order = AdminCommand::Remove(*rng.pick(&others));
        if let Some(Err(_)) = world
            .operator
            .send_command(*rng.pick(&others), &order)
            .await
        {
            world.saw("a removal was refused just after the death of a voter");
        }
    }
}
