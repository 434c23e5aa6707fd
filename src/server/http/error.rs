//! Conversion of errors to HTTP responses.

use axum::{
    Json,
    http::{HeaderValue, Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use serde_json::json;

use crate::{api::request::expired_session_help, gateway::GatewayError, node::RequestError};

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpError {
    status: StatusCode,
    error: String,
}

/// The result of a handler.
pub(super) type HttpResult<T = Response> = Result<T, HttpError>;

impl HttpError {
    pub(super) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        HttpError {
            status,
            error: error.into(),
        }
    }

    /// The request is invalid for the reason `error`.
    pub(super) fn bad_request(error: impl Into<String>) -> Self {
        HttpError::new(StatusCode::BAD_REQUEST, error)
    }

    /// The key does not exist.
    pub(super) fn key_not_found() -> Self {
        HttpError::new(StatusCode::NOT_FOUND, "the key does not exist")
    }

    /// The request's identity was used for an earlier, different request.
    pub(super) fn reused_identity() -> Self {
        let error =
            "this client id and sequence were used for a different request: increment the sequence";
        HttpError::new(StatusCode::CONFLICT, error)
    }

    /// The text for the client.
    pub(super) fn reason(&self) -> &str {
        &self.error
    }

    fn outcome(&self) -> &'static str {
        match self.status {
            StatusCode::INTERNAL_SERVER_ERROR
            | StatusCode::GATEWAY_TIMEOUT
            | StatusCode::CONFLICT => "unknown",
            _ => "not done",
        }
    }
}

impl From<RequestError> for HttpError {
    fn from(error: RequestError) -> Self {
        GatewayError::from(error).into()
    }
}

impl From<GatewayError> for HttpError {
    fn from(error: GatewayError) -> Self {
        use crate::machine::{
            AuthError,
            Refusal::{Auth, NoSpace, ReplyNotKept, SessionExpired, StaleRequest},
        };
        let status = match &error {
            GatewayError::Invalid(_) => StatusCode::BAD_REQUEST,
            GatewayError::Refused(
                StaleRequest { .. } | SessionExpired { .. } | ReplyNotKept { .. },
            ) => StatusCode::CONFLICT,
            GatewayError::Refused(Auth(AuthError::PermissionDenied)) => StatusCode::FORBIDDEN,
            GatewayError::Refused(Auth(_)) => StatusCode::UNAUTHORIZED,
            GatewayError::Refused(NoSpace) => StatusCode::INSUFFICIENT_STORAGE,
            GatewayError::Refused(_) | GatewayError::Admin(_) | GatewayError::TooLarge(_) => {
                StatusCode::BAD_REQUEST
            }
            GatewayError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            GatewayError::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
            GatewayError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
            GatewayError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let text = match error {
            GatewayError::Refused(SessionExpired(_)) => {
                format!("{error}; {}", expired_session_help())
            }
            _ => error.to_string(),
        };
        HttpError::new(status, text)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let body = json!({ "error": self.error, "outcome": self.outcome() });
        let mut response = (self.status, Json(body)).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            let seconds = HeaderValue::from_static("1");
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let basic = HeaderValue::from_static("Basic realm=\"SisyphusDB\"");
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, basic);
        }
        response
    }
}

/// Handles unknown paths.
pub(super) async fn unknown_path(uri: Uri) -> HttpError {
    let error = format!("unknown path {}: keys are under /v1/kv/", uri.path());
    HttpError::new(StatusCode::NOT_FOUND, error)
}

/// Handles methods that the path does not support.
pub(super) async fn unsupported_method(method: Method) -> HttpError {
    let error =
        format!("{method} is not supported here: docs/http.md has the methods of each path");
    HttpError::new(StatusCode::METHOD_NOT_ALLOWED, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{machine::Refusal, types::RequestId};

    #[test]
    fn only_certain_failures_are_reported_as_not_done() {
        let outcome = |error: GatewayError| HttpError::from(error).outcome();
        let text = String::new;
        assert_eq!(outcome(GatewayError::Invalid(text().into())), "not done");
        assert_eq!(
            outcome(GatewayError::Unavailable(text().into())),
            "not done"
        );
        assert_eq!(outcome(GatewayError::NoSpace), "not done");
        assert_eq!(outcome(GatewayError::Unknown(text().into())), "unknown");
        assert_eq!(outcome(GatewayError::Failed(text())), "unknown");
        let id = RequestId {
            client: 1,
            sequence: 1,
        };
        assert_eq!(outcome(Refusal::SessionExpired(id).into()), "unknown");
        assert_eq!(
            outcome(Refusal::DuplicateKey("k".into()).into()),
            "not done"
        );
    }

    #[test]
    fn the_refusal_of_an_unknown_session_names_cause_and_remedy() {
        let id = RequestId {
            client: 1,
            sequence: 1,
        };
        let refusal = HttpError::from(GatewayError::from(Refusal::SessionExpired(id)));
        assert_eq!(refusal.status, StatusCode::CONFLICT);
        for part in ["forgotten", "sisyphus-session-start", "/v1/status"] {
            assert!(refusal.error.contains(part), "{}", refusal.error);
        }
    }
}
