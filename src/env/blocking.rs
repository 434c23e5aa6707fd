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

/// Starts work on a thread that ends with it. The allocator keeps freed memory for each thread, so this is for work that takes much.
/// The work is dropped if no thread can be started.
pub async fn start_on_new_thread(work: Box<dyn FnOnce() + Send>) {
    if super::simulator::installed().is_some() {
        run_blocking(work).await;
    } else if let Err(error) = std::thread::Builder::new().spawn(work) {
        tracing::warn!("cannot start a thread: {error}");
    }
}
