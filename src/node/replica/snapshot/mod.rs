//! Snapshots: a follower whose next entry is no longer in the leader's log receives the whole state machine
//! instead (§7).
//!
//! A snapshot is sent in chunks. Several are in transit at a time ([`window`]), with a rate limit and in a lane of
//! their own, so that neither heartbeats nor writes wait for them ([`sender`]). If a transfer breaks, the receiver keeps
//! what has arrived, and the next transfer continues there ([`receiver`]). The leader decides which follower
//! receives a snapshot at which time, and which part of the log is kept for it ([`schedule`]).

pub(super) mod receiver;
pub(super) mod schedule;
pub(super) mod sender;
#[cfg(test)]
mod tests;
pub(super) mod window;
