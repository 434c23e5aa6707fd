//! The machines of both clusters. Each runs the product under its supervisor, and starts it again whenever it ends.

use std::{collections::BTreeMap, future::pending, net::SocketAddr, sync::Arc};

use madsim::runtime::{Handle, NodeHandle};
use parking_lot::Mutex;
use sisyphus::{
    client::Connections,
    cluster::Directory,
    config::{Config, Limits},
    gateway::{Gateway, SHARD},
    lifecycle::{Mirror, Supervisor, settings::Settings},
    node::Node,
    rng::Rng,
    types::NodeId,
};
use tokio::time::sleep;

use super::{MirrorPlan, PAUSE, platform::SitePlatform};
use crate::{
    disk::{DiskEvent, Drive},
    net::SimNet,
    plan::{DiskModel, LinkModel},
    trace::SideTrace,
};

/// The links between peers.
const LINKS: LinkModel = LinkModel::reliable(200, 3_000);

/// The disks.
const DISKS: DiskModel = DiskModel {
    sync_us_min: 200,
    sync_us_max: 3_000,
    ..DiskModel::IDEAL
};

/// One cluster.
pub(super) struct Site {
    pub machines: Vec<Arc<SiteMachine>>,
}

/// The network of a cluster's peers, with the directory of each member's latest process.
pub(super) struct SitePeers {
    pub net: SimNet,
    pub directories: Mutex<BTreeMap<NodeId, Directory>>,
}

/// A machine with its disk.
pub(super) struct SiteMachine {
    /// Its number in traces: the source has 1 and so on, the mirror 11 and so on.
    pub label: NodeId,
    pub drive: Drive,
    pub peers: Arc<SitePeers>,
    /// The way of the clients to it.
    pub connection: Connections,
    /// The machine in madsim.
    pub node: NodeHandle,
    /// The member that it has turned out to be.
    pub member: Mutex<Option<NodeId>>,
    /// Its node, while that serves.
    pub serving: Mutex<Option<SiteServer>>,
    /// The number of the processes that it has started, and of the reasons why none may run.
    counts: Mutex<(u64, u32)>,
    /// The reason why its last process has ended by itself.
    last_end: Mutex<String>,
    settings: Settings,
    rng: Rng,
    trace: SideTrace,
}

/// A node that serves.
#[derive(Clone)]
pub(super) struct SiteServer {
    /// The number of its process.
    pub process: u64,
    pub host: Node,
    pub gateway: Gateway,
    pub mirror: Mirror,
}

impl Site {
    /// Creates the source and the mirror, switched off.
    pub fn pair(plan: &MirrorPlan, rng: &Rng, trace: &SideTrace) -> [Site; 2] {
        let sources = Vec::from_iter((1..=plan.source_nodes).map(|it| NodeId(it.into())));
        let mirrors = Vec::from_iter((1..=plan.mirror_nodes).map(|it| NodeId(10 + u64::from(it))));
        let addresses =
            |labels: &[NodeId]| Vec::from_iter(labels.iter().map(|it| address(*it).to_string()));
        let of_source = |label: NodeId| {
            let mut settings = settings("source", label, &sources, &[]);
            settings.startup.shards = Some(plan.source_shards);
            settings
        };
        let of_mirror = |label: NodeId| {
            let mut settings = if label == mirrors[0] {
                settings("mirror", label, &mirrors[..1], &[])
            } else {
                settings("mirror", label, &[], &addresses(&mirrors))
            };
            // The last one learns the source from the log.
            if mirrors.len() == 1 || mirrors.last() != Some(&label) {
                settings.mirror.from = addresses(&sources);
            }
            settings
        };
        [
            Site::new(&sources, of_source, &rng.fork("source"), trace),
            Site::new(&mirrors, of_mirror, &rng.fork("mirror"), trace),
        ]
    }

    fn new(
        labels: &[NodeId],
        settings: impl Fn(NodeId) -> Settings,
        rng: &Rng,
        trace: &SideTrace,
    ) -> Site {
        let peers = Arc::new(SitePeers {
            net: SimNet::new(rng.fork("net").next_u64(), LINKS),
            directories: Mutex::default(),
        });
        tokio::spawn(peers.net.clone().pump());
        let machine = |label: &NodeId| {
            let label = *label;
            let mut rng = rng.fork(&label.to_string());
            let events = trace.clone();
            let hook =
                move |event: DiskEvent, path: &str| events.disk_event(label, event.name(), path);
            let handle = Handle::current();
            let builder = handle.create_node().name(label.to_string());
            Arc::new(SiteMachine {
                label,
                drive: Drive::new(rng.next_u64(), label, DISKS, Arc::new(hook)),
                peers: peers.clone(),
                connection: Connections::new(&[address(label).to_string()]).expect("it is valid"),
                node: builder.ip(address(label).ip()).build(),
                member: Mutex::default(),
                serving: Mutex::default(),
                counts: Mutex::new((0, 1)),
                last_end: Mutex::default(),
                settings: settings(label),
                rng,
                trace: trace.clone(),
            })
        };
        Site {
            machines: labels.iter().map(machine).collect(),
        }
    }

    /// Undoes one [`Self::switch_off`], or starts the machines for the first time.
    pub fn switch_on(&self) {
        self.machines.iter().for_each(SiteMachine::release);
    }

    /// Cuts the power of all machines.
    pub fn switch_off(&self) {
        self.machines.iter().for_each(|it| it.halt(true));
    }

    /// Returns the nodes that serve.
    pub fn servers(&self) -> impl Iterator<Item = SiteServer> {
        self.machines.iter().filter_map(|it| it.server())
    }

    /// Returns the machine that leads in the latest term, or else the first one.
    pub fn leader(&self) -> &Arc<SiteMachine> {
        let term = |machine: &Arc<SiteMachine>| {
            let host = machine.server()?.host;
            (host.leader(SHARD) == Some(host.id())).then(|| host.term(SHARD))
        };
        let leader = self.machines.iter().rev().max_by_key(|it| term(it));
        leader.expect("a cluster has machines")
    }
}

impl SiteServer {
    /// Returns the revision that it has applied.
    pub fn revision(&self) -> i64 {
        self.host
            .stale(SHARD)
            .map_or(0, |it| it.revision().cast_signed())
    }
}

impl SiteMachine {
    /// Returns its node, if that serves.
    pub fn server(&self) -> Option<SiteServer> {
        self.serving.lock().clone()
    }

    /// Does the same. Errors: the reason why it does not.
    pub fn require_server(&self) -> Result<SiteServer, String> {
        let reason = || format!("{} does not serve: {}", self.label, self.last_end.lock());
        self.server().ok_or_else(reason)
    }

    /// Ends its process, and starts none until [`Self::release`]. Calls are counted.
    pub fn halt(&self, loses_power: bool) {
        self.counts.lock().1 += 1;
        self.trace
            .note(self.label, "stopped", || "the process ends".to_owned());
        Handle::current().kill(self.node.id());
        if loses_power {
            self.drive.lose_power();
        } else {
            self.drive.stop();
        }
        let member = *self.member.lock();
        let receiver = member.and_then(|member| self.peers.net.stop(member));
        let server = self.serving.lock().take();
        drop((receiver, server));
    }

    /// Undoes one [`Self::halt`].
    pub fn release(self: &Arc<Self>) {
        let process = {
            let (processes, halts) = &mut *self.counts.lock();
            *halts -= 1;
            if *halts > 0 {
                return;
            }
            *processes += 1;
            *processes
        };
        self.trace
            .note(self.label, "running", || "a process starts".to_owned());
        let handle = Handle::current();
        handle.restart(self.node.id());
        let ended = self.spawn(self.clone().serve(process));
        let machine = self.clone();
        tokio::spawn(async move {
            if let Some(reason) = ended.await
                && *machine.counts.lock() == (process, 0)
            {
                machine.trace.note(machine.label, "exit", || reason.clone());
                *machine.last_end.lock() = reason;
                // As after a failed sync, only a restart of the machine shows what the disk has.
                machine.halt(true);
                sleep(3 * PAUSE).await;
                machine.release();
            }
        });
    }

    /// Runs work within the present process. The result is `None` if that ends before.
    pub fn spawn<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let node = Handle::current().get_node(self.node.id());
        let task = node.expect("machines stay").spawn(work);
        async { task.await.ok() }
    }

    /// Runs the server until it ends by itself. Returns the reason.
    async fn serve(self: Arc<Self>, process: u64) -> String {
        let platform =
            SitePlatform::new(self.clone(), process, self.rng.fork(&process.to_string()));
        let mut supervisor =
            match Box::pin(Supervisor::start(self.settings.clone(), platform)).await {
                Ok(supervisor) => supervisor,
                Err(error) => return error.to_string(),
            };
        let ended = Box::pin(supervisor.run(pending())).await;
        ended.expect_err("there is no signal").to_string()
    }
}

/// Returns the address of a machine for clients.
pub(super) fn address(label: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 1, label.0 as u8], 2379))
}

/// Returns the settings of a machine, which is among the `founders` or joins through these addresses.
fn settings(cluster: &str, label: NodeId, founders: &[NodeId], join: &[String]) -> Settings {
    let addresses = |it: NodeId| format!("peer = \"{it}:2380\", client = \"{}\"", address(it));
    let member = |it: &NodeId| format!("{{ id = {}, {} }}", it.0, addresses(*it));
    let members = Vec::from_iter(founders.iter().map(member)).join(", ");
    let entry = match join {
        [] => format!("node = {}\nmembers = [{members}]", label.0),
        _ => format!(
            "name = \"{label}\"\nadvertise = {{ {} }}\njoin = {join:?}",
            addresses(label)
        ),
    };
    let config = Config::load(&format!("cluster = \"{cluster}\"\n{entry}"), Vec::new());
    Settings::from(Config {
        // Ticks are long, because they are most of the cost of a run.
        limits: Limits {
            tick_ms: 50,
            election_ticks: 6,
            cache_bytes: 64 << 10,
            ..Limits::test_min()
        },
        ..config.expect("the settings are valid")
    })
}
