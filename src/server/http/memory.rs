//! The memory of responses to reads.

use axum::{extract::Request, middleware::Next};
use hyper::body::Body as _;

use super::error::HttpResult;
use crate::{
    connections::{NO_MEMORY, RequestMemory},
    gateway::{GatewayError, admission::overloaded},
};

/// Reserves the memory of a response of known size before its status is sent. Later, a lack could only close the connection. The
/// response to a write is too small to be refused.
pub(super) async fn reserve_response(request: Request, next: Next) -> HttpResult {
    let memory = request.extensions().get::<RequestMemory>().cloned();
    let response = next.run(request).await;
    let bytes = response.body().size_hint().lower() as usize;
    if memory.is_some_and(|memory| !memory.try_reserve(bytes)) {
        return Err(no_memory().into());
    }
    Ok(response)
}

/// Returns the error of a read whose response has no memory.
pub(super) fn no_memory() -> GatewayError {
    overloaded(NO_MEMORY)
}
