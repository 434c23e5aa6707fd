//! The requests and responses of all methods, as one type each.

use std::fmt;

use sisyphus::rpc::{
    etcd::is_not_done,
    proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock},
};
use tonic::{Code, Status};

use crate::trace::describe_api_message;

/// Defines the two types from the methods.
macro_rules! methods {
    ($($row:literal => $method:ident($request:ty) -> $response:ty;)*) => {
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

            /// Returns the end of the method's path: its service and its name.
            pub fn path(&self) -> &'static str {
                match self {
                    $(ApiRequest::$method(_) => $row,)*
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
    "KV/Range" => Range(pb::RangeRequest) -> pb::RangeResponse;
    "KV/RangeStream" => RangeStream(pb::RangeRequest) -> Vec<pb::RangeStreamResponse>;
    "KV/Put" => Put(pb::PutRequest) -> pb::PutResponse;
    "KV/DeleteRange" => DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse;
    "KV/Txn" => Txn(pb::TxnRequest) -> pb::TxnResponse;
    "KV/Compact" => Compact(pb::CompactionRequest) -> pb::CompactionResponse;
    "Watch/Watch" => Watch(pb::WatchRequest) -> pb::WatchResponse;
    "Lease/LeaseGrant" => LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
    "Lease/LeaseRevoke" => LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
    "Lease/LeaseKeepAlive" => LeaseKeepAlive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
    "Lease/LeaseTimeToLive" => LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
    "Lease/LeaseLeases" => LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;
    "Cluster/MemberAdd" => MemberAdd(pb::MemberAddRequest) -> pb::MemberAddResponse;
    "Cluster/MemberRemove" => MemberRemove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse;
    "Cluster/MemberUpdate" => MemberUpdate(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse;
    "Cluster/MemberPromote" => MemberPromote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse;
    "Cluster/MemberList" => MemberList(pb::MemberListRequest) -> pb::MemberListResponse;
    "Maintenance/Alarm" => Alarm(pb::AlarmRequest) -> pb::AlarmResponse;
    "Maintenance/Status" => Status(pb::StatusRequest) -> pb::StatusResponse;
    "Maintenance/MoveLeader" => MoveLeader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse;
    "Maintenance/Defragment" => Defragment(pb::DefragmentRequest) -> pb::DefragmentResponse;
    "Maintenance/Hash" => Hash(pb::HashRequest) -> pb::HashResponse;
    "Maintenance/HashKV" => HashKv(pb::HashKvRequest) -> pb::HashKvResponse;
    "Maintenance/Snapshot" => Snapshot(pb::SnapshotRequest) -> Vec<pb::SnapshotResponse>;
    "Auth/AuthEnable" => AuthEnable(pb::AuthEnableRequest) -> pb::AuthEnableResponse;
    "Auth/AuthDisable" => AuthDisable(pb::AuthDisableRequest) -> pb::AuthDisableResponse;
    "Auth/AuthStatus" => AuthStatus(pb::AuthStatusRequest) -> pb::AuthStatusResponse;
    "Auth/Authenticate" => Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse;
    "Auth/UserAdd" => UserAdd(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse;
    "Auth/UserGet" => UserGet(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse;
    "Auth/UserList" => UserList(pb::AuthUserListRequest) -> pb::AuthUserListResponse;
    "Auth/UserDelete" => UserDelete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse;
    "Auth/UserChangePassword" => UserChangePassword(pb::AuthUserChangePasswordRequest) -> pb::AuthUserChangePasswordResponse;
    "Auth/UserGrantRole" => UserGrantRole(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse;
    "Auth/UserRevokeRole" => UserRevokeRole(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse;
    "Auth/RoleAdd" => RoleAdd(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse;
    "Auth/RoleGet" => RoleGet(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse;
    "Auth/RoleList" => RoleList(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse;
    "Auth/RoleDelete" => RoleDelete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse;
    "Auth/RoleGrantPermission" => RoleGrantPermission(pb::AuthRoleGrantPermissionRequest) -> pb::AuthRoleGrantPermissionResponse;
    "Auth/RoleRevokePermission" => RoleRevokePermission(pb::AuthRoleRevokePermissionRequest) -> pb::AuthRoleRevokePermissionResponse;
    "Lock/Lock" => Lock(lock::LockRequest) -> lock::LockResponse;
    "Lock/Unlock" => Unlock(lock::UnlockRequest) -> lock::UnlockResponse;
    "Election/Campaign" => Campaign(election::CampaignRequest) -> election::CampaignResponse;
    "Election/Proclaim" => Proclaim(election::ProclaimRequest) -> election::ProclaimResponse;
    "Election/Leader" => Leader(election::LeaderRequest) -> election::LeaderResponse;
    "Election/Observe" => Observe(election::LeaderRequest) -> election::LeaderResponse;
    "Election/Resign" => Resign(election::ResignRequest) -> election::ResignResponse;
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

    /// Returns true if the call asks for a snapshot, and its node is unavailable. It says so with another code, because etcd's
    /// client would repeat the call without end.
    pub fn is_refused_snapshot(&self, status: &Status) -> bool {
        matches!(self, ApiRequest::Snapshot(_))
            && status.code() == Code::FailedPrecondition
            && is_not_done(status)
    }

    /// Returns true if the call adds, removes, updates or promotes a member.
    pub fn changes_members(&self) -> bool {
        use ApiRequest::*;
        matches!(
            self,
            MemberAdd(_) | MemberRemove(_) | MemberUpdate(_) | MemberPromote(_)
        )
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
