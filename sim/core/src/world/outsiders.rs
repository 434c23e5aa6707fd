//! Servers that do not belong to the cluster, and call its nodes: the clone of a member, and the nodes of a foreign cluster.
//!
//! IDEN: no node accepts their streams. So their frames never reach a replica, and the other oracles need not know them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    client::ClientSecurity,
    cluster::Directory,
    config::{Advertise, Config, InitialMember},
    env::{Clock, Inbound, Lane, Transport},
    gateway::SHARD,
    lifecycle::{AssembledNode, Dialer, NodeAssembly, StartError, bootstrap, node_config},
    node::Environment,
    rng::Rng,
    types::NodeId,
};
use tokio::time::{sleep, timeout};

use super::{
    World,
    nemesis::CALM,
    peer_links::{PeerReceiver, open_stream, open_streams},
};
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::Violation,
    trace::EventSource,
};

/// The randomness of the outsiders of a fault.
const OUTSIDERS: Stream = Stream::new("outsiders");

/// The most time for the bootstrap of a foreign cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between two looks at that.
const POLL: Duration = Duration::from_millis(50);

/// The outsiders of one fault. They reach each other without delay.
struct Outsiders {
    world: Weak<World>,
    /// Their name in a violation.
    description: String,
    receivers: Mutex<BTreeMap<NodeId, Arc<PeerReceiver>>>,
    /// The one that has not left yet the address which a node of the world has too.
    leaving: Mutex<Option<NodeId>>,
}

/// The outgoing side of an outsider.
struct OutsiderSender {
    outsiders: Weak<Outsiders>,
    node: NodeId,
    directory: Directory,
}

impl Transport for OutsiderSender {
    fn send(&self, to: NodeId, _: Lane, frame: Bytes) {
        let Some(outsiders) = self.outsiders.upgrade() else {
            return;
        };
        let fellow = outsiders.receivers.lock().get(&to).cloned();
        match fellow {
            Some(fellow) => {
                if fellow.accept(self.node, 0, &self.directory).is_ok() && !frame.is_empty() {
                    fellow.server.deliver(self.node, frame);
                }
            }
            None if *outsiders.leaving.lock() == Some(to) => {}
            None => drop(outsiders.call(&self.directory, to)),
        }
    }
}

impl Outsiders {
    fn new(world: &Arc<World>, description: String) -> Arc<Self> {
        Arc::new(Outsiders {
            world: Arc::downgrade(world),
            description,
            receivers: Mutex::default(),
            leaving: Mutex::default(),
        })
    }

    /// Opens a stream to a node of the world. `None` if no member runs at the address that the sender has for it.
    fn call(&self, sender: &Directory, to: NodeId) -> Option<()> {
        let world = self.world.upgrade()?;
        world
            .peer_url(to)
            .filter(|url| sender.connects_to(to, url))?;
        world
            .server(to)
            .filter(|_| world.progress(to).applied > 0)?;
        let receiver = world.with_node(to, |state| state.directory.clone())?;
        match open_stream(sender, to, &receiver) {
            Ok(stream) => {
                let from = stream.from();
                let what = format!("{to} takes {} for its peer {from}", self.description);
                world.report(Violation::new("IDEN", what));
            }
            Err(refused) if refused.is_permanent => sender.rejected_by(to, &refused.reason),
            Err(_) => {}
        }
        Some(())
    }

    /// Starts a server, as `sisyphus serve` does. It runs until the result is dropped.
    async fn start(
        self: &Arc<Self>,
        config: Config,
        drive: &Drive,
        rng: Rng,
    ) -> Result<AssembledNode, StartError> {
        let clock = Clock::system();
        let dialer = |label| Dialer {
            security: ClientSecurity::default(),
            clock: clock.clone(),
            rng: rng.fork(label),
        };
        let local = bootstrap(&config, &drive.boot(), &dialer("entry")).await?;
        let node = local.node;
        let directory = NodeAssembly::directory(&config, &local, false, &clock);
        let transport = Arc::new(OutsiderSender {
            outsiders: Arc::downgrade(self),
            node,
            directory: directory.clone(),
        });
        let assembly = NodeAssembly {
            node_config: node_config(&config, &local),
            config,
            zone: String::new(),
            local,
            directory: directory.clone(),
            environment: Environment {
                disk: drive.boot(),
                transport: transport.clone(),
                clock: clock.clone(),
                rng: rng.fork("host"),
                observer: None,
            },
            dialer: dialer("presence"),
            listed_url: None,
            operations_max: None,
            backups: None,
            orchestrator: None,
        };
        let mut assembled = Box::pin(assembly.start()).await?;
        let receiver = PeerReceiver {
            world: self.world.clone(),
            node,
            directory: directory.clone(),
            server: assembled.host.clone(),
            streams: Mutex::default(),
        };
        self.receivers.lock().insert(node, Arc::new(receiver));
        (assembled.tasks).spawn(open_streams(directory, transport, clock));
        Ok(assembled)
    }
}

/// Returns the entry of an outsider in a list of members. Nothing answers at its address for clients.
fn outside(id: NodeId) -> InitialMember {
    InitialMember {
        id,
        name: id.to_string(),
        peer: format!("outside-{id}:1"),
        client: format!("10.0.3.{}:9000", id.0),
    }
}

/// Returns a configuration in which a member has the addresses of this entry.
fn placed(mut config: Config, member: &InitialMember) -> Config {
    config.advertise = Some(Advertise {
        peer: member.peer.clone(),
        client: member.client.clone(),
    });
    if let Some(listed) = config.members.iter_mut().find(|it| it.id == member.id) {
        listed.clone_from(member);
    }
    config
}

impl World {
    /// Runs the outsiders of a fault on a machine of their own, which is switched off afterwards.
    fn run_outsiders(
        self: &Arc<Self>,
        index: usize,
        run: impl Future<Output = ()> + Send + 'static,
    ) {
        let machine = self.helper("outside", [10, 0, 4, index as u8]);
        let world = self.clone();
        let id = machine.id();
        machine.spawn(Box::pin(async move {
            run.await;
            world.handle.kill(id);
        }));
    }

    /// Starts a second process of `node` on a copy of its directory, in the second half of a calm.
    pub(super) fn start_clone(self: &Arc<Self>, index: usize, node: NodeId, copy: Drive) {
        let world = self.clone();
        self.run_outsiders(index, async move {
            sleep(CALM / 2).await;
            // Without an original that answers, the clone is the member.
            if world.server(node).is_none() || world.is_healed() || world.plan.beyond {
                return;
            }
            let detail = || json!({ "text": format!("a copy of {node} starts") });
            world.note(EventSource::World, "clone-started", &[node.0], detail);
            let outsiders = Outsiders::new(&world, "a copy of a running member".to_owned());
            let config = placed(world.config(node), &outside(node));
            let rng = draw(world.seed.get(), OUTSIDERS, index as u64);
            // It may refuse to start.
            let _clone = outsiders.start(config, &copy, rng).await;
            let incarnation = world.incarnation(node);
            let runs_on = async {
                while world.is_alive(node, incarnation) && !world.is_healed() {
                    sleep(POLL).await;
                }
            };
            let _ = timeout(CALM / 2, runs_on).await;
        });
    }

    /// Starts a cluster of three that has a member with the id and the address of `node`, and then loses that member.
    pub(super) fn start_foreign_cluster(self: Arc<Self>, index: usize, node: NodeId) {
        let world = self.clone();
        self.run_outsiders(index, async move {
            let outsiders = Outsiders::new(&world, "a node of another cluster".to_owned());
            *outsiders.leaving.lock() = Some(node);
            let formed = Box::pin(world.form_foreign_cluster(&outsiders, index, node));
            let Ok(Some(mut servers)) = timeout(BOOTSTRAP_TIMEOUT, formed).await else {
                return;
            };
            servers.remove(0).host.stop();
            outsiders.receivers.lock().remove(&node);
            *outsiders.leaving.lock() = None;
            let detail = || json!({ "text": format!("another cluster calls {node}") });
            world.note(EventSource::World, "foreign-cluster", &[node.0], detail);
            sleep(CALM).await;
        });
    }

    /// Returns the servers of such a cluster once they know each other, the one in the place of `node` first.
    async fn form_foreign_cluster(
        &self,
        outsiders: &Arc<Outsiders>,
        index: usize,
        node: NodeId,
    ) -> Option<Vec<AssembledNode>> {
        let mut rng = draw(self.seed.get(), OUTSIDERS, index as u64);
        let others = (1..=3).map(NodeId).filter(|id| *id != node).take(2);
        let mut members = Vec::from_iter([node].into_iter().chain(others).map(outside));
        members[0].peer = self.config(node).advertise?.peer;
        let mut servers = Vec::new();
        for member in &members {
            let config = Config {
                node: member.id,
                name: Some(member.name.clone()),
                join: Vec::new(),
                members: members.clone(),
                ..self.config(node)
            };
            let drive = Drive::new(
                rng.next_u64(),
                member.id,
                self.plan.disk,
                Arc::new(|_, _| {}),
            );
            let started = outsiders.start(placed(config, member), &drive, rng.fork(&member.name));
            servers.push(started.await.ok()?);
        }
        let roster = servers[1].host.roster(SHARD).ok()?;
        while !roster.borrow().members.iter().all(|member| member.started) {
            sleep(POLL).await;
        }
        Some(servers)
    }
}
