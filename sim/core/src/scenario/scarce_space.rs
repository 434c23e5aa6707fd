//! The outage of space: the disks of most replicas of a shard are nearly full.

use std::{collections::BTreeSet, time::Duration};

use sisyphus::{
    gateway::{Gateway, GatewayError, PlacementCommand, RequestContext},
    machine::{Op, Refusal, Txn},
    rng::Rng,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::Judge;
use crate::oracle::{OracleResult, Violation};

/// The time in which all nodes learn of a full disk, and that in which a drain has begun its moves.
const NOTICE: Duration = Duration::from_secs(3);

impl Judge {
    /// Checks that such a shard takes no put of any kind, and that the nodes without space get no replica.
    pub(super) async fn check_scarce_space(
        &self,
        fault: usize,
        full: &[NodeId],
        rng: &mut Rng,
    ) -> OracleResult {
        let world = &self.world;
        let nodes = &Vec::from_iter(world.agreed_roster().membership.voters);
        let shard = world.nemesis.shard_of(fault);
        let other = *rng.pick(&world.data_shards());
        let voters = world.group(shard, |group| group.membership.voters.clone());
        let full = BTreeSet::from_iter(full.iter().copied());
        if 2 * voters.intersection(&full).count() <= voters.len() {
            return Ok(());
        }
        world.tell("outage", || {
            format!("most disks of {shard} are nearly full")
        });

        sleep(NOTICE).await;

        let before = self.replicas_on(&full);
        for written in BTreeSet::from([BTreeSet::from([shard]), [shard, other].into()]) {
            let is_taken = self.takes_puts(*rng.pick(nodes), written).await?;
            // A move that began earlier may have brought a replica with space.
            if is_taken && world.group(shard, |group| group.membership.voters == voters) {
                return Err(Violation::new(
                    "SHRD",
                    format!("{shard} takes a put without the space for it"),
                ));
            }
        }
        let drained = world
            .placement()
            .map(|it| it.drained().clone())
            .unwrap_or_default();
        if let Some(node) = nodes
            .iter()
            .find(|id| !full.contains(id) && !drained.contains(id))
        {
            let drain = |is_drained| {
                let command = PlacementCommand::Drain(*node, is_drained);
                move |gateway: Gateway, context: RequestContext| async move {
                    gateway.place(command, &context).await
                }
            };
            // It is refused if too few nodes would remain.
            world
                .ask_gateway(*node, world.patience(), drain(true))
                .await;
            sleep(NOTICE).await;
            if let Some((shard, node)) = self.replicas_on(&full).difference(&before).next() {
                return Err(Violation::new(
                    "SHRD",
                    format!("{node} gets a replica of {shard} without the space for it"),
                ));
            }
            self.owe(*node, "a drain cannot be ended", drain(false))
                .await?;
        }
        world.nemesis.end_fault(fault);
        world.saw("a shard without space refused puts");
        self.owe_write(nodes[0], &[shard], "the disks have space again")
            .await
    }

    /// Returns the replicas that are placed on these nodes.
    pub(super) fn replicas_on(&self, nodes: &BTreeSet<NodeId>) -> BTreeSet<(ShardId, NodeId)> {
        let placement = self.world.placement();
        let shards = placement.iter().flat_map(|it| it.shards());
        let replicas =
            shards.flat_map(|(shard, it)| it.nodes().into_iter().map(move |node| (shard, node)));
        replicas.filter(|(_, node)| nodes.contains(node)).collect()
    }

    /// Returns true if `node` takes a transaction with a key of each shard, and false if it refuses that for lack of space.
    async fn takes_puts(&self, node: NodeId, shards: BTreeSet<ShardId>) -> Result<bool, Violation> {
        let world = &self.world;
        let put = |shard: &ShardId| Op::put(self.key_in(*shard), "without space".into());
        let attempt = || async {
            let txn = Txn {
                success: shards.iter().map(put).collect(),
                ..Txn::default()
            };
            let write = |gateway: Gateway, context: RequestContext| async move {
                gateway.transact(txn, &context).await
            };
            match world.ask_gateway(node, world.patience(), write).await {
                Some(Ok(_)) => Ok(true),
                Some(Err(GatewayError::NoSpace | GatewayError::Refused(Refusal::NoSpace))) => {
                    Ok(false)
                }
                _ => Err(format!(
                    "while disks are nearly full, {node} does not answer a put"
                )),
            }
        };
        world.retry(world.deadline(), attempt).await
    }
}
