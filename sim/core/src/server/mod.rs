//! The start of a server as in `sisyphus serve`, on a simulated drive. The members of the world, the outsiders that call them,
//! and the nodes on migrated directories all start in this way.
//!
//! * [`etcd_flags`]: the command line of a server with etcd's flags.
//! * [`streams`]: the admission of peers; [`local_peers`]: servers that reach each other without a network.

mod etcd_flags;
mod local_peers;
mod streams;

use std::{future::Ready, sync::Arc};

use async_trait::async_trait;
use sisyphus::{
    cluster::Directory,
    config::Config,
    env::{Disk, DiskResult, Transport},
    lifecycle::{
        Dialer, DirectoryAccess, DirectoryOpening, InitialCluster, LocalMember, NodeAssembly,
        StartError, enter, node_config,
    },
    node::{Environment, NodeOptions},
    rng::Rng,
    rpc::proto::etcdserverpb::MemberListResponse,
    types::Endpoint,
};

pub(crate) use self::{
    etcd_flags::{MemberFlags, PeerList},
    local_peers::LocalPeers,
    streams::{AcceptedStreams, open_stream, open_streams},
};
use crate::{disk::Drive, stored_state::files_of, workbench::as_process};

/// The members as another node lists them at its port for peers, or the reason why it does not.
pub(crate) type MemberListResult = Result<MemberListResponse, String>;

/// The settings with which a server is started.
#[derive(Clone)]
pub(crate) struct CommandLine {
    pub config: Config,
    /// The further settings of a server with etcd's flags.
    pub initial: Option<InitialCluster>,
}

/// A process that has opened its data directory, and knows which member it is.
pub(crate) struct EnteredNode {
    /// The configuration, with the id of the cluster that it has entered.
    pub config: Config,
    pub local: LocalMember,
    pub directory: Directory,
    disk: Arc<dyn Disk>,
    dialer: Dialer,
    listed_url: Option<Endpoint>,
}

/// The data directory on a drive, as one process sees it.
struct DriveDirectory<'a> {
    drive: &'a Drive,
    disk: Arc<dyn Disk>,
}

impl From<Config> for CommandLine {
    fn from(config: Config) -> Self {
        CommandLine {
            config,
            initial: None,
        }
    }
}

impl CommandLine {
    /// Opens the data directory, and finds the member. `ask` requests the members at a peer address, linearizably or not.
    pub async fn enter<F: Future<Output = MemberListResult> + Send + 'static>(
        self,
        drive: &Drive,
        dialer: Dialer,
        ask: impl Fn(&str, bool) -> F,
    ) -> Result<EnteredNode, StartError> {
        let CommandLine {
            mut config,
            initial,
        } = self;
        let opening = DirectoryOpening {
            config: &config,
            access: &DriveDirectory {
                drive,
                disk: drive.boot(),
            },
            has_etcd_settings: initial.is_some(),
            serves_etcd_jobs: false,
            rng: dialer.rng.fork("opening"),
        };
        let disk = opening.open().await?;
        let entry = forked(&dialer, "entry");
        let local = enter(&mut config, initial.as_ref(), false, &disk, &entry, ask).await?;
        Ok(EnteredNode {
            directory: NodeAssembly::directory(&config, &local, initial.is_some(), &dialer),
            listed_url: initial.map(|initial| initial.client_url),
            config,
            local,
            disk,
            dialer,
        })
    }
}

impl EnteredNode {
    /// Returns the parts of the node, without an observer, backups or an orchestrator.
    pub fn assembly(self, transport: Arc<dyn Transport>) -> NodeAssembly {
        NodeAssembly {
            node_config: node_config(&self.config, &self.local),
            config: self.config,
            local: self.local,
            directory: self.directory,
            environment: Environment {
                disk: self.disk,
                transport,
                clock: self.dialer.clock.clone(),
                rng: self.dialer.rng.fork("host"),
                observer: None,
            },
            dialer: forked(&self.dialer, "presence"),
            listed_url: self.listed_url,
            peer_ports: None,
            operations_max: None,
            options: NodeOptions::default(),
            backups: None,
            orchestrator: None,
        }
    }
}

/// Returns a dialer with random numbers of its own.
pub(crate) fn forked(dialer: &Dialer, label: &str) -> Dialer {
    Dialer {
        rng: dialer.rng.fork(label),
        ..dialer.clone()
    }
}

/// Answers the requests of a server that reaches no port for peers.
pub(crate) fn ask_nobody(_: &str, _: bool) -> Ready<MemberListResult> {
    std::future::ready(Err("connection refused".to_owned()))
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
    line: CommandLine,
    drive: Drive,
    rng: Rng,
    mistake: &str,
) -> Result<(), String> {
    let name = line.config.member().name;
    let starts = as_process(async move {
        let peers = LocalPeers::isolated();
        let started = unless_refused(&drive, peers.start(line, &drive, rng)).await;
        started.map(|started| started.is_some())
    });
    match starts.await? {
        true => Err(format!("{name} starts, although {mistake}")),
        false => Ok(()),
    }
}

#[async_trait]
impl DirectoryAccess for DriveDirectory<'_> {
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
        self.drive.remove_empty_dir(name);
        Ok(())
    }
}
