//! The reasons why the body of a request does not arrive.

use std::{error::Error, io, iter::successors};

use crate::gateway::GatewayError;

/// The reason why a [`RequestBody`](super::RequestBody) has ended with an error.
pub(crate) enum BodyFailure {
    /// Its deadline has passed. The same request may succeed later.
    Late,
    /// It was refused for lack of memory. The same request may succeed later.
    Refused(GatewayError),
    /// It violates the protocol, or ends early.
    Malformed,
}

impl BodyFailure {
    /// Classifies the error of a body by its causes.
    pub fn of(error: &axum::Error) -> BodyFailure {
        let causes = successors(error.source(), |cause| (*cause).source());
        for cause in causes.filter_map(|cause| cause.downcast_ref::<io::Error>()) {
            if cause.kind() == io::ErrorKind::TimedOut {
                return BodyFailure::Late;
            }
            if let Some(refusal) = cause.get_ref().and_then(|it| it.downcast_ref()) {
                return BodyFailure::Refused(GatewayError::clone(refusal));
            }
        }
        BodyFailure::Malformed
    }
}
