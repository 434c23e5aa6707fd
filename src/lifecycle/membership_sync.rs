//! Membership synchronisation: keeps the directory of peers up to date with the replicated member list, and the
//! entry of this node in that list up to date with its configuration.
//!
//! A node that was disconnected while the members changed may know none of the current leaders, and accepts
//! messages from known members only. Replication cannot reach it then, so it asks other nodes for the list. If all nodes
//! have moved, the others also tell it their new addresses.
//!
//! The list is part of the state machine. A node that has lost its state has only the addresses in its configuration; if it has
//! also moved, nobody may find it. It then asks its operator for an address ([`is_stranded`]).

use std::{sync::Arc, time::Duration};

use super::{
    PeerPorts,
    bootstrap::{Dialer, LocalMember, ask_at_peer_port, ask_members, founder_addresses},
    corruption_alarms::CorruptionAlarms,
    identity_watch::watch_identity,
    own_entry::{introduction, published},
    peer_url_source::PeerUrlSource,
};
use crate::{
    cluster::{ClusterView, Directory, Member, Members, Roster},
    config::Config,
    env::{
        Clock,
        task::{Tasks, select},
    },
    gateway::{Consistency, Gateway, SHARD},
    machine,
    node::{Node, NodeConfig, RequestError},
    types::Endpoint,
};

/// The timeout of a node's introduction: so many election timeouts, and at least this time. It is short, because a new cluster
/// has no leases or users while a running member's introduction is lost.
const PUBLISH_ELECTIONS: u32 = 3;
const PUBLISH_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The pause between the rejection by a majority and the end of this node's service.
const DISMISSAL_PAUSE: Duration = Duration::from_secs(1);

/// A node that has received nothing from a leader for this long asks others for the members.
const SILENCE_MS: u64 = 1_000;

/// The number of attempts after which a stranded node says so. Members that know its address connect sooner.
const STRANDED_ATTEMPTS: u32 = 4;

/// Returns the configuration of the node.
pub fn node_config(config: &Config, local: &LocalMember) -> NodeConfig {
    NodeConfig {
        cluster: config.cluster_id(),
        node: local.node,
        name: config.member().name,
        data_dir_id: local.data_dir_id,
        founders: local.founders.clone(),
        returns: config.stateful_set.is_some(),
        history: config.history,
        supported_version: machine::VERSION,
        limits: config.limits.clone(),
    }
}

/// Returns the view of the cluster with which the node starts.
pub fn cluster_view(config: &Config, local: &LocalMember) -> ClusterView {
    let joins = local.founders.is_empty();
    let own = config.member();
    ClusterView {
        peer_url: config.urls(&own.peer, &own.client).map(|(peer, _)| peer),
        configured: Members::configured(config),
        founders_digest: match joins {
            true => 0,
            false => config.agreement(),
        },
        agreed: local.members.clone(),
        learned: match joins {
            true => local.members.clone(),
            false => Members::default(),
        },
        ..ClusterView::new(config.cluster_id(), local.node, local.data_dir_id)
    }
}

/// The background tasks that synchronise the membership of a running node.
#[derive(Clone)]
pub struct MembershipSync {
    /// The node.
    pub host: Node,
    /// Executes the administrative commands.
    pub gateway: Gateway,
    /// The directory of peers.
    pub directory: Directory,
    /// The configuration.
    pub config: Config,
    /// The member that the node is.
    pub local: LocalMember,
    /// Asks other members.
    pub dialer: Dialer,
}

impl MembershipSync {
    /// Starts the tasks. They run as long as the node.
    pub fn begin(self, tasks: &mut Tasks) {
        let own = self.published();
        tasks.spawn(self.run(own, None));
    }

    /// Starts the tasks of a node with etcd's settings, which advertises `client`. Its configured peer URL is an initial
    /// one: only `member update` changes the listed URL.
    pub(super) fn begin_listed(
        self,
        client: Endpoint,
        ports: Arc<dyn PeerPorts>,
        tasks: &mut Tasks,
    ) {
        let own = self.published().map(|own| Member {
            client: Some(client),
            ..own
        });
        if let Some(own) = own.clone() {
            tasks.spawn(self.clone().announce_listed_url(own));
        }
        tasks.spawn(self.run(own, Some(ports)));
    }

    fn published(&self) -> Option<Member> {
        published(&self.config, &self.local, self.host.supported_version())
    }

    /// Runs the tasks anew for each replica of the system group, since all depend on its state. Only a node with etcd's settings
    /// has `ports`.
    async fn run(self, own: Option<Member>, ports: Option<Arc<dyn PeerPorts>>) {
        loop {
            let replaced = self.host.system_replaced();
            let _tasks = self.clone().tasks(own.clone(), ports.clone());
            replaced.await;
        }
    }

    fn tasks(self, own: Option<Member>, ports: Option<Arc<dyn PeerPorts>>) -> Tasks {
        let source = match ports {
            Some(_) => PeerUrlSource::List,
            None => PeerUrlSource::Configuration,
        };
        let mut tasks = Tasks::default();
        let (host, directory) = (self.host.clone(), self.directory.clone());
        tasks.spawn(follow_members(host.clone(), directory.clone()));
        let clock = self.dialer.clock.clone();
        tasks.spawn(watch_identity(
            host.clone(),
            directory.clone(),
            clock.clone(),
        ));
        tasks.spawn(follow_dismissal(host, directory, clock));
        tasks.spawn(self.gateway.clone().catch_up());
        let alarms = CorruptionAlarms {
            host: self.host.clone(),
            gateway: self.gateway.clone(),
            clock: self.dialer.clock.clone(),
        };
        tasks.spawn(alarms.run(self.local.node));
        tasks.spawn(self.clone().look_for_leader(ports));
        if let Some(own) = own {
            tasks.spawn(self.introduce(own, source));
        }
        tasks
    }

    /// Publishes the configured name and URLs of this node until the replicated list contains them. Until there is a
    /// list, asks others for theirs: a node that joins rejects unknown peers.
    async fn introduce(self, own: Member, mut source: PeerUrlSource) {
        loop {
            // An attempt that has waited for a leader is repeated at once.
            let pause = self.dialer.clock.timer(PAUSE);
            let members = self.gateway.members();
            let due = Member {
                supported_version: self.version_to_announce(&members),
                ..own.clone()
            };
            match members.get(own.id) {
                // An older state may lack a later change of the entry, and an earlier attempt may still lower its version.
                Some(listed) if *listed == source.entry(&due, &members) => {
                    let is_reached = self.host.cluster_version(SHARD) >= own.supported_version;
                    match self.gateway.has_caught_up() {
                        true if due == own && is_reached => return,
                        // Only the version is left, which must not undo a `member update`.
                        true => source = PeerUrlSource::List,
                        false => {}
                    }
                }
                Some(_) => {
                    // Retried after any error: the command has the same effect every time.
                    if let Err(error) = self.publish(&due, source).await {
                        tracing::debug!("not introduced yet: {error}");
                    }
                }
                None => self.learn_from_others(&members).await,
            }
            pause.await;
        }
    }

    /// Returns the cluster version for this node's entry. A node that goes back to release 0.3 may not correct its entry, and a
    /// leader of that release believes all entries. So a version above 4 is announced only once all members run it.
    fn version_to_announce(&self, members: &Members) -> u32 {
        let listed = members.get(self.local.node);
        let listed = listed.map_or(0, |own| own.supported_version);
        let reached = listed.max(self.host.cluster_version(SHARD));
        let common = self.host.running_version(members).max(reached);
        (common.max(machine::since::MAJORITY_SUFFICES)).min(self.host.supported_version())
    }

    /// Makes the streams announce the listed peer URL. If the configured one differs, either may be outdated, so they
    /// announce none until the node has caught up, or no leader is elected: a lagging voter may then lack the listed URL.
    async fn announce_listed_url(self, own: Member) {
        let view = self.directory.watch();
        loop {
            let (listed, announced) = {
                let view = view.borrow();
                let entry = PeerUrlSource::List.entry(&own, view.newest());
                (entry.peer, view.peer_url.clone())
            };
            let is_current = listed == own.peer
                || self.gateway.has_caught_up()
                || self.gateway.is_leader_absent();
            let url = listed.filter(|_| is_current);
            if url != announced {
                self.directory.set_peer_url(url);
            }
            self.dialer.clock.sleep(PAUSE).await;
        }
    }

    /// Requests the change of this node's entry, once.
    async fn publish(&self, own: &Member, source: PeerUrlSource) -> Result<(), RequestError> {
        let (gateway, limits) = (&self.gateway, &self.config.limits);
        let election = limits.election_timeout();
        let context = gateway.context((election * PUBLISH_ELECTIONS).max(PUBLISH_TIMEOUT_MIN));
        let context = context.for_caller(machine::Caller::Cluster);
        let command = match source {
            PeerUrlSource::Configuration => introduction(own, &gateway.members()),
            // The node's own list may lack an update that was made while it was down.
            PeerUrlSource::List => {
                let roster = gateway.roster(Consistency::Linearizable, &context).await?;
                let entry = source.entry(own, &roster.members);
                // Repeating the listed URL could undo a `member update` that is committed meanwhile.
                if roster.members.get(own.id) == Some(&entry) {
                    return Ok(());
                }
                introduction(&entry, &roster.members)
            }
        };
        if let Some(command) = command {
            gateway.admin(&command, &context).await?;
        }
        Ok(())
    }

    async fn learn_from_others(&self, members: &Members) {
        if members.is_empty()
            && let Some(members) = self.ask_others().await
        {
            self.directory.set_learned(members);
        }
    }

    /// Asks others for the members while no leader sends messages to this node, or while a member rejects it: then its own
    /// list may be too old to tell a majority. It also asks until it has caught up, since it may lack the address of its leader.
    async fn look_for_leader(self, ports: Option<Arc<dyn PeerPorts>>) {
        let mut stranded = 0_u32;
        loop {
            self.dialer.clock.sleep(PAUSE).await;
            stranded = match is_stranded(&self.host, &self.directory) {
                true => stranded.saturating_add(1),
                false => 0,
            };
            if stranded == STRANDED_ATTEMPTS {
                tracing::warn!(
                    "this node has the address of no other member, and none connects to it: keep its data, and restart \
                     it with the client address of a member in --join"
                );
            }
            let behind = self.host.behind(SHARD).ok();
            let heard_ms = behind.and_then(|behind| behind.leader_heard_ms);
            let is_alone = heard_ms.is_none_or(|ms| ms > SILENCE_MS);
            let is_unheard = !is_alone && !self.gateway.has_caught_up();
            if (is_alone || is_unheard || self.directory.is_rejected())
                && let Some(members) = self.ask_anywhere(ports.as_deref(), is_unheard).await
            {
                // A node that follows a leader is a member. A list without it is that of a cluster which was restored at
                // the address of another member, and must not dismiss a majority that serves.
                let is_foreign = !is_alone && members.get(self.local.node).is_none();
                self.directory.set_learned(match is_foreign {
                    true => Members::default(),
                    false => members,
                });
            }
        }
    }

    /// Asks all known nodes for the members. If none answers, asks one that rejects this node at its port for peers, or any
    /// peer if this node `is_unheard` by its leader.
    async fn ask_anywhere(
        &self,
        ports: Option<&dyn PeerPorts>,
        is_unheard: bool,
    ) -> Option<Members> {
        if let Some(members) = self.ask_others().await {
            return Some(members);
        }
        let urls = {
            let view = self.directory.watch();
            let view = view.borrow();
            let mut peers = view.peers();
            peers.retain(|id, _| is_unheard || view.rejections.contains_key(id));
            Vec::from_iter(peers.into_values().flatten())
        };
        for url in urls {
            if let Some(members) = ask_at_peer_port(&self.config, url.authority(), ports?).await {
                return Some(members);
            }
        }
        None
    }

    /// Asks all known nodes for the members, at their configured and their listed addresses.
    async fn ask_others(&self) -> Option<Members> {
        let config = &self.config;
        let configured = config.join.iter().chain(founder_addresses(config));
        let url = |address: &String| Some(config.urls(address, address)?.1.to_string());
        let own = url(&config.member().client);
        let mut others: Vec<String> = configured.filter_map(url).collect();
        others.extend(self.directory.client_urls());
        others.retain(|other| Some(other) != own.as_ref());
        others.sort_unstable();
        others.dedup();
        if others.is_empty() {
            return None;
        }
        ask_members(config, &others, &self.dialer).await
    }
}

/// Returns true if the node's log has other members, and the node has the address of none of them.
pub fn is_stranded(host: &Node, directory: &Directory) -> bool {
    let Ok(roster) = host.pending_roster(SHARD) else {
        return false;
    };
    let mut others = roster.borrow().membership.members();
    others.remove(&host.id());
    let peers = directory.watch().borrow().peers();
    !others.is_empty() && !others.iter().any(|id| peers.contains_key(id))
}

/// Copies the applied and the pending members to the directory whenever they change.
async fn follow_members(host: Node, directory: Directory) {
    let (Ok(mut agreed), Ok(mut pending)) = (host.roster(SHARD), host.pending_roster(SHARD)) else {
        return;
    };
    // Otherwise a stopped node would keep its data directory open.
    drop(host);
    loop {
        update(
            &agreed.borrow_and_update(),
            &pending.borrow_and_update(),
            &directory,
        );
        let changed = select! {
            biased;
            changed = agreed.changed() => changed,
            changed = pending.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Copies the members in the node's own log, and its origin, to the directory, before the first peer connects.
pub fn load_members(host: &Node, directory: &Directory) {
    if let (Ok(agreed), Ok(pending)) = (host.roster(SHARD), host.pending_roster(SHARD)) {
        let agreed = agreed.borrow();
        let pending = pending.borrow();
        directory.compare_stored(&agreed.members);
        directory.compare_stored(&unapplied(&agreed, &pending));
        update(&agreed, &pending, directory);
    }
    directory.set_origin(host.origin(SHARD));
}

fn update(agreed: &Roster, pending: &Roster, directory: &Directory) {
    if !agreed.members.is_empty() {
        directory.set_agreed(&agreed.members);
    }
    directory.set_pending(unapplied(agreed, pending));
    let latest = std::cmp::max_by_key(pending, agreed, |roster| roster.since);
    directory.set_voters([&agreed.membership, &latest.membership]);
}

/// Returns the members of the last list in the log; none if that list is applied.
fn unapplied(agreed: &Roster, pending: &Roster) -> Members {
    if pending.since > agreed.since {
        pending.members.clone()
    } else {
        Members::default()
    }
}

/// Ends the node's service if a majority of the members permanently rejects it. A node that is removed while it runs
/// usually receives the removal from its log at the same moment, and can then still answer its clients.
async fn follow_dismissal(host: Node, directory: Directory, clock: Clock) {
    loop {
        directory.dismissed().await;
        clock.sleep(DISMISSAL_PAUSE).await;
        // Something else may have answered at the address of a member that was down for a moment.
        if let Some(reason) = directory.dismissal() {
            return host.dismiss(&reason).await;
        }
    }
}
