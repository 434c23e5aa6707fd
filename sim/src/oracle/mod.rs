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
//! | SHRD | [`shard_order`]: a shard applies only its own revisions, in order; [`shard_members`]: it loses no replica before it has the next | at every entry |
//! | IDEN | no node accepts a stream from the clone of a running member, or from another cluster; those servers check it | at every stream |
//! | LINE | [`lineage`]: two histories share no position | at every event, after a rollback beyond the fault budget |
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
//! | REST | [`restores`] lead to the wanted state of the lost cluster, or fail | after every restore |
//! | QUAR | [`quarantine`]: a replica with a false state is rebuilt | at every start; at the end |
//! | TURN, STAY, ROLL | pods stop in turn, keep their members, and roll out only what can complete; the simulated Kubernetes checks it | five times a second |
//! | BOOT | a server refuses a wrong start, and there is no second cluster | at such starts |
//! | ROT | the damage of an acknowledged entry is noticed, and no other one is lost | in a finale |
//! | MIGR | [a conversion](sisyphus_sim_core::migration) can be repeated, and yields the known contents | after the run |
//! | VAL | [`value_integrity`]: no client reads a value that was never written; the only oracle of runs beyond the fault budget | at the end |
//! | LIVE | liveness: the healed cluster serves and agrees within the plan's bound | at the end |
//! | ENG | [the storage engine alone](crate::engine) keeps every acknowledged write, and its batches are atomic | after the run |
//! | DET | determinism: the same plan gives the same events | on a second run |
//! | PAN | no server panics, refuses to start, or stops serving without an excuse | always |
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
mod reference;
mod replies;
mod restores;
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

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    cluster::Roster,
    gateway::SHARD,
    lsm::VerifyReport,
    machine::{Page, Query, Reader, Txn},
    node::Event,
    types::{Index, LogPosition, NodeId, RequestId, Revision, ShardId},
};
use sisyphus_checker::history::{self, History};
use sisyphus_sim_core::oracle::{
    OracleResult, Oracles, RecoveryCheck, Resources, StateKind,
    ablation::counted,
    calls::{CallEvent, CallId, LiveLease},
    exchange::{Exchange, NodeProgress, RedisValue},
    executions::Execution,
};

pub use sisyphus_sim_core::oracle::{Violation, ablation::switch_off};

pub use self::reference::ReferenceStore;

use self::{
    bounded_resources::{BoundedResources, ResourceBounds},
    durability::Durability,
    election_rules::ElectionRules,
    election_safety::ElectionSafety,
    exactly_once::ExactlyOnce,
    leader_completeness::LeaderCompleteness,
    lease_promises::LeasePromises,
    lineage::Lineage,
    log_matching::LogMatching,
    log_time::LogTime,
    membership_changes::MembershipChanges,
    membership_in_use::MembershipInUse,
    monotonicity::Monotonicity,
    observed_state::ObservedState,
    persist_before_reply::PersistBeforeReply,
    progress::ClusterProgress,
    quorum_durability::QuorumDurability,
    shard_members::ShardMembers,
    state_machine_safety::StateMachineSafety,
    state_oracle::StateOracle,
    timeline::OracleTimeline,
};
use crate::plan::Plan;

/// An oracle that checks every event of every node.
trait EventOracle: Send {
    /// Checks an event.
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult;
}

/// All oracles of one run.
pub struct OracleSet {
    election_safety: ElectionSafety,
    membership_changes: MembershipChanges,
    membership_in_use: MembershipInUse,
    state_machine_safety: StateMachineSafety,
    monotonicity: Monotonicity,
    lease_promises: LeasePromises,
    log_time: LogTime,
    bounded_resources: BoundedResources,
    durability: Durability,
    state: ObservedState,
    log_matching: LogMatching,
    leader_completeness: LeaderCompleteness,
    quorum_durability: QuorumDurability,
    persist_before_reply: PersistBeforeReply,
    election_rules: ElectionRules,
    lineage: Lineage,
    shard_members: ShardMembers,
    progress: ClusterProgress,
    /// The node of each call.
    calls: BTreeMap<CallId, NodeId>,
    exactly_once: ExactlyOnce,
    timeline: OracleTimeline,
    disasters: disasters::DisasterChecks,
    bounds: ResourceBounds,
}

impl OracleSet {
    /// The oracles of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        let bounds = ResourceBounds::of(plan);
        OracleSet {
            election_safety: ElectionSafety::default(),
            membership_changes: MembershipChanges::default(),
            membership_in_use: MembershipInUse::default(),
            state_machine_safety: StateMachineSafety::default(),
            monotonicity: Monotonicity::default(),
            lease_promises: LeasePromises::new(plan),
            log_time: LogTime::new(plan),
            bounded_resources: BoundedResources::new(bounds),
            durability: Durability::default(),
            state: ObservedState::default(),
            log_matching: LogMatching::default(),
            leader_completeness: LeaderCompleteness::default(),
            quorum_durability: QuorumDurability::default(),
            persist_before_reply: PersistBeforeReply::default(),
            election_rules: ElectionRules::default(),
            lineage: Lineage::default(),
            shard_members: ShardMembers::default(),
            progress: ClusterProgress::default(),
            calls: BTreeMap::new(),
            exactly_once: ExactlyOnce::default(),
            timeline: OracleTimeline::new(plan, ReferenceStore::default()),
            disasters: disasters::DisasterChecks::new(plan),
            bounds,
        }
    }

    /// Checks an event by the rules of Raft, which hold in each group.
    fn check_raft(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        self.state.event(node, shard, event);
        let oracles: [&mut dyn EventOracle; 8] = [
            &mut self.election_safety,
            &mut self.membership_changes,
            &mut self.membership_in_use,
            &mut self.state_machine_safety,
            &mut self.monotonicity,
            &mut self.lease_promises,
            &mut self.bounded_resources,
            &mut self.durability,
        ];
        for oracle in oracles {
            counted(oracle.event(node, shard, event))?;
        }
        let oracles: [&mut dyn StateOracle; 5] = [
            &mut self.log_matching,
            &mut self.leader_completeness,
            &mut self.quorum_durability,
            &mut self.persist_before_reply,
            &mut self.election_rules,
        ];
        for oracle in oracles {
            counted(oracle.check(&self.state, node, shard, event))?;
        }
        Ok(())
    }
}

impl Oracles for OracleSet {
    fn event(
        &mut self,
        now_us: u64,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        self.lease_promises.set_time(now_us);
        if shard != SHARD {
            let named =
                |it: Violation| Violation::new(it.oracle, format!("in {shard}, {}", it.what));
            return self.check_raft(node, shard, event).map_err(named);
        }
        self.disaster_event(now_us, node, shard, event)?;
        self.progress.event(node, event);
        self.check_raft(node, shard, event)?;
        counted(self.log_time.event(node, shard, event))?;
        match event {
            Event::Restored { .. } => self.timeline.in_turn(move |reference, api| {
                api.started(reference, node);
                Ok(())
            }),
            _ => Ok(()),
        }
    }

    fn check_lineage(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        counted(self.lineage.event(node, shard, event))
    }

    fn executed(&mut self, now_us: u64, execution: Execution) -> OracleResult {
        counted(self.shard_members.executed(&execution))?;
        let timeline = &mut self.timeline;
        match execution.shard {
            SHARD => {
                let entry = timeline.order.system_entry(&execution)?;
                timeline.push(entry, now_us);
            }
            _ => timeline.order.data_entry(&execution)?,
        }
        timeline.advance(false)
    }

    fn reserved(&mut self, at: LogPosition, commands: Vec<Bytes>) {
        self.timeline.order.reserved(at, commands);
    }

    fn replica_removed(&mut self, node: NodeId, shard: ShardId) -> OracleResult {
        self.monotonicity.replica_removed(node, shard);
        self.state.replica_removed(node, shard);
        self.shard_members.check_removal(node, shard)
    }

    fn log_marked(&mut self, node: NodeId, shard: ShardId, is_incomplete: bool) -> OracleResult {
        counted(self.monotonicity.log_marked(node, shard, is_incomplete))
    }

    fn state_kinds(&self, index: Index) -> Vec<StateKind> {
        self.timeline.reference.at(index).state_kinds()
    }

    fn judged(&self) -> Index {
        self.timeline.reference.applied()
    }

    fn abandon_revisions(&mut self) -> OracleResult {
        self.timeline.advance(true)
    }

    fn redis_value(&mut self, value: RedisValue) -> OracleResult {
        (self.timeline).in_turn(move |reference, _| replies::check_redis_value(reference, &value))
    }

    fn stamped(&mut self, at: LogPosition, log_time_ms: u64, now_us: u64) {
        self.log_time.stamped(at, log_time_ms, now_us);
        self.timeline.api.stamped(at, now_us);
        self.disasters.times.stamped(at, now_us);
    }

    fn reply(&mut self, exchange: &Exchange<'_>) -> OracleResult {
        let now = self.progress.of(exchange.node);
        self.progress.reply(exchange);
        if self.timeline.is_up_to_date() {
            return replies::check_reply(&self.timeline.reference, exchange, now);
        }
        let kept = exchange.to_kept();
        (self.timeline)
            .in_turn(move |reference, _| replies::check_reply(reference, &kept.exchange(), now))
    }

    fn call(&mut self, now_us: u64, call: CallId, event: CallEvent) -> OracleResult {
        if let CallEvent::Began(facts) = &event {
            self.calls.insert(call, facts.node);
        }
        let applied = self
            .calls
            .get(&call)
            .map_or(0, |node| self.progress.of(*node).applied);
        (self.timeline)
            .in_turn(move |reference, api| api.event(reference, applied, (now_us, call, event)))
    }

    fn check_streams(&self, revision: Revision) -> OracleResult {
        self.timeline
            .api
            .check_streams(&self.timeline.reference, revision)
    }

    fn check_abandoned(&self) -> OracleResult {
        self.timeline.api.check_abandoned(&self.timeline.reference)
    }

    fn leases(&self) -> Vec<LiveLease> {
        self.timeline.api.leases(&self.timeline.reference)
    }

    fn check_settings(&self, node: NodeId, reader: &Reader) -> OracleResult {
        // The node may be ahead of the reference store.
        if !self.timeline.is_up_to_date() {
            return Ok(());
        }
        let applied = self.progress.of(node).applied;
        api::check_settings(&self.timeline.reference, node, applied, reader)
    }

    fn rejected(&mut self, txn: &Txn, request: Option<RequestId>) {
        self.exactly_once.rejected(txn, request);
    }

    fn drive_damaged(&mut self, node: NodeId) {
        self.monotonicity.drive_damaged(node);
        self.state.drive_damaged(node);
    }

    fn drive_emptied(&mut self, node: NodeId) {
        self.monotonicity.drive_emptied(node);
        self.lease_promises.drive_emptied(node);
        self.progress.drive_emptied(node);
        self.state.drive_emptied(node);
    }

    fn revision_replied(&self) -> Revision {
        self.progress.replied
    }

    fn revision_applied(&self) -> Revision {
        self.timeline.reference.latest()
    }

    fn progress(&self, node: NodeId) -> NodeProgress {
        self.progress.of(node)
    }

    fn is_durable_on(
        &self,
        shard: ShardId,
        index: Index,
        nodes: &BTreeSet<NodeId>,
        count: usize,
    ) -> bool {
        self.state.is_durable_on(shard, index, nodes, count)
    }

    fn recovery_check(&self, shard: ShardId, node: NodeId) -> Box<dyn RecoveryCheck> {
        Box::new(
            self.persist_before_reply
                .recovery_check(&self.state, node, shard),
        )
    }

    fn check_resources(&self, node: NodeId, resources: &Resources) -> OracleResult {
        self.bounds.check(node, resources)
    }

    fn check_store(
        &self,
        node: NodeId,
        query: &Query,
        revision: Revision,
        page: &Page,
    ) -> OracleResult {
        storage_audit::check_store(&self.timeline.reference, node, query, revision, page)
    }

    fn check_files(&self, node: NodeId, when: &str, report: &VerifyReport) -> OracleResult {
        storage_audit::check_files(node, when, report)
    }

    fn check_members(&self, rosters: &[(NodeId, Roster)]) -> OracleResult {
        storage_audit::check_members(rosters)
    }

    fn check_acknowledged(&self, replicas: &[(ShardId, NodeId)]) -> OracleResult {
        self.durability.check_acknowledged(replicas)
    }

    fn check_rejected(&self) -> OracleResult {
        self.exactly_once.check_rejected(&self.timeline.reference)
    }

    fn check_history(
        &self,
        history: &History,
        last: &BTreeMap<Bytes, Option<Revision>>,
    ) -> OracleResult {
        counted(durability::check_final_reads(history, last))?;
        linearizability::check_history(history)
    }

    fn check_values(&self, events: &[history::Event]) -> OracleResult {
        value_integrity::check_values(events)
    }
}
