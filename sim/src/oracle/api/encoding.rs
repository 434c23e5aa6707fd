//! The responses and errors that the results of the reference store stand for.

use std::fmt;

use sisyphus::{
    machine::{AuthError, KeyValue, OpResult, Page, Refusal, Reply, Request},
    rpc::proto::{
        etcdserverpb::{self as pb, response_op::Response},
        mvccpb, v3electionpb as election, v3lockpb as lock,
    },
    types::Revision,
};
use sisyphus_sim_core::api::{ApiRequest, ApiResponse};
use tonic::{Code, Status};

/// A response or an error that a server may give.
pub(super) type RightAnswer = Result<ApiResponse, ExpectedError>;

/// An error: its code, and a part of its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExpectedError {
    code: Code,
    text: String,
}

/// The header of a response, apart from its revision.
#[derive(Clone, Copy)]
pub(super) struct HeaderBase(pub pb::ResponseHeader);

impl ExpectedError {
    pub fn new(code: Code, text: &str) -> Self {
        ExpectedError {
            code,
            text: text.to_owned(),
        }
    }

    /// The error about a member that does not exist.
    pub fn no_member() -> Self {
        ExpectedError::new(Code::NotFound, "member not found")
    }

    /// The error about a revision that is compacted.
    pub fn compacted() -> Self {
        ExpectedError::new(
            Code::OutOfRange,
            "etcdserver: mvcc: required revision has been compacted",
        )
    }

    /// The error about any limit on sizes and numbers.
    pub fn too_large() -> Self {
        ExpectedError::new(Code::ResourceExhausted, "")
    }

    /// Returns true if a status is this error.
    pub fn matches(&self, status: &Status) -> bool {
        status.code() == self.code && status.message().contains(&self.text)
    }

    /// Returns true if the error is about the caller.
    pub fn is_denial(&self) -> bool {
        matches!(self.code, Code::PermissionDenied | Code::Unauthenticated)
            || self.text.contains("user name is empty")
    }
}

impl fmt::Display for ExpectedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?}", self.code, self.text)
    }
}

/// The codes are those of etcd's `rpctypes`.
impl From<AuthError> for ExpectedError {
    fn from(error: AuthError) -> Self {
        use AuthError::*;
        let code = match error {
            UserEmpty | RoleEmpty | WrongPassword | PermissionNotGiven | InvalidManagement => {
                Code::InvalidArgument
            }
            PermissionDenied => Code::PermissionDenied,
            InvalidToken => Code::Unauthenticated,
            TooMany => Code::ResourceExhausted,
            HasNoPassword => Code::Unknown,
            _ => Code::FailedPrecondition,
        };
        ExpectedError::new(code, &error.to_string())
    }
}

impl From<Refusal> for ExpectedError {
    fn from(refusal: Refusal) -> Self {
        let (code, text) = match refusal {
            Refusal::Auth(error) => return error.into(),
            Refusal::BadRevision { asked, latest, .. } if asked <= latest => {
                return ExpectedError::compacted();
            }
            Refusal::BadRevision { .. } => (
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            Refusal::DuplicateKey(_) => (
                Code::InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            Refusal::KeyNotFound(_) => (Code::InvalidArgument, "etcdserver: key not found"),
            Refusal::LeaseNotFound(_) => (Code::NotFound, "etcdserver: requested lease not found"),
            Refusal::LeaseExists(_) => {
                (Code::FailedPrecondition, "etcdserver: lease already exists")
            }
            Refusal::NoSpace => (
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            _ => return ExpectedError::too_large(),
        };
        ExpectedError::new(code, text)
    }
}

pub(super) fn key_value(kv: &KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key.clone(),
        create_revision: kv.create_revision as i64,
        mod_revision: kv.mod_revision as i64,
        version: kv.version as i64,
        value: kv.value.clone(),
        lease: kv.lease,
    }
}

impl HeaderBase {
    /// Returns the header with a revision.
    pub fn at(self, revision: Revision) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader {
            revision: revision as i64,
            ..self.0
        })
    }

    /// Returns the header with the node's own revision, which is checked by itself.
    pub fn local(self) -> Option<pb::ResponseHeader> {
        Some(self.0)
    }

    pub fn range(self, revision: Revision, page: &Page) -> pb::RangeResponse {
        pb::RangeResponse {
            header: self.at(revision),
            kvs: page.kvs.iter().map(key_value).collect(),
            more: page.more,
            count: page.count as i64,
        }
    }

    /// Encodes a reply to a transaction, before which the store was at revision `before`.
    pub fn txn(self, before: Revision, reply: &Reply) -> pb::TxnResponse {
        let bare = HeaderBase(pb::ResponseHeader::default());
        let mut revisions = (before, before);
        let response = bare.branch(&mut revisions, reply.succeeded, &reply.results);
        pb::TxnResponse {
            header: self.at(revisions.1),
            ..response
        }
    }

    /// Each operation has the revision of the store after it. `revisions` are those before the transaction, and now.
    fn branch(
        self,
        revisions: &mut (Revision, Revision),
        succeeded: bool,
        results: &[OpResult],
    ) -> pb::TxnResponse {
        let responses = results.iter().map(|result| {
            if matches!(
                result,
                OpResult::Put(_) | OpResult::Delete { deleted: 1.., .. }
            ) {
                revisions.1 = revisions.0 + 1;
            }
            let header = self.at(revisions.1);
            let response = match result {
                OpResult::Range(page) => Response::ResponseRange(self.range(revisions.1, page)),
                OpResult::Put(previous) => Response::ResponsePut(pb::PutResponse {
                    header,
                    prev_kv: previous.as_ref().map(key_value),
                }),
                OpResult::Delete { deleted, previous } => {
                    Response::ResponseDeleteRange(pb::DeleteRangeResponse {
                        header,
                        deleted: *deleted as i64,
                        prev_kvs: previous.iter().map(key_value).collect(),
                    })
                }
                OpResult::Txn { succeeded, results } => {
                    Response::ResponseTxn(self.branch(revisions, *succeeded, results))
                }
            };
            pb::ResponseOp {
                response: Some(response),
            }
        });
        let responses = responses.collect();
        pb::TxnResponse {
            header: self.at(0),
            succeeded,
            responses,
        }
    }

    /// Returns the response to a request whose command has this reply, on a store at revision `before`. `None` if it has
    /// no command.
    pub fn written(
        self,
        request: &ApiRequest,
        command: &Request,
        before: Revision,
        reply: &Reply,
    ) -> Option<RightAnswer> {
        let (header, mut txn) = (self.at(reply.revision), self.txn(before, reply));
        macro_rules! responses {
            ($($method:ident => $response:ident,)*) => {
                match (request, command) {
                    $((ApiRequest::$method(_), _) => ApiResponse::$method(pb::$response { header }),)*
                    (ApiRequest::Txn(_), _) => ApiResponse::Txn(txn),
                    (ApiRequest::Put(_) | ApiRequest::DeleteRange(_), _) => match txn.responses.pop()?.response? {
                        Response::ResponsePut(put) => ApiResponse::Put(pb::PutResponse { header, ..put }),
                        Response::ResponseDeleteRange(delete) => ApiResponse::DeleteRange(pb::DeleteRangeResponse { header, ..delete }),
                        _ => return None,
                    },
                    (ApiRequest::LeaseGrant(_), Request::LeaseGrant { id, ttl_s }) => {
                        ApiResponse::LeaseGrant(pb::LeaseGrantResponse { header, id: *id, ttl: *ttl_s as i64, error: String::new() })
                    }
                    (ApiRequest::Unlock(_), _) => ApiResponse::Unlock(lock::UnlockResponse { header }),
                    (ApiRequest::Proclaim(_), _) if reply.succeeded => ApiResponse::Proclaim(election::ProclaimResponse { header }),
                    (ApiRequest::Proclaim(_), _) => {
                        return Some(Err(ExpectedError::new(Code::FailedPrecondition, "election: not leader")));
                    }
                    (ApiRequest::Resign(_), _) => {
                        let header = if reply.succeeded { header } else { self.local() };
                        ApiResponse::Resign(election::ResignResponse { header })
                    }
                    (ApiRequest::Alarm(alarm), _) => {
                        let own = pb::AlarmMember { member_id: alarm.member_id, alarm: alarm.alarm.max(1) };
                        let alarms = Vec::from_iter((reply.succeeded || alarm.action == 1).then_some(own));
                        ApiResponse::Alarm(pb::AlarmResponse { header: self.local(), alarms })
                    }
                    _ => return None,
                }
            };
        }
        Some(Ok(responses! {
            Compact => CompactionResponse,
            LeaseRevoke => LeaseRevokeResponse,
            AuthEnable => AuthEnableResponse,
            AuthDisable => AuthDisableResponse,
            UserAdd => AuthUserAddResponse,
            UserDelete => AuthUserDeleteResponse,
            UserChangePassword => AuthUserChangePasswordResponse,
            UserGrantRole => AuthUserGrantRoleResponse,
            UserRevokeRole => AuthUserRevokeRoleResponse,
            RoleAdd => AuthRoleAddResponse,
            RoleDelete => AuthRoleDeleteResponse,
            RoleGrantPermission => AuthRoleGrantPermissionResponse,
            RoleRevokePermission => AuthRoleRevokePermissionResponse,
        }))
    }
}
