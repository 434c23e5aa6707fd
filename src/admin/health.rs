//! The standard gRPC health service. A node is serving while it knows a leader, holds its replicas and has not failed.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::BoxStream};
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse,
    health_check_response::ServingStatus,
    health_server::{Health, HealthServer},
};

use crate::{
    env::{
        Clock,
        task::{Tasks, select, watch},
    },
    gateway::Gateway,
};

/// Interval at which the node's state is polled for watches; the maximum delay of a change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The reported services: the whole node, and the KV service.
const SERVICES: [&str; 2] = ["", "etcdserverpb.KV"];

/// Judges the node at each call. All watches share one task that polls.
#[derive(Clone)]
pub(super) struct HealthService {
    gateway: Gateway,
    stopping: watch::Receiver<bool>,
    /// The last verdict.
    latest: Arc<watch::Sender<ServingStatus>>,
}

/// Creates the service and starts its task. After `stopping` the node is not serving.
pub(super) fn service(
    tasks: &mut Tasks,
    gateway: Gateway,
    clock: Clock,
    stopping: watch::Receiver<bool>,
) -> HealthServer<HealthService> {
    let service = HealthService {
        gateway,
        stopping,
        latest: Arc::new(watch::Sender::new(ServingStatus::NotServing)),
    };
    tasks.spawn(service.clone().poll(clock));
    HealthServer::new(service)
}

impl HealthService {
    async fn poll(mut self, clock: Clock) {
        let mut is_stopping = false;
        while !is_stopping {
            is_stopping = select! {
                biased;
                _ = self.stopping.wait_for(|stopping| *stopping) => true,
                () = clock.sleep(POLL_INTERVAL) => false,
            };
            self.judge().await;
        }
    }

    /// Returns the present status, and tells the watches.
    async fn judge(&self) -> ServingStatus {
        let status = match is_serving(&self.gateway).await && !*self.stopping.borrow() {
            true => ServingStatus::Serving,
            false => ServingStatus::NotServing,
        };
        self.latest.send_replace(status);
        status
    }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        check_name(request.get_ref())?;
        Ok(Response::new(encode(self.judge().await)))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        check_name(request.get_ref())?;
        self.judge().await;
        let start = (self.latest.subscribe(), None);
        let changes = futures_util::stream::unfold(start, async |(mut latest, sent)| {
            let status = *latest.wait_for(|status| Some(*status) != sent).await.ok()?;
            Some((Ok(encode(status)), (latest, Some(status))))
        });
        Ok(Response::new(changes.boxed()))
    }
}

fn check_name(request: &HealthCheckRequest) -> Result<(), Status> {
    match SERVICES.contains(&request.service.as_str()) {
        true => Ok(()),
        false => Err(Status::not_found(format!(
            "unknown service: ask for one of {SERVICES:?}"
        ))),
    }
}

fn encode(status: ServingStatus) -> HealthCheckResponse {
    let status = status.into();
    HealthCheckResponse { status }
}

async fn is_serving(gateway: &Gateway) -> bool {
    let status = gateway.status();
    let context = gateway.context(POLL_INTERVAL);
    status.failure.is_none()
        && gateway.has_leader()
        && !gateway.is_verifying()
        && status.shards.iter().all(|shard| shard.damage.is_none())
        && gateway.await_replicas(&context).await.is_ok()
}
