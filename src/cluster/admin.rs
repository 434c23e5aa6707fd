//! Administrative commands: changes of membership and leadership that an operator, or a starting node,
//! requests.

use std::fmt;

use super::Roster;
use crate::types::{Endpoint, NodeId};

/// A command about members or leadership. The leader executes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Adds a node under a new id. It starts as a learner and is promoted once it has caught up.
    Add {
        /// Its name; may be empty until it has started.
        name: String,
        /// Its URL for the other members.
        peer: Endpoint,
        /// True to keep it a learner.
        learner: bool,
    },
    /// Removes a member permanently.
    Remove(NodeId),
    /// Promotes a learner that has caught up to a voter.
    Promote(NodeId),
    /// Changes the peer URL of a member.
    Move {
        /// The member.
        id: NodeId,
        /// Its new URL for the other members.
        peer: Endpoint,
    },
    /// Publishes the data of a member that starts. Only the member itself sends it.
    Introduce {
        /// The member.
        id: NodeId,
        /// Its name.
        name: String,
        /// Its URL for the other members.
        peer: Endpoint,
        /// Its URL for clients.
        client: Endpoint,
        /// True if its data directory is empty. The command is then rejected if a member with this id has ever
        /// started.
        first: bool,
        /// The id of its data directory; 0 if it has none yet. The command is rejected if the member has
        /// published another one.
        data_dir_id: u64,
        /// The newest cluster version that it supports; 0 if it has not started yet, or has moved. With version 5 or later,
        /// a member that has run keeps its listed peer URL.
        supported_version: u32,
    },
    /// Adds a node in place of a member that is gone or has lost its data. Once the new node has caught up, it
    /// becomes a voter and the old member is removed, in one step (thesis §4.3). Until then the old member
    /// counts as an absent voter. An old member that does not vote is removed at once.
    Replace {
        /// The member to remove.
        old: NodeId,
        /// The name of the new node; may be the old member's.
        name: String,
        /// The new node's URL for the other members; may be the old member's.
        peer: Endpoint,
    },
    /// Transfers leadership (thesis §3.10) to this voter, or to the most suitable one.
    Lead(Option<NodeId>),
}

/// A rejected administrative command. It had no effect, and no other node would execute it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct AdminError {
    /// The category.
    pub kind: AdminErrorKind,
    /// The reason.
    pub text: String,
}

/// Rejected commands by remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminErrorKind {
    /// There is no member with this id.
    NotFound,
    /// Another member has this name, URL or id.
    Exists,
    /// The member is not a learner.
    NotLearner,
    /// The learner has not caught up.
    NotReady,
    /// Too few voters are reachable.
    Unhealthy,
    /// The command can never succeed.
    Impossible,
    /// The member cannot lead.
    BadTransferee,
    /// The caller is not an administrator.
    Denied,
}

impl AdminError {
    /// Creates an error of this kind.
    pub fn new(kind: AdminErrorKind, text: impl Into<String>) -> AdminError {
        let text = text.into();
        AdminError { kind, text }
    }

    /// Returns the refusal to remove the last voter.
    #[doc(hidden)]
    pub fn last_voter() -> AdminError {
        let text = "the last voter cannot be removed: the cluster would end";
        AdminError::new(AdminErrorKind::Impossible, text)
    }
}

/// For auditors.
impl fmt::Display for AdminCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminCommand::Add { name, peer, .. } => write!(f, "add member {name:?} at {peer}"),
            AdminCommand::Remove(id) => write!(f, "remove member {id}"),
            AdminCommand::Promote(id) => write!(f, "promote member {id}"),
            AdminCommand::Move { id, peer } => write!(f, "move member {id} to {peer}"),
            AdminCommand::Introduce { id, name, peer, .. } => {
                write!(f, "introduce member {id} as {name:?} at {peer}")
            }
            AdminCommand::Replace { old, name, peer } => {
                write!(f, "replace member {old} by {name:?} at {peer}")
            }
            AdminCommand::Lead(Some(id)) => write!(f, "transfer leadership to member {id}"),
            AdminCommand::Lead(None) => f.write_str("transfer leadership"),
        }
    }
}

impl AdminCommand {
    /// Returns true if the membership is as the command requires, even if another command caused it. A reply
    /// can be lost together with the leader that the command removes. False for transfers of leadership,
    /// which are not part of the membership.
    pub fn is_fulfilled(&self, roster: &Roster) -> bool {
        let Roster {
            membership,
            members,
            ..
        } = roster;
        let at = |url: &Endpoint| {
            members
                .iter()
                .find(|member| member.peer.as_ref() == Some(url))
        };
        match self {
            AdminCommand::Add { peer, .. } => at(peer).is_some(),
            AdminCommand::Remove(id) => members.was_removed(*id),
            AdminCommand::Promote(id) => membership.voters.contains(id),
            AdminCommand::Move { id, peer } => at(peer).is_some_and(|member| member.id == *id),
            AdminCommand::Introduce { id, peer, name, .. } => at(peer)
                .is_some_and(|member| member.id == *id && member.name == *name && member.started),
            AdminCommand::Replace { old, peer, .. } => {
                at(peer).is_some_and(|member| member.id != *old)
            }
            AdminCommand::Lead(_) => false,
        }
    }
}
