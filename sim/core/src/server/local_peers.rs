//! Servers without ports, whose frames reach each other at once.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    client::ClientSecurity,
    cluster::Directory,
    env::{Clock, Inbound, Lane, Transport},
    lifecycle::{
        self, AssembledNode, Attachments, Dialer, DirectoryAccess, LocalMember, PeerPorts,
        Platform, StartError, settings::Settings,
    },
    machine::VERSION,
    node::Node,
    rng::Rng,
    types::NodeId,
};

use super::{AcceptedStreams, MemberListResult, ProcessDirectory, open_streams};

/// The receiver of calls that leave the group: it gets the directory of the sender, and the called node.
type OutsideCall = Box<dyn Fn(&Directory, NodeId) + Send + Sync>;

/// A group of such servers.
pub(crate) struct LocalPeers {
    receivers: Mutex<BTreeMap<NodeId, Arc<(AcceptedStreams, Node)>>>,
    call_outside: OutsideCall,
}

/// The outgoing side of one of them.
struct LocalSender {
    peers: Weak<LocalPeers>,
    node: NodeId,
    directory: Directory,
}

impl Transport for LocalSender {
    fn send(&self, to: NodeId, _: Lane, frame: Bytes) {
        let Some(peers) = self.peers.upgrade() else {
            return;
        };
        let receiver = peers.receivers.lock().get(&to).cloned();
        let Some((streams, server)) = receiver.as_deref() else {
            return (peers.call_outside)(&self.directory, to);
        };
        if streams.accept(self.node, &self.directory, || false).is_ok() && !frame.is_empty() {
            server.deliver(self.node, frame);
        }
    }
}

impl LocalPeers {
    /// Creates an empty group that reaches no other node.
    pub fn isolated() -> Arc<Self> {
        LocalPeers::calling(|_, _| {})
    }

    /// Creates an empty group whose calls to other nodes go to a function.
    pub fn calling(call: impl Fn(&Directory, NodeId) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(LocalPeers {
            receivers: Mutex::default(),
            call_outside: Box::new(call),
        })
    }

    /// Starts a server that reaches no port for peers. It runs for as long as the caller's machine does.
    pub async fn start(
        self: &Arc<Self>,
        line: Settings,
        directory: impl Into<ProcessDirectory>,
        rng: Rng,
    ) -> Result<AssembledNode, StartError> {
        self.start_asking(line, directory.into(), rng, Arc::new(ClosedPorts))
            .await
    }

    /// Starts a server that asks other members through `ports`.
    pub async fn start_asking(
        self: &Arc<Self>,
        line: Settings,
        directory: ProcessDirectory,
        rng: Rng,
        ports: Arc<dyn PeerPorts>,
    ) -> Result<AssembledNode, StartError> {
        let dialer = Dialer {
            security: ClientSecurity::default(),
            clock: Clock::system(),
            rng,
        };
        let mut platform = LocalPlatform {
            peers: self.clone(),
            directory,
            dialer,
            ports,
        };
        Box::pin(lifecycle::start(&line, &mut platform)).await
    }

    /// Returns the directory of a server of the group.
    pub fn directory(&self, node: NodeId) -> Option<Directory> {
        Some(self.receivers.lock().get(&node)?.0.directory.clone())
    }

    /// Takes a server out of the group. Calls to it go outside from now on.
    pub fn remove(&self, node: NodeId) {
        self.receivers.lock().remove(&node);
    }
}

/// The platform of a server of a group.
struct LocalPlatform {
    peers: Arc<LocalPeers>,
    directory: ProcessDirectory,
    dialer: Dialer,
    ports: Arc<dyn PeerPorts>,
}

impl LocalPlatform {
    fn sender(&self, node: NodeId, directory: &Directory) -> Arc<LocalSender> {
        Arc::new(LocalSender {
            peers: Arc::downgrade(&self.peers),
            node,
            directory: directory.clone(),
        })
    }
}

#[async_trait]
impl Platform for LocalPlatform {
    fn directory(&self) -> &dyn DirectoryAccess {
        &self.directory
    }

    fn dialer(&self) -> Dialer {
        self.dialer.clone()
    }

    fn peer_ports(&self) -> Arc<dyn PeerPorts> {
        self.ports.clone()
    }

    async fn connect(&mut self, local: &LocalMember, directory: &Directory) -> Attachments {
        plain_attachments(self.sender(local.node, directory))
    }

    async fn serve(&mut self, _: &Settings, server: &mut AssembledNode) {
        let (node, directory) = (server.host.id(), server.directory.clone());
        let streams = AcceptedStreams::new(node, directory.clone());
        let receiver = Arc::new((streams, server.host.clone()));
        self.peers.receivers.lock().insert(node, receiver);
        let sender = self.sender(node, &directory);
        (server.tasks).spawn(open_streams(directory, sender, Clock::system()));
    }
}

/// Returns the parts of a member that nobody observes, and that has neither backups nor an orchestrator.
pub(crate) fn plain_attachments(transport: Arc<dyn Transport>) -> Attachments {
    Attachments {
        transport,
        observer: None,
        supported_version: VERSION,
        backups: None,
        orchestrator: None,
    }
}

/// The ports for peers of a network without other nodes.
pub(crate) struct ClosedPorts;

#[async_trait]
impl PeerPorts for ClosedPorts {
    async fn members(&self, _: String, _: bool) -> MemberListResult {
        Err("connection refused".to_owned())
    }
}
