//! SHRD, the replicas of a shard: it loses none before it has the next, no node gives up a replica in which it votes,
//! and no member leaves the cluster while it votes in a shard. Beside a standby, the system group has enough voters to lose one.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    gateway::SHARD,
    raft::Membership,
    types::{NodeId, ShardId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation, executions::Execution};

/// The least number of replicas that an operator can ask for.
const REPLICAS_MIN: usize = 3;

/// The oracle with the members of each group after its last executed entry.
#[derive(Debug, Default)]
pub(super) struct ShardMembers {
    memberships: BTreeMap<ShardId, Membership>,
    /// The number of voters of the system group, without its standbys.
    system_voters: usize,
}

impl ShardMembers {
    /// Checks an entry that no other replica has executed yet.
    pub fn executed(&mut self, execution: &Execution) -> OracleResult {
        let shard = execution.shard;
        let membership = execution.membership.of_full_members();
        let voters = &membership.voters;
        let known = self.memberships.entry(shard).or_default();
        let count = known.voters.len();
        let electors = BTreeSet::from_iter(membership.electors());
        let departed = Vec::from_iter(known.electors().filter(|node| !electors.contains(node)));
        known.clone_from(&membership);
        if shard == SHARD {
            self.system_voters = execution.membership.voters.len();
            check_system_voters(&execution.membership)?;
            return departed
                .into_iter()
                .try_for_each(|node| self.check_departure(node));
        }
        // One member may be leaving, and its replicas go first. The standbys may all be down.
        let staying = self.system_voters.saturating_sub(1);
        match voters.len() >= count.min(staying).min(REPLICAS_MIN) {
            true => Ok(()),
            false => {
                let what = format!("{shard} shrinks to {}", execution.membership);
                Err(Violation::new("SHRD", what))
            }
        }
    }

    /// Checks that `node`, which has left the system group, votes in no shard.
    fn check_departure(&self, node: NodeId) -> OracleResult {
        match self.memberships.iter().find(|(_, it)| it.is_voter(node)) {
            Some((shard, _)) => {
                let what = format!("{node} leaves the cluster, and still votes in {shard}");
                Err(Violation::new("SHRD", what))
            }
            None => Ok(()),
        }
    }

    /// Checks that `node` may remove its replica.
    pub fn check_removal(&self, node: NodeId, shard: ShardId) -> OracleResult {
        match self
            .memberships
            .get(&shard)
            .is_some_and(|it| it.is_voter(node))
        {
            true => {
                let what = format!("{node} removes its replica of {shard}, in which it votes");
                Err(Violation::new("SHRD", what))
            }
            false => Ok(()),
        }
    }
}

/// Checks that no member stands by while the system group depends on each of its voters.
fn check_system_voters(membership: &Membership) -> OracleResult {
    if membership.voters.len() < REPLICAS_MIN && !membership.standbys().is_empty() {
        let what = format!("{SHARD} shrinks to {membership}, although it has standbys");
        return Err(Violation::new("SHRD", what));
    }
    Ok(())
}
