//! The entry of this node in the member list, and the command that publishes it.

use super::bootstrap::LocalMember;
use crate::{
    cluster::{AdminCommand, Member, Members},
    config::Config,
};

/// Returns this node as the member list should contain it. `None` if its configured addresses are invalid, which the
/// check of the configuration excludes.
pub(super) fn published(
    config: &Config,
    local: &LocalMember,
    supported_version: u32,
) -> Option<Member> {
    let own = config.member();
    let (peer, client) = config.urls(&own.peer, &own.client)?;
    Some(Member {
        id: local.node,
        name: own.name,
        peer: Some(peer),
        client: Some(client),
        started: true,
        data_dir_id: local.data_dir_id,
        supported_version,
    })
}

/// Returns the command that publishes a member. A new peer URL, or scheme, comes first and without the version, because an
/// introduction with a version keeps the listed URL.
pub(super) fn introduction(own: &Member, members: &Members) -> Option<AdminCommand> {
    let listed = members.get(own.id);
    let has_moved = listed.is_some_and(|it| it.data_dir_id != 0 && it.peer != own.peer);
    Some(AdminCommand::Introduce {
        id: own.id,
        name: own.name.clone(),
        peer: own.peer.clone()?,
        client: own.client.clone()?,
        first: false,
        data_dir_id: own.data_dir_id,
        supported_version: if has_moved { 0 } else { own.supported_version },
    })
}
