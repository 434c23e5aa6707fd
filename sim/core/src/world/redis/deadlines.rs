//! The time that a key has left: on a node that has just restarted, in an export, and after an import of that.
//!
//! etcd has no deadlines, so an exported key gets a lease that lasts at least as long.

use std::{error::Error, sync::Arc, time::Duration};

use sisyphus::{
    env::{Disk, MemDisk},
    gateway::{Consistency, Gateway, RequestContext, SHARD},
    machine::{Expiry, HistoryItem, KeyRange, Query},
    migration::{ImportSource, ScratchSpace, SortingExport, import},
    rng::Rng,
    types::Term,
};
use tokio::time::sleep;

use super::{client::StringClient, errands::RedisErrand};
use crate::{
    oracle::{OracleResult, Violation},
    world::{
        World,
        backups::{LoneNode, lone_config},
    },
};

/// Sets the key. The keyspace then has a random key too.
const SET_KEY: RedisErrand = &[("SET|@|1|EX|9000", "OK"), ("RANDOMKEY", "?")];
const KEY: &str = "%exported";
const LIFETIME_S: u64 = 9_000;

/// The error of rounding two clocks, in milliseconds.
const ROUNDING_MS: u64 = 2;

/// The time that an export has.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

fn violation(what: String) -> Violation {
    Violation::new("EXP", what)
}

impl StringClient {
    /// Sets the key, and makes one of the three checks. A request that fails ends it.
    pub(super) async fn check_deadlines(&mut self) -> OracleResult {
        let began_ms = self.now_ms();
        let unserved = self.run_steps(SET_KEY, KEY).await;
        if unserved.map_err(|it| self.explain(it))?.is_some() {
            return Ok(());
        }
        let checked = match self.rng.below(3) {
            0 => self.check_restart().await,
            1 => self.check_export(began_ms).await,
            _ => self.check_import().await,
        };
        checked.unwrap_or(Ok(()))
    }

    /// Checks that the first log time which a restarted node confirms is one that the leader has had meanwhile.
    async fn check_restart(&mut self) -> Option<OracleResult> {
        sleep(Duration::from_millis(self.rng.below(300))).await;
        let world = self.world.clone();
        let node = self.node().await;
        // Another start might find damage, and the node would be replaced.
        if !world.is_sound(node) {
            return None;
        }
        world.hold_down(node);
        world.release(node);
        let deadline = world.deadline();
        while world.with_node(node, |state| state.service.is_none()) {
            let what = format!("{node} does not start again");
            if let Err(violation) = world.pause_owed(deadline, what).await {
                return Some(Err(violation));
            }
        }
        let compare = |gateway, context| compare_with_leader(world.clone(), gateway, context);
        world.ask_gateway(node, EXPORT_TIMEOUT, compare).await?
    }

    /// Checks that the exported lease ends no earlier than the deadline, and at most 1 % later.
    async fn check_export(&mut self, began_ms: u64) -> Option<OracleResult> {
        let node = self.node().await;
        let exported =
            (self.world).ask_gateway(node, EXPORT_TIMEOUT, |gateway, _| exported_ttl_s(gateway));
        let ttl_s = exported.await??;
        let least_s = LIFETIME_S.saturating_sub((self.now_ms() - began_ms).div_ceil(1_000));
        let what = format!("a key with {least_s} s left is exported with a lease of {ttl_s} s");
        let is_right = (least_s..=LIFETIME_S + LIFETIME_S / 100).contains(&ttl_s);
        (!is_right).then(|| Err(violation(what)))
    }

    /// Checks that the key has the time after an import that it had left during the export.
    async fn check_import(&mut self) -> Option<OracleResult> {
        let world = self.world.clone();
        let node = self.node().await;
        let deadline_ms =
            self.ask(|gateway, context| async move { deadline_ms(&gateway, &context).await });
        let deadline_ms = deadline_ms.await??;
        let left_ms = || {
            let stamps = world.servers().flat_map(|server| server.stale(SHARD));
            let left = stamps.map(|reader| deadline_ms.saturating_sub(reader.log_time_ms()));
            left.min()
        };
        let most_ms = left_ms();
        let exported = world.ask_gateway(node, EXPORT_TIMEOUT, |gateway, _| async move {
            Box::pin(export(&gateway)).await.ok()
        });
        let database = exported.await??;
        let least_ms = left_ms();
        let imported = Box::pin(imported_deadline_ms(&database, self.rng.fork("import"))).await;
        Some(Err(violation(match imported {
            Ok(found_ms) if (least_ms..=most_ms).contains(&found_ms) => return None,
            Ok(found_ms) => {
                let [least, most, found] =
                    [least_ms, most_ms, found_ms].map(|ms| crate::trace::describe_value(&ms));
                format!("a key with {least} to {most} ms left is imported with {found}")
            }
            Err(error) => format!("an import fails: {error}"),
        })))
    }
}

/// Returns the deadline of the key, which is 0 if it has none. `None` after an error.
async fn deadline_ms(gateway: &Gateway, context: &RequestContext) -> Option<u64> {
    let query = Query::of(KeyRange::single(KEY.into()));
    let read = gateway
        .query(query, Consistency::Linearizable, context)
        .await;
    let kv = read.ok()?.page.kvs.pop();
    let expiry = kv.and_then(|kv| Expiry::of(kv.lease));
    Some(expiry.map_or(0, |expiry| expiry.remaining_ms(0)))
}

/// Returns the term and the log time of the leader of the system group; `None` unless all nodes agree on it.
fn leader_time(world: &World) -> Option<(Term, u64)> {
    let leader = world
        .servers()
        .find(|it| it.leader(SHARD) == Some(it.id()))?;
    let term = leader.term(SHARD);
    let is_latest = world.servers().all(|it| it.term(SHARD) <= term);
    is_latest.then(|| (term, leader.log_time_ms()))
}

async fn compare_with_leader(
    world: Arc<World>,
    gateway: Gateway,
    context: RequestContext,
) -> Option<OracleResult> {
    deadline_ms(&gateway, &context).await?;
    let (term, before_ms) = leader_time(&world)?;
    gateway.await_log_time(&context).await.ok()?;
    let (_, after_ms) = leader_time(&world).filter(|(later, _)| *later == term)?;
    let own_ms = gateway.log_time_ms();
    let what = format!("a node has log time {own_ms}, and its leader {before_ms} to {after_ms}");
    let is_wrong = own_ms + ROUNDING_MS < before_ms || after_ms + ROUNDING_MS < own_ms;
    is_wrong.then(|| Err(violation(what)))
}

/// Returns the TTL of the key's lease in an export, which is 0 if either is missing; `None` after an error.
async fn exported_ttl_s(gateway: Gateway) -> Option<u64> {
    let mut snapshot = gateway.snapshot().await.ok()?;
    while snapshot.next_piece(1 << 10).await.ok()?.is_some() {}
    let mut history = snapshot.into_history();
    let mut lease = (0, 0);
    while let Some(items) = history.next_items(1 << 10).await.ok()? {
        for item in items {
            if let HistoryItem::Put(kv, _) = item
                && kv.key == KEY
            {
                lease = lease.max((kv.mod_revision, kv.lease));
            }
        }
    }
    let granted = history.leases.iter().find(|(id, _)| *id == lease.1);
    Some(granted.map_or(0, |(_, lease)| lease.ttl_s))
}

/// Returns the state as a database of etcd.
async fn export(gateway: &Gateway) -> Result<Vec<u8>, Box<dyn Error>> {
    let scratch = ScratchSpace::new(Arc::new(MemDisk::new()), 0);
    let mut sorting = SortingExport::new(gateway.snapshot().await?, &scratch);
    while sorting.step().await? {}
    let mut layout = sorting.finish().pages().await?;
    let mut pages = Vec::new();
    while let Some(next) = layout.next().await? {
        pages.extend_from_slice(&next);
    }
    Ok([&layout.first[..], &pages].concat())
}

/// Imports a database, and returns the deadline of the key on the node that starts with it.
async fn imported_deadline_ms(database: &[u8], rng: Rng) -> Result<Option<u64>, Box<dyn Error>> {
    let file = MemDisk::new().create("snapshot.db").await?;
    file.append(database).await?;
    let source = ImportSource {
        file,
        is_copy: true,
    };
    let disk = Arc::new(MemDisk::new());
    import(source, lone_config(), disk.clone(), &|_| ()).await?;
    let node = LoneNode::start(disk, rng).await?;
    let found_ms = deadline_ms(&node.gateway, &node.context()).await;
    let has_deadlines = node.host.stale(SHARD)?.has_deadlines();
    Ok(found_ms.filter(|_| has_deadlines))
}
