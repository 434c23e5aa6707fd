//! The early end of requests whose deadline is later than the configured timeout.
//!
//! Such a request has at least the configured time. After that it ends with an unknown outcome if the server stops, so that
//! a shutdown takes no longer for it. It also ends if the node lacks a leader for too long, so that its client tries another
//! node.

use std::{pin::Pin, sync::Arc, time::Duration};

use hyper::{Request, Response};
use tonic::body::Body;

use crate::{
    api::{
        access::LastingCall,
        grpc::{requires_leader_in, timeout_in},
        request::LEADERLESS_TIMEOUTS,
    },
    env::task::{select, sleep, watch},
    gateway::{Gateway, GatewayError, GatewayResult},
};

/// The time in which a request that reaches its own timeout can tell that it had no effect.
const MARGIN: Duration = Duration::from_millis(250);

/// The conditions that end long requests.
pub(crate) struct LongRequests {
    gateway: Gateway,
    /// The configured timeout.
    usual: Duration,
    stopping: watch::Receiver<bool>,
}

/// The early end of one request, with its reason; `None` if its own deadline suffices.
pub(super) struct Cutoff(Option<Pin<Box<dyn Future<Output = &'static str> + Send>>>);

impl LongRequests {
    /// Creates the conditions of a node whose server stops when `stopping` becomes true.
    pub fn new(gateway: Gateway, stopping: watch::Receiver<bool>) -> Arc<LongRequests> {
        Arc::new(LongRequests {
            usual: Duration::from_millis(gateway.limits().request_timeout_ms),
            gateway,
            stopping,
        })
    }

    /// Returns the early end of a gRPC call.
    pub(super) fn of_call<B>(self: &Arc<Self>, call: &Request<B>) -> Cutoff {
        let is_queued = || LastingCall::of(call.uri().path()) == Some(LastingCall::Queued);
        match timeout_in(call.headers()) {
            Some(asked) if asked > self.usual && !is_queued() => {
                self.cutoff(requires_leader_in(call.headers()))
            }
            _ => Cutoff(None),
        }
    }

    /// Returns the early end of an HTTP request with this timeout.
    pub(super) fn of_timeout(self: &Arc<Self>, asked: Duration) -> Cutoff {
        match asked > self.usual {
            true => self.cutoff(false),
            false => Cutoff(None),
        }
    }

    fn cutoff(self: &Arc<Self>, requires_leader: bool) -> Cutoff {
        Cutoff(Some(Box::pin(self.clone().reason(requires_leader))))
    }

    /// Waits until a request that begins now must end.
    async fn reason(self: Arc<Self>, requires_leader: bool) -> &'static str {
        sleep(self.usual + MARGIN).await;
        let leaderless = async {
            if !requires_leader {
                sleep(self.usual * (LEADERLESS_TIMEOUTS - 1)).await;
            }
            self.gateway.leader_absent().await;
        };
        let mut stopping = self.stopping.clone();
        select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => "this node is stopping",
            () = leaderless => "this node has no leader: ask another one",
        }
    }
}

impl Cutoff {
    /// Waits for the response of the request. Errors: the request was ended early.
    pub(super) async fn limit(
        self,
        response: Pin<&mut impl Future<Output = Response<Body>>>,
    ) -> GatewayResult<Response<Body>> {
        let Some(reason) = self.0 else {
            return Ok(response.await);
        };
        select! {
            biased;
            response = response => Ok(response),
            reason = reason => Err(GatewayError::Unknown(reason.into())),
        }
    }
}
