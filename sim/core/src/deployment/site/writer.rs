//! A client that writes one new key after the other, and the final reads of these keys.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway, RangePages, RequestContext},
    machine::{Caller, KeyRange, Op, Query, Txn},
    node::RequestError,
};
use tokio::sync::oneshot;

use super::{ServingNode, Site, Supervisor};
use crate::{
    deployment::diverged::WHOLE_CLUSTER,
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
};

/// The decisions of the client.
const WRITER: Stream = Stream::new("deployment writer");

/// The longest pause between two writes, in milliseconds.
const PAUSE_MS_MAX: u64 = 1_500;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the client. It writes until the run ends.
pub(in crate::deployment) fn start_writer(site: &Arc<Site>) {
    site.spawn_outside(write(site.clone()));
}

async fn write(site: Arc<Site>) {
    let mut rng = draw(site.seed, WRITER, 0);
    for number in 0_u64.. {
        tokio::time::sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
        let mut nodes: Vec<_> = site.nodes().filter(|node| node.is_open()).collect();
        nodes.retain(|node| !site.ledger.lock().rivals.contains(&node.member.node));
        if nodes.is_empty() {
            continue;
        }
        let key = Bytes::from(format!("written/{number:04}"));
        let written = site.put(rng.pick(&nodes).as_ref(), key);
        drop(nodes);
        written.await;
    }
}

impl Site {
    /// Writes a new key below `written/`, with itself as its value, for the audit. Returns true if that is acknowledged.
    pub fn put(
        self: &Arc<Self>,
        node: &ServingNode,
        key: Bytes,
    ) -> impl Future<Output = bool> + use<> {
        let txn = Txn::of(Op::put(key.clone(), key.clone()));
        let written = self.request(node, |gateway, context| async move {
            gateway.write(txn, &context).await
        });
        let site = self.clone();
        async move {
            let Ok(Ok(written)) = written.await else {
                return false;
            };
            site.report(site.ledger.lock().acknowledged(key, written.reply.revision));
            true
        }
    }

    /// Executes a request in the process of a node. The result is lost if the node stops.
    pub fn request<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &self,
        node: &ServingNode,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> oneshot::Receiver<A> {
        let context = node.gateway.context(TIMEOUT).for_caller(Caller::Cluster);
        let (work, (sender, receiver)) =
            (request(node.gateway.clone(), context), oneshot::channel());
        let mut has_stopped = node.has_stopped.subscribe();
        self.spawn_on(node.machine, async move {
            tokio::select! {
                biased;
                // The caller may not wait for the result.
                result = work => drop(sender.send(result)),
                _ = has_stopped.wait_for(|it| *it) => {}
            }
        });
        receiver
    }
}

/// Checks that the cluster takes another write, and that each of `machines` returns all acknowledged ones and has no false alarm.
pub(in crate::deployment) async fn audit(
    supervisor: &mut impl Supervisor,
    machines: impl IntoIterator<Item = usize>,
) -> OracleResult {
    let site = supervisor.site().clone();
    let count = || site.ledger.lock().writes.len();
    let before = count();
    supervisor
        .until("a write is acknowledged", |_| count() > before)
        .await?;
    let writes = site.ledger.lock().writes.clone();
    for machine in machines {
        let (mut found, mut reading) = (None, None::<oneshot::Receiver<_>>);
        let what = format!("machine {machine} answers a read");
        let has_answered = |_: &_| {
            match reading.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Ok(Ok(kvs))) => found = Some(kvs),
                Some(Err(oneshot::error::TryRecvError::Empty)) => {}
                _ => {
                    reading = site
                        .serving(machine)
                        .map(|node| site.request(&node, read_written))
                }
            }
            found.is_some()
        };
        supervisor.until(&what, has_answered).await?;
        let found = found.unwrap_or_default();
        if let Some((key, revision)) = writes.iter().find(|write| !found.contains(write)) {
            let what =
                format!("machine {machine} lacks {key:?}, acknowledged at revision {revision}");
            return Err(Violation::new("DUR", what));
        }
        let alarms = site
            .serving(machine)
            .map(|node| node.gateway.corruption_alarms());
        if alarms.is_some_and(|it| it.contains(&WHOLE_CLUSTER)) && !site.ledger.lock().is_falsified
        {
            let what = format!("machine {machine} has an alarm, although all replicas agree");
            return Err(Violation::new("QUAR", what));
        }
    }
    Ok(())
}

/// Returns the keys that have the value which the client gave them, with their revisions.
async fn read_written(
    gateway: Gateway,
    context: RequestContext,
) -> Result<Vec<(Bytes, u64)>, RequestError> {
    let keys = KeyRange {
        start: "written/".into(),
        ..KeyRange::all()
    };
    let (mut pages, mut found) = (
        RangePages::new(Query::of(keys), Consistency::Linearizable),
        Vec::new(),
    );
    while !pages.is_complete() {
        let kvs = gateway
            .next_page(&mut pages, &context)
            .await?
            .page
            .kvs
            .into_iter();
        found.extend(
            kvs.filter(|kv| kv.key == kv.value)
                .map(|kv| (kv.key, kv.mod_revision)),
        );
    }
    Ok(found)
}
