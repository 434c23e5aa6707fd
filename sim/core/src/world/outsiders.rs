//! Servers that do not belong to the cluster, and call its nodes: the clone of a member, and the nodes of another cluster.
//!
//! IDEN: no node accepts their streams. So their frames never reach a replica, and the other oracles need not know them. A clone
//! whose configuration places the members elsewhere does not even call them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use sisyphus::{
    cluster::Directory,
    config::{Advertise, Config, InitialMember},
    env::Clock,
    lifecycle::AssembledNode,
    node::FailureCause,
    rng::Rng,
    types::NodeId,
};
use tokio::time::{sleep, timeout};

use super::{WorldLink, processes::ManagedNode};
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    server::{LocalPeers, open_stream},
    workbench::as_process,
};

/// The randomness of the outsiders of a fault.
const OUTSIDERS: Stream = Stream::new("outsiders");

/// The most time for the bootstrap of another cluster.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(5);

/// The time before the start of a clone, and that for which it runs.
const CLONE_TIME: Duration = Duration::from_secs(1);

/// The time for which another cluster calls.
const CALLING_TIME: Duration = Duration::from_secs(2);

/// The interval between two looks at another cluster.
const POLL: Duration = Duration::from_millis(50);

/// The time after its last introduction for which a peer certainly knows that a process runs, in microseconds.
const HEARD_US: u64 = 500_000;

/// The time for which peers take a clone for a restart of its original, with a margin, in microseconds.
const CLONE_PATIENCE_US: u64 = 5_000_000;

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

/// The outsiders and the strangers of a run.
pub(crate) struct Outsiders {
    pub(super) world: WorldLink,
    /// The only node at whose address something else may answer, and true while it does.
    pub(super) impersonated: Mutex<Option<(NodeId, bool)>>,
}

impl Outsiders {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Outsiders {
            world,
            impersonated: Mutex::default(),
        })
    }

    /// Creates a group of outsiders, which a violation calls `description`. They reach no node while `is_apart` is set.
    pub(super) fn group(
        self: &Arc<Self>,
        description: String,
        is_apart: Arc<AtomicBool>,
    ) -> Arc<LocalPeers> {
        let world = &self.world.get();
        let world = Arc::downgrade(world);
        LocalPeers::calling(move |sender, to| {
            if let Some(world) = world
                .upgrade()
                .filter(|world| !is_apart.load(Ordering::Relaxed) && world.is_called(sender, to))
            {
                world.outsiders.call_from_outside(sender, to, &description);
            }
        })
    }

    /// Opens a stream to a node of the world. `None` if no member runs there.
    pub(super) fn call_from_outside(
        &self,
        sender: &Directory,
        to: NodeId,
        description: &str,
    ) -> Option<()> {
        let world = &self.world.get();
        // A removed node may never have learned the directories of the others.
        let is_member = world.is_present(to) && world.progress(to).applied > 0;
        world.server(to).filter(|_| is_member)?;
        let receiver = world.with_node(to, |state| {
            let is_port_open = state.peer_service.is_some();
            state.directory.clone().filter(|_| is_port_open)
        })?;
        let is_unwritten = world.ask_oracles(|oracles| oracles.revision_applied()) <= 1;
        let seems_wiped = is_unwritten && world.node_ids() == [to];
        world.with_node(to, |state| state.seemed_wiped |= seems_wiped);
        match open_stream(sender, to, &receiver) {
            Ok(stream) => {
                let what = format!("{to} takes {description} for its peer {}", stream.from());
                world.report(Violation::new("IDEN", what));
            }
            Err(refused) => sender.record_rejection(to, refused),
        }
        Some(())
    }

    /// Opens a stream from the clone of `node`, whose configuration has `moved` these members. Without a recent sign of the
    /// original, the receiver could not tell the two apart.
    fn call_from_clone(
        &self,
        sender: &Directory,
        [node, to]: [NodeId; 2],
        moved: &[InitialMember],
    ) {
        let world = &self.world.get();
        let members = world.agreed_roster().members;
        let name = members.get(to).map(|member| &member.name);
        if moved.iter().any(|member| Some(&member.name) == name) {
            let what =
                format!("a copy of {node} calls {to}, which its configuration places elsewhere");
            return world.report(Violation::new("IDEN", what));
        }
        let heard_us = |state: &mut ManagedNode| state.introduced_us.get(&node).copied();
        if (world.with_node(to, heard_us)).is_some_and(|us| world.now_us() < us + HEARD_US) {
            self.call_from_outside(sender, to, "a copy of a running member");
        }
    }

    /// Creates the group of the clone of `node`, whose configuration has `moved` these members.
    fn clone_group(self: &Arc<Self>, node: NodeId, moved: Vec<InitialMember>) -> Arc<LocalPeers> {
        let world = &self.world.get();
        let world = Arc::downgrade(world);
        LocalPeers::calling(move |sender, to| {
            if let Some(world) = world.upgrade().filter(|world| world.is_called(sender, to)) {
                world.outsiders.call_from_clone(sender, [node, to], &moved);
            }
        })
    }

    /// Checks that a second process of a member of a healed cluster ends by itself.
    pub(crate) async fn check_clone_exits(
        self: Arc<Self>,
        node: NodeId,
        mut rng: Rng,
    ) -> OracleResult {
        let world = &self.world.get();
        world.tell("clone-started", || format!("a copy of {node} starts"));
        let copy = world.drive(node).image(rng.next_u64());
        let config = placed(world.config(node), &outside(node));
        let outsiders = self.clone_group(node, Vec::new());
        let Ok(clone) = outsiders.start(config.into(), &copy, rng).await else {
            return Ok(());
        };
        let deadline = world.deadline() + CLONE_PATIENCE_US;
        while clone.host.status().failure.is_none() {
            let what = format!("a copy of {node} keeps running beside it");
            world
                .pause_until(deadline, || Violation::new("IDEN", what))
                .await?;
        }
        let reason = clone.host.failure().typed_reason();
        if reason.is_some_and(|it| it.cause == FailureCause::SecondProcess) {
            world.saw("the copy of a running member exited");
        }
        Ok(())
    }

    /// Starts a second process of `node` on a copy of its directory, once the peers know the original again.
    pub(super) fn start_clone(self: Arc<Self>, index: usize, node: NodeId, copy: Drive) {
        madsim::task::spawn(as_process(async move {
            let world = &self.world.get();
            sleep(CLONE_TIME).await;
            // Without an original that answers, the clone is the member.
            if world.server(node).is_none() || world.nemesis.is_healed() {
                return;
            }
            world.tell("clone-started", || format!("a copy of {node} starts"));
            let mut config = placed(world.config(node), &outside(node));
            let mut rng = draw(world.seed.get(), OUTSIDERS, world.plan.salt(index));
            let mut moved = Vec::new();
            if rng.chance(0.3) && config.members.iter().any(|member| member.id == node) {
                for member in &mut config.members {
                    *member = outside(member.id);
                }
                moved.clone_from(&config.members);
            }
            let outsiders = self.clone_group(node, moved);
            // It may refuse to start.
            let _clone = outsiders.start(config.into(), &copy, rng).await;
            let incarnation = world.incarnation(node);
            let runs_on = async {
                while world.is_alive(node, incarnation) && !world.nemesis.is_healed() {
                    sleep(POLL).await;
                }
            };
            let _ = timeout(CLONE_TIME, runs_on).await;
        }));
    }

    /// Runs a cluster of three that has a member with the id and the address of `node`, and then loses that member.
    pub(super) async fn run_foreign_cluster(self: Arc<Self>, index: usize, node: NodeId) {
        let world = &self.world.get();
        let others = (1..=3).map(NodeId).filter(|id| *id != node).take(2);
        let mut members = Vec::from_iter([node].into_iter().chain(others).map(outside));
        members[0].peer = world.listening_url(node).authority();
        let is_apart = Arc::new(AtomicBool::new(true));
        let outsiders = self.group("a node of another cluster".to_owned(), is_apart.clone());
        let Some(mut servers) = self.bootstrap_outside(&outsiders, index, &members, 0).await else {
            return;
        };
        self.check_foreign_list(node, &servers);
        servers.remove(0).host.stop();
        outsiders.remove(node);
        is_apart.store(false, Ordering::Relaxed);
        world.tell("foreign-cluster", || {
            format!("another cluster calls {node}")
        });
        sleep(CALLING_TIME).await;
    }

    /// Checks that `node` would continue if a node of another cluster answered at the address of a member, with its list. The
    /// node then calls all those `strangers`, here on a copy of its view.
    fn check_foreign_list(&self, node: NodeId, strangers: &[AssembledNode]) {
        let world = &self.world.get();
        let Some(directory) = world.with_node(node, |state| state.directory.clone()) else {
            return;
        };
        if !directory.stated_ids(node).is_published || directory.is_rejected() {
            return;
        }
        let view = directory.watch().borrow().clone();
        let copy = Directory::new(view, Clock::system());
        copy.set_learned(strangers[0].gateway.members());
        for stranger in &strangers[1..] {
            let to = stranger.host.id();
            if let Err(refused) = open_stream(&copy, to, &stranger.directory) {
                copy.record_rejection(to, refused);
            }
        }
        if let Some(reason) = copy.dismissal() {
            let what = format!("the list of one stranger stops {node}: {reason}");
            world.report(Violation::new("IDEN", what));
        }
    }

    /// Runs a cluster whose configuration lists the founders and more new nodes, which bootstrap it without them. The founders
    /// then restart with that list.
    pub(super) async fn run_rival_cluster(self: Arc<Self>, index: usize) {
        let world = &self.world.get();
        let founders = world.plan.nodes;
        let is_known = |node| world.knows_directory(node, node) && world.is_known_everywhere(node);
        while !world.plan.node_ids().all(is_known) {
            if world.nemesis.is_healed() {
                return;
            }
            sleep(POLL).await;
        }
        let mut members = Vec::from_iter((1..=2 * founders + 1).map(NodeId).map(outside));
        for founder in &mut members[..founders as usize] {
            founder.peer = world.listening_url(founder.id).authority();
        }
        let is_apart = Arc::new(AtomicBool::new(true));
        let outsiders = self.group("a node of a rival cluster".to_owned(), is_apart.clone());
        let formed = self.bootstrap_outside(&outsiders, index, &members, founders as usize);
        let Some(_servers) = formed.await.filter(|_| !world.nemesis.is_healed()) else {
            return;
        };
        world.tell("foreign-cluster", || {
            "a rival cluster calls the founders".to_owned()
        });
        world.fleet.lock().rivals = members.split_off(founders as usize);
        for node in world.plan.node_ids() {
            world.restart_after(node, || {});
        }
        is_apart.store(false, Ordering::Relaxed);
        world.saw("a rival cluster called the founders");
        sleep(CALLING_TIME).await;
    }

    /// Bootstraps two clusters of one name, from a list of three and a list of five, in each of which a node of the other one
    /// has never started. Checks that those two nodes refuse each other.
    pub(super) async fn divide_founders(self: Arc<Self>, index: usize) {
        let world = &self.world.get();
        let short = [3, 1, 2].map(NodeId).map(outside);
        let long = [1, 2, 3, 4, 5].map(NodeId).map(outside);
        let groups = [LocalPeers::isolated(), LocalPeers::isolated()];
        let few = self.bootstrap_outside(&groups[0], index, &short, 1).await;
        let many = self.bootstrap_outside(&groups[1], index, &long, 2).await;
        // The directories follow the applied lists.
        sleep(POLL).await;
        let one = few.as_ref().and(groups[0].directory(NodeId(1)));
        let three = many.as_ref().and(groups[1].directory(NodeId(3)));
        let Some((one, three)) = one.zip(three) else {
            return;
        };
        for (sender, to, receiver) in [(&one, NodeId(3), &three), (&three, NodeId(1), &one)] {
            if open_stream(sender, to, receiver).is_ok() {
                let what = format!("{to} accepts a founder of a second cluster of the same name");
                world.report(Violation::new("IDEN", what));
            }
        }
    }

    /// Starts the founders of another cluster, except for the first `absent` ones. Returns them once they know each other, or
    /// `None` if that takes too long.
    async fn bootstrap_outside(
        &self,
        outsiders: &Arc<LocalPeers>,
        index: usize,
        members: &[InitialMember],
        absent: usize,
    ) -> Option<Vec<AssembledNode>> {
        let world = &self.world.get();
        let mut rng = draw(world.seed.get(), OUTSIDERS, world.plan.salt(index));
        let mut servers = Vec::new();
        for member in &members[absent..] {
            let config = Config {
                node: member.id,
                name: Some(member.name.clone()),
                members: members.to_vec(),
                ..world.founder_config(NodeId(1))
            };
            let hook = Arc::new(|_, _: &str| {});
            let drive = Drive::new(rng.next_u64(), member.id, world.plan.disk, hook);
            let line = placed(config, member).into();
            servers.push(
                outsiders
                    .start(line, &drive, rng.fork(&member.name))
                    .await
                    .ok()?,
            );
        }
        let knows_all = |server: &AssembledNode| {
            let listed = server.gateway.members();
            listed.iter().filter(|it| it.started).count() == members.len() - absent
        };
        let know_each_other = async {
            while !servers.iter().all(knows_all) {
                sleep(POLL).await;
            }
        };
        timeout(BOOTSTRAP_TIMEOUT, know_each_other).await.ok()?;
        Some(servers)
    }
}
