//! Work that would block a thread of the runtime.

/// Executes work that takes a processor for long, on a thread of its own. Returns `None` if the process is ending.
#[allow(
    clippy::disallowed_methods,
    reason = "env is the access to the environment"
)]
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    match super::simulator::installed() {
        None => tokio::task::spawn_blocking(work).await.ok(),
        // A simulation has one thread. Other tasks run meanwhile, as in production.
        Some(_) => {
            super::task::yield_now().await;
            Some(work())
        }
    }
}
