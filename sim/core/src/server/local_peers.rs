//! Servers without ports, whose frames reach each other at once.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    client::ClientSecurity,
    cluster::Directory,
    env::{Clock, Inbound, Lane, Transport},
    lifecycle::{AssembledNode, Dialer, StartError},
    node::Node,
    rng::Rng,
    types::NodeId,
};

use super::{AcceptedStreams, CommandLine, EnteredNode, ask_nobody, open_streams};
use crate::disk::Drive;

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

    /// Returns the dialer of a server that logs in nowhere.
    pub fn dialer(rng: Rng) -> Dialer {
        Dialer {
            security: ClientSecurity::default(),
            clock: Clock::system(),
            rng,
        }
    }

    /// Starts a server. It runs for as long as the caller's machine does.
    pub async fn start(
        self: &Arc<Self>,
        line: CommandLine,
        drive: &Drive,
        rng: Rng,
    ) -> Result<AssembledNode, StartError> {
        let entering = line.enter(drive, LocalPeers::dialer(rng), ask_nobody);
        self.assemble(Box::pin(entering).await?).await
    }

    /// Does the same for one that knows which member it is.
    pub async fn assemble(
        self: &Arc<Self>,
        entered: EnteredNode,
    ) -> Result<AssembledNode, StartError> {
        let node = entered.local.node;
        let directory = entered.directory.clone();
        let transport = Arc::new(LocalSender {
            peers: Arc::downgrade(self),
            node,
            directory: directory.clone(),
        });
        let mut assembled = Box::pin(entered.assembly(transport.clone()).start()).await?;
        let streams = AcceptedStreams::new(node, directory.clone());
        let receiver = Arc::new((streams, assembled.host.clone()));
        self.receivers.lock().insert(node, receiver);
        let introductions = open_streams(directory, transport, Clock::system());
        assembled.tasks.spawn(introductions);
        Ok(assembled)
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
