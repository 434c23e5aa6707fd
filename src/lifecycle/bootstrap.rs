//! Bootstrap: determines which member a node is, before it opens anything.
//!
//! | data directory | configuration | result |
//! |---|---|---|
//! | has an owner | | the node is that member, by name; its own log and member list count |
//! | marked: its member was removed | | it joins as a new member, and discards the data |
//! | empty | `join` | it asks to be added, or takes the place that was prepared for its name |
//! | empty | founders that do not include it | it joins them, as soon as they respond |
//! | empty | founders; no cluster responds | it founds the cluster |
//! | empty | founders; a cluster responds in which it has not started | it founds the cluster, late |
//! | empty | founders; a cluster responds in which it has started | its disk was lost: see below |
//! | empty | founders; a cluster responds that does not list it | it was removed, and joins as a new member |
//!
//! A member with an empty disk has forgotten its vote and the entries that it acknowledged, and must not return
//! under its old id (thesis §3.8 assumes stable storage). It joins under a new id as a learner. The old member is
//! removed in the same step in which the new one becomes a voter.
//!
//! A founder that lost its disk and reaches no other node cannot know that. It founds the cluster again, under its
//! old id. But its data directory has a new id, and members that know the old one reject it permanently, so none of its
//! votes and acknowledgements counts. It stops as soon as a majority of the others has rejected it.
//!
//! This requires a member that knows. While a cluster forms, there are founders that have not met another one yet.
//! Two of three that meet with empty disks form a cluster, although the third may have met one of them before. An
//! operator who replaces a founder's disk before all others have started must therefore use `join`.
//!
//! A node with etcd's settings follows etcd's rules instead (`initial_cluster`).

mod initial_cluster;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{PeerPorts, join::join, start_error::StartError};
use crate::{
    client::{Client, ClientSecurity, Connections},
    cluster::{MEMBERS_MAX, Member, Members},
    config::{self, Config},
    env::{
        Clock, Disk,
        task::{spawn, timeout},
    },
    node::{self, Identity, IdentityError},
    proto::{etcdserverpb as pb, etcdserverpb::MemberListResponse},
    rng::Rng,
    types::{Endpoint, NodeId},
};

/// The time that other nodes have to report the members that they know.
pub const DISCOVERY_TIMEOUT: Duration = Duration::from_millis(600);

/// The member that a node is.
#[derive(Clone, Debug)]
pub struct LocalMember {
    /// Its id.
    pub node: NodeId,
    /// The id of its data directory.
    pub data_dir_id: u64,
    /// The founding members for an empty log. Empty on a node that joins.
    pub founders: Members,
    /// The members that are known before the log is read.
    pub members: Members,
}

/// The means to ask other members through their client ports.
#[derive(Clone, Debug)]
pub struct Dialer {
    /// The certificates, and the user who may add this node to the cluster.
    pub security: ClientSecurity,
    /// The node's clock.
    pub clock: Clock,
    /// The node's source of randomness.
    pub rng: Rng,
}

/// Determines which member the node is. Joins the cluster if it is not a member yet. The random numbers must differ between two
/// starts of a node: the id of an empty data directory is drawn from it.
pub async fn bootstrap(
    config: &Config,
    disk: &Arc<dyn Disk>,
    dialer: &Dialer,
) -> Result<LocalMember, StartError> {
    let own = config.member();

    // Checked before the cluster is contacted: with an unusable directory every start would add a member.
    let unusable = |error| StartError::in_data_dir(config, error);
    let must_return = node::must_return(disk).await?;
    let owner = node::look(disk.as_ref()).await.map_err(unusable)?;
    if let Some(owner) = owner.filter(|_| !must_return) {
        check_owner(config, &own, &owner).map_err(|error| unusable(error.into()))?;
        return Ok(restarted(config, &owner));
    }
    let others = others(config, &own);
    if must_return || !config.join.is_empty() {
        let member = join(config, &own, &others, dialer).await?;
        if must_return {
            node::discard(disk).await?;
        }
        return Ok(member);
    }
    if founds(config, dialer).await {
        return Ok(founding_member(config, &dialer.rng));
    }
    // It has started before, or was removed. Or its name has a new id, which it asked for before it stopped again.
    tracing::warn!("{} has an empty disk and joins as a new member", own.name);
    join(config, &own, &others, dialer).await
}

/// Returns the client addresses at which the node looks for other members. In a StatefulSet these include all pods: the
/// founders may have lost their disks, or there may be a single one.
pub fn others(config: &Config, own: &config::InitialMember) -> Vec<String> {
    let mut addresses: Vec<String> = match config.join.is_empty() {
        true => founder_addresses(config).cloned().collect(),
        false => config.join.clone(),
    };
    if let Some(set) = &config.stateful_set
        && let Some(domain) = own.client.strip_prefix(&own.name)
    {
        addresses.extend((0..MEMBERS_MAX).map(|ordinal| format!("{set}-{ordinal}{domain}")));
    }
    let mut seen = BTreeSet::from([own.client.clone()]);
    addresses.retain(|address| seen.insert(address.clone()));
    addresses
}

/// Asks the other members whether this one, whose disk is empty, founds the cluster. Otherwise it is no initial member,
/// or the cluster is running and the member has started before or was removed.
async fn founds(config: &Config, dialer: &Dialer) -> bool {
    let own = config.member();
    if own.id == NodeId(0) {
        return false;
    }
    // The list may be stale: there may be no leader, and the lost disk of this node may be the reason.
    let lists = known_members(config, &others(config, &own), dialer).await;
    let is_unstarted = |member: &pb::Member| !member.started && member.id == own.id.0;
    (lists.first()).is_none_or(|list| founder(&list.members, &own).is_some_and(is_unstarted))
}

/// Returns the member that a node with an empty disk is. The others learn its name when it has started.
fn founder<'a>(members: &'a [pb::Member], own: &config::InitialMember) -> Option<&'a pb::Member> {
    let by_name = members.iter().find(|member| member.name == own.name);
    let is_own = |member: &&pb::Member| !member.started && member.id == own.id.0;
    by_name.or_else(|| members.iter().find(is_own))
}

/// Checks that the data directory belongs to the configured node.
fn check_owner(
    config: &Config,
    own: &config::InitialMember,
    owner: &Identity,
) -> Result<(), IdentityError> {
    let cluster = config.cluster_id();
    if owner.name == own.name && owner.cluster == cluster {
        return Ok(());
    }
    let wanted = Identity {
        cluster,
        node: own.id,
        name: own.name.clone(),
        data_dir_id: owner.data_dir_id,
    };
    let found = owner.clone();
    Err(IdentityError::Other { found, wanted })
}

/// Returns the configured member as a founder whose data directory is empty.
pub fn founding_member(config: &Config, rng: &Rng) -> LocalMember {
    LocalMember {
        node: config.member().id,
        data_dir_id: new_data_dir_id(rng),
        members: founders(config),
        founders: founders(config),
    }
}

/// Returns the initial members. Those whose address for clients is unknown publish it when they start.
fn founders(config: &Config) -> Members {
    let configured = Members::configured(config);
    Members::founding(configured.iter().map(|member| Member {
        client: member.client.clone().filter(|client| client.port != 0),
        ..member.clone()
    }))
}

/// Returns false if an initial member's address for clients is unknown, as in etcd's settings. Port 0 stands for that.
pub fn has_client_address(member: &config::InitialMember) -> bool {
    !member.client.ends_with(":0")
}

/// Returns the known addresses of the initial members for clients.
pub(super) fn founder_addresses(config: &Config) -> impl Iterator<Item = &String> {
    let members = config
        .members
        .iter()
        .filter(|member| has_client_address(member));
    members.map(|member| &member.client)
}

/// Returns a node with an empty data directory that takes the place `node` among `members`. `listed` is a list that a
/// majority has confirmed.
///
/// An added member is a learner at first, so without learners the node is a founder that starts late. The founding
/// membership is in no log entry: the node has to be told the voters. They may have changed since, which is safe. A majority
/// of them then has the entry of that change, and refuses its vote to a shorter log.
pub(super) fn taking_place(
    node: NodeId,
    listed: &[pb::Member],
    members: Members,
    rng: &Rng,
) -> LocalMember {
    let is_founder = listed.iter().all(|member| !member.is_learner);
    let founders = listed.iter().filter(|_| is_founder).map(decode_member);
    LocalMember {
        node,
        data_dir_id: new_data_dir_id(rng),
        founders: Members::founding(founders),
        members,
    }
}

/// Draws the id of an empty data directory; never 0.
pub(super) fn new_data_dir_id(rng: &Rng) -> u64 {
    rng.fork("mark").between(1, u64::MAX)
}

/// Returns the member that owns the data directory. The id in the directory takes precedence over the configured
/// one.
fn restarted(config: &Config, owner: &Identity) -> LocalMember {
    let Identity {
        node, data_dir_id, ..
    } = *owner;
    let own = config.member();
    if own.id != node && own.id != NodeId(0) {
        tracing::info!(
            "`node` = {} was the id of {} when the cluster was bootstrapped; now it is member {}",
            own.id.0,
            own.name,
            node.0
        );
    }
    let founders = founders(config);
    let is_founder = founders
        .get(node)
        .is_some_and(|founder| founder.name == own.name);
    // The configured addresses of the others are used until the log is read.
    let known = founders
        .iter()
        .filter(|it| is_founder || it.name != own.name);
    LocalMember {
        node,
        data_dir_id,
        members: Members::founding(known.cloned()),
        founders: if is_founder {
            founders
        } else {
            Default::default()
        },
    }
}

/// Asks every address for the members as the node there knows them. Returns the lists of nodes in this cluster that know
/// any.
pub async fn known_members(
    config: &Config,
    addresses: &[String],
    dialer: &Dialer,
) -> Vec<MemberListResponse> {
    // Without a leader nobody can log in. The list of members needs no user.
    let mut dialer = dialer.clone();
    dialer.security.login = None;
    let requests: Vec<_> = addresses
        .iter()
        .filter_map(|address| {
            let address = std::slice::from_ref(address);
            dialer.client(address, DISCOVERY_TIMEOUT).ok()
        })
        .map(|mut client| spawn(async move { client.known_members().await }))
        .collect();
    let mut lists = Vec::new();
    for response in requests {
        if let Ok(Ok(Ok(list))) = timeout(DISCOVERY_TIMEOUT, response).await
            && is_usable(config, &list)
        {
            lists.push(list);
        }
    }
    lists
}

/// Asks the nodes at `addresses` for the members, with or without a leader. Returns the newest list, with the URLs that
/// the nodes state about themselves: after a restart of all nodes, no list contains them.
pub(super) async fn ask_members(
    config: &Config,
    addresses: &[String],
    dialer: &Dialer,
) -> Option<Members> {
    newest_members(&known_members(config, addresses, dialer).await)
}

/// Asks the node at a peer address for the members. Nodes with etcd's settings may know no other address of it.
pub(super) async fn ask_at_peer_port(
    config: &Config,
    address: String,
    ports: &dyn PeerPorts,
) -> Option<Members> {
    let list = timeout(DISCOVERY_TIMEOUT, ports.members(address, true))
        .await
        .ok()?
        .ok()?;
    newest_members(Some(list).filter(|list| is_usable(config, list)).as_slice())
}

/// Returns true if a list is that of a node in this cluster, and has members.
fn is_usable(config: &Config, list: &MemberListResponse) -> bool {
    list.header.map(|header| header.cluster_id) == Some(config.cluster_id())
        && (1..=MEMBERS_MAX).contains(&list.members.len())
}

fn newest_members(lists: &[MemberListResponse]) -> Option<Members> {
    let stated: BTreeMap<u64, &pb::Member> = lists.iter().filter_map(own_entry).collect();
    // Ids are never reused, so the list with the highest one is the newest, apart from removals.
    let newest = lists
        .iter()
        .max_by_key(|list| list.members.iter().map(|member| member.id).max())?;
    let members = newest.members.iter();
    let members = members.map(|member| *stated.get(&member.id).unwrap_or(&member));
    Some(Members::founding(members.map(decode_member)))
}

/// Returns the entry of the node that sent a list.
fn own_entry(list: &MemberListResponse) -> Option<(u64, &pb::Member)> {
    let id = list.header?.member_id;
    let own = list.members.iter().find(|member| member.id == id)?;
    Some((id, own))
}

/// Converts a member of a response. The response lacks the data directory and the supported version; the log
/// contains them.
pub(super) fn decode_member(member: &pb::Member) -> Member {
    Member {
        name: member.name.clone(),
        peer: first_endpoint(&member.peer_urls),
        client: first_endpoint(&member.client_urls),
        started: member.started,
        ..Member::new(NodeId(member.id))
    }
}

pub(super) fn first_endpoint(urls: &[String]) -> Option<Endpoint> {
    urls.first()?.parse().ok()
}

impl Dialer {
    /// Returns a dialer with random numbers of its own.
    #[doc(hidden)]
    pub fn fork(&self, label: &str) -> Dialer {
        Dialer {
            rng: self.rng.fork(label),
            ..self.clone()
        }
    }

    /// Creates a client of the members at `addresses`.
    pub(super) fn client(&self, addresses: &[String], timeout: Duration) -> Result<Client, String> {
        let connections = Connections::secured(addresses, self.security.clone())?;
        let rng = self.rng.fork("session");
        Ok(Client::new(connections, timeout, self.clock.clone(), rng))
    }
}
