//! A data shard that loses its majority for good, and the survivors of a whole cluster.
//!
//! One replica, the *survivor*, misses a write. Then the two others die. After the operator's command the shard has all earlier keys,
//! lacks that write, and agrees with the system group. That stays so when the dead nodes return with their former replicas. The
//! command must have warned of the loss.
//!
//! In some runs the cluster is split further instead, and its disks must yield all keys at the moment at which the new shards take over.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Gateway, GatewayError, PlacementCommand, SHARD},
    machine::{KeyRange, Op, Query, ShardOrder, SnapshotAudit, Txn},
    node::{Node, read_survivors},
    types::{NodeId, Revision, ShardId},
};
use tokio::time::sleep;

use crate::{
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    scenario::Judge,
    world::NO_FAULT,
};

/// The shard, its survivor, and the crash during the recovery.
const CHOICES: Stream = Stream::new("lost shard");

/// The choice of a further split.
const SPLIT: Stream = Stream::new("split of survivors");

/// The choice of an operator to read the health report first.
const ADVICE: Stream = Stream::new("advice");

/// The number of replicas of the shard, and of voters of the system group, which has to outlast two deaths.
const VOTERS: usize = 3;

impl Judge {
    /// Checks the backup of these stopped nodes as survivors, and then the recovery of one of their shards.
    pub(super) async fn check_lost_shard_for_good(&self, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        if world.data_shards().is_empty() {
            return Ok(());
        }
        self.count_surviving_keys(nodes).await?;
        world.restart(nodes);
        self.await_writes(nodes).await?;
        let mut rng = draw(world.plan.seed, CHOICES, 0);
        let shard = *rng.pick(&world.data_shards());
        if draw(world.plan.seed, SPLIT, 0).chance(0.3) {
            return Box::pin(self.check_survivors_of_split(nodes)).await;
        }
        let placed = world.placement().filter(|it| it.is_settled());
        let mut holders = Vec::from_iter(placed.iter().flat_map(|it| it.shard(shard).nodes()));
        if holders.len() != VOTERS || nodes.len() <= VOTERS {
            return Ok(());
        }
        let survivor = holders.swap_remove(rng.below(VOTERS as u64) as usize);
        let [kept, lost, other] = self.keys_in(shard, "%lost");
        self.insist_on_put(survivor, &kept).await?;
        self.await_voters(survivor, |voters| voters.len() == VOTERS)
            .await?;
        // A write to one slot gets its revision by an allocation, and one to two slots by a reservation.
        let missed = &[lost.clone(), other][..rng.between(1, 2) as usize];
        self.write_without(shard, survivor, holders[0], missed)
            .await?;
        self.switch_off(&holders[..1]);
        let is_replaced =
            |voters: &BTreeSet<NodeId>| voters.len() == VOTERS && !voters.contains(&holders[0]);
        self.await_voters(survivor, is_replaced).await?;
        self.switch_off(&holders[1..]);
        world.nemesis.mend_shard(NO_FAULT);
        if draw(world.plan.seed, ADVICE, 0).chance(0.5) {
            self.await_recovery_advice(survivor, shard).await?;
        }

        let living = Vec::from_iter(nodes.iter().copied().filter(|it| !holders.contains(it)));
        let asked = *rng.pick(&living);
        let plan = move |gateway: Gateway, context| async move {
            gateway.recover_shard(shard, None, false, &context).await
        };
        let what = format!("the recovery of {shard} cannot be planned");
        let planned = self.owe(asked, &what, plan).await?;
        let revision = self.recover_shard(asked, shard).await?;
        if rng.chance(0.3) {
            world.restart(&[survivor]);
        }
        // A survivor that has not begun its epoch can still get the missed key from a replica that returns.
        let mut counts = [(kept, Some(1)), (lost, None)];
        if rng.chance(0.5) {
            counts[1].1 = Some(0);
            self.check_keys(&living, &mut counts).await?;
        }
        holders.iter().for_each(|node| world.release(*node));
        self.check_keys(nodes, &mut counts).await?;
        if counts[1].1 == Some(0) && planned.kept >= planned.assigned {
            let what =
                format!("the recovery of {shard} has lost a write, and did not warn of that");
            return Err(Violation::new("QUAR", what));
        }
        if !world.falsifier.has_corruption_alarm(survivor) {
            return Err(Violation::new(
                "QUAR",
                format!("the recovery of {shard} raises no alarm"),
            ));
        }
        self.await_replicas_of(shard).await?;
        self.check_keys(nodes, &mut counts).await?;
        self.check_reconciled(nodes, revision).await
    }

    /// Cuts the replica of the `survivor` off, and has the `writer` put keys that it cannot get from anywhere else.
    async fn write_without(
        &self,
        shard: ShardId,
        survivor: NodeId,
        writer: NodeId,
        keys: &[Bytes],
    ) -> OracleResult {
        let world = &self.world;
        world.nemesis.cut_shard(NO_FAULT, shard, &[survivor]);
        // As a leader it would append a transaction of the system group to its own log.
        let is_deposed = || world.servers().all(|it| it.leader(shard) != Some(survivor));
        let what = format!("{survivor} is cut off, and keeps leading {shard}");
        world.await_owed(world.deadline(), what, is_deposed).await?;
        let puts = keys.iter().map(|key| Op::put(key.clone(), "missed".into()));
        let missed = Txn {
            success: puts.collect(),
            ..Txn::default()
        };
        let what = format!("{shard} takes no write without {survivor}");
        self.owe_txn(writer, &missed, &what).await?;
        // Until then the survivor would get a transaction from the system group.
        let is_retired = |server: Node| {
            let has_none = |order: &ShardOrder| order.directive_after(shard, 0).is_none();
            (server.stale(SHARD)).is_ok_and(|system| system.with_order(has_none) == Some(true))
        };
        let what = format!("{shard} does not report its directives as applied");
        let are_retired = || world.servers().all(is_retired);
        world.await_owed(world.deadline(), what, are_retired).await
    }

    /// Checks that a backup of the survivors has all keys, although some new shard may have no replica yet.
    async fn check_survivors_of_split(&self, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        let before = self.count_surviving_keys(nodes).await?;
        let shards = 2 * world.data_shards().len() as u32;
        let split =
            move |gateway: Gateway, context| async move { gateway.split(shards, &context).await };
        if self.ask(nodes[0], split).await.is_none_or(|it| it.is_err()) {
            // The cluster version or the number of shards does not permit it.
            return Ok(());
        }
        let deadline = world.deadline();
        while world.slot_map().is_none_or(|map| map.shards() != shards) {
            if world.now_us() > deadline {
                return Err(world.stuck("a further split does not switch to its shards"));
            }
            sleep(Duration::from_millis(1)).await;
        }
        let during = self.count_surviving_keys(nodes).await?;
        self.await_writes(nodes).await?;
        // Leases may end meanwhile.
        let after = self.count_surviving_keys(nodes).await?;
        if !(before.min(after)..=before.max(after)).contains(&during) {
            let what = format!(
                "the survivors have {during} keys during a split, {before} before it and {after} after it"
            );
            return Err(Violation::new("REST", what));
        }
        world.saw("the survivors of a split were saved");
        Ok(())
    }

    /// Checks that the disks of all nodes together yield a valid backup. Returns the number of its keys.
    async fn count_surviving_keys(&self, nodes: &[NodeId]) -> Result<u64, Violation> {
        let world = &self.world;
        let expected = world.ask_oracles(|oracles| oracles.revision_applied());
        let disks = nodes.iter().map(|node| world.drive(*node).image(0).boot());
        let wrong =
            |what: String| Violation::new("REST", format!("the backup of all survivors: {what}"));
        let mut state = match Box::pin(read_survivors(disks.collect(), &world.plan.limits)).await {
            Ok(state) => state,
            Err(error) => return Err(wrong(error.to_string())),
        };
        let mut audit = SnapshotAudit::default();
        let audited = async {
            while let Some(piece) = state.snapshot.next_piece(1 << 16).await? {
                audit.add_piece(&piece).await?;
            }
            audit.finish()
        };
        let summary = Box::pin(audited)
            .await
            .map_err(|error| wrong(error.to_string()))?;
        if summary.revision <= expected || summary.keys == 0 {
            return Err(wrong(format!(
                "it has {} keys at revision {}",
                summary.keys, summary.revision
            )));
        }
        world.saw("the survivors of a cluster with shards were saved");
        Ok(summary.keys)
    }

    /// Limits the voters of the system group through `node`, until they are as wanted there.
    async fn await_voters(
        &self,
        node: NodeId,
        are_wanted: impl Fn(&BTreeSet<NodeId>) -> bool,
    ) -> OracleResult {
        let world = &self.world;
        let limit = |gateway: Gateway, context| async move {
            gateway
                .place(PlacementCommand::SystemVoters(VOTERS as u32), &context)
                .await?;
            let placement = gateway.placement().expect("it has accepted the command");
            Ok::<_, GatewayError>(&placement.membership().voters - placement.standbys())
        };
        let attempt = || async {
            match self.ask(node, limit).await {
                Some(Ok(voters)) if are_wanted(&voters) => Ok(()),
                _ => Err(format!("{SHARD} does not change its voters")),
            }
        };
        world.retry(world.deadline(), attempt).await
    }

    /// Repeats the operator's command until `node` accepts it, and returns the new revision.
    async fn recover_shard(&self, node: NodeId, shard: ShardId) -> Result<Revision, Violation> {
        let world = &self.world;
        let recover = move |gateway: Gateway, context| async move {
            let result = gateway.recover_shard(shard, None, true, &context).await;
            // The reply to an earlier attempt may have been lost.
            let epoch = gateway.placement().and_then(|it| it.shard(shard).epoch);
            result
                .map(|it| it.continues_at)
                .or_else(|error| epoch.map(|it| Some(it.revision)).ok_or(error))
        };
        let what = format!("{shard} cannot be recovered");
        let revision = self.owe(node, &what, recover).await?;
        world.saw("an operator recovered a shard from a survivor");
        revision.ok_or_else(|| world.stuck(format!("{what}: the answer has no revision")))
    }

    /// Checks that each of these nodes finds a key as often as expected, or else as the first of them.
    async fn check_keys(
        &self,
        nodes: &[NodeId],
        counts: &mut [(Bytes, Option<usize>)],
    ) -> OracleResult {
        let world = &self.world;
        let deadline = world.deadline();
        for node in nodes {
            for (key, expected) in &mut *counts {
                let query = Query::of(KeyRange::single(key.clone()));
                let read = || async {
                    let found = self.read_keys(*node, query.clone()).await;
                    (found.and_then(Result::ok))
                        .ok_or_else(|| format!("{node} does not read the recovered shard"))
                };
                let found = world.retry(deadline, read).await?;
                if found != *expected.get_or_insert(found) {
                    let what = format!(
                        "after a recovery {node} finds {found} of the key {}",
                        key.escape_ascii()
                    );
                    return Err(Violation::new("QUAR", what));
                }
            }
        }
        Ok(())
    }

    /// Waits until a shard has its replicas again, and no node has another one.
    async fn await_replicas_of(&self, shard: ShardId) -> OracleResult {
        let world = &self.world;
        let deadline = world.deadline();
        let is_complete = || {
            let terms = world
                .servers()
                .map(|it| it.term(shard))
                .filter(|term| *term > 0);
            let terms = Vec::from_iter(terms);
            let is_placed = world.placement().is_some_and(|it| {
                it.shard(shard).is_settled() && it.shard(shard).nodes().len() == terms.len()
            });
            is_placed && terms.len() >= VOTERS && terms.iter().all(|term| *term == terms[0])
        };
        while !is_complete() {
            world
                .pause_owed(
                    deadline,
                    format!("after its recovery {shard} does not get its replicas"),
                )
                .await?;
        }
        Ok(())
    }
}
