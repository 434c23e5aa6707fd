//! The retry loop of all actors and checks.

use std::time::Duration;

use tokio::time::sleep;

/// Repeats an attempt until it succeeds. `pause` receives each failure, and waits for the next attempt. Errors: those of `pause`.
pub(crate) async fn retry<T, Failure, Error, Attempt, Pause>(
    mut attempt: impl FnMut() -> Attempt,
    mut pause: impl FnMut(Failure) -> Pause,
) -> Result<T, Error>
where
    Attempt: Future<Output = Result<T, Failure>>,
    Pause: Future<Output = Result<(), Error>>,
{
    loop {
        match attempt().await {
            Ok(result) => return Ok(result),
            Err(failure) => pause(failure).await?,
        }
    }
}

/// Makes at most `count` attempts, with a pause between two. Errors: the last failure.
pub(crate) async fn retry_times<T, Failure, Attempt>(
    count: u32,
    pause: Duration,
    attempt: impl FnMut() -> Attempt,
) -> Result<T, Failure>
where
    Attempt: Future<Output = Result<T, Failure>>,
{
    let mut further = 1..count;
    let pause = |failure| {
        let is_last = further.next().is_none();
        async move {
            if is_last {
                return Err(failure);
            }
            sleep(pause).await;
            Ok(())
        }
    };
    retry(attempt, pause).await
}
