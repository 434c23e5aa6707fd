//! Conversion of forwarded requests and their results.

use super::{ConvertError, NUMBER_MAX, Result, check, position_in, position_out, require, term_in};
use crate::{
    cluster::{AdminCommand, AdminError, AdminErrorKind, Reason, former_texts},
    machine::{AuthenticatedUser, decode_outcome, encode_outcome},
    rpc::{
        Forward, ForwardReply, LeaderRequest, LeaderResult, LeaseRequest, LeaseTime,
        proto::peer::{
            self, admin_command::Command, admin_error::Kind, forward::Request,
            forward_reply::Outcome as Reply, reason_code::Kind as Code,
        },
    },
    types::{Endpoint, NodeId, ShardId},
};

pub(super) fn forward_out(forward: &Forward) -> peer::Forward {
    peer::Forward {
        number: forward.number,
        origin: forward.origin,
        term: forward.term,
        request: Some(match &forward.request {
            LeaderRequest::Write(command) => Request::Command(command.clone()),
            LeaderRequest::Admin(command) => Request::Admin(command_out(command)),
            LeaderRequest::ClientAdmin(user, command) => {
                Request::ClientAdmin(peer::ClientAdminCommand {
                    command: Some(command_out(command)),
                    user: user.as_ref().map(|user| user.name.clone()),
                    as_of: user.as_ref().map_or(0, |user| user.as_of),
                })
            }
            LeaderRequest::Lease(LeaseRequest::KeepAlive(id)) => Request::KeepAlive(*id),
            LeaderRequest::Lease(LeaseRequest::TimeToLive(id)) => Request::TimeToLive(*id),
            LeaderRequest::Lease(LeaseRequest::List) => Request::Leases(peer::AllLeases {}),
        }),
    }
}

pub(super) fn forward_in(forward: peer::Forward) -> Result<Forward> {
    Ok(Forward {
        number: forward.number,
        origin: forward.origin,
        term: term_in(forward.term, "forward.term")?,
        request: match require(forward.request, "forward.request")? {
            Request::Command(command) => {
                check(!command.is_empty(), "forward.command", "empty")?;
                LeaderRequest::Write(command)
            }
            Request::Admin(command) => LeaderRequest::Admin(command_in(command)?),
            Request::ClientAdmin(peer::ClientAdminCommand {
                command,
                user,
                as_of,
            }) => {
                let user = user.map(|name| AuthenticatedUser { name, as_of }.into());
                let command = require(command, "client_admin_command.command")?;
                LeaderRequest::ClientAdmin(user, command_in(command)?)
            }
            Request::KeepAlive(id) => LeaderRequest::Lease(LeaseRequest::KeepAlive(id)),
            Request::TimeToLive(id) => LeaderRequest::Lease(LeaseRequest::TimeToLive(id)),
            Request::Leases(_) => LeaderRequest::Lease(LeaseRequest::List),
        },
    })
}

pub(super) fn reply_out(reply: &ForwardReply) -> peer::ForwardReply {
    peer::ForwardReply {
        number: reply.number,
        origin: reply.origin,
        reason: match &reply.result {
            LeaderResult::NotDone(reason) | LeaderResult::Unknown(reason) => Some(code_out(reason)),
            _ => None,
        },
        outcome: Some(match &reply.result {
            LeaderResult::Applied { at, outcome } => Reply::Applied(peer::Applied {
                at: position_out(*at),
                outcome: encode_outcome(outcome).into(),
            }),
            LeaderResult::Transferring(to) => Reply::Transferring(to.0),
            LeaderResult::Rejected(error) => Reply::Rejected(peer::AdminError {
                kind: kind_out(error.kind).into(),
                text: error.text.clone(),
            }),
            LeaderResult::NotDone(reason) => Reply::NotDone(reason.to_string()),
            LeaderResult::Unknown(reason) => Reply::Unknown(reason.to_string()),
            LeaderResult::NoSpace => Reply::NoSpace(peer::NoSpace {}),
            LeaderResult::Lease(Some(time)) => Reply::Lease(peer::LeaseTime {
                granted: time.granted_s,
                remaining: time.remaining_s,
            }),
            LeaderResult::Lease(None) => Reply::NoLease(peer::NoLease {}),
            LeaderResult::Leases(ids) => Reply::Leases(peer::LeaseIds { ids: ids.clone() }),
        }),
    }
}

pub(super) fn reply_in(reply: peer::ForwardReply) -> Result<ForwardReply> {
    Ok(ForwardReply {
        number: reply.number,
        origin: reply.origin,
        result: match require(reply.outcome, "forward_reply.outcome")? {
            Reply::Applied(applied) => LeaderResult::Applied {
                at: position_in(NUMBER_MAX, applied.at, "applied.at")?,
                outcome: decode_outcome(applied.outcome).map_err(|_| ConvertError::Field {
                    field: "applied.outcome",
                    what: "not an outcome",
                })?,
            },
            Reply::Transferring(to) => LeaderResult::Transferring(NodeId(to)),
            Reply::Rejected(error) => LeaderResult::Rejected(AdminError {
                kind: kind_in(error.kind)?,
                text: error.text,
            }),
            Reply::NotDone(text) => LeaderResult::NotDone(reason_in(reply.reason, text)),
            Reply::Unknown(text) => LeaderResult::Unknown(reason_in(reply.reason, text)),
            Reply::NoSpace(_) => LeaderResult::NoSpace,
            Reply::Lease(time) => LeaderResult::Lease(Some(LeaseTime {
                granted_s: time.granted,
                remaining_s: time.remaining,
            })),
            Reply::NoLease(_) => LeaderResult::Lease(None),
            Reply::Leases(leases) => LeaderResult::Leases(leases.ids),
        },
    })
}

fn code_out(reason: &Reason) -> peer::ReasonCode {
    let kind = match reason {
        Reason::UnansweredPoll => Some(Code::UnansweredPoll(true)),
        Reason::ShardUnavailable(shard) => Some(Code::UnavailableShard(shard.0)),
        Reason::ShardUnconfirmed(shard) => Some(Code::UnconfirmedShard(shard.0)),
        // The others arise on the client's node.
        _ => None,
    };
    peer::ReasonCode { kind }
}

fn reason_in(code: Option<peer::ReasonCode>, text: String) -> Reason {
    match code.map(|code| code.kind) {
        Some(Some(Code::UnansweredPoll(_))) => Reason::UnansweredPoll,
        Some(Some(Code::UnavailableShard(shard))) => Reason::ShardUnavailable(ShardId(shard)),
        Some(Some(Code::UnconfirmedShard(shard))) => Reason::ShardUnconfirmed(ShardId(shard)),
        Some(None) => Reason::Other(text),
        None => former_texts::leader_reason(text),
    }
}

fn command_out(command: &AdminCommand) -> peer::AdminCommand {
    let command = match command.clone() {
        AdminCommand::Add {
            name,
            peer,
            learner,
        } => Command::Add(peer::AddMember {
            name,
            peer_url: peer.to_string(),
            learner,
        }),
        AdminCommand::Remove(id) => Command::Remove(id.0),
        AdminCommand::Promote(id) => Command::Promote(id.0),
        AdminCommand::Move { id, peer } => Command::Move(peer::MoveMember {
            id: id.0,
            peer_url: peer.to_string(),
        }),
        AdminCommand::Introduce {
            id,
            name,
            peer,
            client,
            first,
            data_dir_id,
            supported_version,
        } => Command::Introduce(peer::IntroduceMember {
            id: id.0,
            name,
            peer_url: peer.to_string(),
            client_url: client.to_string(),
            first,
            data_dir_id,
            supported_version,
        }),
        AdminCommand::Replace { old, name, peer } => Command::Replace(peer::ReplaceMember {
            old: old.0,
            name,
            peer_url: peer.to_string(),
        }),
        AdminCommand::Lead(to) => Command::Lead(to.map_or(0, |to| to.0)),
    };
    peer::AdminCommand {
        command: Some(command),
    }
}

fn command_in(command: peer::AdminCommand) -> Result<AdminCommand> {
    Ok(match require(command.command, "admin_command.command")? {
        Command::Add(add) => AdminCommand::Add {
            name: add.name,
            peer: url_in(&add.peer_url, "add_member.peer_url")?,
            learner: add.learner,
        },
        Command::Remove(id) => AdminCommand::Remove(NodeId(id)),
        Command::Promote(id) => AdminCommand::Promote(NodeId(id)),
        Command::Move(change) => AdminCommand::Move {
            id: NodeId(change.id),
            peer: url_in(&change.peer_url, "move_member.peer_url")?,
        },
        Command::Introduce(member) => AdminCommand::Introduce {
            id: NodeId(member.id),
            name: member.name,
            peer: url_in(&member.peer_url, "introduce_member.peer_url")?,
            client: url_in(&member.client_url, "introduce_member.client_url")?,
            first: member.first,
            data_dir_id: member.data_dir_id,
            supported_version: member.supported_version,
        },
        Command::Replace(replace) => AdminCommand::Replace {
            old: NodeId(replace.old),
            name: replace.name,
            peer: url_in(&replace.peer_url, "replace_member.peer_url")?,
        },
        Command::Lead(to) => AdminCommand::Lead(Some(NodeId(to)).filter(|to| to.0 != 0)),
    })
}

fn url_in(url: &str, field: &'static str) -> Result<Endpoint> {
    url.parse().map_err(|_| ConvertError::Field {
        field,
        what: "not a URL",
    })
}

fn kind_out(kind: AdminErrorKind) -> Kind {
    match kind {
        AdminErrorKind::NotFound => Kind::NotFound,
        AdminErrorKind::Exists => Kind::Exists,
        AdminErrorKind::NotLearner => Kind::NotLearner,
        AdminErrorKind::NotReady => Kind::NotReady,
        AdminErrorKind::Unhealthy => Kind::Unhealthy,
        AdminErrorKind::Impossible => Kind::Impossible,
        AdminErrorKind::BadTransferee => Kind::BadTransferee,
        AdminErrorKind::Denied => Kind::Denied,
    }
}

fn kind_in(kind: i32) -> Result<AdminErrorKind> {
    match Kind::try_from(kind) {
        Ok(Kind::NotFound) => Ok(AdminErrorKind::NotFound),
        Ok(Kind::Exists) => Ok(AdminErrorKind::Exists),
        Ok(Kind::NotLearner) => Ok(AdminErrorKind::NotLearner),
        Ok(Kind::NotReady) => Ok(AdminErrorKind::NotReady),
        Ok(Kind::Unhealthy) => Ok(AdminErrorKind::Unhealthy),
        Ok(Kind::Impossible) => Ok(AdminErrorKind::Impossible),
        Ok(Kind::BadTransferee) => Ok(AdminErrorKind::BadTransferee),
        Ok(Kind::Denied) => Ok(AdminErrorKind::Denied),
        Ok(Kind::Unspecified) | Err(_) => Err(ConvertError::Field {
            field: "admin_error.kind",
            what: "unknown",
        }),
    }
}
