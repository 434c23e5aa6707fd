//! The errors of clients' requests.

use thiserror::Error;

use crate::{
    cluster::{AdminError, Reason},
    machine::Refusal,
    node::RequestError,
};

/// A [`RequestError`] whose reasons are types. Its variants have the same meanings and texts.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "`RequestError` documents them")]
pub enum GatewayError {
    #[error("{0}")]
    Invalid(Reason),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("{0}")]
    Unavailable(Reason),
    #[error("{}", RequestError::NoSpace)]
    NoSpace,
    #[error("{0}")]
    TooLarge(String),
    #[error("{}", RequestError::Unknown(.0.to_string()))]
    Unknown(Reason),
    #[error("{}", RequestError::Failed(.0.clone()))]
    Failed(String),
}

/// The result of a request.
pub type GatewayResult<T = ()> = Result<T, GatewayError>;

impl GatewayError {
    /// Returns the error for a released function, with its reason as text.
    pub fn released(self) -> RequestError {
        match self {
            Self::Invalid(reason) => RequestError::Invalid(reason.to_string()),
            Self::Refused(refusal) => RequestError::Refused(refusal),
            Self::Admin(error) => RequestError::Admin(error),
            Self::Unavailable(reason) => RequestError::Unavailable(reason.to_string()),
            Self::NoSpace => RequestError::NoSpace,
            Self::TooLarge(text) => RequestError::TooLarge(text),
            Self::Unknown(reason) => RequestError::Unknown(reason.to_string()),
            Self::Failed(text) => RequestError::Failed(text),
        }
    }
}

impl From<RequestError> for GatewayError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Invalid(text) => Self::Invalid(text.into()),
            RequestError::Refused(refusal) => Self::Refused(refusal),
            RequestError::Admin(error) => Self::Admin(error),
            RequestError::Unavailable(text) => Self::Unavailable(text.into()),
            RequestError::NoSpace => Self::NoSpace,
            RequestError::TooLarge(text) => Self::TooLarge(text),
            RequestError::Unknown(text) => Self::Unknown(text.into()),
            RequestError::Failed(text) => Self::Failed(text),
        }
    }
}
