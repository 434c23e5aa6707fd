//! The rules of membership changes: from an administrative command to a log entry, or to the reason for
//! rejecting it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    AdminCommand, AdminError, AdminErrorKind, CERTIFICATE_REQUIRED, Member, Members, MembersError,
    Roster, member_label,
};
use crate::{
    env::rare,
    raft::{Aim, MembershipChange},
    types::{Endpoint, Index, NodeId},
};

/// A learner that lacks at most this many entries can be promoted manually. Under load, about as many are in
/// transit at any time.
const LAG_MAX: Index = 1_000;

/// The cluster version from which on a member announces its version and its move in separate introductions. The former repeats the URL
/// that the member has read, which would undo a `member update` that was committed meanwhile.
const SEPARATE_MOVES: u32 = 5;

/// The leader's knowledge on which a plan is based.
pub struct LeaderView<'a> {
    /// The applied membership, with no change in progress.
    pub roster: &'a Roster,
    /// The members that the leader has recently received messages from, and the leader itself.
    pub active: BTreeSet<NodeId>,
    /// The number of entries that each follower lacks. Contains only followers that are known to replicate: a
    /// new one counts as active until it has been silent for a while.
    pub lag: BTreeMap<NodeId, Index>,
    /// The cluster version.
    pub cluster_version: u32,
}

/// The contents of the log entry that changes the membership.
#[derive(Debug, PartialEq, Eq)]
pub struct MembershipPlan {
    /// The changes of voters and learners; empty if only names or addresses change.
    pub changes: Vec<MembershipChange>,
    /// The complete new list of members.
    pub members: Members,
}

/// Plans the execution of a command. Panics on a transfer of leadership, which is not a change of the
/// membership.
pub fn plan(command: AdminCommand, leader: &LeaderView<'_>) -> Result<MembershipPlan, AdminError> {
    let mut members = leader.roster.members.clone();
    match command {
        AdminCommand::Add {
            name,
            peer,
            learner,
        } => {
            let aim = if learner { Aim::Stay } else { Aim::Vote };
            add(members, &name, peer, aim)
        }
        AdminCommand::Remove(id) => remove(members, id, leader),
        AdminCommand::Promote(id) => promote(members, id, leader),
        AdminCommand::Move { id, peer } => {
            let member = find(&members, id)?.clone();
            update(
                members,
                Member {
                    peer: Some(peer),
                    ..member
                },
            )
        }
        AdminCommand::Introduce {
            id,
            name,
            peer,
            client,
            first,
            data_dir_id,
            supported_version,
        } => {
            let known = find(&members, id)?;
            check_data_dir(known, first, data_dir_id)?;
            check_version(id, supported_version, leader.cluster_version)?;
            if !known.started && !members.admits(&peer) {
                let kind = AdminErrorKind::Impossible;
                return Err(AdminError::new(kind, CERTIFICATE_REQUIRED));
            }
            let keeps_url = known.data_dir_id != 0 && supported_version >= SEPARATE_MOVES;
            let member = Member {
                id,
                name,
                peer: known.peer.clone().filter(|_| keeps_url).or(Some(peer)),
                client: Some(client),
                started: true,
                data_dir_id: data_dir_id.max(known.data_dir_id),
                supported_version: match supported_version {
                    0 => known.supported_version,
                    version => version,
                },
            };
            if data_dir_id != 0 {
                release_url(&mut members, &member)?;
            }
            update(members, member)
        }
        AdminCommand::Replace { old, name, peer } => replace(members, old, &name, peer, leader),
        AdminCommand::Lead(_) => unreachable!("a transfer of leadership is not a log entry"),
    }
}

fn add(
    mut members: Members,
    name: &str,
    peer: Endpoint,
    aim: Aim,
) -> Result<MembershipPlan, AdminError> {
    let id = members.add(name, peer)?;
    Ok(MembershipPlan {
        changes: vec![MembershipChange::AddLearner(id, aim)],
        members,
    })
}

fn update(mut members: Members, member: Member) -> Result<MembershipPlan, AdminError> {
    members.put(member)?;
    Ok(MembershipPlan {
        changes: Vec::new(),
        members,
    })
}

/// Takes the peer URL of a member that has started away from another one. Members that restart together may exchange their
/// addresses. The other one publishes its own URL as soon as it has started.
fn release_url(members: &mut Members, owner: &Member) -> Result<(), MembersError> {
    let has_url = |other: &Member| owner.peer.iter().any(|url| other.listens_at(url));
    let other = members
        .iter()
        .find(|other| other.id != owner.id && has_url(other));
    match other.cloned() {
        Some(other) => members.put(Member {
            peer: None,
            ..other
        }),
        None => Ok(()),
    }
}

/// Rejects a node that has lost the data directory of the member. `first` and `data_dir_id` are the node's.
fn check_data_dir(known: &Member, first: bool, data_dir_id: u64) -> Result<(), AdminError> {
    let id = known.id;
    if known.data_dir_id != 0 && data_dir_id != 0 && data_dir_id != known.data_dir_id {
        let text = format!("member {id} has lost its disk: it must be added again as a new member");
        return Err(AdminError::new(AdminErrorKind::Exists, text));
    }
    if first && known.started {
        let text = format!("member {id} has started before: its data directory must not be empty");
        return Err(AdminError::new(AdminErrorKind::Exists, text));
    }
    Ok(())
}

/// Rejects a node whose software is older than the cluster. 0 stands for a node that announces no version.
fn check_version(id: NodeId, supported: u32, cluster: u32) -> Result<(), AdminError> {
    if supported == 0 || supported >= cluster {
        return Ok(());
    }
    let text = format!(
        "member {id} supports cluster version {supported}, but the cluster runs at version {cluster}: \
         install a newer release on it"
    );
    Err(AdminError::new(AdminErrorKind::Impossible, text))
}

/// The removed member stays in the list until it is neither voter nor learner, which is at the end of a joint
/// change. The state machine then removes it.
fn remove(
    members: Members,
    id: NodeId,
    leader: &LeaderView<'_>,
) -> Result<MembershipPlan, AdminError> {
    find(&members, id)?;
    let mut voters = leader.roster.membership.voters.clone();
    if voters.remove(&id) {
        if voters.is_empty() {
            return Err(AdminError::last_voter());
        }
        check_quorum(&voters, leader)?;
    }
    Ok(MembershipPlan {
        changes: vec![MembershipChange::Remove(id)],
        members,
    })
}

fn promote(
    members: Members,
    id: NodeId,
    leader: &LeaderView<'_>,
) -> Result<MembershipPlan, AdminError> {
    find(&members, id)?;
    if !(leader.roster.membership.of_full_members().learners).contains_key(&id) {
        let text = "can only promote a learner member";
        return Err(AdminError::new(AdminErrorKind::NotLearner, text));
    }
    let lag = leader.lag.get(&id).filter(|_| leader.active.contains(&id));
    let problem = match lag {
        Some(lag)
            if *lag
                <= rare::bound("the lag of a learner at its promotion", LAG_MAX as usize, 8)
                    as Index =>
        {
            None
        }
        Some(lag) => Some(format!("{id} lacks {lag} entries")),
        None => Some(format!("{id} does not replicate")),
    };
    if let Some(problem) = problem {
        let text = format!("the learner is not in sync with the leader: {problem}");
        return Err(AdminError::new(AdminErrorKind::NotReady, text));
    }
    Ok(MembershipPlan {
        changes: vec![MembershipChange::AddVoter(id)],
        members,
    })
}

/// The new member may take over name and URL. The old one keeps its id until it is removed, and a URL that is not taken: it may
/// still vote, or lead.
fn replace(
    mut members: Members,
    old: NodeId,
    name: &str,
    peer: Endpoint,
    leader: &LeaderView<'_>,
) -> Result<MembershipPlan, AdminError> {
    let membership = &leader.roster.membership.of_full_members();
    let before = find(&members, old)?.clone();
    if before.name == name && leader.active.contains(&old) {
        let text = format!(
            "member {old} has the name {name:?} and is active: stop it, or use another name"
        );
        return Err(AdminError::new(AdminErrorKind::Exists, text));
    }
    members.put(Member {
        name: String::new(),
        ..before
    })?;
    let aim = membership.learners.get(&old);
    let predecessor = aim.and_then(|aim| aim.replaces()).unwrap_or(old);
    for id in [old, predecessor] {
        let holder = members.get(id).filter(|it| it.listens_at(&peer));
        if let Some(holder) = holder.cloned() {
            members.put(Member {
                peer: None,
                ..holder
            })?;
        }
    }
    let id = members.add(name, peer)?;
    let changes = match aim {
        Some(aim) => vec![
            MembershipChange::Remove(old),
            MembershipChange::AddLearner(id, *aim),
        ],
        None => vec![MembershipChange::AddLearner(id, Aim::Replace(old))],
    };
    // Only one learner may replace the old member.
    let others = membership.learners.iter();
    let rivals = others.filter(|(_, aim)| **aim == Aim::Replace(old));
    let rivals = rivals.map(|(rival, _)| MembershipChange::Remove(*rival));
    Ok(MembershipPlan {
        changes: rivals.chain(changes).collect(),
        members,
    })
}

fn find(members: &Members, id: NodeId) -> Result<&Member, AdminError> {
    members
        .get(id)
        .ok_or_else(|| MembersError::NotFound(id).into())
}

/// Rejects a removal that leaves `voters` without an active majority.
fn check_quorum(voters: &BTreeSet<NodeId>, leader: &LeaderView<'_>) -> Result<(), AdminError> {
    let active = voters.intersection(&leader.active).count();
    if active > voters.len() / 2 {
        return Ok(());
    }
    let members = leader.roster.members.iter();
    let silent = members.filter(|it| voters.contains(&it.id) && !leader.active.contains(&it.id));
    let text = format!(
        "only {active} of the {} remaining voters are active: first start or remove {}",
        voters.len(),
        Vec::from_iter(silent.map(|it| member_label(it.id, &it.name))).join(", ")
    );
    Err(AdminError::new(AdminErrorKind::Unhealthy, text))
}

impl From<MembersError> for AdminError {
    fn from(error: MembersError) -> AdminError {
        let kind = match &error {
            MembersError::NotFound(_) => AdminErrorKind::NotFound,
            MembersError::NameTaken(..) | MembersError::PeerTaken(..) => AdminErrorKind::Exists,
            MembersError::TooMany | MembersError::NoIdLeft | MembersError::TooLong { .. } => {
                AdminErrorKind::Impossible
            }
        };
        AdminError::new(kind, error.to_string())
    }
}

#[cfg(test)]
mod tests;
