//! Joining: a node with an empty data directory asks a running cluster for a place.

use std::time::Duration;

use super::{
    bootstrap::{Dialer, LocalMember, decode_member, first_endpoint, taking_place},
    start_error::StartError,
};
use crate::{
    client::{Client, ClientError},
    cluster::{CERTIFICATE_REQUIRED, Members},
    config::{self, Config},
    env::rare,
    proto::{
        etcdserverpb as pb,
        etcdserverpb::{Introduction, MemberAddRequest, MemberUpdateRequest},
    },
    rng::Rng,
    types::NodeId,
};

/// The timeout of a request to the cluster.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of attempts to join. After that the process ends, and its supervisor restarts it.
pub(super) const ATTEMPTS_MAX: u32 = 60;

/// The pause between two attempts. Most obstacles are temporary: another membership change, or the recent activity
/// of the member to replace.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

const LOGIN_REMEDY: &str = "start this node with --join-user-file, or register its peer address with `sicli cluster add`; \
     after the loss of its disk, with `sicli cluster replace`";

/// Joins the cluster of the members at `addresses`.
pub(super) async fn join(
    config: &Config,
    own: &config::InitialMember,
    addresses: &[String],
    dialer: &Dialer,
) -> Result<LocalMember, StartError> {
    let failed = |reason: String| StartError::Join {
        addresses: addresses.join(","),
        reason,
    };
    let mut client = dialer.client(addresses, REQUEST_TIMEOUT).map_err(failed)?;
    let mut last = String::new();
    for _ in 0..rare::bound("the attempts to join", ATTEMPTS_MAX as usize, 2) {
        match try_join(&mut client, config, own, &dialer.rng).await {
            Ok(Some(member)) => return Ok(member),
            // The members have changed: the next step follows at once.
            Ok(None) => continue,
            Err(error) => {
                let reason = match client.was_denied() {
                    true => format!("{error}: {LOGIN_REMEDY}"),
                    false => error.to_string(),
                };
                if reason != last {
                    last = reason;
                    tracing::warn!("not a member yet: {last}");
                }
            }
        }
        dialer.clock.sleep(PAUSE).await;
    }
    Err(failed(last))
}

/// Performs the next step of joining: reads the member list, then adds or introduces this node. Every step can be
/// repeated safely, even if the result of the previous one is unknown.
async fn try_join(
    client: &mut Client,
    config: &Config,
    own: &config::InitialMember,
    rng: &Rng,
) -> Result<Option<LocalMember>, ClientError> {
    let list = client.members().await?;
    let cluster = list.header.map_or(0, |header| header.cluster_id);
    if cluster != config.cluster_id() {
        return Err(ClientError::Refused {
            endpoint: config.join.join(","),
            reason: format!(
                "it belongs to cluster {cluster:x}, and `cluster` = {:?} is {:x}; a cluster that was bootstrapped with \
                 etcd's settings has the name {:?}",
                config.cluster,
                config.cluster_id(),
                Config::cluster_of_id(cluster)
            ),
        });
    }
    let urls = config.urls(&own.peer, &own.client);
    // Before the first step, which would leave a member behind that can never start.
    let members = Members::founding(list.members.iter().map(decode_member));
    if urls.as_ref().is_some_and(|(peer, _)| !members.admits(peer)) {
        return Err(ClientError::Refused {
            endpoint: config.join.join(","),
            reason: CERTIFICATE_REQUIRED.to_owned(),
        });
    }
    let (peer, client_url) = urls
        .map(|(peer, client)| (peer.to_string(), client.to_string()))
        .unwrap_or_default();
    let addition = |replaces| MemberAddRequest {
        peer_urls: vec![peer.clone()],
        is_learner: false,
        name: own.name.clone(),
        replaces,
    };
    match list.members.iter().find(|member| is_own(member, own)) {
        None => client.add_member(&addition(0)).await.map(|_| None),
        Some(old) if old.started || is_unknown_founder(old, config) => {
            client.add_member(&addition(old.id)).await.map(|_| None)
        }
        Some(prepared) => {
            let introduction = MemberUpdateRequest {
                id: prepared.id,
                peer_urls: vec![peer.clone()],
                introduction: Some(Introduction {
                    name: own.name.clone(),
                    client_url: client_url.clone(),
                    first: true,
                }),
            };
            let members = match client.update_member(&introduction).await {
                // An administrator has prepared the place. The node introduces itself as a peer, like a founder.
                Err(_) if client.was_denied() && has_own_address(prepared, own) => members,
                introduced => Members::founding(introduced?.iter().map(decode_member)),
            };
            let node = NodeId(prepared.id);
            Ok(Some(taking_place(node, &list.members, members, rng)))
        }
    }
}

/// Returns true if a member that has not started is a founder, and the configuration does not list it. The founding membership
/// is in no log entry, so after a power loss during its first start only the configuration could provide it. A replacement
/// receives the membership with the log.
fn is_unknown_founder(member: &pb::Member, config: &Config) -> bool {
    let mut configured = config.members.iter();
    !member.is_learner && !configured.any(|founder| founder.id.0 == member.id)
}

/// Returns true if a listed member is this node: it has its name, or it has its peer URL and no name yet.
fn is_own(member: &pb::Member, own: &config::InitialMember) -> bool {
    member.name == own.name || (member.name.is_empty() && has_own_address(member, own))
}

/// Returns true if a listed member has the peer URL of this node.
pub(super) fn has_own_address(member: &pb::Member, own: &config::InitialMember) -> bool {
    first_endpoint(&member.peer_urls).is_some_and(|peer| peer.authority() == own.peer)
}
