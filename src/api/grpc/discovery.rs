//! The Discovery service: the members and the state of a node, for callers without a user.

use tonic::{Request, Response, Status};

use super::{ClusterService, Frontend};
use crate::{
    cluster::Directory,
    proto::{
        etcdserverpb::{MemberListRequest, MemberListResponse, StatusRequest, StatusResponse},
        sisyphuspb::discovery_server::Discovery,
    },
};

/// Implementation of the Discovery service. Nodes decide by its answers how they join, so it shows the present roles whatever
/// the settings are.
#[derive(Clone)]
pub struct DiscoveryService {
    frontend: Frontend,
    cluster: ClusterService,
}

impl DiscoveryService {
    /// Creates the service. `directory` knows members that have moved.
    pub fn new(frontend: Frontend, directory: Directory) -> Self {
        let frontend = frontend.with_etcd_answers(false);
        let cluster = ClusterService::new(frontend.clone(), directory);
        DiscoveryService { frontend, cluster }
    }
}

#[tonic::async_trait]
impl Discovery for DiscoveryService {
    async fn members(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let context = self.frontend.admit("Discovery/Members", &request).await?;
        let list = self.cluster.list(request.get_ref().linearizable, &context);
        list.await.map(Response::new)
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        self.frontend.admit("Discovery/Status", &request).await?;
        Ok(self.frontend.status())
    }
}
