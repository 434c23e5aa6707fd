//! The encoding of responses that would delay Raft on a thread of the runtime.

use bytes::Bytes;

use crate::env::{run_blocking, task::Semaphore};

/// The size of the largest response that is encoded on a thread of the runtime, in bytes. It takes about two milliseconds.
pub(super) const INLINE_BYTES_MAX: usize = 4 << 20;

/// The number of large responses that a process encodes at a time. Each exists twice meanwhile, and takes one of the threads
/// that also sync the log.
const ENCODINGS_MAX: usize = 2;

static ENCODINGS: Semaphore = Semaphore::const_new(ENCODINGS_MAX);

/// Runs `encode` on a blocking thread, after those that came earlier. `None` if it fails, or the process is ending.
pub(super) async fn encode_in_turn(
    encode: impl FnOnce() -> Option<Bytes> + Send + 'static,
) -> Option<Bytes> {
    let turn = ENCODINGS.acquire().await.ok()?;
    // The turn ends with the work, even if the client has gone.
    let work = move || {
        let _turn = turn;
        encode()
    };
    run_blocking(work).await.flatten()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use super::*;
    use crate::env::task::spawn;

    #[tokio::test]
    async fn many_responses_are_encoded_a_few_at_a_time() {
        static RUNNING: AtomicUsize = AtomicUsize::new(0);
        let encode = || {
            let running = RUNNING.fetch_add(1, SeqCst) + 1;
            let encoded = Bytes::from(vec![running as u8; INLINE_BYTES_MAX]);
            RUNNING.fetch_sub(1, SeqCst);
            Some(encoded.slice(..1))
        };
        for task in [(); 32].map(|()| spawn(encode_in_turn(encode))) {
            let running = task.await.unwrap().unwrap()[0];
            assert!(usize::from(running) <= ENCODINGS_MAX, "{running}");
        }
    }
}
