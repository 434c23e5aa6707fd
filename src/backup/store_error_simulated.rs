//! The errors of `object_store` that backups distinguish, for the simulation, which does not link that library.

use std::error::Error;

/// An error of a medium.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Any failure but those below.
    #[error("{source}")]
    Generic {
        /// The kind of store.
        store: &'static str,
        /// The cause.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The file does not exist.
    #[error("it does not exist")]
    NotFound {},
    /// The file belongs to somebody else.
    #[error("access is denied")]
    PermissionDenied {},
}

/// Returns the cause of an error in one sentence.
pub(super) fn explain(error: &StoreError) -> String {
    error.to_string()
}
