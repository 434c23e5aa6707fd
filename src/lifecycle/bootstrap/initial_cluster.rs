//! Bootstrap by etcd's rules, for a node with `--initial-cluster`. It never changes the membership by itself.
//!
//! | data directory | state | the others report | result |
//! |---|---|---|---|
//! | has an owner | any | | the node is that member of that cluster, under the configured name |
//! | belongs to another member in `--initial-cluster` | any | | it is refused |
//! | empty | `new` | nothing, or that it has not started | it founds the cluster |
//! | empty | `new` | that it has started, or is no member | it is refused |
//! | empty | `new` | a nameless place that `member add` has prepared for it, and a cluster id that its flags do not yield | it is refused |
//! | empty | any | any other prepared place with its peer URL | it takes that place |
//! | empty | `existing` | no such member | it is refused |
//!
//! The node knows only the peer URLs of the others, and asks them there. It publishes its name and its data directory
//! after the start, like a founder. So it needs neither a user nor a certificate for the ports of clients.

use std::sync::Arc;

use super::{
    DISCOVERY_TIMEOUT, Dialer, LocalMember, check_owner, decode_member, founding_member, restarted,
    taking_place,
};
use crate::{
    cluster::{CERTIFICATE_REQUIRED, MEMBERS_MAX, Members},
    config::{Config, ConfigError},
    env::{
        Disk,
        task::{spawn, timeout},
    },
    lifecycle::{
        PeerPorts, StartError,
        join::{ATTEMPTS_MAX, PAUSE, REQUEST_TIMEOUT, has_own_address},
    },
    node::{self, Identity},
    proto::etcdserverpb::MemberListResponse,
    types::NodeId,
};

/// The steps by which a machine with an empty data directory becomes a member.
const ADD_REMEDY: &str = "run `etcdctl member add NAME --peer-urls=URL`, then start this node with \
                          --initial-cluster-state=existing";

impl LocalMember {
    /// Determines which member a node with etcd's settings is, and enters the id of its cluster into `config`.
    /// `is_existing` is the value of `--initial-cluster-state`.
    pub(in crate::lifecycle) async fn of_initial_cluster(
        config: &mut Config,
        is_existing: bool,
        disk: &Arc<dyn Disk>,
        dialer: &Dialer,
        ports: &Arc<dyn PeerPorts>,
    ) -> Result<LocalMember, StartError> {
        let dir = config.data_dir.display().to_string();
        let unusable = |error| StartError::Node {
            dir: dir.clone(),
            error,
        };
        if let Some(owner) = node::look(disk.as_ref()).await.map_err(unusable)? {
            if node::must_return(disk).await? {
                return Err(unusable(node::StartError::Removed(owner.node.0)));
            }
            return resume(config, disk, owner).await.map_err(unusable);
        }
        if !is_existing && founds(config, ports).await? {
            return Ok(founding_member(config, &dialer.rng));
        }
        let list = confirmed_list(config, dialer, ports).await?;
        let node = prepared_place(config, &list)?;
        adopt_cluster(config, cluster_of(&list));
        let members = Members::founding(list.members.iter().map(decode_member));
        Ok(taking_place(node, &list.members, members, &dialer.rng))
    }
}

/// Makes `config` that of a member of `cluster`. The configured id is a digest of the initial members, so they are the
/// founders only if both ids are equal. Otherwise their ids mean nothing.
fn adopt_cluster(config: &mut Config, cluster: u64) {
    config.node = NodeId(0);
    if config.cluster_id() != cluster {
        config.cluster = Config::cluster_of_id(cluster);
        config.members.clear();
    }
}

/// Returns the member that owns the data directory, and gives it the configured name. Errors: the configuration lists the
/// owner as another member, so the directory is the wrong one.
async fn resume(
    config: &mut Config,
    disk: &Arc<dyn Disk>,
    mut owner: Identity,
) -> Result<LocalMember, node::StartError> {
    let is_listed = config.members.iter().any(|it| it.name == owner.name);
    adopt_cluster(config, owner.cluster);
    let own = config.member();
    if owner.name != own.name && !is_listed {
        tracing::warn!(
            "member {:x} is renamed from {:?} to {:?}, unless another member has that name",
            owner.node.0,
            owner.name,
            own.name
        );
        owner.name.clone_from(&own.name);
        node::write_identity(disk.as_ref(), &owner).await?;
    }
    check_owner(config, &own, &owner)?;
    Ok(restarted(config, &owner))
}

/// Returns the peer addresses of the other initial members.
fn other_peers(config: &Config) -> Vec<String> {
    let others = config
        .members
        .iter()
        .filter(|other| other.id != config.node);
    others.map(|other| other.peer.clone()).collect()
}

fn cluster_of(list: &MemberListResponse) -> u64 {
    list.header.map_or(0, |header| header.cluster_id)
}

fn is_usable(list: &MemberListResponse) -> bool {
    (1..=MEMBERS_MAX).contains(&list.members.len())
}

/// Asks the other founders whether this one may found the cluster. False if it has to take a prepared place instead. The
/// lists may be stale, because there may be no leader without this node. Errors: it has started before, was removed, or
/// was added to a cluster with other founders.
async fn founds(config: &Config, ports: &Arc<dyn PeerPorts>) -> Result<bool, ConfigError> {
    let requests: Vec<_> = other_peers(config)
        .into_iter()
        .map(|peer| {
            let ports = ports.clone();
            spawn(async move { timeout(DISCOVERY_TIMEOUT, ports.members(peer, false)).await })
        })
        .collect();
    let (own, mut founds) = (config.member(), true);
    for request in requests {
        let Ok(Ok(Ok(list))) = request.await else {
            continue;
        };
        let is_same_cluster = cluster_of(&list) == config.cluster_id();
        let mut members = list.members.iter();
        match members.find(|member| member.name == own.name || has_own_address(member, &own)) {
            Some(member) if member.started => return Err(has_started(config, member.id)),
            Some(member) if is_same_cluster && member.id != own.id.0 => founds = false,
            // Only `member add` leaves the name out. Two such nodes could be the majority of a second cluster.
            Some(member) if member.name.is_empty() && !is_same_cluster => {
                return Err(was_added(member.id));
            }
            None if is_same_cluster && is_usable(&list) => return Err(has_no_place(config)),
            // The streams of peers report a node of another cluster.
            _ => {}
        }
    }
    Ok(founds)
}

/// Returns the members as a majority confirms them. Errors: no other node has answered in any attempt.
async fn confirmed_list(
    config: &Config,
    dialer: &Dialer,
    ports: &Arc<dyn PeerPorts>,
) -> Result<MemberListResponse, StartError> {
    let peers = other_peers(config);
    if peers.is_empty() {
        let problem = "needs a running member to ask, and --initial-cluster lists no other one";
        let remedy = "use the value that `etcdctl member add` prints, or the state `new` to bootstrap a cluster";
        return Err(ConfigError::new("initial-cluster-state", "existing", problem, remedy).into());
    }
    let mut reasons = vec![String::new(); peers.len()];
    for attempt in 0..ATTEMPTS_MAX as usize {
        let at = attempt % peers.len();
        let reason = match timeout(REQUEST_TIMEOUT, ports.members(peers[at].clone(), true)).await {
            Ok(Ok(list)) if is_usable(&list) => return Ok(list),
            Ok(Ok(_)) => "it knows no members".to_owned(),
            Ok(Err(reason)) => reason,
            Err(_) => format!("no answer within {REQUEST_TIMEOUT:?}"),
        };
        if reason != reasons[at] {
            tracing::warn!("no member list from {} yet: {reason}", peers[at]);
            reasons[at] = reason;
        }
        if at + 1 == peers.len() {
            dialer.clock.sleep(PAUSE).await;
        }
    }
    Err(StartError::Join {
        addresses: peers.join(","),
        reason: reasons.join("; "),
    })
}

/// Returns the id of the member that has this node's peer URL and has never started.
fn prepared_place(config: &Config, list: &MemberListResponse) -> Result<NodeId, ConfigError> {
    let own = config.member();
    let mut members = list.members.iter();
    let place = members.find(|member| has_own_address(member, &own));
    let place = place.ok_or_else(|| has_no_place(config))?;
    if place.started {
        return Err(has_started(config, place.id));
    }
    let members = Members::founding(list.members.iter().map(decode_member));
    // The node could never publish its name.
    if let Some(other) = members.named(&own.name)
        && other.id.0 != place.id
    {
        let problem = format!("is the name of member {:x}", other.id.0);
        let remedy = "use another --name, or remove that member";
        return Err(ConfigError::new("name", &own.name, &problem, remedy));
    }
    let urls = config.urls(&own.peer, &own.client);
    if urls.is_some_and(|(peer, _)| !members.admits(&peer)) {
        let (field, problem) = ("initial-advertise-peer-urls", "is not encrypted");
        return Err(ConfigError::new(
            field,
            own.peer,
            problem,
            CERTIFICATE_REQUIRED,
        ));
    }
    Ok(NodeId(place.id))
}

fn has_no_place(config: &Config) -> ConfigError {
    let problem =
        "is not the peer URL of a member: this node was removed from the cluster, or never added";
    let peer = config.member().peer;
    ConfigError::new("initial-advertise-peer-urls", peer, problem, ADD_REMEDY)
}

fn was_added(id: u64) -> ConfigError {
    let problem = format!(
        "would bootstrap a second cluster, but this node's peer URL was added to a running one, as member {id:x}"
    );
    let remedy = "start this node with --initial-cluster-state=existing";
    ConfigError::new("initial-cluster-state", "new", &problem, remedy)
}

fn has_started(config: &Config, id: u64) -> ConfigError {
    let problem = format!(
        "is empty, but member {id:x} has already been bootstrapped, and would forget its votes and acknowledged writes"
    );
    let remedy = format!(
        "name its data directory; if that is lost, run `etcdctl member remove {id:x}`, {ADD_REMEDY}"
    );
    ConfigError::new("data-dir", config.data_dir.display(), &problem, &remedy)
}
