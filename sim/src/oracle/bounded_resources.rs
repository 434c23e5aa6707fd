//! MEM, bounded resources: nothing grows without a bound (thesis §5).
//!
//! * The entries in flight from a leader to a follower, sent and not acknowledged (thesis §10.2.1: pipelining):
//!   checked at every append.
//! * The log in memory and on disk, memtables, tables and their contents, files, and open files: checked four times a
//!   second, from the status of the node and from its drive.
//!
//! The bounds follow from the limits of the servers. A log is truncated up to the durable state of the state
//! machine. So it contains the entries that are kept for followers, the uncommitted ones, and those of
//! memtables that are not flushed.

use std::collections::BTreeMap;

use sisyphus::{
    config::Limits,
    node::Event,
    raft::{Body, Message},
    types::{Index, NodeId, ShardId},
};

use sisyphus_sim_core::{
    oracle::{OracleResult, Resources, Violation},
    plan::{FaultKind, Plan},
};

use super::EventOracle;

/// The size of an entry without its command, in bytes.
const ENTRY_BYTES: u64 = 32;

/// The factor by which more log is kept while a follower receives a snapshot.
const HELD_PER_KEPT: u64 = 4;

/// The number of memtables whose entries may still be in the log: the active one, the frozen ones, and those
/// whose flush has not led to a truncation yet.
const UNFLUSHED_MEMTABLES: u64 = 16;

/// The number of a store's files besides its live tables: the manifest and its successor, unfinished tables,
/// and obsolete ones.
const FILES_BESIDE_TABLES: u64 = 64;

/// The number of open files that have no name any more, or are neither in the log nor in the store.
const UNNAMED_OPEN_FILES: u64 = 32;

/// The size of a version in a table without its value, in bytes: key, record header, and its share of the index
/// and the filter.
const VERSION_BYTES: u64 = 192;

/// The size of a table without its versions, in bytes.
const TABLE_BYTES: u64 = 1 << 10;

/// The largest transaction of the workloads without a register's value, in bytes.
const TXN_BYTES: u64 = 1_100;

/// The largest value of the clients of the whole API, in bytes.
const API_VALUE_BYTES: u64 = 4 << 10;

/// The bounds of a node's [`Resources`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResourceBounds {
    /// Bytes of entries in memory.
    pub log_bytes: u64,
    /// Bytes of memtables.
    pub memtable_bytes: u64,
    /// Bytes of entries in flight to one follower, beside the largest one.
    pub in_flight_bytes: u64,
    /// Bytes of a version in a table.
    pub version_bytes: u64,
}

impl ResourceBounds {
    /// The bounds for the servers of a plan, under any limits that it gives them.
    pub fn of(plan: &Plan) -> Self {
        let faults = plan.faults.iter().filter_map(|fault| match &fault.what {
            FaultKind::Reconfigure { limits, .. } => Some(limits.as_ref()),
            _ => None,
        });
        let all: Vec<&Limits> = faults.chain([&plan.limits]).collect();
        let most = |of: fn(&Limits) -> u64| all.iter().map(|limits| of(limits)).max().unwrap_or(0);
        let api_bytes = if plan.api.roles.is_empty() {
            0
        } else {
            API_VALUE_BYTES
        };
        let value_bytes = plan.workload.value_bytes_max.max(TXN_BYTES).max(api_bytes);
        let entry_bytes = value_bytes + TXN_BYTES;
        let unflushed =
            UNFLUSHED_MEMTABLES * (most(|limits| limits.memtable_bytes as u64) + entry_bytes);
        ResourceBounds {
            log_bytes: 2 * HELD_PER_KEPT * most(|limits| limits.log_bytes_kept)
                + most(|limits| limits.uncommitted_bytes_max as u64)
                + unflushed,
            memtable_bytes: unflushed,
            version_bytes: value_bytes + VERSION_BYTES,
            in_flight_bytes: most(|limits| limits.inflight_bytes_max as u64)
                + most(|limits| limits.append_bytes_max as u64)
                + entry_bytes,
        }
    }

    /// Checks the resources of a node.
    pub fn check(&self, node: NodeId, used: &Resources) -> OracleResult {
        let entries = self.log_bytes / ENTRY_BYTES;
        let files = used.tables + used.replaced_tables + FILES_BESIDE_TABLES;
        // The transfer of a snapshot reads tables that were replaced meanwhile.
        let open_files =
            used.store.files + used.log.files + used.replaced_tables + UNNAMED_OPEN_FILES;
        let table_bytes = used.versions * self.version_bytes + used.tables * TABLE_BYTES;
        for (what, found, most) in [
            ("entries in its log", used.entries, entries),
            ("bytes of memtables", used.memtables, self.memtable_bytes),
            ("files in its store", used.store.files, files),
            ("open files", used.open_files, open_files),
            ("bytes of tables", used.table_bytes, table_bytes),
            ("bytes of log files", used.log.bytes, 8 * self.log_bytes),
        ] {
            if found > most {
                let what = format!("{node} has {found} {what}, but at most {most} are allowed");
                return Err(Violation::new("MEM", what));
            }
        }
        Ok(())
    }
}

/// The oracle with the entries in flight.
#[derive(Debug)]
pub(super) struct BoundedResources {
    bytes_max: u64,
    /// For each group, leader and follower: the size in bytes of each entry that was sent and not acknowledged.
    in_flight: BTreeMap<(ShardId, NodeId, NodeId), BTreeMap<Index, u64>>,
}

impl BoundedResources {
    /// The oracle with these bounds.
    pub fn new(bounds: ResourceBounds) -> Self {
        BoundedResources {
            bytes_max: bounds.in_flight_bytes,
            in_flight: BTreeMap::new(),
        }
    }

    fn sent(&mut self, shard: ShardId, message: &Message) -> OracleResult {
        let Body::Append { entries, .. } = &message.body else {
            return Ok(());
        };
        if entries.is_empty() {
            return Ok(());
        }
        let in_flight = self
            .in_flight
            .entry((shard, message.from, message.to))
            .or_default();
        for entry in entries {
            in_flight.insert(
                entry.at.index,
                entry.payload.data().len() as u64 + ENTRY_BYTES,
            );
        }
        // A single entry may be larger than any limit of an append, as the decision of a large transaction is.
        let add = |(sum, largest), size: &u64| (sum + size, u64::max(largest, *size));
        let (sum, largest) = in_flight.values().fold((0, 0), add);
        let bytes = sum - largest;
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let what = format!(
            "in {shard}, {} has {bytes} bytes in flight to {} beside its largest entry, but at most {} are allowed",
            message.from, message.to, self.bytes_max
        );
        Err(Violation::new("MEM", what))
    }

    fn received(&mut self, shard: ShardId, message: &Message) {
        let Some(in_flight) = self.in_flight.get_mut(&(shard, message.to, message.from)) else {
            return;
        };
        match message.body {
            Body::AppendAccepted { matched: last, .. } | Body::HeartbeatReply { last, .. } => {
                *in_flight = in_flight.split_off(&(last + 1));
            }
            // The leader starts again at the last common entry.
            Body::AppendRejected { .. } | Body::Recover { .. } => in_flight.clear(),
            _ => {}
        }
    }
}

impl EventOracle for BoundedResources {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        match *event {
            Event::Sent { message } => return self.sent(shard, message),
            Event::Received { message } => self.received(shard, message),
            Event::Leader { .. } | Event::Restored { .. } => {
                self.in_flight
                    .retain(|(of, leader, _), _| (*of, *leader) != (shard, node));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::LogPosition;
    use sisyphus_sim_core::disk::Usage;

    use super::*;
    use crate::oracle::testing::*;

    fn bounds() -> ResourceBounds {
        ResourceBounds::of(&Plan::draw(1))
    }

    #[test]
    fn unlimited_entries_in_flight_are_a_violation() {
        let bounds = bounds();
        for answers in [true, false] {
            let mut mem = BoundedResources::new(bounds);
            let mut seen = Ok(());
            for index in 1..2_000 {
                let append = Body::Append {
                    prev: LogPosition {
                        term: 1,
                        index: index - 1,
                    },
                    entries: vec![entry(index, 1, "some command")],
                    commit: 0,
                };
                seen = seen.and(show(&mut mem, 1, sent(&message(1, 2, 1, append))));
                if answers {
                    let matched = index;
                    let message = &message(2, 1, 1, ack(matched));
                    show(&mut mem, 1, Event::Received { message }).unwrap();
                }
            }
            assert_eq!(seen.is_ok(), answers);
        }
    }

    #[test]
    fn resources_beyond_their_bounds_are_a_violation() {
        let bounds = bounds();
        let good = Resources::default();
        assert_eq!(bounds.check(NodeId(1), &good), Ok(()));
        let much = 1 << 40;
        let usage = Usage {
            files: much,
            bytes: much,
        };
        for bad in [
            Resources {
                entries: much,
                ..good
            },
            Resources {
                memtables: much,
                ..good
            },
            Resources { log: usage, ..good },
            Resources {
                table_bytes: much,
                ..good
            },
            Resources {
                store: usage,
                ..good
            },
            Resources {
                open_files: much,
                ..good
            },
        ] {
            assert!(bounds.check(NodeId(1), &bad).is_err(), "{bad:?}");
        }
    }
}
