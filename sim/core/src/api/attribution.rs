//! The call on whose behalf a task of a server runs. It ties each entry of the log to the call that caused it.

use std::{cell::Cell, future::poll_fn, pin::pin};

use super::CallId;

thread_local! {
    static CURRENT: Cell<Option<CallId>> = const { Cell::new(None) };
}

/// Returns the call of the present task; `None` if it serves none.
pub(crate) fn current_call() -> Option<CallId> {
    CURRENT.get()
}

/// Runs `work` on behalf of a call.
pub(crate) async fn on_behalf_of<T>(call: CallId, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let before = CURRENT.replace(Some(call));
        let polled = work.as_mut().poll(context);
        CURRENT.set(before);
        polled
    })
    .await
}
