//! Administrative commands on the leader: changes of members and leadership.

use std::collections::BTreeSet;

use super::departures::Departures;
use crate::{
    cluster::{AdminCommand, AdminError, AdminErrorKind, LeaderView, MembershipPlan, Roster, plan},
    env::task::watch,
    machine::{Caller, Command, MoveObstacle, Reader, Request},
    node::{
        NodeOptions,
        replica::{
            group::RaftGroup,
            proposer::{Proposer, RequestStep},
        },
    },
    raft::{Aim, MembershipChange, MembershipError, PeerState, ReplicaStatus, TransferError},
    rpc::LeaderResult,
    types::{LogPosition, NodeId, ShardId},
};

/// The reason for postponing a command while the applied membership is not the last one in the log.
const CHANGE_IN_PROGRESS: &str = "another change of members is in progress";

/// The number of election timeouts for which the first new member waits for the cluster version.
const VERSION_TIMEOUTS: u64 = 2;

/// The same for which a standby that is to lead stays a voter.
const SUCCESSOR_TIMEOUTS: u64 = 20;

/// The state that the leader plans changes of members with.
pub(super) struct Admin {
    /// Reads the applied users.
    reader: Reader,
    /// The applied membership.
    roster: watch::Receiver<Roster>,
    /// The last entry with a list of members that this node proposed.
    listed: LogPosition,
    /// The time until which new members wait for the cluster version, in microseconds; `None` before the first one.
    version_deadline_us: Option<u64>,
    /// The standby that was last asked to lead, and the time until which it is to vote for that, in microseconds.
    successor: Option<(NodeId, u64)>,
    /// The maximum number of members that are added as learners.
    learners_max: usize,
    pub(super) departures: Departures,
}

impl Admin {
    /// Creates the state of a replica that has proposed nothing.
    pub(super) fn new(
        reader: Reader,
        roster: watch::Receiver<Roster>,
        options: &NodeOptions,
    ) -> Self {
        Admin {
            departures: Departures::new(reader.clone()),
            reader,
            roster,
            listed: LogPosition::default(),
            version_deadline_us: None,
            successor: None,
            learners_max: options.learners_max.unwrap_or(usize::MAX),
        }
    }

    /// Returns the member that must vote in order to lead.
    pub(super) fn successor(&self, now_us: u64) -> Option<NodeId> {
        let (id, until_us) = self.successor?;
        (now_us < until_us).then_some(id)
    }

    /// Executes the command of a caller, if this node leads, and logs it for auditors. The `obstacle` keeps a leaving member in a shard.
    pub(super) fn execute(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        command: AdminCommand,
        caller: &Caller,
        obstacle: Option<(ShardId, MoveObstacle)>,
    ) -> RequestStep {
        if !group.is_leader() {
            return RequestStep::NotLeader(group.raft.leader());
        }
        let (user, text) = (caller.name(), command.to_string());
        let departure = self.departures.proposed();
        let step = match command {
            // Until then it may not know the latest users.
            _ if *caller != Caller::Cluster && !group.has_applied_own_term() => {
                RequestStep::Busy("the leader has just been elected")
            }
            _ if self.reader.settings().auth.check_root(caller).is_err() => {
                let raft = group.raft.brief();
                match raft.applied < raft.commit {
                    // Another node may have applied the permission already.
                    true => RequestStep::Busy("the leader has not applied the latest users"),
                    false => rejected(AdminErrorKind::Denied, "permission denied"),
                }
            }
            AdminCommand::Add { .. } if self.awaits_version(group, proposer) => {
                RequestStep::Busy("the cluster has just been bootstrapped")
            }
            AdminCommand::Lead(Some(to)) if group.raft.membership().is_standby(to) => {
                let wait_us =
                    SUCCESSOR_TIMEOUTS * group.limits.election_timeout().as_micros() as u64;
                self.successor = Some((to, group.now_us() + wait_us));
                RequestStep::Busy("the member has to become a voter of shard 0 first")
            }
            AdminCommand::Lead(to) => transfer_leadership(group, to),
            command => self.change_membership(group, proposer, command, obstacle),
        };
        match &step {
            RequestStep::Settled(LeaderResult::Rejected(_)) if *caller == Caller::Cluster => {}
            RequestStep::Settled(LeaderResult::Rejected(error)) => {
                tracing::warn!(target: "audit", user, "refused to {text}: {error}");
            }
            // A removal is repeated while it waits. It begins when its member is told to leave the shards.
            RequestStep::Settled(LeaderResult::NotDone(_))
                if self.departures.proposed() == departure => {}
            RequestStep::Proposed(_) | RequestStep::Settled(_) => {
                tracing::info!(target: "audit", user, "began to {text}");
            }
            _ => {}
        }
        step
    }

    /// Returns true for a short time while a new cluster is at its first version. A member that is added then, and does not
    /// run, would keep it there.
    fn awaits_version(&mut self, group: &RaftGroup, proposer: &Proposer) -> bool {
        let now_us = group.now_us();
        let wait_us = VERSION_TIMEOUTS * group.limits.election_timeout().as_micros() as u64;
        proposer.cluster_version() == 1
            && now_us < *self.version_deadline_us.get_or_insert(now_us + wait_us)
    }

    fn change_membership(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        command: AdminCommand,
        obstacle: Option<(ShardId, MoveObstacle)>,
    ) -> RequestStep {
        let status = group.raft.status();
        if !self.roster_is_latest(group, &status) {
            return RequestStep::Busy(CHANGE_IN_PROGRESS);
        }
        // The rules need to know who votes.
        let roster = Roster {
            membership: group.raft.membership().clone(),
            ..self.roster.borrow().clone()
        };
        let learners = roster.membership.true_learners();
        let learners = learners.filter(|(_, aim)| *aim == Aim::Stay).count();
        if matches!(command, AdminCommand::Add { learner: true, .. })
            && learners >= self.learners_max
        {
            return rejected(
                AdminErrorKind::Impossible,
                "too many learner members in cluster",
            );
        }
        let view = leader_view(&status, &roster, proposer.cluster_version());
        let planned = plan(command, &view);
        let changes = planned.iter().flat_map(|plan| &plan.changes);
        let removed = changes.filter_map(|change| match change {
            MembershipChange::Remove(id) => Some(*id),
            _ => None,
        });
        let removed = BTreeSet::from_iter(removed);
        let delay = (self.departures).delays(group, proposer, removed, &view.active, obstacle);
        if let Some(reason) = delay {
            return RequestStep::Settled(LeaderResult::NotDone(reason));
        }
        let taken = match planned {
            Ok(plan) => propose_plan(group, proposer, plan),
            Err(error) => RequestStep::Settled(LeaderResult::Rejected(error)),
        };
        if let RequestStep::Proposed(at) = taken {
            self.listed = at;
        }
        taken
    }

    /// Returns true if the applied list of members is the last one in the log. A plan contains the whole list,
    /// so it would revert changes that it does not know. Lists of earlier leaders are applied once an entry of
    /// this term is.
    fn roster_is_latest(&self, group: &RaftGroup, status: &ReplicaStatus) -> bool {
        let of_this_term = group.has_applied_own_term();
        let listed = self.listed.term < status.term || self.listed.index <= status.applied;
        of_this_term
            && listed
            && self.roster.borrow().membership == group.raft.membership().of_full_members()
    }
}

fn transfer_leadership(group: &mut RaftGroup, to: Option<NodeId>) -> RequestStep {
    let own = group.outbox.node;
    if to == Some(own) && group.raft.leader() == to {
        return RequestStep::Settled(LeaderResult::Transferring(own));
    }
    match group.raft.transfer_leadership(to) {
        Ok(to) => RequestStep::Settled(LeaderResult::Transferring(to)),
        Err(TransferError::NotLeader { leader }) => RequestStep::NotLeader(leader),
        Err(TransferError::Busy(_)) => RequestStep::Busy("leadership is being transferred"),
        Err(error @ TransferError::NoVoter(_)) => {
            rejected(AdminErrorKind::BadTransferee, error.to_string())
        }
        Err(error @ TransferError::NoSuccessor) => {
            rejected(AdminErrorKind::Unhealthy, error.to_string())
        }
    }
}

fn propose_plan(
    group: &mut RaftGroup,
    proposer: &mut Proposer,
    plan: MembershipPlan,
) -> RequestStep {
    let MembershipPlan { changes, members } = plan;
    if changes.is_empty() {
        return proposer.propose(
            group,
            Command::anonymous(Request::Members(members)).encode(),
        );
    }
    let at = group.raft.propose_membership(&changes, members.encode());
    match at {
        Ok(at) => RequestStep::Proposed(at),
        Err(MembershipError::NotLeader { leader }) => RequestStep::NotLeader(leader),
        Err(MembershipError::Busy) => RequestStep::Busy(CHANGE_IN_PROGRESS),
        Err(MembershipError::Unsound(why)) => rejected(AdminErrorKind::Impossible, why),
    }
}

fn rejected(kind: AdminErrorKind, text: impl Into<String>) -> RequestStep {
    RequestStep::Settled(LeaderResult::Rejected(AdminError::new(kind, text)))
}

fn leader_view<'a>(
    status: &ReplicaStatus,
    roster: &'a Roster,
    cluster_version: u32,
) -> LeaderView<'a> {
    let peers = status.progress.iter();
    let active = peers.clone().filter(|(_, peer)| peer.active);
    let replicating = peers.filter(|(_, peer)| peer.state == PeerState::Replicate);
    LeaderView {
        roster,
        active: active.map(|(id, _)| *id).chain([status.id]).collect(),
        lag: replicating
            .map(|(id, peer)| (*id, status.last.index.saturating_sub(peer.matched)))
            .collect(),
        cluster_version,
    }
}
