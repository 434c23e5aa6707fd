//! The things that a node runs on, which the server and the simulation provide.

use std::sync::Arc;

use async_trait::async_trait;

use super::{
    AssembledNode, BackupTarget, Dialer, DirectoryAccess, LocalMember, StartError, StatefulSet,
    settings::Settings,
};
use crate::{
    client::ClientSecurity,
    cluster::Directory,
    env::{Clock, Transport},
    node::{FailureReason, Observer},
    proto::etcdserverpb::MemberListResponse,
};

/// The surroundings of one start of a node. The methods are called in their order here.
#[async_trait]
pub trait Platform: Send {
    /// Returns the memory that the node may use, in bytes; `None` if it has no budget.
    fn memory_budget(&self, settings: &Settings) -> Option<u64> {
        settings.startup.memory_bytes
    }

    /// Returns the data directory.
    fn directory(&self) -> &dyn DirectoryAccess;

    /// Returns the node's clock and randomness, and its means to ask other members at their ports for clients.
    fn dialer(&self) -> Dialer;

    /// Returns its means to ask them at their ports for peers.
    fn peer_ports(&self) -> Arc<dyn PeerPorts>;

    /// Returns its certificates and its login for the source of a mirror; `None` if the platform has no way to another cluster.
    fn source_security(&self) -> Option<ClientSecurity> {
        None
    }

    /// Connects the member that the node has turned out to be to the peers in `directory`.
    async fn connect(&mut self, local: &LocalMember, directory: &Directory) -> Attachments;

    /// Opens the ports of a node whose replicas run.
    async fn serve(&mut self, settings: &Settings, node: &mut AssembledNode);

    /// Closes the ports for clients, and waits for their requests. `clock` was started at the shutdown.
    async fn close_clients(&mut self, _node: &AssembledNode, _clock: Clock) {}

    /// Closes the ports for peers.
    async fn close_peers(&mut self, _node: &AssembledNode, _clock: Clock) {}

    /// Prepares the next start, after the node has stopped for `reason`. The data directory stays locked.
    async fn renew(&mut self, _settings: &Settings, _: &FailureReason) -> Result<(), StartError> {
        Ok(())
    }
}

/// The parts that a platform gives to a member.
pub struct Attachments {
    /// The transport to its peers.
    pub transport: Arc<dyn Transport>,
    /// The receiver of the events of its replicas.
    pub observer: Option<Arc<dyn Observer>>,
    /// The newest cluster version that it claims to support.
    pub supported_version: u32,
    /// The place of the backups that its settings schedule.
    pub backups: Option<BackupTarget>,
    /// The StatefulSet that starts and stops it, if it is in one.
    pub orchestrator: Option<StatefulSet>,
}

/// The ports of the other members for their peers. A node that stops closes them last.
#[async_trait]
pub trait PeerPorts: Send + Sync {
    /// Reads the members at this address. The caller sets the timeout. Errors: the cause in words.
    async fn members(
        &self,
        address: String,
        is_linearizable: bool,
    ) -> Result<MemberListResponse, String>;
}
