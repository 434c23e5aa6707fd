//! All oracles of a run, behind the interface that the simulated world calls.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    cluster::Roster,
    gateway::SHARD,
    lsm::VerifyReport,
    machine::{Page, Query, Reader, Txn},
    node::Event,
    raft::Entry,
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

use super::{
    EventOracle, ReferenceStore, Violation, api,
    bounded_resources::{BoundedResources, ResourceBounds},
    disasters,
    durability::{self, Durability},
    election_rules::ElectionRules,
    election_safety::ElectionSafety,
    exactly_once::ExactlyOnce,
    leader_completeness::LeaderCompleteness,
    lease_promises::LeasePromises,
    lineage::Lineage,
    linearizability,
    log_matching::LogMatching,
    log_time::LogTime,
    membership_changes::MembershipChanges,
    membership_in_use::MembershipInUse,
    monotonicity::Monotonicity,
    observed_state::ObservedState,
    persist_before_reply::PersistBeforeReply,
    progress::ClusterProgress,
    quorum_durability::QuorumDurability,
    read_confirmation::ReadConfirmation,
    replies,
    shard_members::ShardMembers,
    state_machine_safety::StateMachineSafety,
    state_oracle::StateOracle,
    storage_audit,
    timeline::OracleTimeline,
    value_integrity,
};
use crate::plan::Plan;

/// All oracles of one run.
pub struct OracleSet {
    election_safety: ElectionSafety,
    membership_changes: MembershipChanges,
    membership_in_use: MembershipInUse,
    pub(super) state_machine_safety: StateMachineSafety,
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
    read_confirmation: ReadConfirmation,
    pub(super) lineage: Lineage,
    shard_members: ShardMembers,
    progress: ClusterProgress,
    /// The node of each call.
    calls: BTreeMap<CallId, NodeId>,
    exactly_once: ExactlyOnce,
    pub(super) timeline: OracleTimeline,
    pub(super) disasters: disasters::DisasterChecks,
    bounds: ResourceBounds,
}

impl OracleSet {
    /// Creates the oracles of a cluster that begins with the state of this store.
    pub(super) fn beginning_with(plan: &Plan, reference: ReferenceStore) -> Self {
        OracleSet {
            quorum_durability: QuorumDurability::after(SHARD, reference.at(0).index),
            timeline: OracleTimeline::new(plan, reference),
            ..OracleSet::new(plan)
        }
    }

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
            read_confirmation: ReadConfirmation::new(plan),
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
        let oracles: [&mut dyn StateOracle; 6] = [
            &mut self.log_matching,
            &mut self.leader_completeness,
            &mut self.quorum_durability,
            &mut self.persist_before_reply,
            &mut self.election_rules,
            &mut self.read_confirmation,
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
        self.read_confirmation.set_time(now_us);
        if shard != SHARD {
            let named =
                |it: Violation| Violation::new(it.oracle, format!("in {shard}, {}", it.what));
            return self.check_raft(node, shard, event).map_err(named);
        }
        self.disaster_event(now_us, node, shard, event)?;
        let applied = self.progress.of(node).applied;
        self.progress.event(node, event);
        self.check_raft(node, shard, event)?;
        counted(self.log_time.event(node, shard, event))?;
        match event {
            Event::Restored { .. } => self.timeline.in_turn(move |reference, api| {
                api.started(reference, node);
                Ok(())
            }),
            Event::Installed { .. } => self.timeline.in_turn(move |_, api| {
                api.installed(node, applied);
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

    fn fetched(&mut self, node: NodeId, shard: ShardId, entries: &[Entry]) {
        self.persist_before_reply.fetched(node, shard, entries);
        self.monotonicity.fetched(node, shard, entries);
        self.state.fetched(node, shard, entries);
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

    fn check_values(&self, events: &[history::Event], rolled_back_us: Option<u64>) -> OracleResult {
        value_integrity::check_values(events)?;
        rolled_back_us.map_or(Ok(()), |us| value_integrity::check_reads_since(events, us))
    }
}
