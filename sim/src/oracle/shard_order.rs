//! SHRD, the order of shards: a data shard applies only revisions that the system group has given to it, in increasing order,
//! and the system group relies only on what the shards have applied. No decision exceeds a message between peers (MEM).
//!
//! It also merges the logs of all groups for the [reference store](super::reference). An entry of the system group that hands out
//! revisions is *complete* once each of them is used or abandoned.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{OrderedBody, ShardCommand, decision_bytes_max},
    types::{LogPosition, Revision, ShardId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation, executions::Execution};

use super::reference::{ExecutedCommand, OrderedEntry};

/// The oracle with the progress of all groups.
#[derive(Debug, Default)]
pub(super) struct MergedOrder {
    /// The revision of each data shard that has executed an entry.
    reached: BTreeMap<ShardId, Revision>,
    /// The revision at the split.
    split: Option<Revision>,
    /// The allocations by their last revisions: the first one, and the shard.
    allocations: BTreeMap<Revision, (Revision, ShardId)>,
    /// The commands for which leaders have proposed reservations.
    proposed: BTreeMap<LogPosition, Vec<Bytes>>,
    /// The commands whose revisions are reserved and have no decision.
    undecided: BTreeMap<Revision, ExecutedCommand>,
    /// The commands at the revisions of entries that have not been merged.
    writes: BTreeMap<Revision, ExecutedCommand>,
}

/// An entry of the system group that may wait for shards.
#[derive(Debug)]
pub(super) struct OpenEntry {
    entry: OrderedEntry,
    /// The shards that it has given revisions to, each with the last one.
    awaited: Vec<(ShardId, Revision)>,
}

fn ensure(holds: bool, what: impl FnOnce() -> String) -> OracleResult {
    holds
        .then_some(())
        .ok_or_else(|| Violation::new("SHRD", what()))
}

/// Returns the command of the protocol in an entry, unless it was declined.
fn accepted(execution: &Execution) -> Option<ShardCommand> {
    let is_one = ShardCommand::is_one(&execution.data) && !execution.is_declined;
    is_one.then(|| ShardCommand::decode(execution.data.clone()).ok())?
}

fn command(execution: &Execution, data: Bytes) -> ExecutedCommand {
    ExecutedCommand {
        data,
        group: execution.shard,
        log_time_ms: execution.log_time_ms,
        version: execution.version,
        refusal: execution.refusal.clone(),
    }
}

impl MergedOrder {
    /// Records the commands of a proposed reservation.
    pub fn reserved(&mut self, at: LogPosition, commands: Vec<Bytes>) {
        self.proposed.insert(at, commands);
    }

    /// Checks an entry of a data shard.
    pub fn data_entry(&mut self, execution: &Execution) -> OracleResult {
        let shard = execution.shard;
        let at = execution.at;
        let before = self.reached.insert(shard, execution.revision).unwrap_or(0);
        let Some(ShardCommand::Ordered { revision, body, .. }) = accepted(execution) else {
            return Ok(());
        };
        ensure(revision > before, || {
            format!("entry {at} of {shard} has revision {revision}, but the shard was at {before}")
        })?;
        if let OrderedBody::Request { command: data, .. } = body {
            let allocation = self.allocations.range(execution.revision..).next();
            let is_own = allocation.is_some_and(|(_, it)| it.0 <= revision && it.1 == shard);
            ensure(is_own, || {
                format!(
                    "entry {at} of {shard} has revision {revision}, which was not given to the shard"
                )
            })?;
            self.writes.insert(revision, command(execution, data));
        }
        Ok(())
    }

    /// Checks an entry of the system group, and returns it for the merge.
    pub fn system_entry(&mut self, execution: &Execution) -> Result<OpenEntry, Violation> {
        let at = execution.at;
        let revision = execution.revision;
        if execution.shards.is_some() {
            self.split.get_or_insert(revision - 1);
        }
        let proposed = self.proposed.remove(&at);
        if let Ok(ShardCommand::Reserve { .. }) = ShardCommand::decode(execution.data.clone()) {
            self.undecided.clear();
        }
        let mut awaited = Vec::new();
        match accepted(execution) {
            Some(ShardCommand::Allocate(requests)) => {
                let mut last = revision;
                for request in requests.iter().rev() {
                    self.check_reached(request.shard, request.applied)?;
                    let first = last + 1 - Revision::from(request.count);
                    self.allocations
                        .entry(last)
                        .or_insert((first, request.shard));
                    awaited.extend((request.count > 0).then_some((request.shard, last)));
                    last = first - 1;
                }
            }
            Some(ShardCommand::Report(shard, report)) => {
                self.check_reached(shard, report.revision)?
            }
            Some(ShardCommand::Reserve { .. }) => {
                let commands = proposed.unwrap_or_default().into_iter().rev();
                let commands = commands.map(|data| command(execution, data));
                self.undecided.extend((0..=revision).rev().zip(commands));
            }
            Some(ShardCommand::Decide { revision, .. }) => self.decide(execution, revision)?,
            _ => {}
        }
        if !execution.has_undecided {
            self.undecided.clear();
        }
        for shard in execution.shards.iter().flat_map(|map| map.all().iter()) {
            ensure(
                !execution.has_handed_over || self.reached.contains_key(&shard),
                || format!("entry {at} gives up the keys of {shard} before its first entry"),
            )?;
        }
        let data = (!execution.is_declined).then_some(execution.data.clone());
        let entry = OrderedEntry {
            at,
            command: command(execution, data.unwrap_or_default()),
            writes: Vec::new(),
            sharded: execution.shards.clone().map(|map| (map, revision)),
        };
        Ok(OpenEntry { entry, awaited })
    }

    fn decide(&mut self, execution: &Execution, revision: Revision) -> OracleResult {
        let at = execution.at;
        let bytes = execution.data.len();
        if bytes > decision_bytes_max() {
            return Err(Violation::new(
                "MEM",
                format!("entry {at} is a decision of {bytes} bytes"),
            ));
        }
        let reserved = self.undecided.remove(&revision);
        ensure(reserved.is_some(), || {
            format!("entry {at} decides revision {revision}, which is not reserved")
        })?;
        let decided = reserved.map(|reserved| ExecutedCommand {
            group: SHARD,
            refusal: execution.refusal.clone(),
            ..reserved
        });
        self.writes.extend(decided.map(|it| (revision, it)));
        Ok(())
    }

    /// Checks that a shard has applied a revision that the system group is told of. It drops directives by that.
    fn check_reached(&self, shard: ShardId, reported: Revision) -> OracleResult {
        let reached = self
            .reached
            .get(&shard)
            .copied()
            .max(self.split)
            .unwrap_or(0);
        ensure(reported <= reached, || {
            format!("{shard} reports revision {reported}, but has applied only {reached}")
        })
    }

    /// Returns true if each revision of an entry is used or abandoned. The earlier entries must be complete.
    pub fn is_complete(&self, open: &OpenEntry) -> bool {
        let last = open
            .entry
            .sharded
            .as_ref()
            .map_or(0, |(_, revision)| *revision);
        let has_reached =
            |(shard, last): &(ShardId, Revision)| self.reached.get(shard) >= Some(last);
        open.awaited.iter().all(has_reached) && self.undecided.range(..=last).next().is_none()
    }

    /// Returns the first entry that has not been merged, with the writes at its revisions.
    pub fn merge(&mut self, open: OpenEntry) -> OrderedEntry {
        let mut entry = open.entry;
        if let Some((_, last)) = entry.sharded {
            let later = self.writes.split_off(&(last + 1));
            entry.writes = std::mem::replace(&mut self.writes, later)
                .into_iter()
                .collect();
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::{
        machine::{RevisionRequest, SlotMap},
        raft::Membership,
    };

    use super::*;

    fn execution(shard: u32, revision: Revision, command: &ShardCommand) -> Execution {
        Execution {
            shard: ShardId(shard),
            at: LogPosition { term: 1, index: 9 },
            data: command.encode(),
            is_declined: false,
            refusal: None,
            revision,
            log_time_ms: 0,
            version: sisyphus::machine::VERSION,
            membership: Membership::default(),
            shards: (shard == 0).then(|| SlotMap::new(2)),
            has_handed_over: false,
            has_undecided: true,
        }
    }

    /// Gives the two revisions up to `last` to a shard.
    fn allocate(order: &mut MergedOrder, shard: u32, last: Revision) -> OpenEntry {
        let command = ShardCommand::Allocate(vec![RevisionRequest {
            shard: ShardId(shard),
            count: 2,
            applied: 0,
        }]);
        order.system_entry(&execution(0, last, &command)).unwrap()
    }

    fn apply(
        order: &mut MergedOrder,
        shard: u32,
        revision: Revision,
        body: OrderedBody,
    ) -> OracleResult {
        let after = 0;
        order.data_entry(&execution(
            shard,
            revision,
            &ShardCommand::Ordered {
                revision,
                after,
                body,
            },
        ))
    }

    fn request() -> OrderedBody {
        let used = 1;
        let command = Bytes::from_static(b"request");
        OrderedBody::Request { used, command }
    }

    #[test]
    fn an_allocation_is_complete_when_its_revisions_are_used_or_abandoned() {
        let mut order = MergedOrder::default();
        let first = allocate(&mut order, 1, 11);
        let second = allocate(&mut order, 2, 13);
        apply(&mut order, 2, 13, request()).unwrap();
        apply(&mut order, 1, 10, request()).unwrap();
        assert!(!order.is_complete(&first));
        apply(&mut order, 1, 11, OrderedBody::Close).unwrap();
        for (open, revision) in [(first, 10), (second, 13)] {
            assert!(order.is_complete(&open));
            let writes = order.merge(open).writes;
            assert_eq!(Vec::from_iter(writes.iter().map(|(at, _)| *at)), [revision]);
        }
    }

    #[test]
    fn a_foreign_revision_and_an_earlier_one_are_violations() {
        let mut order = MergedOrder::default();
        allocate(&mut order, 1, 11);
        assert!(apply(&mut order, 2, 10, request()).is_err());
        assert_eq!(apply(&mut order, 1, 11, request()), Ok(()));
        assert!(apply(&mut order, 1, 10, request()).is_err());
        assert!(
            apply(&mut order, 1, 12, request()).is_err(),
            "not given yet"
        );
    }
}
