//! The admission of gRPC calls by their headers, before any message is read.

use tonic::{Status, codegen::http::HeaderMap};

use super::{credentials_in, errors, requires_leader_in};
use crate::{
    api::{
        access::{LastingCall, class_of},
        auth::{CommonName, Credentials},
    },
    gateway::{
        Gateway, GatewayError,
        admission::{AdmittedRequest, WorkClass},
    },
};

/// Admits a call to `path` as a stream if it lasts as long as its client wants. Errors: its connection has its share of those.
pub fn admit_lasting_call(
    gateway: &Gateway,
    admitted: &AdmittedRequest,
    path: &str,
    headers: &HeaderMap,
    common_name: Option<CommonName>,
) -> Result<(), Status> {
    if LastingCall::of(path).is_none() {
        return Ok(());
    }
    let Credentials { token, common_name } = credentials_in(headers, common_name);
    let has_no_login = token.is_none() && common_name.is_none();
    let class = match has_no_login && gateway.settings().auth.is_enabled() {
        true => WorkClass::Stranger,
        false => class_of(path),
    };
    (admitted.begin_stream(class)).map_err(|error| refusal_of_call(gateway, headers, error))
}

/// Returns the status of a call that is not admitted. Calls pile up on a node without a leader. A client that requires one learns
/// that cause, so that it turns to another node.
pub fn refusal_of_call(gateway: &Gateway, headers: &HeaderMap, error: GatewayError) -> Status {
    match requires_leader_in(headers) && gateway.is_system_leader_absent() {
        true => errors::no_leader(),
        false => errors::of_request(error),
    }
}
