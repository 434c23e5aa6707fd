//! The requests and responses of all methods, as one type each.

use std::fmt;

use sisyphus::rpc::proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};

use crate::trace::describe_api_message;

/// Defines the two types from the methods.
macro_rules! methods {
    ($($method:ident($request:ty) -> $response:ty;)*) => {
        /// A request, or a message on a stream of requests. A variant has the name of its method.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ApiRequest {
            $(#[doc = stringify!($method)] $method($request),)*
        }

        /// A response, or a message on a stream of responses. Streams that end by themselves are collected.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ApiResponse {
            $(#[doc = stringify!($method)] $method($response),)*
        }

        impl ApiRequest {
            /// Returns the name of the method.
            pub fn method(&self) -> &'static str {
                match self {
                    $(ApiRequest::$method(_) => stringify!($method),)*
                }
            }

            /// Returns the message in protobuf's encoding.
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(ApiRequest::$method(message) => prost::Message::encode_to_vec(message),)*
                }
            }
        }

        impl ApiResponse {
            /// Returns the header; of several messages the last one's.
            pub fn header(&self) -> Option<pb::ResponseHeader> {
                match self {
                    $(ApiResponse::$method(message) => methods!(@header $method message),)*
                }
            }
        }
    };
    (@header RangeStream $parts:ident) => { $parts.last()?.range_response.as_ref()?.header };
    (@header Snapshot $parts:ident) => { $parts.last()?.header };
    (@header $method:ident $message:ident) => { $message.header };
}

methods! {
    Range(pb::RangeRequest) -> pb::RangeResponse;
    RangeStream(pb::RangeRequest) -> Vec<pb::RangeStreamResponse>;
    Put(pb::PutRequest) -> pb::PutResponse;
    DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse;
    Txn(pb::TxnRequest) -> pb::TxnResponse;
    Compact(pb::CompactionRequest) -> pb::CompactionResponse;
    Watch(pb::WatchRequest) -> pb::WatchResponse;
    LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
    LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
    LeaseKeepAlive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
    LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;
    MemberAdd(pb::MemberAddRequest) -> pb::MemberAddResponse;
    MemberRemove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse;
    MemberUpdate(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse;
    MemberPromote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse;
    MemberList(pb::MemberListRequest) -> pb::MemberListResponse;
    Alarm(pb::AlarmRequest) -> pb::AlarmResponse;
    Status(pb::StatusRequest) -> pb::StatusResponse;
    MoveLeader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse;
    Defragment(pb::DefragmentRequest) -> pb::DefragmentResponse;
    Hash(pb::HashRequest) -> pb::HashResponse;
    HashKv(pb::HashKvRequest) -> pb::HashKvResponse;
    Snapshot(pb::SnapshotRequest) -> Vec<pb::SnapshotResponse>;
    AuthEnable(pb::AuthEnableRequest) -> pb::AuthEnableResponse;
    AuthDisable(pb::AuthDisableRequest) -> pb::AuthDisableResponse;
    AuthStatus(pb::AuthStatusRequest) -> pb::AuthStatusResponse;
    Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse;
    UserAdd(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse;
    UserGet(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse;
    UserList(pb::AuthUserListRequest) -> pb::AuthUserListResponse;
    UserDelete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse;
    UserChangePassword(pb::AuthUserChangePasswordRequest) -> pb::AuthUserChangePasswordResponse;
    UserGrantRole(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse;
    UserRevokeRole(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse;
    RoleAdd(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse;
    RoleGet(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse;
    RoleList(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse;
    RoleDelete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse;
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest) -> pb::AuthRoleGrantPermissionResponse;
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest) -> pb::AuthRoleRevokePermissionResponse;
    Lock(lock::LockRequest) -> lock::LockResponse;
    Unlock(lock::UnlockRequest) -> lock::UnlockResponse;
    Campaign(election::CampaignRequest) -> election::CampaignResponse;
    Proclaim(election::ProclaimRequest) -> election::ProclaimResponse;
    Leader(election::LeaderRequest) -> election::LeaderResponse;
    Observe(election::LeaderRequest) -> election::LeaderResponse;
    Resign(election::ResignRequest) -> election::ResignResponse;
}

impl ApiRequest {
    /// Returns true if the responses continue until the client ends the call.
    pub fn is_stream(&self) -> bool {
        use ApiRequest::{LeaseKeepAlive, Observe, Watch};
        matches!(self, Watch(_) | LeaseKeepAlive(_) | Observe(_))
    }

    /// Returns true if the call waits for its turn in a queue.
    pub fn is_blocking(&self) -> bool {
        matches!(self, ApiRequest::Lock(_) | ApiRequest::Campaign(_))
    }
}

impl fmt::Display for ApiRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_api_message(self))
    }
}

impl fmt::Display for ApiResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_api_message(self))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sisyphus::rpc::proto::etcdserverpb as pb;

    use super::ApiRequest;

    #[test]
    fn a_message_has_its_method_and_no_default_fields() {
        let create = pb::WatchCreateRequest {
            key: Bytes::from("a"),
            start_revision: 7,
            ..Default::default()
        };
        let request = ApiRequest::Watch(pb::WatchRequest {
            request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
        });
        assert_eq!(
            request.to_string(),
            r#"Watch({request_union: CreateRequest({key: "a", start_revision: 7})})"#
        );
    }
}
