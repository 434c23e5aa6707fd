//! Wrong starts of servers with etcd's flags. Each runs beside the cluster, on a drive of its own.
//!
//! BOOT: a server refuses a start that its data or the lists of the members contradict, and changes no file then. One that reaches
//! nobody may found a cluster, but no member accepts it (IDEN).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use sisyphus::{lifecycle::PeerPorts, rng::Rng, rpc::proto::etcdserverpb::Member, types::NodeId};
use tokio::time::{sleep, timeout};

use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::Violation,
    server::{MemberFlags, MemberListResult, unless_refused},
    workbench::{Workbench, as_process},
    world::{fleet::address_of, membership::MemberOperator, peer_ports::PeerPortClient},
};

/// The choice of the mistakes.
const MISTAKES: Stream = Stream::new("operator's mistakes");

/// The time after which the operator ends a wrong start that has neither succeeded nor failed.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// The time for which a server runs that could not know better.
const STRAY_TIME: Duration = Duration::from_millis(500);

/// A machine that no plan uses.
const STRAY_MACHINE: NodeId = NodeId(250);

/// A wrong start.
struct WrongStart {
    flags: MemberFlags,
    drive: Drive,
    /// The reason why it is wrong.
    mistake: &'static str,
    /// The lists that show this; `None` if it must be refused in any case.
    evidence: Option<ListFact>,
}

/// A fact in a list of members.
#[derive(Clone, Copy)]
enum ListFact {
    /// The member was added at the address of the node that starts. A forged stream may have announced another one for it.
    Listed(NodeId),
    /// It has started.
    Started(NodeId),
    /// It was removed.
    Removed(NodeId),
}

impl ListFact {
    fn is_in(self, members: &[Member], own_address: &str) -> bool {
        let find = |id: NodeId| members.iter().find(|member| member.id == id.0);
        match self {
            ListFact::Listed(id) => find(id).is_some_and(|member| {
                (member.peer_urls.iter()).any(|url| url.ends_with(own_address))
            }),
            ListFact::Started(id) => find(id).is_some_and(|member| member.started),
            ListFact::Removed(id) => !members.is_empty() && find(id).is_none(),
        }
    }
}

impl WrongStart {
    /// A start on an empty disk that must be refused in any case.
    fn new(flags: MemberFlags, mistake: &'static str, rng: &mut Rng) -> Self {
        WrongStart {
            flags,
            drive: Workbench::new(STRAY_MACHINE, rng).drive.clone(),
            mistake,
            evidence: None,
        }
    }
}

impl MemberOperator {
    /// Sometimes starts a new node before `member add`.
    pub(super) async fn start_before_addition(self: &Arc<Self>, name: &str) {
        let rng = &mut self.mistake_rng();
        if rng.chance(0.2) {
            let start = WrongStart::new(self.added_flags(name), "it was not added", rng);
            self.try_wrong_start(start, rng).await;
        }
    }

    /// Often starts the added member `new` with wrong flags.
    pub(super) async fn start_added_wrongly(self: &Arc<Self>, new: NodeId, name: &str) {
        let world = &self.world.get();
        let rng = &mut self.mistake_rng();
        let mut flags = self.added_flags(name);
        let roster = world.agreed_roster();
        let named = roster.members.iter().find(|member| member.started);
        let start = match (rng.below(5), named) {
            (0, Some(other)) if flags.peers.len() > 2 => {
                let own = flags.peers.remove(name).expect("it lists itself");
                flags.name.clone_from(&other.name);
                flags.peers.insert(other.name.clone(), own);
                WrongStart::new(flags, "another member has its name", rng)
            }
            (1, _) => {
                flags = MemberFlags::alone(name, flags.peers[name].clone(), flags.client);
                flags.is_faulty = true;
                WrongStart::new(flags, "its list is invalid", rng)
            }
            // With the list of the founders, the state `new` is no mistake.
            (2 | 3, _) if flags.peers != self.founder_flags(NodeId(1)).peers => {
                flags.is_existing = false;
                WrongStart {
                    evidence: Some(ListFact::Listed(new)),
                    ..WrongStart::new(flags, "it is listed as added", rng)
                }
            }
            _ => return,
        };
        self.try_wrong_start(start, rng).await;
    }

    /// Starts a member that is down with the flags of another one, or on an empty disk.
    pub(super) async fn start_member_wrongly(self: &Arc<Self>, node: NodeId) {
        let world = &self.world.get();
        if !world.is_known_everywhere(node) || world.never_started().contains(&node) {
            return;
        }
        let rng = &mut self.mistake_rng();
        let mut flags = self.first_flags(node);
        let start = match rng.below(4) {
            0 if world.is_sound(node) => {
                flags.name = "other".to_owned();
                flags.peers.insert(flags.name.clone(), "other:1".to_owned());
                WrongStart {
                    drive: world.drive(node).image(0),
                    ..WrongStart::new(flags, "its data is that of a listed member", rng)
                }
            }
            1 => {
                flags.is_existing = true;
                WrongStart::new(flags, "it has lost its disk", rng)
            }
            _ if flags.peers.len() > 1 => {
                flags.is_existing = false;
                WrongStart {
                    evidence: Some(ListFact::Started(node)),
                    ..WrongStart::new(flags, "it is listed as started", rng)
                }
            }
            _ => return,
        };
        self.try_wrong_start(start, rng).await;
    }

    /// Starts a removed founder on an empty disk. All other members must have known its data directory.
    pub(in crate::world) async fn start_removed_wrongly(self: &Arc<Self>, node: NodeId) {
        let world = &self.world.get();
        if node.0 <= world.plan.nodes && world.plan.nodes > 1 {
            let rng = &mut self.mistake_rng();
            let start = WrongStart {
                evidence: Some(ListFact::Removed(node)),
                ..WrongStart::new(self.founder_flags(node), "it was removed", rng)
            };
            self.try_wrong_start(start, rng).await;
        }
    }

    fn mistake_rng(&self) -> Rng {
        let world = &self.world.get();
        draw(world.seed.get(), MISTAKES, world.now_us())
    }

    /// Returns the flags that `member add` prints.
    fn added_flags(&self, name: &str) -> MemberFlags {
        MemberFlags {
            name: name.to_owned(),
            client: address_of(STRAY_MACHINE).to_string(),
            peers: self.peers_with(name),
            is_existing: true,
            is_faulty: false,
        }
    }

    fn first_flags(&self, node: NodeId) -> MemberFlags {
        let world = &self.world.get();
        world.etcd_flags(node, world.with_node(node, |state| state.launch.clone()))
    }

    fn founder_flags(&self, node: NodeId) -> MemberFlags {
        let world = &self.world.get();
        world.etcd_flags(node, world.founder_launch(node))
    }

    /// Runs a wrong start on a machine of its own, which in some cases reaches no member at first.
    async fn try_wrong_start(self: &Arc<Self>, start: WrongStart, rng: &mut Rng) {
        let world = &self.world.get();
        let name = start.flags.name.clone();
        let mistake = start.mistake;
        world.tell("operator", || format!("starts {name}, although {mistake}"));
        let is_cut_off = start.evidence.is_some() && rng.chance(0.3);
        let attempt = Box::pin(
            self.clone()
                .run_wrong_start(start, is_cut_off, rng.fork("start")),
        );
        if let Ok(Err(what)) = timeout(PATIENCE + STRAY_TIME, as_process(attempt)).await {
            world.report(Violation::new("BOOT", what));
        }
    }

    /// Errors: the wrong action of the server.
    async fn run_wrong_start(
        self: Arc<Self>,
        start: WrongStart,
        is_cut_off: bool,
        rng: Rng,
    ) -> Result<(), String> {
        let world = &self.world.get();
        let evidence = start.evidence;
        let own = &start.flags.peers[&start.flags.name];
        let ports = Arc::new(WitnessedPorts {
            ports: (!is_cut_off).then(|| PeerPortClient::new(world, None)),
            evidence,
            own: own.clone(),
            is_informed: AtomicBool::new(evidence.is_none()),
        });
        let mut line = start.flags.command_line();
        line.config.limits = world.plan.limits.clone();
        let name = &start.flags.name;
        let outsiders = world
            .outsiders
            .group(format!("{name} on an empty disk"), Arc::default());
        let starting = async {
            outsiders
                .start_asking(line, (&start.drive).into(), rng, ports.clone())
                .await
        };
        let Some(_stray) = unless_refused(&start.drive, starting).await? else {
            world.saw("a wrong start was refused");
            return Ok(());
        };
        if ports.is_informed.load(Ordering::Relaxed) {
            return Err(format!("{name} starts, although {}", start.mistake));
        }
        sleep(STRAY_TIME).await;
        Ok(())
    }
}

/// The ports for peers as a wrong start reaches them.
struct WitnessedPorts {
    /// `None` if it is cut off.
    ports: Option<PeerPortClient>,
    evidence: Option<ListFact>,
    /// Its own peer address.
    own: String,
    /// True once it has had the evidence of its mistake, or if it needs none.
    is_informed: AtomicBool,
}

#[async_trait]
impl PeerPorts for WitnessedPorts {
    async fn members(&self, address: String, is_linearizable: bool) -> MemberListResult {
        let ports = self.ports.as_ref().ok_or("no route to host")?;
        let list = ports.members(address, is_linearizable).await?;
        let shows_mistake = self
            .evidence
            .is_some_and(|it| it.is_in(&list.members, &self.own));
        self.is_informed.fetch_or(shows_mistake, Ordering::Relaxed);
        Ok(list)
    }
}
