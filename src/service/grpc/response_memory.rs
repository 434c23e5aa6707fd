//! The memory of responses that are built before their size is known.

use crate::node::RequestError;

/// The memory of a call's responses, which its connection provides.
#[tonic::async_trait]
pub(crate) trait ResponseMemory: Send + Sync {
    /// Waits until the next large response has `bytes`, or as many as one can get. Reduces an earlier reservation to that.
    async fn reserve(&self, bytes: usize);

    /// Waits until the response that is being built may take `bytes`. Errors: it never may; its reservation has ended.
    async fn grow(&self, bytes: usize) -> Result<(), RequestError>;
}
