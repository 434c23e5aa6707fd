//! The gateway: the API of a node that all protocol front ends use. It validates a request, selects its
//! shard, enforces its deadline, and retries it while that is safe.
//!
//! A read can always be retried. A write can be retried if the node reports that it had no effect. A write
//! of unknown outcome can be retried only if it carries a [`WriteIdentity`](crate::types::WriteIdentity): the
//! state machine then recognises the retry and returns the original reply. A change of leader seldom leaves an outcome
//! unknown, because every command has a tag by which this node recognises it in its log (`node/forwarder`).
//!
//! The gateway does not locate the leader. The replica loop (`node/replica/dispatch`) does, because it always has
//! the latest state: it proposes a request, forwards it, or queues it until there is a leader.
//!
//! * `admission`: the share of each client in the thread and the memory of the node.
//! * `error`, `former`: errors with typed reasons; the released methods, which return them with texts.
//! * `context`: the caller, the identity and the deadline of a request.
//! * `read`, `write` and `admin`: the three kinds of requests.
//! * `effects`: the requests of a front end that executes commands by itself.
//! * `log_time`: the confirmation of this node's log time, by which keys expire.
//! * `local_state`: the gate in front of this node's own state.
//! * `leader`: the absence of a leader.
//! * `readiness`: the rule of the probes.
//! * `health`: the report of what is wrong.
//! * `prefixes`: the largest and the busiest prefixes of keys.
//! * `backup`: the whole state of this node.
//! * `leases`: leases, whose times only the leader knows.
//! * `settings`: users, roles and alarms.
//! * `repair`, `recovery`: the repairs that need an operator.
//! * `queue`, `turn`: queues of clients, for locks and elections; a call that waits in one.
//! * `whole_range`: ranges that are larger than a page.
//! * `ceilings`: the limits on what the cluster stores.
//! * `validate`: size limits.
//! * `slow_requests`: the log of slow requests.
//! * `large_writes`, `write_replies`: limit the writes in progress that are large, or return much.
//! * `shards`: the routes of writes and the waits of reads in a cluster with several shards.
//! * `split`: the requests that begin and cancel a split.
//! * `mirror`: the requests of a cluster that follows another, or is fenced.

mod activity;
mod admin;
#[doc(hidden)]
pub mod admission;
mod backup;
mod ceilings;
mod context;
mod effects;
mod error;
mod events;
mod former;
#[doc(hidden)]
pub mod health;
mod large_writes;
mod leader;
mod leases;
mod local_state;
mod log_time;
mod mirror;
mod placement;
mod prefixes;
mod queue;
mod read;
mod readiness;
mod recovery;
mod recurrence;
mod repair;
mod settings;
mod shards;
mod slow_requests;
mod split;
mod turn;
mod validate;
mod whole_range;
mod write;
mod write_replies;

// The names by which the files of this crate import other layers.
use sisyphus_base::types;
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_machine as machine;
use sisyphus_node as node;
use sisyphus_raft as raft;
use sisyphus_wire as rpc;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};

use parking_lot::Mutex;

#[doc(hidden)]
pub use self::{
    activity::{ClientActivity, Presence},
    backup::with_snapshot_remedy,
    ceilings::Ceiling,
    error::{GatewayError, GatewayResult},
    mirror::{MirrorGateway, SourceAccess, SourceContact},
    placement::PlacementCommand,
    prefixes::{PrefixSize, PrefixSizes, PrefixTraffic},
    recovery::ShardRecovery,
};
use self::{
    admission::ClientAdmission,
    ceilings::LeaseLimit,
    health::{FailedWrites, Trends},
    large_writes::LargeWrites,
    log_time::LogTimeCheck,
    prefixes::TrafficSample,
    recurrence::Recurrence,
    slow_requests::SlowRequests,
    whole_range::WholeRanges,
};
pub use self::{
    context::RequestContext,
    leases::LEASE_TTL_MAX,
    queue::QueuePlace,
    read::{Consistency, ReadReply},
    whole_range::RangePages,
    write::WriteReply,
};
use crate::{
    cluster::Members,
    config::Limits,
    env::{Clock, LogLimit, rare, task::Semaphore},
    node::{Node, Status},
    types::ShardId,
};

/// The system group. It has all keys until the cluster is split.
pub const SHARD: ShardId = ShardId(0);

/// The gateway of a node.
#[derive(Clone)]
pub struct Gateway {
    host: Node,
    clock: Clock,
    limits: Limits,
    /// The maximum number of conditions, and of operations in each branch, of a transaction.
    operations_max: usize,
    admission: ClientAdmission,
    large_writes: LargeWrites,
    /// While these are expected, even a write that returns few keys may need memory for its reply.
    large_replies: Recurrence,
    lease_limit: LeaseLimit,
    /// The number of lease ids that this node has chosen.
    lease_count: Arc<AtomicU64>,
    whole_ranges: WholeRanges,

    /// The limit on log messages about callers that are refused.
    refusals: Arc<LogLimit>,
    /// The limit on log messages about failed logins.
    failed_logins: Arc<LogLimit>,
    slow: SlowRequests,
    /// The right to look for the absence of a leader.
    leader_lookout: Arc<Semaphore>,
    log_time: LogTimeCheck,
    traffic: Arc<TrafficSample>,
    activity: Arc<ClientActivity>,
    /// The evidence for the health report.
    failures: Arc<FailedWrites>,
    trends: Arc<Mutex<Trends>>,
    /// The way to the source, in case the cluster is a mirror.
    source: Option<Arc<dyn SourceAccess>>,
    /// True once a probe has found the node ready.
    was_ready: Arc<AtomicBool>,
    /// The time of its creation, in microseconds.
    started_us: u64,
}

impl Gateway {
    /// Creates the gateway of `host`. Deadlines are measured with `clock`.
    pub fn new(host: Node, clock: Clock, limits: Limits) -> Gateway {
        let message_bytes = rare::bound("the memory for messages", limits.message_bytes_max, 256);
        let request_timeout = Duration::from_millis(limits.request_timeout_ms);
        Gateway {
            host,
            admission: ClientAdmission::new(message_bytes, request_timeout, clock.clone()),
            large_writes: LargeWrites::default(),
            large_replies: Recurrence::default(),
            lease_limit: LeaseLimit::default(),
            lease_count: Arc::default(),
            activity: Arc::default(),
            whole_ranges: WholeRanges::default(),

            refusals: Arc::new(LogLimit::new(clock.clone())),
            failed_logins: Arc::new(LogLimit::new(clock.clone())),
            slow: SlowRequests::new(limits.slow_request_ms, clock.clone()),
            leader_lookout: Arc::new(Semaphore::new(1)),
            log_time: LogTimeCheck::default(),
            traffic: Arc::new(TrafficSample::new(clock.clone())),
            failures: Arc::default(),
            trends: Arc::default(),
            source: None,
            was_ready: Arc::default(),
            started_us: clock.now_us(),
            clock,
            limits,
            operations_max: validate::OPERATIONS_MAX,
        }
    }

    /// Returns the same gateway with another maximum number of operations in a transaction.
    #[doc(hidden)]
    pub fn with_operations_max(self, operations_max: usize) -> Gateway {
        Gateway {
            operations_max,
            ..self
        }
    }

    /// The maximum number of conditions, and of operations in each branch, of a transaction.
    #[doc(hidden)]
    pub fn operations_max(&self) -> usize {
        self.operations_max
    }

    /// Returns true if the other gateway is a clone of this one.
    #[doc(hidden)]
    pub fn is_same(&self, other: &Gateway) -> bool {
        Arc::ptr_eq(&self.lease_count, &other.lease_count)
    }

    /// The admission of its clients.
    #[doc(hidden)]
    pub fn admission(&self) -> &ClientAdmission {
        &self.admission
    }

    /// The members as this node knows them; may be stale.
    pub fn members(&self) -> Members {
        let roster = self.host.roster(SHARD);
        roster.map_or_else(
            |_| Members::default(),
            |roster| roster.borrow().members.clone(),
        )
    }

    /// The state of the node.
    pub fn status(&self) -> Status {
        self.host.status()
    }

    /// The memory of the node's replicas, in bytes.
    #[doc(hidden)]
    pub fn replica_bytes(&self) -> u64 {
        self.host.replica_bytes()
    }

    /// The time of this machine in milliseconds since 1970.
    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// The limits that requests are validated against.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Waits for one tick between two attempts. False if the deadline is too close for another attempt.
    async fn pause(&self, context: &RequestContext) -> bool {
        let tick = Duration::from_millis(self.limits.tick_ms);
        if self.remaining(context) <= tick + self.margin() {
            return false;
        }
        self.clock.sleep(tick).await;
        true
    }
}
