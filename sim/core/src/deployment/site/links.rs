//! Streams between peers. The network connects machines, so a frame goes to the machine that listens at a URL of its receiver.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use sisyphus::{
    cluster::Directory,
    env::{Inbound, Lane, Transport},
    lifecycle::PeerPorts,
    rpc::proto::etcdserverpb::{
        MemberListRequest, MemberListResponse, cluster_client::ClusterClient,
    },
    types::{Endpoint, NodeId},
};

use super::{ServingNode, Site, peer_address_of, station};
use crate::oracle::Violation;

/// The interval at which a node opens the streams that it lacks.
const CONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// The outgoing side of one node.
pub(super) struct OutgoingLinks {
    pub site: Weak<Site>,
    pub directory: Directory,
    pub port: Arc<dyn Transport>,
}

/// The incoming side of one node.
pub(super) struct IncomingLinks {
    pub site: Weak<Site>,
    pub node: Arc<ServingNode>,
}

impl Transport for OutgoingLinks {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        let Some(site) = self.site.upgrade() else {
            return;
        };
        if let Some(receiver) = site.nodes().find(|node| dials(&self.directory, node, to)) {
            self.port.send(station(receiver.machine), lane, frame);
        }
    }
}

impl Inbound for IncomingLinks {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        if let Some(site) = self.site.upgrade()
            && let Some(sender) = site.serving(from.0 as usize - 1)
            && site.open_stream(&sender, &self.node)
        {
            self.node.host.deliver(sender.member.node, frame);
        }
    }
}

/// Returns true if `node` is the member `to`, and listens at a URL that `directory` has for it.
fn dials(directory: &Directory, node: &ServingNode, to: NodeId) -> bool {
    node.member.node == to && directory.connects_to(to, &node.peer_url)
}

impl Site {
    /// Keeps the streams of a node open, also those that carry no frames.
    pub(super) async fn keep_streams_open(self: Arc<Self>, sender: Arc<ServingNode>) {
        loop {
            for receiver in self.nodes() {
                if dials(&sender.directory, &receiver, receiver.member.node)
                    && !self.is_cut(sender.machine, receiver.machine)
                {
                    self.open_stream(&sender, &receiver);
                }
            }
            tokio::time::sleep(CONNECT_INTERVAL).await;
        }
    }

    /// Returns true if `receiver` has or accepts a stream of `sender`.
    fn open_stream(&self, sender: &Arc<ServingNode>, receiver: &ServingNode) -> bool {
        let (from, to) = (sender.member.node, receiver.member.node);
        let mut streams = receiver.streams.lock();
        if let Some((owner, stream)) = streams.get(&sender.machine)
            && owner.ptr_eq(&Arc::downgrade(sender))
            && stream.check().is_ok()
        {
            return true;
        }
        streams.remove(&sender.machine);
        if !receiver.secrets.contains(&sender.secrets[0]) {
            return false;
        }
        let stream = match receiver.directory.accept(sender.directory.hello(to)) {
            Ok(stream) => stream,
            Err(rejected) => {
                if rejected.is_permanent {
                    sender.directory.rejected_by(to, &rejected.reason);
                }
                return false;
            }
        };
        let origin = sender.directory.origin().borrow().stated();
        let claim = sender.directory.claim_about(to);
        if receiver.directory.admit(from, claim, origin).is_err() {
            return false;
        }
        if !sender.has_its_disk {
            let what = format!("{to} accepts {from}, which has lost its disk");
            self.report(Err(Violation::new("BOOT", what)));
        }
        sender.directory.accepted_by(to);
        streams.insert(sender.machine, (Arc::downgrade(sender), stream));
        true
    }

    /// Requests the members from the node that listens for peers at `address`. Errors: the cause in words.
    pub(super) async fn ask_peer(
        &self,
        address: &str,
        linearizable: bool,
    ) -> Result<MemberListResponse, String> {
        let url: Endpoint = address.parse().map_err(|_| "an invalid address")?;
        let node = self.nodes().find(|node| node.peer_url == url);
        let machine = node.ok_or("connection refused")?.machine;
        let client = ClusterClient::connect(format!("http://{}", peer_address_of(machine))).await;
        let mut client = client.map_err(|error| error.to_string())?;
        let list = client.member_list(MemberListRequest { linearizable }).await;
        list.map(tonic::Response::into_inner)
            .map_err(|status| status.message().to_owned())
    }
}

#[async_trait]
impl PeerPorts for Site {
    async fn members(&self, address: String) -> Result<MemberListResponse, String> {
        self.ask_peer(&address, true).await
    }
}
