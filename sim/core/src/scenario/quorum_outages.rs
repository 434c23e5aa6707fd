//! Outages in which the system group has no majority, or would lose it by an operator's request.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    cluster::AdminCommand,
    gateway::SHARD,
    rng::Rng,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use crate::{
    oracle::{OracleResult, Violation},
    world::World,
};

/// The number of election timeouts for which a data shard must keep a leader without the system group, and within which it must do so.
const TENURE_TIMEOUTS: u64 = 7;
const UNREST_TIMEOUTS: u64 = 400;

impl World {
    /// Checks that a data shard stops changing its leader while the system group has none, and that all nodes serve afterwards.
    pub(super) async fn check_lost_system_group(
        self: &Arc<Self>,
        fault: usize,
        rng: &mut Rng,
    ) -> OracleResult {
        let shard = *rng.pick(&self.data_shards());

        let outage = format!("{SHARD} has no majority");
        self.begin_outage(&outage).await;
        if !self.comes_to_keep_leader(shard).await {
            let what = format!("while {outage}, {shard} keeps changing its leader");
            return Err(Violation::new("LIVE", what));
        }
        self.saw("a shard kept its leader while shard 0 had none");
        self.end_fault(fault);
        for node in self.node_ids() {
            self.check_all_keys(node, "shard 0 has a majority again")
                .await?;
        }
        Ok(())
    }

    /// Returns true as soon as one node has led a shard for [`TENURE_TIMEOUTS`].
    async fn comes_to_keep_leader(&self, shard: ShardId) -> bool {
        let leader = || self.group(shard, |group| group.leader());
        let mut tenure = 0;
        for _ in 0..UNREST_TIMEOUTS {
            let before = leader();
            sleep(Duration::from_millis(self.plan.election_ms())).await;
            tenure = if leader() == before { tenure + 1 } else { 0 };
            if tenure == TENURE_TIMEOUTS {
                return true;
            }
        }
        false
    }

    /// Asks for the removal of one of three voters, just after another one has died. The two have to keep serving.
    pub(super) async fn try_hasty_removal(&self, dead: NodeId, rng: &mut Rng) {
        let mut voters = self.agreed_roster().membership.voters;
        if !voters.remove(&dead) || voters.len() != 2 {
            return;
        }
        let others = Vec::from_iter(voters);
        // The leader still takes it for active then.
        sleep(Duration::from_millis(self.plan.election_ms() / 2)).await;
        let order = AdminCommand::Remove(*rng.pick(&others));
        if let Some(Err(_)) = self.send_command(*rng.pick(&others), &order).await {
            self.saw("a removal was refused just after the death of a voter");
        }
    }
}
