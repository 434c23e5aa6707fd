//! The members and the state of a node, which need no login. etcd and release 0.4 lack the service for that, and are asked by
//! etcd's methods instead.

use tonic::{Code, Request, Response, Status, transport::Channel};

use crate::rpc::{
    proto::etcdserverpb::{
        MemberListRequest, MemberListResponse, StatusRequest, StatusResponse,
        cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
    },
    sisyphuspb::discovery_client::DiscoveryClient,
};

/// Asks for the members. `request` creates the request of each call.
pub(super) async fn members(
    channel: Channel,
    request: impl Fn() -> Request<MemberListRequest>,
) -> Result<Response<MemberListResponse>, Status> {
    let answer = DiscoveryClient::new(channel.clone())
        .members(request())
        .await;
    match answer {
        Err(status) if status.code() == Code::Unimplemented => {
            ClusterClient::new(channel).member_list(request()).await
        }
        answer => answer,
    }
}

/// Asks for the state of a node. `request` creates the request of each call.
pub(super) async fn status(
    channel: Channel,
    request: impl Fn() -> Request<StatusRequest>,
) -> Result<Response<StatusResponse>, Status> {
    let answer = DiscoveryClient::new(channel.clone())
        .status(request())
        .await;
    match answer {
        Err(status) if status.code() == Code::Unimplemented => {
            MaintenanceClient::new(channel).status(request()).await
        }
        answer => answer,
    }
}
