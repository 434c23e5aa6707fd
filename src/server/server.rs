//! A complete node in this process: storage, consensus, connections to peers, and front ends.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use super::{
    certificates::Certificates,
    listen::{Addresses, BoundAddresses, Listeners, check_addresses},
    os_platform::{NamedFiles, OsPlatform, ServingNode},
    ports::OtherPeers,
};
use crate::{
    config::{Config, ConfigError, TlsFiles},
    env::{
        Clock, Disk,
        task::{Tasks, boxed, sleep, timeout, watch},
    },
    gateway::Gateway,
    lifecycle::{
        DISCOVERY_TIMEOUT, NodeEnd, PeerPorts, StartError, Supervisor, has_client_address,
        known_members, others,
        settings::{SecurityOptions, Settings},
    },
    node::Failure,
    types::NodeId,
};

/// Time that the tasks of a stopped node have to release its data directory.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A running node. Dropping it without [`Server::stop`] has the effect of a crash.
///
/// It keeps to the memory limit of its control group. It starts again by itself, at the same addresses, if that repairs it.
pub struct Server {
    serving: watch::Receiver<Option<ServingNode>>,
    /// The reason why the node needs a new process.
    end: watch::Receiver<Option<Arc<NodeEnd>>>,
    lent: LentGateways,
    signal: watch::Sender<bool>,
    /// The task of the supervisor.
    task: Tasks,
    /// The lock of the data directory.
    disk: Arc<dyn Disk>,
}

/// The gateways that a program has borrowed, at most one of each start. They must last as long as the server.
#[derive(Default)]
struct LentGateways(OnceLock<Box<(Gateway, LentGateways)>>);

impl Server {
    /// Binds the configured addresses, recovers the data directory, and starts serving.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        config.check()?;
        Server::start_with(config.into(), None, Vec::new()).await
    }

    /// Recovers the data directory and starts serving on `listeners`.
    pub fn start_on(
        config: Config,
        listeners: Listeners,
    ) -> impl Future<Output = Result<Server, StartError>> + Send {
        Server::start_with(config.into(), Some(listeners), Vec::new())
    }

    /// Starts a node with valid settings, on `listeners` if there are any. It also serves clients on those of the `optional`
    /// addresses that are free.
    #[doc(hidden)]
    pub fn start_with(
        settings: Settings,
        listeners: Option<Listeners>,
        optional: Vec<SocketAddr>,
    ) -> impl Future<Output = Result<Server, StartError>> + Send {
        boxed(async move {
            if listeners.is_none() {
                check_addresses(&settings)?;
            }
            let platform = OsPlatform::prepare(&settings, listeners, optional).await?;
            Ok(Server::supervise(
                Supervisor::start(settings, platform).await?,
            ))
        })
    }

    /// Reads the files that valid settings name, as a start does. It neither binds nor connects, and does not open the data
    /// directory. Errors: an address that is used twice, or the first file that cannot be used.
    #[doc(hidden)]
    pub async fn check(settings: &Settings) -> Result<(), ConfigError> {
        check_addresses(settings)?;
        let mut settings = settings.clone();
        // A start generates these.
        if settings.security.auto_tls {
            settings.config.tls.client = TlsFiles::default();
        }
        if settings.security.peer_auto_tls {
            settings.config.tls.peer = TlsFiles::default();
        }
        let loaded = NamedFiles::load(&settings, &Clock::system()).await;
        loaded.map(drop)
    }

    fn supervise(mut supervisor: Supervisor<OsPlatform>) -> Server {
        let (ended, end) = watch::channel(None);
        let (signal, mut stops) = watch::channel(false);
        let serving = supervisor.platform.serving.subscribe();
        let disk = (supervisor.platform.locked.get().cloned()).expect("it has started");
        let mut task = Tasks::default();
        task.spawn(async move {
            let run = supervisor.run(async { _ = stops.wait_for(|stops| *stops).await });
            if let Err(end) = run.await {
                ended.send_replace(Some(Arc::new(end)));
                let _ = stops.wait_for(|stops| *stops).await;
            }
            supervisor.stop().await;
        });
        Server {
            serving,
            end,
            lent: LentGateways::default(),
            signal,
            task,
            disk,
        }
    }

    fn serving(&self) -> ServingNode {
        self.serving.borrow().clone().expect("it has started")
    }

    /// Id of the node.
    pub fn node(&self) -> NodeId {
        self.serving().node
    }

    /// The addresses that the node listens on.
    pub fn addresses(&self) -> Addresses {
        self.serving().addresses.first
    }

    /// All addresses that the node listens on.
    #[doc(hidden)]
    pub fn bound_addresses(&self) -> BoundAddresses {
        self.serving().addresses
    }

    /// The gateway, for direct access without a protocol. It belongs to the present start of the node, and keeps the memory of
    /// that start until the server ends. Call this again after a [failure](Self::failure) that is repairable.
    pub fn gateway(&self) -> &Gateway {
        let (present, mut lent) = (self.present_gateway(), &self.lent);
        loop {
            let (gateway, later) = &**lent
                .0
                .get_or_init(|| Box::new((present.clone(), LentGateways::default())));
            if gateway.is_same(&present) {
                return gateway;
            }
            lent = later;
        }
    }

    /// The gateway of the present start, which is not kept beyond it.
    #[doc(hidden)]
    pub fn present_gateway(&self) -> Gateway {
        self.serving().gateway
    }

    /// Reports whether the present start of the node has failed. If that is repairable, the node starts again.
    pub fn failure(&self) -> Failure {
        match self.end.borrow().as_deref() {
            None | Some(NodeEnd::Failed(..)) => self.serving().failure,
            Some(end) => Failure::of(end.to_string()),
        }
    }

    /// Waits until the node needs a new process.
    #[doc(hidden)]
    pub async fn ended(&self) -> Arc<NodeEnd> {
        let mut end = self.end.clone();
        let _ = end.wait_for(Option::is_some).await;
        let end = end.borrow().clone();
        end.expect("the task runs until the server stops")
    }

    /// Stops gracefully within a bounded time: transfers leadership, rejects new requests, completes current
    /// ones, archives the last writes, leaves the cluster if it was scaled down, and releases the data directory.
    /// Acknowledged writes do not depend on this: they are on disk.
    pub async fn stop(self) {
        self.signal.send_replace(true);
        self.task.join().await;
        drop((self.serving, self.lent));
        // Aborted tasks release their references without notification. If one had the last, it might hold the lock after this returns.
        let released = async {
            while Arc::strong_count(&self.disk) > 1 {
                sleep(Duration::from_millis(1)).await;
            }
        };
        if timeout(RELEASE_TIMEOUT, released).await.is_err() {
            tracing::warn!("the data directory is still in use by an open connection");
        }
    }
}

/// Returns true if a node belongs to a cluster that is running: it joins one, or other initial members have formed it.
/// Without its data directory, it receives its data from there.
pub async fn has_started(config: &Config) -> Result<bool, StartError> {
    if !config.join.is_empty() {
        return Ok(true);
    }
    let clock = Clock::system();
    let certificates = Certificates::load(config, &SecurityOptions::default(), &clock).await?;
    let dialer = certificates.dialer(&clock);
    let ports = OtherPeers(certificates.peer);
    let mut lists = known_members(config, &others(config, &config.member()), &dialer).await;
    // etcd's settings have only the peer addresses of the others.
    for member in config
        .members
        .iter()
        .filter(|member| !has_client_address(member))
    {
        let asked = ports.members(member.peer.clone(), false);
        let list = timeout(DISCOVERY_TIMEOUT, asked).await;
        lists.extend(list.ok().and_then(Result::ok));
    }
    let mut members = lists.iter().flat_map(|list| &list.members);
    Ok(members.any(|member| member.started))
}
