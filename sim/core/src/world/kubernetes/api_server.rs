//! The Kubernetes API, with the permissions that the chart gives to pods and to the Job.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::{Value, json};
use sisyphus::lifecycle::KubernetesServer;

use super::objects::{FOUNDED, KubernetesObjects, SET, ordinal_in, pod_name};
use crate::{
    draw::{Stream, draw, log_uniform},
    plan::{GENERATED_SECRET, PauseKind},
    world::World,
};

/// The namespace of all objects.
const NAMESPACE: &str = "simulated";

/// The delays of requests and answers.
const DELAY: Stream = Stream::new("kubernetes delay");

/// The longest such delay, in milliseconds.
const DELAY_MS_MAX: u64 = 60;

/// The connection of one process to the API server.
pub(super) struct ApiConnection {
    world: Weak<World>,
    /// The pod that calls; `None` for the Job.
    ordinal: Option<usize>,
}

#[async_trait]
impl KubernetesServer for ApiConnection {
    async fn namespace(&self) -> Result<String, String> {
        Ok(NAMESPACE.to_owned())
    }

    async fn exchange(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<(u16, Bytes), String> {
        let world = self.world.upgrade().ok_or("the run has ended")?;
        let objects = &world.kubernetes.objects;
        let caller = self.ordinal.map_or(0, |ordinal| ordinal as u64 + 1);
        let mut rng = draw(world.seed.get(), DELAY.at(caller), world.now_us());
        let [there, back] =
            [(); 2].map(|()| Duration::from_millis(log_uniform(&mut rng, 1, DELAY_MS_MAX)));
        tokio::time::sleep(there).await;
        let outage = objects.lock().outage.filter(|(outage, until_ms)| {
            world.now_ms() < *until_ms
                && (outage.ordinal.is_none() || outage.ordinal == self.ordinal)
        });
        let answer = match outage {
            Some((outage, _)) if outage.hangs => pending().await,
            Some(_) => Err(503),
            None => self.execute(
                &mut objects.lock(),
                method,
                path,
                &serde_json::from_slice(&body).unwrap_or_default(),
            ),
        };
        tokio::time::sleep(back).await;
        objects.lock().answered.extend(self.ordinal);
        let (status, object) = match answer {
            Ok(object) => (200, object),
            Err(status) => (status, json!({ "message": "the request has failed" })),
        };
        Ok((status, object.to_string().into()))
    }
}

impl ApiConnection {
    /// Connects a pod, or the Job.
    pub fn new(world: &Arc<World>, ordinal: Option<usize>) -> Self {
        ApiConnection {
            world: Arc::downgrade(world),
            ordinal,
        }
    }

    /// Executes a request. Errors: the status code.
    fn execute(
        &self,
        objects: &mut KubernetesObjects,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Value, u16> {
        let (group, object) = path
            .split_once(&format!("/namespaces/{NAMESPACE}"))
            .ok_or(403_u16)?;
        let mut parts = object.split('/').skip(1);
        let (kind, name) = (
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        );
        let own_group = match kind {
            "statefulsets" | "controllerrevisions" => "/apis/apps/v1",
            _ => "/api/v1",
        };
        let found = match (self.ordinal, method, kind, name) {
            _ if objects.pause == Some(PauseKind::Uninstalled) => return Err(403),
            _ if group != own_group => None,
            (Some(_), "GET", "statefulsets", SET) => objects.set_object(),
            (Some(_), "GET", "", "") => Some(json!({ "status": { "phase": "Active" } })),
            (Some(own), "GET", "pods", name) if name == pod_name(own) => {
                ordinal_in(name).and_then(|ordinal| objects.pod_object(ordinal))
            }
            (Some(_), "PATCH", "configmaps", FOUNDED) => {
                objects.join = body["data"]["SISYPHUS_JOIN"].as_str().map(str::to_owned);
                Some(body.clone())
            }
            (None, "GET", "statefulsets", SET) => {
                objects.read_by_job = objects.status;
                objects.set_object()
            }
            (None, "PATCH", "statefulsets", SET) => {
                let owners = body["metadata"]["managedFields"]
                    .as_array()
                    .ok_or(422_u16)?;
                objects.is_scaled_by_hand =
                    owners.iter().any(|owner| owner["manager"] == "kubectl");
                objects.set_object()
            }
            (None, "GET", "controllerrevisions", name) => objects.revision_object(name),
            (None, "GET", "secrets", GENERATED_SECRET) => objects.secret_object(),
            (None, "POST", "secrets", "") if objects.generated.is_some() => return Err(409),
            (None, "POST", "secrets", "") if body["metadata"]["name"] == GENERATED_SECRET => {
                objects.generated = Some(body["stringData"]["secret"].is_string());
                objects.secret_object()
            }
            _ => return Err(403),
        };
        found.ok_or(404)
    }
}
