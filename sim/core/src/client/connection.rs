//! The way of a request to a server, and of the reply back.
//!
//! * **gRPC** over madsim's network, in one run of eight: real clients and services, one connection for each
//!   call, and a server that accepts connections one after the other. Madsim does not encode messages there, so
//!   this way tests little beyond the services, and it takes a quarter of the cost of a run.
//! * **Direct** in the other runs: after a delay the service handles the request in a task of the server's
//!   process, and after another delay the client has the reply. A process that ends takes the request with it;
//!   a paused one lets it wait.
//!
//! The delays of a direct call are drawn under the name of the attempt, those of madsim's network from its
//! single generator. So a direct call takes the same time after other calls are removed from the plan.

use std::{net::SocketAddr, ops::RangeInclusive, sync::Arc, time::Duration};

use sisyphus::{
    rng::Rng,
    rpc::proto::etcdserverpb::{
        DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, TxnRequest, TxnResponse, kv_client::KvClient, kv_server::Kv,
    },
    types::NodeId,
};
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint},
};

use crate::{api::Services, world::World};

/// The delay of a request, in microseconds: about as long as over gRPC, which opens a connection first.
/// Requests overtake each other.
const REQUEST_US: RangeInclusive<u64> = 1_000..=6_000;

/// The delay of a reply, in microseconds.
const REPLY_US: RangeInclusive<u64> = 1_000..=2_500;

/// A connection to one server, for one request.
pub(super) enum ClientConnection<'a> {
    /// Over madsim's network.
    Grpc(Box<KvClient<Channel>>),
    /// To the service directly.
    Direct(DirectCall<'a>),
}

/// A direct call.
pub(super) struct DirectCall<'a> {
    world: &'a World,
    node: NodeId,
    request_delay: Duration,
    reply_delay: Duration,
    /// The timeout, without the two delays.
    timeout: Duration,
    /// True if the server learns of the timeout, and drops the request.
    cancels: bool,
}

impl<'a> ClientConnection<'a> {
    /// A gRPC connection to `address`.
    pub fn grpc(address: SocketAddr) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let channel = endpoint.expect("an address is a URI").connect_lazy();
        ClientConnection::Grpc(Box::new(KvClient::new(channel)))
    }

    /// A direct connection to the process of `node`.
    pub fn direct(world: &'a World, node: NodeId, timeout: Duration, mut rng: Rng) -> Self {
        let mut drawn =
            |us: RangeInclusive<u64>| Duration::from_micros(rng.between(*us.start(), *us.end()));
        let (request_delay, reply_delay) = (drawn(REQUEST_US), drawn(REPLY_US));
        ClientConnection::Direct(DirectCall {
            world,
            node,
            request_delay,
            reply_delay,
            cancels: rng.chance(0.5),
            timeout: timeout.saturating_sub(request_delay + reply_delay),
        })
    }

    pub async fn range(
        &mut self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        match self {
            ClientConnection::Grpc(client) => Box::pin(client.range(request)).await,
            ClientConnection::Direct(call) => {
                call.call(|service| async move { service.kv.range(request).await })
                    .await
            }
        }
    }

    pub async fn put(
        &mut self,
        request: Request<PutRequest>,
    ) -> Result<Response<PutResponse>, Status> {
        match self {
            ClientConnection::Grpc(client) => Box::pin(client.put(request)).await,
            ClientConnection::Direct(call) => {
                call.call(|service| async move { service.kv.put(request).await })
                    .await
            }
        }
    }

    pub async fn delete_range(
        &mut self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        match self {
            ClientConnection::Grpc(client) => Box::pin(client.delete_range(request)).await,
            ClientConnection::Direct(call) => {
                call.call(|service| async move { service.kv.delete_range(request).await })
                    .await
            }
        }
    }

    pub async fn txn(
        &mut self,
        request: Request<TxnRequest>,
    ) -> Result<Response<TxnResponse>, Status> {
        match self {
            ClientConnection::Grpc(client) => Box::pin(client.txn(request)).await,
            ClientConnection::Direct(call) => {
                call.call(|service| async move { service.kv.txn(request).await })
                    .await
            }
        }
    }
}

impl DirectCall<'_> {
    /// Runs a request on the service. Only the wait for the reply has a timer, because madsim never removes a
    /// timer: each one wakes its task in the end.
    async fn call<A, F>(
        &self,
        serve: impl FnOnce(Arc<Services>) -> F,
    ) -> Result<Response<A>, Status>
    where
        A: Send + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send + 'static,
    {
        tokio::time::sleep(self.request_delay).await;
        let reply = match self
            .world
            .serve(self.node, self.cancels, |_, services| serve(services))
        {
            None => Err(Status::unavailable("connection refused")),
            Some(reply) => match tokio::time::timeout(self.timeout, reply).await {
                Ok(Ok(reply)) => reply,
                Ok(Err(_)) => Err(Status::unavailable("the process has ended")),
                Err(_) => Err(Status::deadline_exceeded("no answer in time")),
            },
        };
        tokio::time::sleep(self.reply_delay).await;
        reply
    }
}
