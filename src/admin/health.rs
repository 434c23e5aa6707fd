//! The standard gRPC health service. A node is serving while it knows a leader, holds its replicas and has not failed.

use std::time::Duration;

use tonic_health::{
    ServingStatus,
    pb::health_server::{Health, HealthServer},
    server::{HealthReporter, health_reporter},
};

use crate::{
    env::{
        Clock,
        task::{Tasks, select, watch},
    },
    gateway::Gateway,
};

/// Interval at which the node's state is polled; the maximum delay of a change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The reported services: the whole node, and the KV service.
const SERVICES: [&str; 2] = ["", "etcdserverpb.KV"];

/// Creates the service and starts a task that updates it. After `stopping` the node is not serving.
pub(super) fn service(
    tasks: &mut Tasks,
    gateway: Gateway,
    clock: Clock,
    stopping: watch::Receiver<bool>,
) -> HealthServer<impl Health> {
    let (reporter, service) = health_reporter();
    tasks.spawn(update(reporter, gateway, clock, stopping));
    service
}

async fn update(
    reporter: HealthReporter,
    gateway: Gateway,
    clock: Clock,
    mut stopping: watch::Receiver<bool>,
) {
    let mut reported = None;
    loop {
        let serving = is_serving(&gateway).await;
        if reported != Some(serving) {
            report(&reporter, serving).await;
            reported = Some(serving);
        }
        let is_stopping = select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => true,
            () = clock.sleep(POLL_INTERVAL) => false,
        };
        if is_stopping {
            return report(&reporter, false).await;
        }
    }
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

async fn report(reporter: &HealthReporter, serving: bool) {
    let status = match serving {
        true => ServingStatus::Serving,
        false => ServingStatus::NotServing,
    };
    for service in SERVICES {
        reporter.set_service_status(service, status).await;
    }
}
