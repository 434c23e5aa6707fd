//! The messages between nodes as release 0.4 generated them. Programs build them from literals, so they cannot gain fields.
//!
//! A message of `peer.proto` that gains one gets a frozen copy here.

#![allow(missing_docs, reason = "the fields are documented in proto/peer.proto")]

pub use crate::generated::peer::{
    AddMember, AdminCommand, AdminError, AllLeases, Append, AppendAccepted, AppendRejected,
    Applied, Batch, ClientAdminCommand, DeliverEnd, Entry, Forward, ForwardReply, Heartbeat,
    HeartbeatReply, Hello, IntroduceMember, LeaseIds, LeaseTime, LogBehind, MoveMember, NoLease,
    NoSpace, Position, PreVote, PreVoteReply, Raft, ReadIndex, ReadIndexReply, Recover,
    RecoverReply, Rejection, ReplaceMember, ResumePoint, SnapshotAck, SnapshotChunk,
    SnapshotInstalled, SnapshotNext, SnapshotOffer, SnapshotRefused, SnapshotRequest,
    SnapshotWelcome, SpaceReport, StateHash, TimeoutNow, Vote, VoteReply, admin_command,
    admin_error, envelope, forward, forward_reply, peer_client, peer_server, raft, snapshot_ack,
};

#[derive(Clone, PartialEq, prost::Message)]
pub struct Envelope {
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    #[prost(uint32, tag = "2")]
    pub shard: u32,
    #[prost(uint64, tag = "3")]
    pub from: u64,
    #[prost(uint64, tag = "4")]
    pub to: u64,
    #[prost(oneof = "envelope::Body", tags = "5, 6, 7, 8, 9, 10, 11, 13, 14")]
    pub body: Option<envelope::Body>,
}
