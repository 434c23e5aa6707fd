//! Configurable sizes and timings, their valid ranges, and a set of small values for tests.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ConfigError, error::check_range};

/// The size of the longest key that a store can have, in bytes. `key_bytes_max` restricts new writes further.
pub const KEY_BYTES_MAX: usize = 64 << 10;

/// The size of the largest value that a store can have, in bytes. `value_bytes_max` restricts new writes further.
pub const VALUE_BYTES_MAX: usize = 32 << 20;

/// Sizes and timings that a deployment may change. Everything else is a constant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Maximum size in bytes of a key that is written.
    pub key_bytes_max: usize,
    /// Maximum size in bytes of a value that is written.
    pub value_bytes_max: usize,
    /// Duration of a Raft tick in milliseconds.
    pub tick_ms: u64,
    /// Heartbeat interval in ticks.
    pub heartbeat_ticks: u32,
    /// Minimum election timeout in ticks. The timeout is drawn at random from this value up to, but not
    /// including, twice this value.
    pub election_ticks: u32,
    /// Leader priority from 0 to 3. Below 3 the node waits longer before it campaigns, and a leader that
    /// shuts down prefers successors of higher priority.
    pub priority: u8,
    /// Enables leader leases: as long as a quorum has promised not to elect another leader, this node
    /// serves linearizable reads without contacting it. Correct only if no clock drifts by more than
    /// `clock_drift_ppm_max`.
    pub lease_reads: bool,
    /// Maximum drift of any node's monotonic clock in parts per million. Only `lease_reads` depends on it.
    pub clock_drift_ppm_max: u32,
    /// Size in bytes at which a memtable becomes immutable and is flushed.
    pub memtable_bytes: usize,
    /// Target size in bytes of the tables that compaction writes.
    pub table_bytes: usize,
    /// Maximum number of tables in level 0 before they are compacted into level 1.
    pub level0_tables_max: usize,
    /// Capacity of the block cache in bytes; 0 disables it.
    pub cache_bytes: usize,
    /// Size in bytes at which a segment of the Raft log is closed.
    pub segment_bytes: usize,
    /// Maximum number of applied entries kept in the Raft log for lagging followers. A follower that lags
    /// further receives a snapshot.
    pub log_entries_kept: u64,
    /// The same limit in bytes, with an overhead of 32 bytes per entry; the lower of the two applies. These
    /// entries are kept in memory as well. While a follower receives a snapshot, up to four times as much
    /// is kept.
    pub log_bytes_kept: u64,
    /// Free disk space in bytes that puts must not use, at most a tenth of the disk. Deletions, compactions and
    /// the log need it to free space: about 24 times `memtable_bytes`.
    pub disk_reserve_bytes: u64,
    /// Size in bytes of a snapshot chunk.
    pub snapshot_chunk_bytes: usize,
    /// Maximum rate, in bytes per second, at which a node sends snapshots to all peers together. It verifies its data at the same rate.
    pub snapshot_bytes_per_second: u64,
    /// Maximum bytes of entries in one append message, and in one batch for the state machine.
    pub append_bytes_max: usize,
    /// Maximum bytes of unacknowledged entries in flight to one follower. A single larger entry is still
    /// sent, alone. A lagging follower receives the whole window at once, which delays clients' writes.
    pub inflight_bytes_max: usize,
    /// Maximum bytes of uncommitted proposals before the leader rejects new ones.
    pub uncommitted_bytes_max: usize,
    /// Maximum number of connections from clients. The number of files that the process may open can lower it.
    pub connections_max: usize,
    /// Maximum memory in bytes for large requests and responses of all clients together. Further ones wait.
    /// Messages of up to 64 KiB do not count.
    pub message_bytes_max: usize,
    /// Duration in milliseconds from which on a request is reported in the log, with the reason.
    pub slow_request_ms: u64,
    /// Timeout in milliseconds of requests without a deadline. A client's own deadline may be up to ten minutes.
    pub request_timeout_ms: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            key_bytes_max: 64 << 10,
            value_bytes_max: 8 << 20,
            tick_ms: 25,
            heartbeat_ticks: 2,
            election_ticks: 6,
            priority: 3,
            lease_reads: false,
            clock_drift_ppm_max: 10_000,
            memtable_bytes: 64 << 20,
            table_bytes: 64 << 20,
            level0_tables_max: 4,
            cache_bytes: 64 << 20,
            segment_bytes: 64 << 20,
            log_entries_kept: 100_000,
            log_bytes_kept: 64 << 20,
            disk_reserve_bytes: 1_536 << 20,
            snapshot_chunk_bytes: 64 << 10,
            snapshot_bytes_per_second: 32 << 20,
            append_bytes_max: 128 << 10,
            inflight_bytes_max: 2 << 20,
            uncommitted_bytes_max: 64 << 20,
            connections_max: 10_000,
            message_bytes_max: 256 << 20,
            slow_request_ms: 300,
            request_timeout_ms: 5_000,
        }
    }
}

impl Limits {
    /// Small limits for tests, which make rare paths common: a few writes fill a memtable, a few tables
    /// trigger a compaction, and a short outage requires a snapshot.
    pub fn test_min() -> Self {
        Limits {
            memtable_bytes: 4 << 10,
            table_bytes: 4 << 10,
            level0_tables_max: 2,
            segment_bytes: 8 << 10,
            log_entries_kept: 20,
            log_bytes_kept: 4 << 10,
            snapshot_chunk_bytes: 1 << 10,
            snapshot_bytes_per_second: 256 << 10,
            append_bytes_max: 2 << 10,
            inflight_bytes_max: 8 << 10,
            uncommitted_bytes_max: 64 << 10,
            ..Limits::default()
        }
    }
}

/// Lists the fields of `limits`, each with its name, its value, its valid range and the unit of that.
macro_rules! bounds {
    ($limits:ident; $($field:ident: $range:expr, $unit:literal;)*) => {
        [$((stringify!($field), $limits.$field as u64, $range, $unit)),*]
    };
}

impl Limits {
    /// Returns the shortest time after which a follower begins an election.
    #[doc(hidden)]
    pub fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.tick_ms) * self.election_ticks
    }

    /// The lease promise in microseconds: for this long after a message from its leader a node votes for
    /// no other candidate. It is shorter than any election timeout, so it never delays an election. Nodes
    /// keep the promise whether or not `lease_reads` is set, so that the option can be changed one node
    /// at a time.
    pub fn promise_us(&self) -> u64 {
        u64::from(self.election_ticks.saturating_sub(1)) * self.tick_ms * 1_000
    }

    /// Validates all limits. Errors: the first one that is out of range.
    pub fn check(&self) -> Result<(), ConfigError> {
        // A maximum is either implausibly high or set by another bound, such as the size of a message between peers.
        let bounds = bounds! { self;
            key_bytes_max: 1..=KEY_BYTES_MAX as u64, "bytes of a key";
            value_bytes_max: 1..=VALUE_BYTES_MAX as u64, "bytes of a value";
            tick_ms: 1..=10_000, "milliseconds";
            heartbeat_ticks: 1..=1_000, "ticks";
            election_ticks: 2..=10_000, "ticks";
            priority: 0..=3, "";
            clock_drift_ppm_max: 0..=500_000, "parts per million";
            memtable_bytes: 1 << 10..=4 << 30, "bytes of memory";
            table_bytes: 1 << 10..=4 << 30, "bytes of a file";
            level0_tables_max: 1..=1_000, "tables";
            cache_bytes: 0..=64 << 30, "bytes of memory";
            segment_bytes: 4 << 10..=1 << 30, "bytes of a file";
            log_entries_kept: 1..=1 << 32, "entries";
            log_bytes_kept: 1 << 10..=64 << 30, "bytes of memory";
            disk_reserve_bytes: 0..=1 << 40, "bytes of the disk";
            snapshot_chunk_bytes: 1 << 10..=4 << 20, "bytes of a message";
            snapshot_bytes_per_second: 64 << 10..=1 << 40, "bytes per second";
            append_bytes_max: 1 << 10..=32 << 20, "bytes of a message";
            inflight_bytes_max: 1 << 10..=4 << 30, "bytes of memory";
            uncommitted_bytes_max: 1 << 10..=4 << 30, "bytes of memory";
            connections_max: 1..=1_000_000, "connections";
            message_bytes_max: 1 << 20..=64 << 30, "bytes of memory";
            slow_request_ms: 1..=600_000, "milliseconds";
            request_timeout_ms: 1..=600_000, "milliseconds";
        };
        for (name, value, range, unit) in bounds {
            check_range(&format!("limits.{name}"), value, range, unit)?;
        }
        self.check_election()
    }

    /// Requires an election timeout of at least two heartbeats, so that one late heartbeat starts no election.
    fn check_election(&self) -> Result<(), ConfigError> {
        let least = self.heartbeat_ticks.saturating_mul(2);
        if self.election_ticks >= least {
            return Ok(());
        }
        Err(ConfigError::new(
            "limits.election_ticks",
            self.election_ticks,
            "is less than two heartbeats, so one late heartbeat would start an election",
            &format!("use at least {least}, or lower limits.heartbeat_ticks"),
        ))
    }
}
