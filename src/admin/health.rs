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
    api::grpc::timeout_in,
    env::{
        Clock,
        task::{Tasks, select, watch},
    },
    gateway::Gateway,
};

/// Interval at which the node's state is polled for watches; the maximum delay of a change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The longest time that a check waits for a leader with etcd's settings. etcd is serving without one, so its tools take no
/// election or new connection into account.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Interval at which a check looks for a leader meanwhile.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The reported services: the whole node, and the KV service.
const SERVICES: [&str; 2] = ["", "etcdserverpb.KV"];

/// Judges the node at each call. All watches share one task that polls.
#[derive(Clone)]
pub(super) struct HealthService {
    gateway: Gateway,
    clock: Clock,
    waits_for_leader: bool,
    stopping: watch::Receiver<bool>,
    /// The last verdict.
    latest: Arc<watch::Sender<ServingStatus>>,
}

/// Creates the service and starts its task. After `stopping` the node is not serving.
pub(super) fn service(
    tasks: &mut Tasks,
    gateway: Gateway,
    clock: Clock,
    waits_for_leader: bool,
    stopping: watch::Receiver<bool>,
) -> HealthServer<HealthService> {
    let service = HealthService {
        gateway,
        clock,
        waits_for_leader,
        stopping,
        latest: Arc::new(watch::Sender::new(ServingStatus::NotServing)),
    };
    tasks.spawn(service.clone().poll());
    HealthServer::new(service)
}

impl HealthService {
    async fn poll(mut self) {
        let mut is_stopping = false;
        while !is_stopping {
            is_stopping = select! {
                biased;
                _ = self.stopping.wait_for(|stopping| *stopping) => true,
                () = self.clock.sleep(POLL_INTERVAL) => false,
            };
            self.judge().await;
        }
    }

    /// Waits until the node has a leader, for half of the client's `timeout` at most.
    async fn await_leader(&self, timeout: Option<Duration>) {
        let wait = timeout.map_or(LEADER_WAIT_MAX, |it| LEADER_WAIT_MAX.min(it / 2));
        let end_us = self.clock.now_us() + wait.as_micros() as u64;
        while !self.gateway.has_leader() && self.clock.now_us() < end_us && !*self.stopping.borrow()
        {
            self.clock.sleep(LEADER_POLL_INTERVAL).await;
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
        if self.waits_for_leader {
            self.await_leader(timeout_in(request.metadata().as_ref()))
                .await;
        }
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
