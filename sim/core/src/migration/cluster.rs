//! The cluster that starts on converted directories, and the check of its history.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway, GatewayError, RequestContext, SHARD},
    lifecycle::{AssembledNode, settings::Settings},
    machine::{Caller, KeyRange, Op, Query, Txn},
    node::Node,
    rng::Rng,
    types::Revision,
};
use tokio::time::{sleep, timeout};

use crate::{disk::Drive, retry::retry_times, server::LocalPeers, workbench::as_process};

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The most attempts of a request, and the pause between two.
const ATTEMPTS_MAX: u32 = 30;
const PAUSE: Duration = Duration::from_millis(200);

/// The time in which a cluster without faults reaches its version, and lists its members as they are configured.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// The change of a key: its revision, the key, and the value unless it was deleted.
pub(super) type KnownChange = (Revision, Bytes, Option<Bytes>);

/// Checks that the history on a node begins with the known changes.
pub(super) async fn check_history(host: &Node, known: &[KnownChange]) -> Result<(), String> {
    let node = host.id();
    let unreadable =
        |error: &dyn std::fmt::Display| format!("the history on {node} cannot be read: {error}");
    let reader = host.stale(SHARD).map_err(|error| unreadable(&error))?;
    let mut found = Vec::new();
    let mut next = 2;
    let last = known.last().map_or(1, |(revision, ..)| *revision);
    while next <= last.min(reader.revision()) {
        let page = reader.events(&KeyRange::all(), next, 1 << 20).await;
        let page = page.map_err(|error| unreadable(&error))?;
        let events = page.events.into_iter().filter(|it| it.revision <= last);
        found.extend(events.map(|event| (event.revision, event.key, event.kv.map(|kv| kv.value))));
        next = page.through + 1;
    }
    let describe = |change: Option<&KnownChange>| match change {
        Some((revision, key, _)) => format!("{} at revision {revision}", key.escape_ascii()),
        None => "nothing".to_owned(),
    };
    match (0..known.len().max(found.len())).find(|at| found.get(*at) != known.get(*at)) {
        None => Ok(()),
        Some(at) => Err(format!(
            "the history on {node} has a change of {} that differs from the known one of {}",
            describe(found.get(at)),
            describe(known.get(at))
        )),
    }
}

/// Runs these servers as a cluster that takes a write on each node and loses power. Each node must then have all these writes,
/// and the known history. The servers restart with the names of their command lines, after `edit` was applied to those.
pub(super) async fn serve_through_power_loss(
    mut members: Vec<(Settings, Drive)>,
    edit: impl Fn(&mut Settings),
    known: Vec<KnownChange>,
    rng: &Rng,
) -> Result<(), String> {
    let keys =
        Vec::from_iter((0..members.len()).map(|place| Bytes::from(format!("written/{place}"))));
    as_process(write_keys(
        members.clone(),
        keys.clone(),
        rng.fork("before"),
    ))
    .await?;
    for (line, drive) in &mut members {
        drive.lose_power();
        edit(line);
    }
    as_process(read_keys(members, keys, known, rng.fork("after"))).await
}

async fn write_keys(
    members: Vec<(Settings, Drive)>,
    keys: Vec<Bytes>,
    rng: Rng,
) -> Result<(), String> {
    let peers = LocalPeers::isolated();
    let nodes = start_all(&peers, members, &rng).await?;
    for (node, key) in nodes.iter().zip(keys) {
        let put = Txn::of(Op::put(key.clone(), key));
        let write = |gateway: Gateway, context| {
            let put = put.clone();
            async move { gateway.transact(put, &context).await }
        };
        insist(node, write).await?;
    }
    Ok(())
}

async fn read_keys(
    members: Vec<(Settings, Drive)>,
    keys: Vec<Bytes>,
    known: Vec<KnownChange>,
    rng: Rng,
) -> Result<(), String> {
    let peers = LocalPeers::isolated();
    let names = Vec::from_iter(members.iter().map(|(line, _)| line.config.member().name));
    for (node, name) in start_all(&peers, members, &rng).await?.iter().zip(names) {
        for key in &keys {
            let read = |gateway: Gateway, context| {
                let query = Query::of(KeyRange::single(key.clone()));
                async move {
                    gateway
                        .query(query, Consistency::Linearizable, &context)
                        .await
                }
            };
            if insist(node, read).await?.page.kvs.is_empty() {
                let node = node.host.id();
                let key = key.escape_ascii();
                return Err(format!("{node} lacks the acknowledged {key}"));
            }
        }
        check_history(&node.host, &known).await?;
        timeout(SETTLING_TIME, settled(node, &name))
            .await
            .map_err(|_| {
                format!("{name} is not listed under that name, or does not mark its directory")
            })?;
    }
    Ok(())
}

/// Waits until a node has the marker that keeps etcd out, and is listed with this name.
async fn settled(node: &AssembledNode, name: &str) {
    node.host.marked().await;
    while node.gateway.members().named(name).is_none() {
        sleep(PAUSE).await;
    }
}

async fn start_all(
    peers: &Arc<LocalPeers>,
    members: Vec<(Settings, Drive)>,
    rng: &Rng,
) -> Result<Vec<AssembledNode>, String> {
    let mut nodes = Vec::new();
    for (line, drive) in members {
        let name = line.config.member().name;
        let started = peers.start(line, &drive, rng.fork(&name)).await;
        nodes.push(started.map_err(|error| format!("{name} does not start: {error}"))?);
    }
    Ok(nodes)
}

/// Repeats a request until it succeeds. Errors: the last failure.
async fn insist<T, F: Future<Output = Result<T, GatewayError>>>(
    node: &AssembledNode,
    request: impl Fn(Gateway, RequestContext) -> F,
) -> Result<T, String> {
    let attempt = || {
        let context = node.gateway.context(TIMEOUT).for_caller(Caller::Cluster);
        request(node.gateway.clone(), context)
    };
    let result = retry_times(ATTEMPTS_MAX, PAUSE, attempt).await;
    result.map_err(|error| format!("{} does not serve: {error}", node.host.id()))
}
