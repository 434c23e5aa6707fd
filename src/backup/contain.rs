//! Panics in the work on backups, which become errors.
//!
//! Any other panic aborts a server, because its state is suspect. A backup only reads that state, and passes settings and
//! responses from outside to libraries that panic on some of them.

use std::{
    cell::Cell,
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    task::Poll,
};

use super::BackupError;
use crate::env::run_blocking;

thread_local! {
    /// True while this thread works on a backup.
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if a panic of this thread would become the error of a backup.
pub fn is_panic_contained() -> bool {
    IS_CONTAINED.get()
}

/// Runs a future. Errors: its own, or its panic.
pub fn contained<T>(
    future: impl Future<Output = Result<T, BackupError>>,
) -> impl Future<Output = Result<T, BackupError>> {
    let mut future = Box::pin(future);
    poll_fn(move |context| {
        let polled = catching(|| future.as_mut().poll(context));
        polled.unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    })
}

/// Executes work on a thread that may block. Errors: it panics, or the process is ending.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BackupError> {
    let done = run_blocking(move || catching(work)).await;
    done.ok_or(BackupError::Stopped)?
}

fn catching<T>(work: impl FnOnce() -> T) -> Result<T, BackupError> {
    let before = IS_CONTAINED.replace(true);
    let done = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(before);
    done.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        let text = text.unwrap_or("a panic");
        let what = format!("{text}; check the AWS_* variables, and report this as a bug");
        BackupError::plain("an internal error".to_owned(), what)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::task::{block_on, yield_now};

    #[test]
    fn a_panic_becomes_an_error_and_does_not_excuse_later_ones() {
        block_on(async {
            let task = contained::<()>(async {
                yield_now().await;
                panic!("contained: {}", is_panic_contained())
            });
            let work = blocking::<()>(|| panic!("contained: {}", is_panic_contained()));
            for failed in [task.await, work.await] {
                let error = failed.unwrap_err().to_string();
                assert!(error.contains("contained: true"), "{error}");
            }
            assert!(!is_panic_contained());
        });
    }
}
