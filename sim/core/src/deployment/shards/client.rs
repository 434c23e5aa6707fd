//! A client of a run with a split. It has one request at a time, and sends each attempt to any node.

mod reads;
pub(super) mod restored_node;
mod restores;
pub(super) mod users;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use sisyphus::{
    gateway::{Gateway, RequestContext, WriteReply},
    machine::{Caller, Command, Refusal, Reply, Request, owner_of, single_slot},
    node::{Node, RequestError, WriteResult},
    types::{RequestId, Revision, WriteIdentity},
};
use tokio::time::{sleep, timeout};

use super::{
    history::{AppliedRequest, ClientHistory, violation},
    requests::RequestSource,
};
use crate::{
    deployment::site::Site,
    draw::{Stream, draw},
    oracle::OracleResult,
};

/// The decisions of a client.
const CLIENT: Stream = Stream::new("client of shards");

/// The pause of a client without work, and after a failed attempt.
const PAUSE: Duration = Duration::from_millis(40);

/// The timeout of a single attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);

/// The duration of leases in seconds. None expires within a run.
const LEASE_TTL_S: u64 = 100_000;

/// The handle of a client.
#[derive(Default)]
pub(super) struct ShardClient {
    /// The number of requests that are not complete.
    work: AtomicU64,
    /// The tasks that come before those, the present one first.
    errands: Mutex<VecDeque<Errand>>,
}

/// A task of a client at the node of a machine.
#[derive(Clone, Copy)]
pub(in crate::deployment) enum Errand {
    /// It reads everything, in each way.
    Audit(usize),
    /// It has all nodes remove the history, and then reads the state of this one.
    ReadStale(usize),
    /// It requires logins for a while, and sends requests that its user may not make.
    Trespass,
    /// It restores a backup into shards, and uses the node that starts on them.
    StartRestored,
}

/// The task of a client.
struct ClientTask {
    site: Arc<Site>,
    history: Arc<Mutex<ClientHistory>>,
    source: RequestSource,
    /// The identity of its last write.
    last: RequestId,
    /// The machine that gets all requests; `None` for any.
    machine: Option<usize>,
    /// The first revision that it has not watched.
    watched: Revision,
    /// The backup whose log it archives.
    archive: Option<restores::Archive>,
}

impl ShardClient {
    /// Starts a client without work.
    pub fn start(
        site: &Arc<Site>,
        history: &Arc<Mutex<ClientHistory>>,
        number: u64,
        watches: bool,
    ) -> Arc<ShardClient> {
        let task = ClientTask {
            site: site.clone(),
            history: history.clone(),
            source: RequestSource::new(draw(site.seed, CLIENT, number), number),
            last: RequestId {
                client: number + 1,
                sequence: 0,
            },
            machine: None,
            watched: 1,
            archive: None,
        };
        let client = Arc::<ShardClient>::default();
        site.spawn_outside(task.run(client.clone(), watches));
        client
    }

    /// Has the client make so many further requests.
    pub fn add_work(&self, requests: u64) {
        self.work.fetch_add(requests, Relaxed);
    }

    /// Gives it a task.
    pub fn send(&self, errand: Errand) {
        self.errands.lock().push_back(errand);
    }

    /// Returns true if it has nothing to do.
    pub fn is_idle(&self) -> bool {
        self.work.load(Relaxed) == 0 && self.errands.lock().is_empty()
    }
}

impl ClientTask {
    async fn run(mut self, client: Arc<ShardClient>, watches: bool) {
        loop {
            let errand = client.errands.lock().front().copied();
            let work = client.work.load(Relaxed);
            let result = match (errand, work, watches) {
                (Some(Errand::Audit(machine)), ..) => self.audit(machine).await,
                (Some(Errand::ReadStale(machine)), ..) => self.read_stale(machine).await,
                (Some(Errand::Trespass), ..) => self.trespass().await,
                (Some(Errand::StartRestored), ..) => self.start_restored().await,
                (None, 0, _) => {
                    sleep(PAUSE).await;
                    continue;
                }
                (None, _, true) => self.watch_on().await,
                (None, _, false) if self.last.client == 1 && work.is_multiple_of(2) => {
                    self.archive_on().await
                }
                (None, _, false) => self.step().await,
            };
            self.site.report(result);
            if errand.is_some() {
                self.machine = None;
                client.errands.lock().pop_front();
            }
            // A watch lasts as long as some dozen requests.
            (client.work).fetch_sub(work.min(if watches { 12 } else { 1 }), Relaxed);
        }
    }

    async fn step(&mut self) -> OracleResult {
        let (shown, leases) = {
            let history = self.history.lock();
            (history.shown, history.leases.clone())
        };
        let own = self.last.client * 10_000 + self.last.sequence;
        let lease = (!leases.is_empty()).then(|| *self.source.rng.pick(&leases));
        let request = match (self.source.rng.below(40), lease) {
            (0..10, _) => {
                let (query, is_stale) = (self.source.query(shown), self.source.rng.chance(0.25));
                return self.read(query, is_stale).await.map(drop);
            }
            (10, _) => return self.back_up().await.map(drop),
            (11, Some(lease)) => return self.read_lease(lease).await,
            (12, _) => Request::Compact(shown.saturating_sub(self.source.rng.below(30))),
            (13 | 14, Some(lease)) => Request::LeaseRevoke(lease),
            (11 | 13..17, _) => Request::LeaseGrant {
                id: own as i64,
                ttl_s: LEASE_TTL_S,
            },
            _ => Request::Txn(self.source.txn(shown, &leases)),
        };
        self.write(request).await
    }

    /// Executes a request on one node; `None` if there is none, or it ends meanwhile.
    async fn ask<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> Option<A> {
        (self.ask_node(|_, gateway, context| request(gateway, context))).await
    }

    /// Does the same with the node itself.
    async fn ask_node<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        request: impl FnOnce(Node, Gateway, RequestContext) -> F,
    ) -> Option<A> {
        let only = self.machine.filter(|it| !self.site.is_retired(*it));
        let is_wanted = |machine| only.is_none_or(|only| only == machine);
        let nodes = self
            .site
            .nodes()
            .filter(|it| it.is_open() && is_wanted(it.machine));
        let nodes: Vec<_> = nodes.collect();
        let node = (!nodes.is_empty()).then(|| self.source.rng.pick(&nodes));
        let result = node.map(|node| {
            let host = node.host.clone();
            self.site
                .request(node, |gateway, context| request(host, gateway, context))
        });
        drop(nodes);
        sleep(Duration::from_micros(self.source.rng.below(3_000))).await;
        let Some(result) = result else {
            sleep(PAUSE).await;
            return None;
        };
        result.await.ok()
    }

    /// Sends a write until its outcome is known. It may give up one that is certainly not done.
    async fn write(&mut self, request: Request) -> OracleResult {
        self.last.sequence += 1;
        let identity = Some(WriteIdentity {
            id: self.last,
            session_start: 0,
        });
        let floor = {
            let mut history = self.history.lock();
            match request {
                Request::Compact(revision) => history.compacting = history.compacting.max(revision),
                Request::LeaseRevoke(lease) => _ = history.revoking.insert(lease),
                _ => {}
            }
            history.shown
        };
        let mut is_first = true;
        if let Request::Txn(txn) = &request
            && let Some(slot) = single_slot(txn)
            && self.source.rng.chance(0.4)
        {
            let command = Command {
                id: Some(self.last),
                caller: Caller::Cluster,
                ..Command::anonymous(request.clone())
            };
            match self
                .ask_node(|node, _, _| attempt(node, slot, command))
                .await
            {
                Some(Some(WriteResult::NotDone(_))) => return Ok(()),
                _ => is_first = false,
            }
        }
        loop {
            let sent = request.clone();
            let result = self
                .ask(move |gateway, context| send(gateway, sent, context.identified_by(identity)));
            match result.await {
                // A reply that is lost on its way.
                Some(Ok(_)) if self.source.rng.chance(0.1) => {}
                Some(Ok(WriteReply { reply, .. })) => {
                    return self.applied(request, reply.revision, Some(reply), floor);
                }
                Some(Err(RequestError::Refused(Refusal::ReplyNotKept { revision, .. }))) => {
                    return self.applied(request, revision, None, floor);
                }
                Some(Err(RequestError::Refused(refusal))) => {
                    return self.check_refusal(&request, &refusal, floor);
                }
                Some(Err(RequestError::Unavailable(_)))
                    if is_first && self.source.rng.chance(0.5) =>
                {
                    return Ok(());
                }
                _ => sleep(PAUSE).await,
            }
            is_first = false;
        }
    }

    fn applied(
        &self,
        request: Request,
        revision: Revision,
        reply: Option<Reply>,
        floor: Revision,
    ) -> OracleResult {
        let mut history = self.history.lock();
        match request {
            Request::Txn(txn) => history.apply(AppliedRequest::Txn(txn, reply), revision, floor),
            Request::LeaseRevoke(id) => history.apply(AppliedRequest::Revoke(id), revision, floor),
            Request::LeaseGrant { id, .. } => {
                history.leases.insert(0, id);
                history.leases.truncate(3);
                history.show(revision, floor)
            }
            _ => history.show(revision, floor),
        }
    }

    /// Checks that a request, which began when `floor` had been shown, can be refused for this reason.
    fn check_refusal(
        &self,
        request: impl std::fmt::Debug,
        refusal: &Refusal,
        floor: Revision,
    ) -> OracleResult {
        let history = self.history.lock();
        let is_possible = match *refusal {
            Refusal::LeaseNotFound(lease) => history.revoking.contains(&lease),
            Refusal::BadRevision {
                asked,
                compacted,
                latest,
            } => {
                asked <= compacted && compacted <= history.compacting.max(1)
                    || asked > latest && latest >= floor
            }
            // Some runs have tiny bounds.
            Refusal::TooManyChanges { .. }
            | Refusal::TooManyReads { .. }
            | Refusal::TooManyLeases { .. }
            | Refusal::ReplyTooLarge { .. } => true,
            _ => false,
        };
        match is_possible {
            true => Ok(()),
            false => Err(violation(format!("{request:?} is refused: {refusal}"))),
        }
    }
}

/// Sends a command to its data shard once, as for a client without an identity: the gateway's retry would hide a wrong "not done".
async fn attempt(node: Node, slot: u16, command: Command) -> Option<WriteResult> {
    let shard = owner_of(slot, node.data_shards()?);
    let written = node.write(shard, command.encode_tagged(Some(node.new_tag())), u64::MAX);
    timeout(ATTEMPT_TIMEOUT, written).await.ok()?.ok()
}

async fn send(
    gateway: Gateway,
    request: Request,
    context: RequestContext,
) -> Result<WriteReply, RequestError> {
    match request {
        Request::Txn(txn) => gateway.write(txn, &context).await,
        Request::Compact(revision) => gateway.compact(revision, false, &context).await,
        Request::LeaseRevoke(id) => gateway.revoke_lease(id, &context).await,
        Request::LeaseGrant { id, ttl_s } => Ok(gateway.grant_lease(id, ttl_s, &context).await?.2),
        Request::Auth(change) => gateway.change_users(change, &context).await,
        _ => unreachable!("no client draws it"),
    }
}
