//! The memory of responses that are translated into JSON.

use std::sync::Arc;

use crate::{node::RequestError, service::grpc::ResponseMemory};

/// The memory of a response in JSON beside that in gRPC, at most: it is copied, decoded and written in base64.
const EXPANSION: usize = 3;

/// The memory of a connection, as the call behind a JSON request sees it.
pub(super) struct JsonMemory(pub Arc<dyn ResponseMemory>);

#[tonic::async_trait]
impl ResponseMemory for JsonMemory {
    async fn reserve(&self, bytes: usize) {
        self.0.reserve(bytes).await;
    }

    async fn grow(&self, bytes: usize) -> Result<(), RequestError> {
        self.0.grow(bytes.saturating_mul(EXPANSION)).await
    }
}
