//! etcd's Lock and Election services.

use bytes::Bytes;
use tonic::{
    Request, Response, Status, codegen::tokio_stream::wrappers::ReceiverStream,
    metadata::MetadataMap,
};

use super::{Frontend, errors, frontend::client_timeout};
use crate::{
    api::etcd::{key_value, not_done, signed},
    env::task::{Sender, channel, select, sleep, watch},
    gateway::admission::spawn_for_client,
    gateway::{GatewayResult, QueuePlace, RequestContext},
    machine::{Caller, Compare, KeyRange, Op, Relation, Target, Txn},
    proto::{
        etcdserverpb::ResponseHeader,
        v3electionpb::{
            CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse,
            ProclaimRequest, ProclaimResponse, ResignRequest, ResignResponse,
            election_server::Election,
        },
        v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server::Lock},
    },
    types::Revision,
};

/// Implementation of etcd's Lock and Election services.
#[derive(Clone)]
pub struct ConcurrencyService {
    frontend: Frontend,
    stopping: watch::Receiver<bool>,
}

impl ConcurrencyService {
    /// Creates the service. Waiting requests end when `stopping` becomes true.
    pub fn new(frontend: Frontend, stopping: watch::Receiver<bool>) -> Self {
        ConcurrencyService { frontend, stopping }
    }

    /// Waits for the head of a queue, as long as the client does. Returns the place and the lease.
    async fn wait(
        &self,
        metadata: &MetadataMap,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        caller: &Caller,
    ) -> Result<(QueuePlace, i64), Status> {
        let patience = client_timeout(metadata);
        select! {
            biased;
            status = self.frontend.interruption(metadata, true, self.stopping.clone()) => Err(status),
            turn = self.frontend.gateway.wait_for_turn(name, lease, value, caller) => turn.map_err(errors::of_request),
            // A client that has lost its connection cannot cancel the call.
            () = sleep(patience.unwrap_or_default()), if patience.is_some() => {
                Err(Status::deadline_exceeded("context deadline exceeded"))
            }
        }
    }

    /// Executes an operation on a key that has existed since `created`. Errors: it does not exist any more.
    async fn on_own_key(
        &self,
        op: Op,
        key: Bytes,
        created: i64,
        context: &RequestContext,
    ) -> Result<Option<ResponseHeader>, Status> {
        let txn = Txn {
            compares: vec![Compare::of(
                key,
                Relation::Equal,
                // No key has a negative revision, and 0 would match one that does not exist.
                Target::CreateRevision(u64::try_from(created).unwrap_or(u64::MAX)),
            )],
            success: vec![op],
            ..Txn::default()
        };
        let written = self.frontend.gateway.transact(txn, context).await;
        let written = written.map_err(errors::of_request)?;
        match written.reply.succeeded {
            true => Ok(self.frontend.header_of(&written)),
            false => Err(not_done(Status::failed_precondition(
                "election: not leader",
            ))),
        }
    }

    fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let term = self.frontend.gateway.term();
        self.frontend.header(revision, term).encode()
    }

    /// Sends the leader whenever it or its value changes.
    async fn observe_leader(
        self,
        name: Bytes,
        caller: Caller,
        responses: &Sender<Result<LeaderResponse, Status>>,
    ) -> GatewayResult {
        let gateway = &self.frontend.gateway;
        let mut last = None;
        loop {
            let context = self.frontend.step_context(&caller);
            let (head, revision) = gateway.head_of_queue(&name, &context).await?;
            if let Some(head) = head
                && last != Some(head.mod_revision)
            {
                last = Some(head.mod_revision);
                let response = LeaderResponse {
                    header: self.header(revision),
                    kv: Some(key_value(head)),
                };
                if responses.send(Ok(response)).await.is_err() {
                    return Ok(());
                }
            }
            gateway.await_queue_change(&name, revision, &caller).await?;
        }
    }
}

#[tonic::async_trait]
impl Lock for ConcurrencyService {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let caller = self.frontend.admit("Lock/Lock", &request).await?.caller;
        let (metadata, _, LockRequest { name, lease }) = request.into_parts();
        let (place, _) = self
            .wait(&metadata, &name, lease, Bytes::new(), &caller)
            .await?;
        Ok(Response::new(LockResponse {
            header: self.header(place.revision),
            key: place.key,
        }))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let context = self.frontend.admit("Lock/Unlock", &request).await?;
        let txn = Txn::of(Op::delete(KeyRange::single(request.into_inner().key)));
        let written = self.frontend.gateway.transact(txn, &context).await;
        let written = written.map_err(errors::of_request)?;
        Ok(Response::new(UnlockResponse {
            header: self.header(written.reply.revision),
        }))
    }
}

#[tonic::async_trait]
impl Election for ConcurrencyService {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let caller = self
            .frontend
            .admit("Election/Campaign", &request)
            .await?
            .caller;
        let (metadata, _, CampaignRequest { name, lease, value }) = request.into_parts();
        let (place, lease) = self.wait(&metadata, &name, lease, value, &caller).await?;
        Ok(Response::new(CampaignResponse {
            header: self.header(place.revision),
            leader: Some(LeaderKey {
                name,
                key: place.key,
                rev: signed(place.created),
                lease,
            }),
        }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let context = self.frontend.admit("Election/Proclaim", &request).await?;
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.ok_or_else(no_leader_key)?;
        let put = Op::put_leased(leader.key.clone(), value, leader.lease);
        let header = self
            .on_own_key(put, leader.key, leader.rev, &context)
            .await?;
        Ok(Response::new(ProclaimResponse { header }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let context = self.frontend.admit("Election/Leader", &request).await?;
        let name = request.into_inner().name;
        let head = self.frontend.gateway.head_of_queue(&name, &context).await;
        match head.map_err(errors::of_request)? {
            (Some(head), revision) => Ok(Response::new(LeaderResponse {
                header: self.header(revision),
                kv: Some(key_value(head)),
            })),
            (None, _) => Err(not_done(Status::unknown("election: no leader"))),
        }
    }

    type ObserveStream = ReceiverStream<Result<LeaderResponse, Status>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let context = self.frontend.admit("Election/Observe", &request).await?;
        // A call that cannot read the election fails before its stream begins.
        let head = (self.frontend.gateway).head_of_queue(&request.get_ref().name, &context);
        (self.frontend)
            .begin_stream(request.metadata(), self.stopping.clone(), head)
            .await?;
        let caller = context.caller;
        let interruption =
            self.frontend
                .interruption(request.metadata(), true, self.stopping.clone());
        let (service, name) = (self.clone(), request.into_inner().name);
        let (responses, stream) = channel(1);
        spawn_for_client(async move {
            let observe = async {
                if let Err(error) = service.observe_leader(name, caller, &responses).await {
                    let _ = responses.send(Err(errors::of_request(error))).await;
                }
            };
            select! {
                biased;
                status = interruption => drop(responses.send(Err(status)).await),
                () = responses.closed() => {}
                () = observe => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let context = self.frontend.admit("Election/Resign", &request).await?;
        let leader = request.into_inner().leader.ok_or_else(no_leader_key)?;
        let delete = Op::delete(KeyRange::single(leader.key.clone()));
        // Whoever is not the leader any more has resigned.
        let header = match self
            .on_own_key(delete, leader.key, leader.rev, &context)
            .await
        {
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                self.frontend.local_header().encode()
            }
            resigned => resigned?,
        };
        Ok(Response::new(ResignResponse { header }))
    }
}

fn no_leader_key() -> Status {
    not_done(Status::invalid_argument(
        "\"leader\" field must be provided",
    ))
}
