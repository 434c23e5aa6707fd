//! The memory of responses that are built before their size is known.

use crate::gateway::GatewayResult;

/// The memory of a call's responses, which its connection provides.
#[tonic::async_trait]
pub trait ResponseMemory: Send + Sync {
    /// Waits until the list that is being built may take `bytes`. The caller sets the deadline. Errors: it never may.
    async fn grow_list(&self, bytes: usize) -> GatewayResult;

    /// Waits until the events that are being read may take `bytes`. Errors: they never may (`TooLarge`), or not in time;
    /// their reservation has ended.
    async fn grow_events(&self, bytes: usize) -> GatewayResult;

    /// Returns what those events have reserved beyond `bytes`, now that they are complete.
    fn fit_events(&self, bytes: usize);
}
