//! The oracles: each file checks one property, and names the section of the paper that it stands for. An oracle
//! does not know the plan. It compares the events of nodes and the replies to clients with each other, and
//! reports contradictions.
//!
//! | code | property | checked |
//! |---|---|---|
//! | ELS | [`election_safety`]: at most one leader per term | at every event |
//! | LOGM | [`log_matching`]: equal (index, term) means equal entries and equal predecessors | at every event |
//! | LC | [`leader_completeness`]: every later leader has all committed entries, and no node denies them | at every event |
//! | SMS | [`state_machine_safety`]: every replica applies the same commands, in order, once | at every event |
//! | MONO | [`monotonicity`]: terms, votes, commit index and durable logs never go back, restarts included | at every event |
//! | QRM | [`quorum_durability`]: committed entries are on a quorum of durable logs | at every event |
//! | PROM | [`persist_before_reply`]: a vote, an acknowledgement or a read index leaves a node only when disks back it, and recovery returns what was written | at every event; in samples against the disk |
//! | PRE | [`election_rules`]: every leader has the votes of a majority, every candidate its pre-votes, and a leader hands over only to a node that has its whole log | at every event |
//! | CONF | [`membership_in_use`]: a replica uses the last membership in its log; [`membership_changes`]: a leader changes it only after a commit in its term | at every event |
//! | KEEP | [`lease_promises`]: a follower supports no other candidate until its promise to the leader expires, restarts included | at every event, in runs that trust clocks |
//! | READ | [`read_confirmation`]: a leader answers a follower's read only after a quorum has confirmed it, or within its lease | at every event |
//! | SHRD | [`shard_order`]: a shard applies only its own revisions, in order; [`shard_members`]: it loses no replica before it has the next | at every entry |
//! | IDEN | no node accepts a stream from the clone of a running member, or from another cluster; those servers check it | at every stream |
//! | LINE | [`lineage`]: two histories share no position, and no read returns the one that has lost | at every event and at the end, after a rollback beyond the fault budget |
//! | CLK | [`log_time`] runs no faster than the leaders' clocks | at every event |
//! | MEM | [`bounded_resources`]: logs, files and memory stay within bounds | four times a second |
//! | LIN | [`linearizability`] of the clients' history, by revision and by search | at every reply; at the end |
//! | XO | [`exactly_once`]: a write takes effect once, at the reported revision, or never | at every reply; at the end |
//! | SNAP | [`snapshot_reads`]: a read shows a single point of history | at every reply |
//! | API, WAT, LEAS, LOCK, PERM | [`api`]: every response of every method is complete and true, also those of watches, leases, locks and users | at every response and entry |
//! | CNT, CMD, EXP | the replies to Redis clients, which judge them by themselves; LIN compares their values with the reference store | at every reply |
//! | STALE | [`staleness`]: a read that may be stale is no older than reported | at every reply |
//! | DUR | [`durability`]: every acknowledged write is present at the end, on every replica | at the end |
//! | AUD | [`storage_audit`]: stores equal the applied commands, files equal their manifests, nodes agree on the membership, and derived memory and caches equal what a restart would build | at the end; memory after each start and snapshot, and every 64 entries |
//! | BAK | [`backups`]: a good backup is whole and current, and the archive is as complete as reported | at every report |
//! | PRUN | [`pruning`] keeps the configured number, the last good backup, and all that is not the cluster's | at every change of the place |
//! | REST | [`restores`] lead to the wanted state of the lost cluster, or fail, and have [`rising_terms`] | after every restore |
//! | QUAR | [`quarantine`]: a replica with a false state is rebuilt | at every start; at the end |
//! | TURN, STAY, ROLL | pods stop in turn, keep their members, and roll out only what can complete; the simulated Kubernetes checks it | five times a second |
//! | BOOT | a server refuses a wrong start, and there is no second cluster | at such starts |
//! | ROT | the damage of an acknowledged entry is noticed, and no other one is lost | after a fault `rot` |
//! | MIGR | [a conversion](sisyphus_sim_core::migration) can be repeated, and yields the known contents | after the run |
//! | MIRR | [a mirror](sisyphus_sim_core::mirror) and its source are one linearizable store | after the run |
//! | VAL | [`value_integrity`]: no client reads a value that was never written; the only oracle of runs beyond the fault budget | at the end |
//! | LIVE | liveness: the healed cluster serves and agrees within the plan's bound | at the end |
//! | ENG | [the storage engine alone](crate::engine) keeps every acknowledged write, and its batches are atomic | after the run |
//! | DET | determinism: the same plan gives the same events | on a second run |
//! | PAN | no server panics, refuses to start, or stops serving unless a fault explains it | always |
//!
//! The last four have no state: the run itself detects them. Two modules hold the common knowledge of the
//! others: [`observed_state`] is the durable and volatile state of all replicas, and [`mod@reference`] is a simple
//! model of the store. Raft's oracles check each group on its own. The reference store is one for all shards and protocols, and the
//! [`timeline`] holds back the checks that it is not ready for.
//!
//! The first violation is the verdict, because later ones are often consequences.

mod api;
mod backups;
mod bounded_resources;
mod disasters;
mod durability;
mod durable_log;
mod election_rules;
mod election_safety;
mod entry_times;
mod exactly_once;
mod leader_completeness;
mod lease_promises;
mod lineage;
mod linearizability;
mod log_matching;
mod log_time;
mod membership_changes;
mod membership_in_use;
mod monotonicity;
mod observed_state;
mod persist_before_reply;
mod progress;
mod pruning;
mod quarantine;
mod quorum_durability;
mod read_confirmation;
mod reference;
mod replies;
mod restores;
mod rising_terms;
mod set;
mod shard_members;
mod shard_order;
mod snapshot_reads;
mod staleness;
mod state_machine_safety;
mod state_oracle;
mod storage_audit;
mod timeline;
mod value_integrity;

#[cfg(test)]
mod testing;

use sisyphus::{
    node::Event,
    types::{NodeId, ShardId},
};
use sisyphus_sim_core::oracle::OracleResult;
pub use sisyphus_sim_core::oracle::{Violation, ablation::switch_off};

pub(crate) use self::api::REQUEST_LINE;
pub use self::{reference::ReferenceStore, set::OracleSet};

/// An oracle that checks every event of every node.
trait EventOracle: Send {
    /// Checks an event.
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult;
}
