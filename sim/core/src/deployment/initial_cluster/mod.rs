//! A cluster that an operator runs with etcd's flags and commands.
//!
//! The operator changes the membership only while the cluster is settled, and empties only one disk of at least three at a
//! time. Crashes and partitions strike at any time, also during a first start.

mod flags;
mod plan;

use std::sync::Arc;

use sisyphus::{
    cluster::AdminCommand,
    config::ConfigError,
    types::{Endpoint, NodeId},
};

use self::{
    flags::PeerList,
    plan::{AddMistake, FirstStart, OperatorStep, RestartFlags},
};
pub(super) use self::{
    flags::{etcd_launch, name_of},
    plan::InitialClusterPlan,
};
use super::site::{
    MACHINES, MachineFault, ServerLaunch, ServiceManager, ServingNode, Site, Supervisor, WayIn,
    audit, start_writer,
};
use crate::oracle::{OracleResult, Violation};

/// The first port of a machine for peers.
const PEER_PORT: u16 = 2_380;

/// The time for which a node that should not have started runs, in milliseconds.
const STRAY_MS: u64 = 2_500;

/// The operator, with the machines.
struct EtcdOperator {
    site: Arc<Site>,
    services: ServiceManager,
    /// The port of each machine for peers.
    ports: [u16; MACHINES],
    /// The list with which the cluster was founded.
    founders: PeerList,
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &InitialClusterPlan) -> OracleResult {
    let mut operator = EtcdOperator {
        site: site.clone(),
        services: ServiceManager::new(site, "BOOT"),
        ports: [PEER_PORT; MACHINES],
        founders: PeerList::new(),
    };
    let count = plan.founders.len();
    operator.founders = operator.list(0..count);
    start_writer(site);
    for (machine, founder) in plan.founders.iter().enumerate() {
        operator.services.wait(founder.after_ms).await?;
        let is_existing = founder.what.has_other_state && machine >= 2 && machine + 1 == count;
        operator.start(
            machine,
            &operator.founders.clone(),
            is_existing,
            &founder.what,
        );
    }
    for step in &plan.steps {
        operator.services.wait(step.after_ms).await?;
        site.note(format_args!("step {:?}", step.what));
        operator.take(&step.what).await?;
    }
    operator.services.settle().await?;
    let machines = operator.machines();
    audit(&mut operator.services, machines).await
}

impl EtcdOperator {
    /// Takes one step. One that the size of the cluster does not permit is left out.
    async fn take(&mut self, step: &OperatorStep) -> OracleResult {
        let is_routine = matches!(
            step,
            OperatorStep::Fault(_)
                | OperatorStep::Restart {
                    flags: RestartFlags::Same,
                    ..
                }
        );
        if !is_routine {
            self.services.settle().await?;
        }
        let machines = self.machines();
        let of = |member: usize| machines[member % machines.len()];
        match *step {
            OperatorStep::Fault(ref fault) => self.site.inject(fault),
            OperatorStep::Restart { member, flags } => {
                let machine = of(member);
                if flags != RestartFlags::Same {
                    let launch = self.lone_launch(machine, flags == RestartFlags::Faulty);
                    self.services.enabled.insert(machine, launch);
                }
                self.site.terminate(machine);
            }
            OperatorStep::Rename { member } => {
                let (machine, name) = (of(member), "renamed");
                let right = self.services.enabled[&machine].clone();
                self.services.disable(machine);
                let list = PeerList::from([(name.to_owned(), self.peer(machine))]);
                let wrong = etcd_launch(machine, name, &list, false);
                self.services
                    .expect_refusal(machine, wrong, "its data has another name")
                    .await?;
                self.services.enabled.insert(machine, right);
            }
            OperatorStep::Add {
                is_learner,
                mistake,
                ref start,
            } => {
                if let Some(free) = (0..MACHINES).find(|machine| !machines.contains(machine)) {
                    self.add(free, is_learner, mistake, start).await?;
                }
            }
            OperatorStep::Remove { member } if machines.len() > 1 => {
                self.remove(of(member)).await?
            }
            OperatorStep::Move { member } => {
                let machine = of(member);
                self.ports[machine] += 1;
                let (id, peer) = (self.id(machine), self.url(machine));
                self.services
                    .insist_on(AdminCommand::Move {
                        id,
                        peer: peer.clone(),
                    })
                    .await?;
                self.services
                    .enabled
                    .entry(machine)
                    .and_modify(|launch| launch.peer_url = peer);
                self.site.terminate(machine);
            }
            OperatorStep::EmptyDisk {
                member,
                is_existing,
                is_isolated,
                ref start,
            } if machines.len() >= 3 => {
                let (machine, id) = (of(member), self.id(of(member)));
                self.start_emptied(machine, is_existing, is_isolated)
                    .await?;
                self.services.insist_on(AdminCommand::Remove(id)).await?;
                self.services.settle().await?;
                self.add(machine, false, None, start).await?;
            }
            OperatorStep::Remove { .. } | OperatorStep::EmptyDisk { .. } => {}
        }
        Ok(())
    }

    /// Adds a member on an idle machine with an empty disk.
    async fn add(
        &mut self,
        machine: usize,
        learner: bool,
        mistake: Option<AddMistake>,
        start: &FirstStart,
    ) -> OracleResult {
        let (name, others) = (name_of(machine), self.machines());
        let list = self.list(others.iter().copied().chain([machine]));
        if mistake == Some(AddMistake::Early) {
            let launch = etcd_launch(machine, &name, &list, true);
            self.services
                .expect_refusal(machine, launch, "it was not added")
                .await?;
        }
        let peer = self.url(machine);
        self.services
            .insist_on(AdminCommand::Add {
                name: String::new(),
                peer: peer.clone(),
                learner,
            })
            .await?;
        match mistake {
            Some(AddMistake::TakenName) if others.len() > 1 => {
                let (taken, mut list) = (name_of(others[0]), self.list(others));
                list.insert(taken.clone(), self.peer(machine));
                let launch = etcd_launch(machine, &taken, &list, true);
                self.services
                    .expect_refusal(machine, launch, "another member has its name")
                    .await?;
            }
            Some(AddMistake::FaultyList) => {
                let launch = self.lone_launch(machine, true);
                self.services
                    .expect_refusal(machine, launch, "its list is invalid")
                    .await?;
            }
            // If it reaches nobody, it founds another cluster, which can never elect a leader.
            Some(AddMistake::StateNew | AddMistake::StateNewIsolated) if list != self.founders => {
                self.await_known(&list).await?;
                if mistake == Some(AddMistake::StateNewIsolated) {
                    self.isolate(machine);
                }
                let launch = etcd_launch(machine, &name, &list, false);
                if self.run_stray(machine, launch).await? {
                    let what =
                        format!("{name} bootstraps a cluster, although it is listed as added");
                    return Err(Violation::new("BOOT", what));
                }
            }
            _ => {}
        }
        let has_state_new = start.has_other_state && list == self.founders;
        if has_state_new {
            // Only the stale lists of the others tell it from the founder.
            self.await_known(&list).await?;
        }
        self.start(machine, &list, !has_state_new, start);
        if has_state_new {
            let site = self.site.clone();
            self.services
                .until("the new member starts", |_| site.serving(machine).is_some())
                .await?;
        }
        let roster = self.site.roster();
        match roster
            .members
            .iter()
            .find(|member| member.peer.as_ref() == Some(&peer))
        {
            Some(added) if learner => {
                self.services
                    .insist_on(AdminCommand::Promote(added.id))
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Waits until all members of `list` but the new one serve, and know them all.
    async fn await_known(&mut self, list: &PeerList) -> OracleResult {
        let knows = |node: &Arc<ServingNode>| node.gateway.members().len() == list.len();
        self.services
            .until("all know the new member", |this| {
                this.site().nodes().filter(knows).count() + 1 == list.len()
            })
            .await
    }

    /// Cuts a machine off while a node that starts there asks the others.
    fn isolate(&self, machine: usize) {
        self.site
            .inject(&MachineFault::Isolate { machine, ms: 1_000 });
    }

    /// Removes the member on a machine, waits until it has stopped by itself, and empties its disk.
    async fn remove(&mut self, machine: usize) -> OracleResult {
        let (site, id) = (self.site.clone(), self.id(machine));
        self.services.enabled.remove(&machine);
        self.services.insist_on(AdminCommand::Remove(id)).await?;
        self.services
            .until("the removed node stops", |_| !site.is_running(machine))
            .await?;
        self.services.settle().await?;
        site.drive(machine).wipe();
        if self.founders.len() > 1 && self.founders.contains_key(&name_of(machine)) {
            self.run_stray(machine, self.founder_launch(machine))
                .await?;
        }
        Ok(())
    }

    /// Empties the disk of a member, and starts it. It must be refused, unless it is a founder that reaches no other one.
    async fn start_emptied(
        &mut self,
        machine: usize,
        is_existing: bool,
        is_isolated: bool,
    ) -> OracleResult {
        let (name, list) = (name_of(machine), self.list(self.machines()));
        self.services.disable(machine);
        self.site.drive(machine).wipe();
        if is_isolated {
            self.isolate(machine);
        }
        if is_existing {
            let launch = etcd_launch(machine, &name, &list, true);
            return self
                .services
                .expect_refusal(machine, launch, "it has lost its disk")
                .await;
        }
        let launch = match self.founders.len() > 1 && self.founders.contains_key(&name) {
            true => self.founder_launch(machine),
            false => etcd_launch(machine, &name, &list, false),
        };
        match self.run_stray(machine, launch).await? {
            true => Err(Violation::new(
                "BOOT",
                format!("{name} starts with an empty disk, although it is listed as started"),
            )),
            false => Ok(()),
        }
    }

    /// Starts a node with an empty disk that has no place, lets it run unless it refuses, and empties its disk again. Returns
    /// true if it has served although another node had sent it the members.
    async fn run_stray(&mut self, machine: usize, launch: ServerLaunch) -> Result<bool, Violation> {
        let has_refused = self.services.refuses(machine, launch).await?;
        let was_informed = self
            .site
            .serving(machine)
            .is_some_and(|node| node.was_informed);
        if !has_refused {
            self.services.wait(STRAY_MS).await?;
        }
        self.services.disable(machine);
        self.site.drive(machine).wipe();
        Ok(was_informed)
    }

    /// Returns the flags with which the founder on a machine first started. It listens at its present port.
    fn founder_launch(&self, machine: usize) -> ServerLaunch {
        let launch = etcd_launch(machine, &name_of(machine), &self.founders, false);
        ServerLaunch {
            peer_url: self.url(machine),
            ..launch
        }
    }

    /// Returns flags that list only the node on a machine. The server takes such a list in the place of a faulty one.
    fn lone_launch(&self, machine: usize, is_faulty: bool) -> ServerLaunch {
        let mut launch = etcd_launch(machine, &name_of(machine), &self.list([machine]), false);
        if let WayIn::Etcd(initial) = &mut launch.way_in {
            initial.fault = is_faulty
                .then(|| ConfigError::new("initial-cluster", "m", "is invalid", "correct it"));
        }
        launch
    }

    /// Starts a member for the first time, and keeps it running.
    fn start(&mut self, machine: usize, list: &PeerList, is_existing: bool, start: &FirstStart) {
        if let Some(cut) = start.cut {
            self.site.inject(&MachineFault::Cut { machine, cut });
        }
        self.services.disable(machine);
        let launch = etcd_launch(machine, &name_of(machine), list, is_existing);
        self.services.enabled.insert(machine, launch);
    }

    /// Returns the machines of the members.
    fn machines(&self) -> Vec<usize> {
        self.services.enabled.keys().copied().collect()
    }

    /// Returns the id of the member on a machine of a settled cluster.
    fn id(&self, machine: usize) -> NodeId {
        self.site
            .serving(machine)
            .expect("the cluster is settled")
            .member
            .node
    }

    fn peer(&self, machine: usize) -> String {
        format!("{}:{}", name_of(machine), self.ports[machine])
    }

    fn url(&self, machine: usize) -> Endpoint {
        self.peer(machine).parse().expect("a valid address")
    }

    fn list(&self, machines: impl IntoIterator<Item = usize>) -> PeerList {
        machines
            .into_iter()
            .map(|machine| (name_of(machine), self.peer(machine)))
            .collect()
    }
}
