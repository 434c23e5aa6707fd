//! Conversion of errors to gRPC statuses.
//!
//! `docs/errors.md` has the table of codes and effects, which `server/error_table` compares with this file.
//!
//! Requests without effect are also marked in the status metadata, because broken connections produce the
//! same codes. Messages that etcd defines are used verbatim, because its clients compare them. Nothing may follow
//! such a message, so the reason is in the metadata then. `tests/data/etcd-errors.tsv` lists them.

use tonic::{Code, Status};

use crate::{
    api::{
        etcd::{InvalidRequest, TOO_MANY_REQUESTS, not_done, with_reason},
        request::expired_session_help,
    },
    cluster::{AdminError, AdminErrorKind, Reason},
    gateway::GatewayError,
    machine::{AuthError, Refusal},
};

/// Converts an error of the gateway.
pub fn of_request(error: impl Into<GatewayError>) -> Status {
    match error.into() {
        GatewayError::Invalid(Reason::ValueLimit(text)) => {
            with_reason(invalid("request is too large"), &text)
        }
        GatewayError::Invalid(Reason::ReadOnly(text)) => {
            not_done(Status::failed_precondition(format!("etcdserver: {text}")))
        }
        // The code is that of etcd under a fence.
        GatewayError::Invalid(reason @ Reason::Fenced) => {
            not_done(Status::data_loss(format!("etcdserver: {reason}")))
        }
        GatewayError::Invalid(Reason::OfSource(code, message))
        | GatewayError::Unavailable(Reason::OfSource(code, message)) => {
            not_done(Status::new(Code::from_i32(code), message))
        }
        GatewayError::Unknown(Reason::OfSource(code, message)) => {
            Status::new(Code::from_i32(code), message)
        }
        GatewayError::Invalid(reason) => invalid(&reason.to_string()),
        GatewayError::Refused(refusal) => of_refusal(&refusal),
        GatewayError::Admin(error) => not_done(of_admin(&error)),
        GatewayError::Unavailable(Reason::Overload(text)) => not_done(with_reason(
            Status::resource_exhausted(TOO_MANY_REQUESTS),
            &text,
        )),
        GatewayError::Unavailable(reason) => not_done(timed_out("", &reason)),
        GatewayError::TooLarge(reason) => {
            not_done(Status::resource_exhausted(format!("etcdserver: {reason}")))
        }
        error @ GatewayError::NoSpace => {
            not_done(Status::resource_exhausted(format!("etcdserver: {error}")))
        }
        GatewayError::Unknown(reason) => timed_out("the outcome is unknown: ", &reason),
        GatewayError::Failed(reason) => Status::internal(format!(
            "etcdserver: this node has failed, use another one; the outcome of the request is unknown: {reason}"
        )),
    }
}

/// Returns the status that etcd's clients know for a request that no quorum has executed in time.
fn timed_out(outcome: &str, reason: &Reason) -> Status {
    let status = Status::unavailable("etcdserver: request timed out");
    with_reason(status, &format!("{outcome}{reason}"))
}

/// Converts the error of a request that is invalid or unsupported.
pub fn of_invalid_request(error: InvalidRequest) -> Status {
    let text = format!("etcdserver: {error}");
    let status = match error {
        InvalidRequest::EmptyKey
        | InvalidRequest::TooManyOperations
        | InvalidRequest::DuplicateKey
        | InvalidRequest::InvalidField(_) => Status::invalid_argument(text),
        InvalidRequest::Unsupported(_) => Status::unimplemented(text),
        InvalidRequest::TooManyKeys => Status::resource_exhausted(text),
        // Detected in the reply: the earlier request with this identity was executed.
        InvalidRequest::ReusedIdentity => return Status::failed_precondition(text),
    };
    not_done(status)
}

/// Converts the error of a request that was applied, and whose reply cannot be encoded.
pub(super) fn of_applied_request(error: InvalidRequest) -> Status {
    match error {
        InvalidRequest::ReusedIdentity => of_invalid_request(error),
        _ => of_request(GatewayError::Unknown(
            format!("the request was applied, but {error}").into(),
        )),
    }
}

/// Returns the status of a request that requires a leader while there is none.
pub(super) fn no_leader() -> Status {
    not_done(Status::unavailable("etcdserver: no leader"))
}

/// Returns the status of a stream that ends because the server stops.
pub(super) fn stopping() -> Status {
    Status::unavailable("etcdserver: server stopped")
}

/// Returns the status of a request that is invalid for `reason`.
pub fn invalid(reason: &str) -> Status {
    not_done(Status::invalid_argument(format!("etcdserver: {reason}")))
}

/// Converts an error about users.
pub(super) fn of_auth(error: AuthError) -> Status {
    let text = format!("etcdserver: {error}");
    not_done(match error {
        AuthError::UserEmpty
        | AuthError::RoleEmpty
        | AuthError::WrongPassword
        | AuthError::PermissionNotGiven
        | AuthError::InvalidManagement => Status::invalid_argument(text),
        AuthError::PermissionDenied => Status::permission_denied(text),
        AuthError::InvalidToken => Status::unauthenticated(text),
        AuthError::TooMany => Status::resource_exhausted(text),
        // etcd has no code of its own for it.
        AuthError::HasNoPassword => Status::unknown(format!("auth: {error}")),
        AuthError::RootUserNotFound
        | AuthError::RootRoleNotGranted
        | AuthError::UserExists
        | AuthError::UserNotFound
        | AuthError::RoleExists
        | AuthError::RoleNotFound
        | AuthError::RoleNotGranted
        | AuthError::PermissionNotGranted
        | AuthError::NotEnabled => Status::failed_precondition(text),
    })
}

/// Returns the reason with which etcd ends the watch of a caller that may not have it.
pub(super) fn watch_denial(error: AuthError) -> String {
    let status = of_auth(error);
    format!(
        "rpc error: code = {:?} desc = {}",
        status.code(),
        status.message()
    )
}

fn of_admin(error: &AdminError) -> Status {
    let text = format!("etcdserver: {error}");
    let defined = |message: &str| {
        let status = Status::failed_precondition(format!("etcdserver: {message}"));
        with_reason(status, &error.text)
    };
    match error.kind {
        AdminErrorKind::BadTransferee => defined("bad leader transferee"),
        AdminErrorKind::NotReady => {
            defined("can only promote a learner member which is in sync with leader")
        }
        AdminErrorKind::Unhealthy => defined("unhealthy cluster"),
        AdminErrorKind::Impossible if *error == AdminError::last_voter() => {
            defined("re-configuration failed due to not enough started members")
        }
        AdminErrorKind::Denied => Status::permission_denied(text),
        AdminErrorKind::NotFound => Status::not_found(text),
        AdminErrorKind::Exists | AdminErrorKind::NotLearner | AdminErrorKind::Impossible => {
            Status::failed_precondition(text)
        }
    }
}

fn of_refusal(refusal: &Refusal) -> Status {
    let text = || format!("etcdserver: {refusal}");
    match refusal {
        Refusal::DuplicateKey(_) => invalid("duplicate key given in txn request"),
        Refusal::BadRevision {
            asked, compacted, ..
        } => {
            let which = if asked <= compacted {
                "required revision has been compacted"
            } else {
                "required revision is a future revision"
            };
            not_done(Status::out_of_range(format!("etcdserver: mvcc: {which}")))
        }
        Refusal::LeaseNotFound(_) => not_done(Status::not_found(text())),
        Refusal::LeaseExists(_) => not_done(Status::failed_precondition(text())),
        Refusal::KeyNotFound(_) => not_done(Status::invalid_argument(text())),
        Refusal::TooManyLeases { .. }
        | Refusal::ReplyTooLarge { .. }
        | Refusal::TooManyChanges { .. }
        | Refusal::TooManyReads { .. } => not_done(Status::resource_exhausted(text())),
        Refusal::Auth(error) => of_auth(*error),
        Refusal::NoSpace => not_done(Status::resource_exhausted(text())),
        Refusal::VersionTooLow { .. } => not_done(Status::failed_precondition(text())),
        Refusal::SessionExpired(_) => {
            Status::failed_precondition(format!("{}; {}", text(), expired_session_help()))
        }
        Refusal::StaleRequest(_) | Refusal::ReplyNotKept { .. } => {
            Status::failed_precondition(text())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::etcd::{is_not_done, reason_of},
        types::{RequestId, ShardId},
    };

    fn bad_revision(asked: u64) -> GatewayError {
        Refusal::BadRevision {
            asked,
            compacted: 5,
            latest: 9,
        }
        .into()
    }

    #[test]
    fn messages_that_etcd_defines_are_used_verbatim() {
        let cases = [
            (
                of_invalid_request(InvalidRequest::EmptyKey),
                Code::InvalidArgument,
                "etcdserver: key is not provided",
            ),
            (
                of_invalid_request(InvalidRequest::TooManyOperations),
                Code::InvalidArgument,
                "etcdserver: too many operations in txn request",
            ),
            (
                of_request(Refusal::LeaseNotFound(7)),
                Code::NotFound,
                "etcdserver: requested lease not found",
            ),
            (
                of_request(bad_revision(4)),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                of_request(bad_revision(10)),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (
                of_request(Refusal::DuplicateKey("k".into())),
                Code::InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            (
                of_request(GatewayError::Unavailable("there is no leader".into())),
                Code::Unavailable,
                "etcdserver: request timed out",
            ),
            (
                of_request(Refusal::from(AuthError::PermissionDenied)),
                Code::PermissionDenied,
                "etcdserver: permission denied",
            ),
            (
                of_request(GatewayError::NoSpace),
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
        ];
        for (status, code, message) in cases {
            assert_eq!((status.code(), status.message()), (code, message));
            assert!(is_not_done(&status), "{message}");
        }
    }

    #[test]
    fn the_reason_is_in_the_metadata_and_not_in_a_message_of_etcd() {
        let timed_out = "etcdserver: request timed out";
        let behind = "shard 2 is unavailable, or behind on this node";
        let late = "the outcome is unknown: shard 12: no response within the deadline";
        let large = "9 bytes in the value exceed the maximum of 8 (`limits.value_bytes_max`)";
        let cases = [
            (
                GatewayError::Unavailable(Reason::ShardBehind(ShardId(2))),
                timed_out.to_owned(),
                behind,
            ),
            (
                GatewayError::Unknown(Reason::InShard(
                    ShardId(12),
                    Box::new("no response within the deadline".into()),
                )),
                timed_out.to_owned(),
                late,
            ),
            (
                GatewayError::Unavailable(Reason::ShardUnavailable(ShardId(0))),
                timed_out.to_owned(),
                "shard 0 is unavailable",
            ),
            (
                GatewayError::Unavailable(Reason::Overload("no memory".into())),
                "etcdserver: too many requests".to_owned(),
                "no memory",
            ),
            (
                GatewayError::Invalid(Reason::ValueLimit(large.into())),
                "etcdserver: request is too large".to_owned(),
                large,
            ),
        ];
        for (error, message, reason) in cases {
            let status = of_request(error);
            assert_eq!(
                (status.message(), reason_of(&status)),
                (&message[..], Some(reason))
            );
        }
    }

    #[test]
    fn the_refusal_of_an_unknown_session_names_cause_and_remedy() {
        let id = RequestId {
            client: 1,
            sequence: 1,
        };
        let status = of_request(Refusal::SessionExpired(id));
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        for part in ["forgotten", "sisyphus-session-start", "raftIndex"] {
            assert!(status.message().contains(part), "{status}");
        }
    }

    #[test]
    fn an_unknown_outcome_is_never_marked_as_having_no_effect() {
        let id = RequestId {
            client: 1,
            sequence: 2,
        };
        for error in [
            GatewayError::Unknown("the leader was lost".into()),
            GatewayError::Failed("the disk is gone".into()),
            Refusal::StaleRequest(id).into(),
            Refusal::SessionExpired(id).into(),
        ] {
            let status = of_request(error.clone());
            assert!(!is_not_done(&status), "{error}");
        }
        assert!(!is_not_done(&of_invalid_request(
            InvalidRequest::ReusedIdentity
        )));
    }
}
