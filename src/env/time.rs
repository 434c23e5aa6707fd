//! Timers of tokio, or of the simulator if one is installed. Those of tokio need no allocation.

pub use std::time::Instant;
use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use pin_project_lite::pin_project;

use super::simulator::{self, SimulatedSleep};

pin_project! {
    /// The future of [`sleep`].
    #[derive(Debug)]
    #[must_use = "a future does nothing unless it is awaited"]
    pub struct Sleep {
        #[pin]
        inner: AnySleep,
    }
}

pin_project! {
    #[derive(Debug)]
    #[project = PinnedSleep]
    enum AnySleep {
        Tokio { #[pin] sleep: tokio::time::Sleep },
        Simulated { sleep: Pin<Box<dyn SimulatedSleep>> },
    }
}

pin_project! {
    /// The future of [`timeout`].
    #[derive(Debug)]
    #[must_use = "a future does nothing unless it is awaited"]
    pub struct Timeout<F> {
        #[pin]
        inner: AnyTimeout<F>,
    }
}

pin_project! {
    #[derive(Debug)]
    #[project = PinnedTimeout]
    enum AnyTimeout<F> {
        // Unlike a `select!`, tokio's timeout also ends a future that uses up the task's budget at every poll.
        Tokio { #[pin] timeout: tokio::time::Timeout<F> },
        Simulated { #[pin] future: F, sleep: Pin<Box<dyn SimulatedSleep>> },
    }
}

/// The error of a [`timeout`] whose time has passed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("deadline has elapsed")]
pub struct Elapsed;

/// Returns the present time, to measure a duration. It stands still in a simulation, where work takes no time.
#[allow(
    clippy::disallowed_methods,
    reason = "env is the access to the environment"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns a future that completes `duration` after this call.
pub fn sleep(duration: Duration) -> Sleep {
    let inner = match simulator::installed() {
        None => AnySleep::Tokio {
            sleep: tokio::time::sleep(duration),
        },
        Some(simulator) => AnySleep::Simulated {
            sleep: (simulator.sleep)(duration),
        },
    };
    Sleep { inner }
}

/// Limits `future` to `duration` from this call. A future that is ready wins, even if the time has passed.
pub fn timeout<F: Future>(duration: Duration, future: F) -> Timeout<F> {
    let inner = match simulator::installed() {
        None => AnyTimeout::Tokio {
            timeout: tokio::time::timeout(duration, future),
        },
        Some(simulator) => AnyTimeout::Simulated {
            future,
            sleep: (simulator.sleep)(duration),
        },
    };
    Timeout { inner }
}

impl Sleep {
    /// Returns true if its time has come.
    pub fn is_elapsed(&self) -> bool {
        match &self.inner {
            AnySleep::Tokio { sleep } => sleep.is_elapsed(),
            AnySleep::Simulated { sleep } => sleep.is_elapsed(),
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match self.project().inner.project() {
            PinnedSleep::Tokio { sleep } => sleep.poll(cx),
            PinnedSleep::Simulated { sleep } => sleep.as_mut().poll(cx),
        }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project().inner.project() {
            PinnedTimeout::Tokio { timeout } => timeout.poll(cx).map_err(|_| Elapsed),
            PinnedTimeout::Simulated { future, sleep } => match future.poll(cx) {
                Poll::Ready(output) => Poll::Ready(Ok(output)),
                Poll::Pending => sleep.as_mut().poll(cx).map(|()| Err(Elapsed)),
            },
        }
    }
}
