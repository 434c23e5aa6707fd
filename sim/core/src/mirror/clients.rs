//! The clients. Each request goes to any machine of either cluster, so they move to the mirror and back all the time.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use sisyphus::{
    rng::Rng,
    rpc::{
        etcd::is_not_done,
        proto::etcdserverpb::{
            self as pb,
            compare::{CompareTarget, TargetUnion},
            kv_client::KvClient,
            lease_client::LeaseClient,
            request_op::Request as Operation,
        },
    },
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tonic::{
    Code, Request, Response, Status,
    codegen::futures::{StreamExt, stream},
    transport::Channel,
};

use super::{
    MirrorRun,
    history::{AnswerClaim, SeenAnswer},
    machines::SiteMachine,
    plan::PromotionStep,
};

/// The numbers of the clients that write and read, of those that hold leases, and of the keys of the former.
const WRITERS: u64 = 4;
const HOLDERS: u64 = 2;
const KEYS: u64 = 5;

/// The number of the writers that turn to the source during a promotion.
const RACERS: u64 = 2;

/// The timeout of a request.
pub(super) const TIMEOUT: Duration = Duration::from_millis(1_500);

/// The duration of leases in seconds.
const LEASE_S: i64 = 2;

/// The beginning of the keys that have a lease, which is followed by its id.
pub(super) const LEASED: &str = "lease/";

/// One client.
struct RoamingClient {
    run: Arc<MirrorRun>,
    number: u64,
    /// The number of its requests.
    requests: u64,
    rng: Rng,
}

/// Starts the clients. They end with the time for faults.
pub(super) fn start(run: &Arc<MirrorRun>) -> Vec<JoinHandle<()>> {
    let start = |number| {
        let mut client = RoamingClient {
            run: run.clone(),
            number,
            requests: 0,
            rng: run.rng.fork(&format!("client {number}")),
        };
        tokio::spawn(async move {
            while !client.run.is_over() {
                match client.rng.below(20) {
                    _ if number >= WRITERS => client.hold_lease().await,
                    _ if client.races_fence() => client.write().await,
                    0 => client.compact().await,
                    1 => client.delete_all().await,
                    2..10 => client.read().await,
                    _ => client.write().await,
                }
                let pause_ms = if client.races_fence() { 4 } else { 120 };
                sleep(Duration::from_millis(client.rng.below(pause_ms))).await;
            }
        })
    };
    (0..WRITERS + HOLDERS).map(start).collect()
}

/// Sends a request to a machine once.
pub(super) async fn call<M, T, F: Future<Output = Result<Response<T>, Status>>>(
    machine: &SiteMachine,
    message: M,
    send: impl FnOnce(Channel, Request<M>) -> F,
) -> Result<T, Status> {
    let connected = machine.connection.connect(0, TIMEOUT).await;
    let (_, channel) = connected.map_err(Status::unavailable)?;
    let mut request = Request::new(message);
    request.set_timeout(TIMEOUT);
    Ok(send(channel, request).await?.into_inner())
}

/// Sends a transaction.
pub(super) async fn transact(
    machine: &SiteMachine,
    compare: Vec<pb::Compare>,
    operations: Vec<Operation>,
) -> Result<pb::TxnResponse, Status> {
    let success = operations
        .into_iter()
        .map(|it| pb::RequestOp { request: Some(it) });
    let txn = pb::TxnRequest {
        compare,
        success: success.collect(),
        failure: Vec::new(),
    };
    call(machine, txn, async |to, it| KvClient::new(to).txn(it).await).await
}

/// Returns a put.
pub(super) fn put(key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) -> Operation {
    Operation::RequestPut(pb::PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        ..pb::PutRequest::default()
    })
}

/// Reads a key, or the keys up to `range_end`.
pub(super) async fn range(
    machine: &SiteMachine,
    key: Bytes,
    range_end: Bytes,
) -> Result<pb::RangeResponse, Status> {
    let range = pb::RangeRequest {
        key,
        range_end,
        ..pb::RangeRequest::default()
    };
    call(machine, range, async |to, it| {
        KvClient::new(to).range(it).await
    })
    .await
}

/// Compacts the history.
pub(super) async fn compact(machine: &SiteMachine, revision: i64) -> Result<(), Status> {
    let request = pb::CompactionRequest {
        revision,
        physical: false,
    };
    let compacted = call(machine, request, async |to, it| {
        KvClient::new(to).compact(it).await
    });
    compacted.await.map(drop)
}

/// Returns the revision in a header.
pub(super) fn revision_in(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |it| it.revision)
}

impl RoamingClient {
    /// Returns true while this client keeps the source busy, so that revisions are on their way when the fence arrives.
    fn races_fence(&self) -> bool {
        let step = *self.run.step.borrow();
        self.number < RACERS && matches!(step, Some(PromotionStep::Command | PromotionStep::Hold))
    }

    /// Chooses the machine for the next request. Returns it with a name of the request.
    fn next_request(&mut self, kind: &str) -> (Arc<SiteMachine>, String) {
        let has_mirror = self.run.mirror.servers().next().is_some();
        let site = if has_mirror && !self.races_fence() && self.rng.chance(0.6) {
            &self.run.mirror
        } else {
            &self.run.source
        };
        let machine = self.rng.pick(&site.machines).clone();
        self.requests += 1;
        let name = format!(
            "{kind} {}.{} through {}",
            self.number, self.requests, machine.label
        );
        (machine, name)
    }

    fn key(&mut self) -> Bytes {
        format!("key/{}", self.rng.below(KEYS)).into()
    }

    /// Awaits the result of a request, and judges a failure.
    async fn ask<T>(
        &self,
        machine: &SiteMachine,
        name: &str,
        request: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let run = &self.run;
        let is_mirror = run
            .mirror
            .machines
            .iter()
            .any(|it| it.label == machine.label);
        let is_owed = is_mirror && run.is_service_owed.load(Ordering::Relaxed);
        let result = request.await;
        let failure = result
            .as_ref()
            .err()
            .map(|it| format!("{name} fails: {}", it.message()));
        let text = || {
            failure
                .clone()
                .unwrap_or_else(|| format!("{name} succeeds"))
        };
        run.trace.note(machine.label, "answer", text);
        let is_answer =
            |status: &Status| matches!(status.code(), Code::NotFound | Code::OutOfRange);
        if is_owed && result.as_ref().is_err_and(|status| !is_answer(status)) {
            run.history
                .lock()
                .fail(format!("without faults, {}", text()));
        }
        result
    }

    async fn read(&mut self) {
        let key = self.key();
        let (machine, request) = self.next_request("read");
        let floor = self.run.history.lock().floor(&key);
        let read = range(&machine, key.clone(), Bytes::new());
        if let Ok(mut read) = self.ask(&machine, &request, read).await {
            let claim = AnswerClaim::Read(revision_in(read.header), read.kvs.pop());
            self.run.history.lock().add(SeenAnswer {
                request,
                key,
                floor,
                claim,
            });
        }
    }

    /// Puts one or two keys, at times only if the first one has not changed since its last answer.
    async fn write(&mut self) {
        let mut keys = vec![self.key(), self.key()];
        keys.truncate(self.rng.between(1, 2) as usize);
        keys.dedup();
        let (machine, request) = self.next_request("write");
        let value = Bytes::from(request.clone());
        let floors = Vec::from_iter(keys.iter().map(|key| self.run.history.lock().floor(key)));
        let unchanged = self.rng.chance(0.3).then(|| pb::Compare {
            key: keys[0].clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(floors[0])),
            ..pb::Compare::default()
        });
        let puts = keys.iter().map(|key| put(key.clone(), value.clone(), 0));
        let before = machine.server();
        let written = transact(&machine, Vec::from_iter(unchanged), puts.collect());
        let written = self.ask(&machine, &request, written).await;
        let mut history = self.run.history.lock();
        if let (Ok(written), Some(before), Some(after)) = (&written, before, machine.server())
            && before.process == after.process
            && after.host.mirror().source.is_some()
            && after.revision() < revision_in(written.header)
        {
            history.fail(format!(
                "{request} is answered before that node has its revision"
            ));
        }
        for (key, floor) in keys.into_iter().zip(floors) {
            let claim = match &written {
                Ok(it) if it.succeeded => {
                    AnswerClaim::Written(revision_in(it.header), Some(value.clone()))
                }
                Err(status) if !is_not_done(status) => AnswerClaim::Unknown(value.clone()),
                _ => AnswerClaim::Refused(value.clone()),
            };
            let request = request.clone();
            history.add(SeenAnswer {
                request,
                key,
                floor,
                claim,
            });
        }
    }

    async fn delete_all(&mut self) {
        let (machine, request) = self.next_request("deletion");
        let deletion = pb::DeleteRangeRequest {
            key: "key/".into(),
            range_end: "key0".into(),
            prev_kv: true,
        };
        let deleted = call(&machine, deletion, async |to, it| {
            KvClient::new(to).delete_range(it).await
        });
        let Ok(deleted) = self.ask(&machine, &request, deleted).await else {
            return;
        };
        for kv in deleted.prev_kvs {
            self.run.history.lock().add(SeenAnswer {
                request: request.clone(),
                key: kv.key,
                floor: kv.mod_revision,
                claim: AnswerClaim::Written(revision_in(deleted.header), None),
            });
        }
    }

    async fn compact(&mut self) {
        let (machine, request) = self.next_request("compaction");
        let revision = self.run.history.lock().next_compaction();
        if let Some(revision) = revision {
            // Any outcome is right.
            let _ = self
                .ask(&machine, &request, compact(&machine, revision))
                .await;
        }
    }

    /// Obtains a lease, renews it a few times, at some point gives it a key, and abandons it.
    async fn hold_lease(&mut self) {
        let (machine, request) = self.next_request("grant");
        let id = (self.number << 32 | self.requests) as i64;
        let grant = pb::LeaseGrantRequest { ttl: LEASE_S, id };
        let sent_us = self.run.clock.now_us();
        let granted = call(&machine, grant, async |to, it| {
            LeaseClient::new(to).lease_grant(it).await
        });
        if self.ask(&machine, &request, granted).await.is_err() {
            return;
        }
        self.promise(id, sent_us);
        for _ in 0..self.rng.between(1, 6) {
            sleep(Duration::from_millis(self.rng.below(600))).await;
            let sent_us = self.run.clock.now_us();
            let exists = if self.rng.chance(0.3) {
                let (machine, request) = self.next_request("leased put");
                let put = transact(
                    &machine,
                    Vec::new(),
                    vec![put(format!("{LEASED}{id}"), "", id)],
                );
                let put = self.ask(&machine, &request, put).await;
                !put.is_err_and(|status| status.code() == Code::NotFound)
            } else {
                let (machine, request) = self.next_request("renewal");
                let ttl = self.ask(&machine, &request, renew(&machine, id)).await;
                if ttl.as_ref().is_ok_and(|ttl| *ttl > 0) {
                    self.promise(id, sent_us);
                }
                !matches!(ttl, Ok(..=0))
            };
            if !exists {
                return self
                    .run
                    .history
                    .lock()
                    .end_lease(id, self.run.clock.now_us());
            }
        }
    }

    fn promise(&self, id: i64, sent_us: u64) {
        let until_us = sent_us + LEASE_S.unsigned_abs() * 1_000_000;
        self.run.history.lock().promises.insert(id, until_us);
    }
}

/// Renews a lease. Returns its duration; 0 if it has ended.
async fn renew(machine: &SiteMachine, id: i64) -> Result<i64, Status> {
    let requests = stream::iter([pb::LeaseKeepAliveRequest { id }]).chain(stream::pending());
    let renewed = async {
        let send = async |to, it| LeaseClient::new(to).lease_keep_alive(it).await;
        call(machine, requests, send).await?.message().await
    };
    let renewal = timeout(TIMEOUT, renewed).await.unwrap_or(Ok(None))?;
    Ok(renewal.ok_or_else(|| Status::unavailable("no answer"))?.ttl)
}
