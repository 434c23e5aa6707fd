//! The watches that record the revisions of both clusters.

use std::sync::Arc;

use bytes::Bytes;
use sisyphus::rpc::proto::{
    etcdserverpb::{self as pb, watch_client::WatchClient, watch_request::RequestUnion},
    mvccpb::event::EventType,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tonic::codegen::futures::{StreamExt, stream};

use super::{
    MirrorRun, PAUSE,
    clients::{LEASED, TIMEOUT, call},
    history::{SeenHistory, WatchedRevisions},
    machines::{Site, SiteMachine},
};

/// The first key, and the end of a range without one.
const ALL: Bytes = Bytes::from_static(&[0]);

/// Starts a watch of all keys of each cluster.
pub(super) fn start(run: &Arc<MirrorRun>) -> [JoinHandle<()>; 2] {
    run.history.lock().source.after = Some(0);
    let source = keep_watching(run.clone(), |run| &run.source, |seen| &mut seen.source);
    let mirror = keep_watching(run.clone(), |run| &run.mirror, |seen| &mut seen.mirror);
    [tokio::spawn(source), tokio::spawn(mirror)]
}

/// Watches a cluster through one machine after the other.
async fn keep_watching(
    run: Arc<MirrorRun>,
    site: fn(&MirrorRun) -> &Site,
    seen: fn(&mut SeenHistory) -> &mut WatchedRevisions,
) {
    for machine in site(&run).machines.iter().cycle() {
        // After a failure the next machine continues.
        let _ = watch(&run, machine, seen).await;
        sleep(PAUSE).await;
    }
}

/// Records the events of a machine until it fails, or is silent for a while.
async fn watch(
    run: &MirrorRun,
    machine: &SiteMachine,
    seen: fn(&mut SeenHistory) -> &mut WatchedRevisions,
) -> Option<()> {
    let start_revision = seen(&mut run.history.lock()).last()? + 1;
    let request_union = Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: ALL,
        range_end: ALL,
        start_revision,
        ..pb::WatchCreateRequest::default()
    }));
    let requests = stream::iter([pb::WatchRequest { request_union }]).chain(stream::pending());
    let opened = call(machine, requests, async |to, it| {
        WatchClient::new(to).watch(it).await
    });
    let mut responses = opened.await.ok()?;
    loop {
        let response = timeout(TIMEOUT, responses.message()).await.ok()?.ok()??;
        let mut history = run.history.lock();
        let since = seen(&mut history).last()?;
        if response.compact_revision > since + 1 {
            let label = machine.label;
            history.fail(format!(
                "{label} has compacted the revisions after {since}, which nobody asked for"
            ));
        }
        for event in response.events {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.unwrap_or_default();
            let lease = str::from_utf8(&kv.key)
                .ok()
                .and_then(|it| it.strip_prefix(LEASED));
            if let Some(id) = lease.and_then(|id| id.parse().ok()).filter(|_| !is_put) {
                history.end_lease(id, run.clock.now_us());
            }
            if let Err(what) = seen(&mut history).add(since, kv, is_put) {
                history.fail(format!("on {}, {what}", machine.label));
            }
        }
        (!response.canceled).then_some(())?;
    }
}
