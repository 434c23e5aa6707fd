//! The admission of calls as a node's ports perform it, and its checks.
//!
//! * The only call of a connection is never refused for its share.
//! * A large result has its memory.
//!
//! The oracles of the API check that a refused call has no effect, and the judge that all memory returns.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    api::{
        access::class_of,
        grpc::{admit_lasting_call, refusal_of_call},
    },
    env::rare,
    gateway::admission::{AdmittedRequest, UNCOUNTED_BYTES},
};
use tokio::time::sleep;
use tonic::Status;

use super::api_handler::CallHandler;
use crate::api::{ApiResponse, CallerConnection};

/// The longest time in which a client reads a large response, in milliseconds.
const READING_MS_MAX: u64 = 30;

impl CallHandler {
    /// Begins the call on a connection. Errors: it is refused.
    pub(super) fn admit(
        &self,
        connection: &CallerConnection,
    ) -> Result<Arc<AdmittedRequest>, Status> {
        let gateway = &self.services.gateway;
        let request = self.request();
        let path = request.get_ref().path();
        let headers = request.metadata().as_ref();
        let admitted = (connection.account.begin(|| class_of(path)))
            .map_err(|error| refusal_of_call(gateway, headers, error))
            .and_then(|admitted| {
                let common_name = request.extensions().get().cloned();
                admit_lasting_call(gateway, &admitted, path, headers, common_name)?;
                Ok(admitted)
            });
        if admitted.is_err() && connection.is_calm() {
            self.violate(
                "LIVE",
                "is refused, although it is the only call of its connection",
            );
        }
        admitted
    }

    /// Checks that a large response has its memory, and keeps that until the client has read it.
    pub(super) async fn keep_response(
        &self,
        admitted: &AdmittedRequest,
        response: Option<&Result<ApiResponse, Status>>,
    ) {
        let Some(Ok(ApiResponse::Range(range))) = response else {
            return;
        };
        let sizes = || range.kvs.iter().map(|kv| kv.key.len() + kv.value.len());
        let small_bytes = rare::bound("the size of a small read", UNCOUNTED_BYTES, 64);
        match admitted.take_reserved(sizes().sum()) {
            Some(_memory) => {
                let reading_ms = self.rng.fork("reading").below(READING_MS_MAX);
                sleep(Duration::from_millis(reading_ms)).await;
            }
            None if sizes().any(|bytes| bytes > small_bytes) => {
                self.violate("MEM", "has a large response without memory for it");
            }
            None => {}
        }
    }
}
