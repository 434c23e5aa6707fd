//! Messages and replicas as one line of text each.

use std::collections::BTreeSet;

use sisyphus_base::types::{Index, NodeId};
use sisyphus_raft::{
    Aim, Body, Entry, LossFinding, Membership, NoticeBody, Payload, PeerStatus, Raft,
    ReplicaStatus, RoleName,
};

use crate::cluster::Packet;

/// Formats a packet: sender, receiver, term and content.
pub fn packet(packet: &Packet) -> String {
    let (term, content) = match packet {
        Packet::Message(message) => (message.term, describe(&message.body)),
        Packet::Notice(notice) => (notice.term, describe_notice(&notice.body)),
    };
    let (from, to) = packet.ends();
    format!("{from} → {to} term {term}: {content}")
}

fn describe_notice(body: &NoticeBody) -> String {
    match body {
        NoticeBody::Inquiry { .. } => "inquiry".into(),
        NoticeBody::Report { report, .. } => format!(
            "report, log ends at {}, {} is committed with {}, loss {:?}",
            report.end,
            report.committed.at,
            members(&report.committed.membership),
            report.loss
        ),
        NoticeBody::Fetch { after } => format!("fetch after {after}"),
        NoticeBody::Entries { prev, entries, .. } => {
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("entries after {prev} [{}]", entries.join(" "))
        }
        NoticeBody::Busy => "busy".into(),
        NoticeBody::Call => "call".into(),
        NoticeBody::Probe => "probe".into(),
        NoticeBody::Echo => "echo".into(),
    }
}

/// Formats the loss that a replica reports.
pub fn finding((id, finding): &(NodeId, LossFinding)) -> String {
    let what = match finding {
        LossFinding::PassedOver { latest, holder } => {
            format!("its log is passed over for {latest} of {holder}")
        }
        LossFinding::Unfetchable { holder } => format!("it cannot copy the log of {holder}"),
        LossFinding::SecondLeader { term, leader } => {
            format!("{leader} is the second leader of term {term}")
        }
    };
    format!("{id} raises the alarm: {what}")
}

fn describe(body: &Body) -> String {
    match body {
        Body::PreVote { last } => format!("pre-vote request, log ends at {last}"),
        Body::PreVoteReply { granted: true } => "pre-vote granted".into(),
        Body::PreVoteReply { granted: false } => "pre-vote refused".into(),
        Body::Vote { last, transfer } => {
            let why = if *transfer {
                ", leadership transfer"
            } else {
                ""
            };
            format!("vote request, log ends at {last}{why}")
        }
        Body::VoteReply { granted: true } => "vote granted".into(),
        Body::VoteReply { granted: false } => "vote refused".into(),
        Body::Append {
            prev,
            entries,
            commit,
        } => {
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!(
                "append after {prev} [{}], commit {commit}",
                entries.join(" ")
            )
        }
        Body::LogBehind { commit } => format!("{commit} is committed"),
        Body::AppendAccepted { matched, .. } => format!("append accepted up to {matched}"),
        Body::AppendRejected { prev, hint } => {
            format!("append rejected at {prev}, hint {hint}")
        }
        Body::Heartbeat { commit, round, .. } => {
            format!("heartbeat {round}, commit {commit}")
        }
        Body::HeartbeatReply { round, last, .. } => {
            format!("heartbeat reply {round}, log ends at {last}")
        }
        Body::TimeoutNow => "timeout now".into(),
        Body::Recover { last, .. } => {
            format!("recovery request, log lost after {last}")
        }
        Body::RecoverReply { last, .. } => format!("recovery reply, log ends at {last}"),
        Body::ReadIndex { .. } => "read-index request".into(),
        Body::ReadIndexReply { index, .. } => format!("read index {index}"),
    }
}

/// Formats the result of a read.
pub fn read_end((read, index): &(u64, Option<Index>)) -> String {
    match index {
        Some(index) => format!("read {read} may be served at {index}"),
        None => format!("read {read} is lost"),
    }
}

/// Formats a replica: its role, term, log and indexes.
pub fn replica(id: NodeId, raft: Option<&Raft>, founders: &Membership) -> String {
    let Some(raft) = raft else {
        return format!("{id} is down");
    };
    let status = raft.status();
    let log: Vec<String> = raft.entries().map(entry).collect();
    let log = format!("{}..[{}]", status.first - 1, log.join(" "));
    let ReplicaStatus {
        term,
        commit,
        applied,
        durable,
        ..
    } = status;
    let peers: String = status.progress.iter().map(peer).collect();
    let recovering = match status.recovering {
        true => ", recovering",
        false => "",
    };
    let conflict = match status.conflict {
        Some(conflict) if conflict.is_outvoted => ", outvoted",
        Some(_) => ", in conflict",
        None => "",
    };
    let members = match raft.membership() {
        same if same == founders => String::new(),
        others => format!(", {}", members(others)),
    };
    format!(
        "{id} {}, term {term}, log {log} durable {durable} commit {commit} applied {applied}{recovering}{conflict}{members}{peers}",
        role(raft, &status)
    )
}

/// Formats an entry: its position, and a mark if it contains a membership.
fn entry(entry: &Entry) -> String {
    match entry.payload {
        Payload::Membership(_) => format!("{}:members", entry.at),
        Payload::Noop | Payload::Command { .. } => entry.at.to_string(),
    }
}

/// Formats a membership: the voters, the outgoing ones if it is joint, and the learners.
fn members(membership: &Membership) -> String {
    if membership.is_empty() {
        return "no members".into();
    }
    let ids = |ids: &BTreeSet<NodeId>| {
        let ids: Vec<String> = ids.iter().map(NodeId::to_string).collect();
        ids.join(" ")
    };
    let mut text = format!("voters {}", ids(&membership.voters));
    if membership.is_joint() {
        text += &format!(" and {}", ids(&membership.outgoing));
    }
    for (id, aim) in &membership.learners {
        text += &match aim {
            Aim::Stay => format!(", learner {id}"),
            Aim::Vote => format!(", learner {id} to vote"),
            Aim::Replace(voter) => format!(", learner {id} to replace {voter}"),
        };
    }
    text
}

fn role(raft: &Raft, status: &ReplicaStatus) -> String {
    if raft.is_transferring_leadership() {
        return "transfers leadership".into();
    }
    match (status.role, status.leader) {
        (RoleName::Follower, Some(leader)) => format!("follows {leader}"),
        (RoleName::Follower, None) => match status.vote {
            Some(vote) => format!("has no leader, voted for {vote}"),
            None => "has no leader".into(),
        },
        (role, _) => format!("is {role}"),
    }
}

fn peer((id, peer): (&NodeId, &PeerStatus)) -> String {
    let PeerStatus {
        matched,
        next,
        state,
        ..
    } = peer;
    format!(" | {id} {state} {matched}→{next}")
}
