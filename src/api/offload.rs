//! Work of a request that would delay Raft on a thread of the runtime, and cannot be divided.

use std::{sync::Arc, time::Duration};

use crate::{
    env::{
        rare, run_blocking,
        task::{Semaphore, timeout},
    },
    gateway::{GatewayError, GatewayResult},
};

/// The number of such works that a node does at a time. Each takes one of the threads that also sync the log.
const WORKS_MAX: usize = 2;

/// The blocking threads for the requests of a node. Clones share them.
#[derive(Clone)]
pub struct Offload {
    turns: Arc<Semaphore>,
    /// The longest wait for a turn.
    wait: Duration,
}

impl Offload {
    /// Creates the threads of a node whose requests have this timeout.
    pub fn new(wait: Duration) -> Offload {
        let turns = Arc::new(Semaphore::new(rare::bound("long works", WORKS_MAX, 1)));
        Offload { turns, wait }
    }

    /// Runs `work` on a blocking thread, after those that came earlier. Errors: it has not begun in time.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> GatewayResult<T> {
        let busy = || {
            let reason = "too many large requests are in progress: send fewer at a time";
            GatewayError::Unavailable(reason.into())
        };
        let turn = timeout(self.wait, self.turns.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| busy())?;
        // The turn ends with the work, even if the client has gone.
        let work = move || {
            let _turn = turn;
            work()
        };
        run_blocking(work).await.ok_or_else(busy)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use super::*;
    use crate::env::task::spawn;

    #[tokio::test]
    async fn many_works_run_a_few_at_a_time() {
        static RUNNING: AtomicUsize = AtomicUsize::new(0);
        let work = || {
            let running = RUNNING.fetch_add(1, SeqCst) + 1;
            std::hint::black_box(vec![7_u8; 4 << 20]);
            RUNNING.fetch_sub(1, SeqCst);
            running
        };
        let offload = Offload::new(Duration::from_secs(60));
        let begin = |()| {
            let offload = offload.clone();
            spawn(async move { offload.run(work).await })
        };
        for task in [(); 32].map(begin) {
            let running = task.await.unwrap().unwrap();
            assert!(running <= WORKS_MAX, "{running}");
        }
    }
}
