//! The messages between nodes as release 0.4 generated them. Programs build them from literals, so they cannot gain fields.
//!
//! A message of `peer.proto` that gains one gets a frozen copy here.

#![allow(missing_docs, reason = "the fields are documented in proto/peer.proto")]

pub use crate::generated::peer::{
    AddMember, AdminCommand, AdminError, AllLeases, Append, AppendAccepted, AppendRejected,
    Applied, Batch, ClientAdminCommand, DeliverEnd, Entry, Forward, Heartbeat, HeartbeatReply,
    Hello, IntroduceMember, LeaseIds, LeaseTime, LogBehind, MoveMember, NoLease, NoSpace, Position,
    PreVote, PreVoteReply, Raft, ReadIndex, ReadIndexReply, Recover, RecoverReply, Rejection,
    ReplaceMember, ResumePoint, SnapshotAck, SnapshotChunk, SnapshotInstalled, SnapshotNext,
    SnapshotOffer, SnapshotRefused, SnapshotRequest, SnapshotWelcome, SpaceReport, StateHash,
    TimeoutNow, Vote, VoteReply, admin_command, admin_error, forward, forward_reply, peer_client,
    peer_server, raft, snapshot_ack,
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

pub mod envelope {
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Body {
        #[prost(message, tag = "5")]
        Raft(super::Raft),
        #[prost(message, tag = "6")]
        Forward(super::Forward),
        #[prost(message, tag = "7")]
        ForwardReply(super::ForwardReply),
        #[prost(message, tag = "8")]
        SnapshotChunk(super::SnapshotChunk),
        #[prost(message, tag = "9")]
        SnapshotAck(super::SnapshotAck),
        #[prost(message, tag = "10")]
        SnapshotOffer(super::SnapshotOffer),
        #[prost(message, tag = "11")]
        StateHash(super::StateHash),
        #[prost(message, tag = "13")]
        SpaceReport(super::SpaceReport),
        #[prost(message, tag = "14")]
        SnapshotRequest(super::SnapshotRequest),
    }
}

#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ForwardReply {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub origin: u64,
    #[prost(oneof = "forward_reply::Outcome", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11")]
    pub outcome: Option<forward_reply::Outcome>,
}
