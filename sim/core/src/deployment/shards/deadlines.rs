//! The time that a key has left: on a node that has just restarted, and after an import of a snapshot in etcd's format.

use std::{error::Error, sync::Arc};

use sisyphus::{
    env::{Clock, Disk, MemDisk},
    gateway::{Consistency, Gateway, RequestContext, SHARD},
    machine::{Caller, Expiry, KeyRange, Op, Query, Request, Txn},
    migration::{ImportSource, ScratchSpace, SortingExport, import},
    rng::Rng,
    types::Term,
};

use super::{
    ShardOperator,
    client::restored_node::{TIMEOUT, lone_config, start_lone},
};
use crate::{
    deployment::site::{Site, Supervisor, limits},
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
};

/// The decisions of this check.
const DEADLINES: Stream = Stream::new("deadlines of shards");

/// The key, and its lifetime in milliseconds. It does not expire within a run.
const KEY: &str = "session";
const LIFETIME_MS: u64 = 9_000_000;

/// The error of rounding two clocks, in milliseconds.
const ROUNDING_MS: u64 = 2;

/// Sets the key, restarts a node, and checks its log time and an import.
pub(super) async fn check(operator: &mut ShardOperator) -> OracleResult {
    let site = operator.site().clone();
    let mut rng = draw(site.seed, DEADLINES, 0);
    operator.insist("a key gets a deadline", set_key).await?;
    operator.wait(rng.below(1_000)).await?;
    let machine = *rng.pick(&operator.machines());
    site.kill(machine);
    let has_started = |it: &ShardOperator| {
        it.site().serving(machine).is_some() || !it.machines().contains(&machine)
    };
    operator
        .until_repaired("the node has restarted", has_started)
        .await?;
    if let Some(node) = site.serving(machine) {
        let compare = |gateway, context| compare_with_leader(site.clone(), gateway, context);
        let compared = site.request(&node, compare);
        drop(node);
        let has_ended =
            |it: &ShardOperator| !compared.is_empty() || it.site().serving(machine).is_none();
        operator
            .until("the node has the log time", has_ended)
            .await?;
    }
    let import = |gateway, context| check_import(site.clone(), gateway, context);
    operator.insist("a snapshot is imported", import).await
}

async fn set_key(gateway: Gateway, context: RequestContext) -> bool {
    let put = Op::PutLeased {
        key: KEY.into(),
        value: Some("1".into()),
        lease: Some(Expiry::After(LIFETIME_MS).lease()),
        want_previous: false,
    };
    let request = Request::Txn(Txn::of(put));
    gateway.commit_effects(request, &context).await.is_ok()
}

/// Returns the deadline of the key, which is 0 if it has none. `None` after an error.
async fn deadline_ms(gateway: &Gateway, context: &RequestContext) -> Option<u64> {
    let query = Query::of(KeyRange::single(KEY.into()));
    let read = gateway
        .read(query, Consistency::Linearizable, context)
        .await;
    let expiry = read
        .ok()?
        .page
        .kvs
        .first()
        .and_then(|kv| Expiry::of(kv.lease));
    Some(expiry.map_or(0, |expiry| expiry.remaining_ms(0)))
}

/// Returns the term and the log time of the leader of the system group; `None` unless all nodes agree on it.
fn leader_time(site: &Site) -> Option<(Term, u64)> {
    let leader = site
        .nodes()
        .find(|it| it.host.leader(SHARD) == Some(it.member.node))?;
    let term = leader.host.term(SHARD);
    let is_latest = site.nodes().all(|it| it.host.term(SHARD) <= term);
    is_latest.then(|| (term, leader.host.log_time_ms()))
}

/// Checks that the first log time which a node confirms is one that the leader has had meanwhile.
async fn compare_with_leader(
    site: Arc<Site>,
    gateway: Gateway,
    context: RequestContext,
) -> Option<()> {
    deadline_ms(&gateway, &context).await?;
    let (term, before_ms) = leader_time(&site)?;
    gateway.await_log_time(&context).await.ok()?;
    let (_, after_ms) = leader_time(&site).filter(|(later, _)| *later == term)?;
    let own_ms = gateway.log_time_ms();
    if own_ms + ROUNDING_MS < before_ms || after_ms + ROUNDING_MS < own_ms {
        let what =
            format!("a node has log time {own_ms}, and its leader {before_ms} to {after_ms}");
        site.report(Err(Violation::new("EXP", what)));
    }
    Some(())
}

/// Checks that the key has the time after an import that it had left during the export. False if the node cannot export.
async fn check_import(site: Arc<Site>, gateway: Gateway, context: RequestContext) -> bool {
    let Some(deadline_ms) = deadline_ms(&gateway, &context).await else {
        return false;
    };
    let left_ms = || {
        let stamps = site.nodes().flat_map(|it| it.host.stale(SHARD));
        stamps
            .map(|reader| deadline_ms.saturating_sub(reader.log_time_ms()))
            .min()
    };
    let most_ms = left_ms();
    let Ok(database) = Box::pin(export(&gateway)).await.map_err(drop) else {
        return false;
    };
    let least_ms = left_ms();
    let imported = Box::pin(imported_deadline_ms(&database, Rng::new(site.seed))).await;
    let what = match imported {
        Ok(found_ms) if (least_ms..=most_ms).contains(&found_ms) => return true,
        Ok(found_ms) => {
            format!("a key with {least_ms:?} to {most_ms:?} ms left is imported with {found_ms:?}")
        }
        Err(error) => format!("an import fails: {error}"),
    };
    site.report(Err(Violation::new("EXP", what)));
    true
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
    let node = start_lone(disk, rng).await?;
    let gateway = Gateway::new(node.clone(), Clock::system(), limits());
    let context = gateway.context(TIMEOUT).for_caller(Caller::Cluster);
    let found_ms = deadline_ms(&gateway, &context).await;
    let has_deadlines = node.stale(SHARD)?.has_deadlines();
    node.stop();
    Ok(found_ms.filter(|_| has_deadlines))
}
