//! The settings with which the node on a machine starts, in each way of deployment.

use std::{collections::BTreeSet, path::PathBuf};

use sisyphus::{
    config::{Advertise, Config, InitialMember, Limits, Listen, Tls},
    gateway::SHARD,
    lifecycle::settings::Settings,
    machine::{TEST_VERSION, VERSION},
    types::{Endpoint, NodeId},
};

use super::{
    World,
    fleet::{CLIENT_PORT, LaunchSpec, address_of},
    kubernetes::{SET, host_name, pod_name},
    membership::peer_url,
};
use crate::{
    draw::{Stream, draw},
    plan::Deployment,
    server::MemberFlags,
};

/// The name of a cluster whose founders are listed.
const CLUSTER: &str = "simulated";

/// The starts before which the operator has edited a list of members.
const EDITS: Stream = Stream::new("edited list");

impl World {
    /// Returns the launch parameters of a founder.
    pub(super) fn founder_launch(&self, node: NodeId) -> LaunchSpec {
        LaunchSpec::named(match self.plan.deployment {
            Deployment::Kubernetes(_) => pod_name(node.0 as usize - 1),
            Deployment::Listed | Deployment::EtcdFlags => node.to_string(),
        })
    }

    /// Returns the present addresses of a machine. `name` is that of its first node.
    fn addresses(&self, machine: NodeId, name: &str) -> Advertise {
        if let Deployment::Kubernetes(_) = self.plan.deployment {
            let host = host_name(name);
            return Advertise {
                peer: format!("{host}:2380"),
                client: format!("{host}:{CLIENT_PORT}"),
            };
        }
        let moves = self.fleet.lock().moves.get(&machine).copied();
        Advertise {
            peer: format!("{name}:{}", 1 + moves.unwrap_or(0)),
            client: address_of(machine).to_string(),
        }
    }

    /// Returns the URL at which the next process of `node` listens for peers.
    pub(crate) fn listening_url(&self, node: NodeId) -> Endpoint {
        let (machine, name) = self.with_node(node, |it| (it.machine, it.launch.name.clone()));
        let peer = self.addresses(machine, &name).peer;
        peer.parse().expect("a valid address")
    }

    /// Returns the entry of a founder in a configuration that is written now.
    fn founder(&self, id: NodeId) -> InitialMember {
        let name = self.founder_launch(id).name;
        let Advertise { peer, client } = self.addresses(id, &name);
        InitialMember {
            id,
            name,
            peer,
            client,
        }
    }

    /// Returns the id of the cluster.
    pub(crate) fn cluster_id(&self) -> u64 {
        self.founder_config(NodeId(1)).cluster_id()
    }

    /// Returns the configuration of `node`, without edits.
    pub(super) fn config(&self, node: NodeId) -> Config {
        self.command_line(node).config
    }

    /// Returns the configuration with which a founder starts for the first time.
    pub(super) fn founder_config(&self, node: NodeId) -> Config {
        let line = self.first_command_line(node, self.founder_launch(node));
        self.completed(line, self.plan.limits.clone()).config
    }

    /// Returns the settings of `node`, without edits.
    pub(crate) fn command_line(&self, node: NodeId) -> Settings {
        let (machine, launch) = self.with_node(node, |state| (state.machine, state.launch.clone()));
        self.completed(self.first_command_line(machine, launch), self.limits(node))
    }

    /// Returns the settings of the process that `node` starts now. A node with data must not depend on its list of members once
    /// all have introduced themselves, so its operator may have edited that.
    pub(super) fn next_command_line(&self, node: NodeId) -> Settings {
        let mut line = self.command_line(node);
        if self.with_node(node, |state| std::mem::take(&mut state.needs_addresses)) {
            line.config.join = self.addresses_for(node);
        }
        let has_data = self.group(SHARD, |group| group.holders.contains_key(&node))
            && self.progress(node).applied > 0
            && self.is_sound(node);
        if !has_data {
            return line;
        }
        let config = &mut line.config;
        config.members.extend_from_slice(&self.fleet.lock().rivals);
        let mut rng = draw(self.seed.get(), EDITS.of(node), self.incarnation(node));
        if !self.plan.edits_lists || rng.chance(0.5) || !self.are_all_introduced() {
            return line;
        }
        if self.has_etcd_flags() {
            let own = config.member();
            let peer = self.listening_url(node).authority();
            let flags = MemberFlags {
                is_faulty: rng.chance(0.5),
                ..MemberFlags::alone(&own.name, peer, own.client)
            };
            return self.completed(flags.command_line(), self.limits(node));
        }
        let own = config.node;
        let removed = self.agreed_roster().members;
        (config.members).retain(|member| member.id == own || !removed.was_removed(member.id));
        line
    }

    /// Returns true if every member has started, and every log shows that. Until then, nodes compare their lists.
    fn are_all_introduced(&self) -> bool {
        let (have_started, since) = self.group(SHARD, |group| {
            (
                group.members.iter().all(|it| it.started),
                group.members_since,
            )
        });
        let nodes = BTreeSet::from_iter(self.node_ids());
        have_started && self.ask_oracles(|it| it.is_durable_on(SHARD, since, &nodes, nodes.len()))
    }

    /// Adds the settings that do not depend on the deployment.
    fn completed(&self, mut line: Settings, limits: Limits) -> Settings {
        line.config = Config {
            auth: self.plan.api.auth(),
            backup: self.backups.schedule(),
            history: self.plan.history.unwrap_or_default(),
            limits,
            ..line.config
        };
        line
    }

    /// Returns the settings that describe the members.
    fn first_command_line(&self, machine: NodeId, launch: LaunchSpec) -> Settings {
        let is_pod = match self.plan.deployment {
            Deployment::EtcdFlags => return self.etcd_flags(machine, launch).command_line(),
            Deployment::Kubernetes(_) => true,
            Deployment::Listed => false,
        };
        let LaunchSpec { name, join, .. } = launch;
        let join = if is_pod {
            self.kubernetes.recorded_join()
        } else {
            join
        };
        let is_founder = join.is_empty() && machine.0 <= self.plan.nodes;
        let lists_founders = is_pod || is_founder || self.plan.is_late_founder(machine);
        let founders = self.plan.node_ids().filter(|_| lists_founders);
        Settings::from(Config {
            cluster: if is_pod { SET } else { CLUSTER }.to_owned(),
            node: if is_founder { machine } else { NodeId(0) },
            advertise: Some(self.addresses(machine, &name)),
            data_dir: PathBuf::from(&name),
            name: Some(name),
            join,
            log: String::new(),
            listen: Listen::default(),
            tls: Tls::default(),
            auth: Default::default(),
            cluster_secret_file: None,
            stateful_set: is_pod.then(|| SET.to_owned()),
            join_user_file: None,
            members: founders.map(|node| self.founder(node)).collect(),
            backup: None,
            history: Default::default(),
            limits: Limits::default(),
        })
    }

    /// Returns true if the servers have etcd's flags.
    pub(super) fn has_etcd_flags(&self) -> bool {
        self.plan.deployment == Deployment::EtcdFlags
    }

    /// Returns the flags with which the node on a machine first started. They keep the URLs of that time.
    pub(super) fn etcd_flags(&self, machine: NodeId, launch: LaunchSpec) -> MemberFlags {
        let founders = self
            .plan
            .node_ids()
            .map(|node| self.founder_launch(node).name);
        let founders = founders.map(|name| (name.clone(), peer_url(&name).authority()));
        MemberFlags {
            name: launch.name,
            client: address_of(machine).to_string(),
            peers: launch.peers.unwrap_or_else(|| founders.collect()),
            is_existing: !launch.join.is_empty(),
            is_faulty: false,
        }
    }

    /// Returns the newest cluster version that a process of `node` supports if it starts now.
    pub(super) fn installed_version(&self, node: NodeId) -> u32 {
        let machine = self.with_node(node, |state| state.machine);
        let is_left =
            (self.fleet.lock().upgraded.as_ref()).is_some_and(|it| !it.contains(&machine));
        match self.plan.upgrade_ms {
            Some(ms) if self.now_ms() >= ms => TEST_VERSION,
            _ if self.plan.previous_version && is_left => VERSION - 1,
            _ => VERSION,
        }
    }
}
