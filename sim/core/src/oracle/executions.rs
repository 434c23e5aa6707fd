//! The execution of entries, as the first replica of each group reports it.

use bytes::Bytes;
use sisyphus::{
    machine::{EntryOutcome, Machine, Refusal, SlotMap},
    raft::Membership,
    types::{LogPosition, Revision, ShardId},
};

/// An entry that a replica has executed, and its state afterwards.
#[derive(Clone, Debug)]
pub struct Execution {
    /// The group.
    pub shard: ShardId,
    /// The position of the entry.
    pub at: LogPosition,
    /// Its command; empty if it has none.
    pub data: Bytes,
    /// True if the command was not executed, and its sender is told to send it again.
    pub is_declined: bool,
    /// The refusal that its sender is told.
    pub refusal: Option<Refusal>,
    /// The revision of the group.
    pub revision: Revision,
    /// Its log time in milliseconds.
    pub log_time_ms: u64,
    /// Its cluster version.
    pub version: u32,
    /// Its members.
    pub membership: Membership,
    /// The slots of the data shards, if it is the system group of a cluster that has been split.
    pub shards: Option<SlotMap>,
    /// True if the parents of the last split may give up the keys from before it.
    pub has_handed_over: bool,
    /// True if a reservation has no decision.
    pub has_undecided: bool,
}

impl Execution {
    /// Describes the entry that `machine` has applied last.
    pub fn new(shard: ShardId, data: &Bytes, outcome: &EntryOutcome, machine: &Machine) -> Self {
        let reader = machine.reader();
        Execution {
            shard,
            at: machine.applied(),
            data: data.clone(),
            is_declined: outcome.is_err(),
            refusal: outcome
                .as_ref()
                .ok()
                .and_then(|it| it.as_ref().err().cloned()),
            revision: machine.revision(),
            log_time_ms: machine.log_time_ms(),
            version: machine.version(),
            membership: machine.membership().clone(),
            shards: reader.slot_map(),
            has_handed_over: reader.with_order(|order| order.has_founded_shards()) == Some(true),
            has_undecided: reader.with_order(|order| order.has_undecided()) == Some(true),
        }
    }
}
