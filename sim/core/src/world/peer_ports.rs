//! The list of members that a node serves at its port for peers. That port closes after the one for clients.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use sisyphus::{
    lifecycle::PeerPorts,
    rpc::proto::{etcdserverpb::MemberListRequest, sisyphuspb::discovery_server::Discovery},
    types::{Endpoint, NodeId},
};
use tonic::Request;

use super::{World, client_link::CallDirection};
use crate::{
    draw::{Stream, draw},
    server::MemberListResult,
};

/// The fate of such requests on their links.
const PEER_REQUEST: Stream = Stream::new("peer port");

/// The caller of these ports.
#[derive(Clone)]
pub(super) struct PeerPortClient {
    world: Weak<World>,
    /// The node whose links it uses; `None` for an outsider.
    home: Option<NodeId>,
}

impl PeerPortClient {
    /// Creates a caller beside the node `home`, or outside the cluster.
    pub fn new(world: &Arc<World>, home: Option<NodeId>) -> Self {
        PeerPortClient {
            world: Arc::downgrade(world),
            home,
        }
    }
}

#[async_trait]
impl PeerPorts for PeerPortClient {
    async fn members(&self, address: String, linearizable: bool) -> MemberListResult {
        let world = self.world.upgrade().ok_or("the run has ended")?;
        let url: Endpoint = address.parse().map_err(|_| "an invalid address")?;
        let listener = world.nodes.lock().iter().find_map(|(node, state)| {
            let service = state.peer_service.clone()?;
            (state.peer_url.as_ref() == Some(&url)).then_some((*node, service))
        });
        let (node, services) = listener.ok_or("connection refused")?;
        let way = draw(world.seed.get(), PEER_REQUEST.of(node), world.now_us());
        let mut link = world.client_link(self.home, node, way);
        let request = Request::new(MemberListRequest { linearizable });
        let list = async move { services.discovery.members(request).await };
        if link.cross(CallDirection::ToServer).await
            && let Some(response) = world.spawn_request(node, true, list)
            && let Ok(response) = response.await
            && link.cross(CallDirection::ToClient).await
        {
            let list = response.map(tonic::Response::into_inner);
            return list.map_err(|status| status.message().to_owned());
        }
        Err("the connection was lost".to_owned())
    }
}
