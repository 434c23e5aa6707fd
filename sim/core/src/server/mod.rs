//! The parts that the platforms of simulated servers share. The members of the world, the outsiders that call them, and the nodes on
//! migrated or restored directories all start through `lifecycle`.
//!
//! * [`etcd_flags`]: the command line of a server with etcd's flags.
//! * [`streams`]: the admission of peers; [`local_peers`]: servers that reach each other without a network.

mod etcd_flags;
mod local_peers;
mod streams;

use std::sync::Arc;

use async_trait::async_trait;
use sisyphus::{
    env::{Disk, DiskResult},
    lifecycle::{DirectoryAccess, StartError, settings::Settings},
    rng::Rng,
    rpc::proto::etcdserverpb::MemberListResponse,
};

use crate::{disk::Drive, stored_state::files_of, workbench::as_process};

pub(crate) use self::{
    etcd_flags::{MemberFlags, PeerList},
    local_peers::{ClosedPorts, LocalPeers, plain_attachments},
    streams::{AcceptedStreams, open_stream, open_streams},
};

/// The members as another node lists them at its port for peers, or the reason why it does not.
pub(crate) type MemberListResult = Result<MemberListResponse, String>;

/// A data directory, as one process sees it.
pub(crate) struct ProcessDirectory {
    /// `None` for a disk in memory, which has no directories of etcd.
    drive: Option<Drive>,
    disk: Arc<dyn Disk>,
}

impl From<&Drive> for ProcessDirectory {
    fn from(drive: &Drive) -> Self {
        ProcessDirectory {
            drive: Some(drive.clone()),
            disk: drive.boot(),
        }
    }
}

impl<D: Disk> From<Arc<D>> for ProcessDirectory {
    fn from(disk: Arc<D>) -> Self {
        ProcessDirectory { drive: None, disk }
    }
}

/// Awaits the start of a server on a drive without faults; `None` if it refuses. Errors: it has changed a file before that.
pub(crate) async fn unless_refused<T>(
    drive: &Drive,
    start: impl Future<Output = Result<T, StartError>>,
) -> Result<Option<T>, String> {
    let before = files_of(drive).await;
    let reason = match Box::pin(start).await {
        Ok(started) => return Ok(Some(started)),
        Err(error) => error.to_string(),
    };
    let after = files_of(drive).await;
    let mut paths = before.keys().chain(after.keys());
    match paths.find(|path| before.get(*path) != after.get(*path)) {
        None => Ok(None),
        Some(path) => Err(format!(
            "a server changes {path}, and then refuses to start: {reason}"
        )),
    }
}

/// Checks that a server without peers refuses to start because of `mistake`, and changes no file. Errors: what it does instead.
pub(crate) async fn expect_refusal(
    line: Settings,
    drive: Drive,
    rng: Rng,
    mistake: &str,
) -> Result<(), String> {
    let name = line.config.member().name;
    let starts = as_process(Box::pin(async move {
        let peers = LocalPeers::isolated();
        let started = unless_refused(&drive, peers.start(line, &drive, rng)).await;
        started.map(|started| started.is_some())
    }));
    match starts.await? {
        true => Err(format!("{name} starts, although {mistake}")),
        false => Ok(()),
    }
}

#[async_trait]
impl DirectoryAccess for ProcessDirectory {
    fn unlocked(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn lock(&self) -> DiskResult<Arc<dyn Disk>> {
        Ok(self.disk.clone())
    }

    async fn remove_tree(&self, name: &str) -> DiskResult<()> {
        for entry in self.disk.list(name).await? {
            let path = format!("{name}/{entry}");
            match path.strip_suffix('/') {
                Some(dir) => self.remove_tree(dir).await?,
                None => self.disk.remove(&path).await?,
            }
        }
        if let Some(drive) = &self.drive {
            drive.remove_empty_dir(name);
        }
        Ok(())
    }
}
