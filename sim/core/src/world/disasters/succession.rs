//! The end of a cluster's world, and the beginning of the next one.

use std::{collections::BTreeMap, mem::swap, sync::Arc};

use serde_json::json;
use sisyphus::types::NodeId;
use sisyphus_checker::history::{self, Call, Outcome};

use crate::{
    api::has_unique_values,
    disk::Drive,
    draw::mix,
    oracle::{OracleResult, backups::Inheritance},
    plan::{CLIENTS_MAX, Plan, Trigger},
    trace::EventSource,
    workbench::assign_unused_address,
    world::{World, backups::RestoredFounder, server},
};

/// A time that no run reaches, in milliseconds.
const NEVER_MS: u64 = 1 << 36;

/// The time for which clients and faults continue after a recovery at least, in milliseconds.
const AFTERMATH_MS: u64 = 800;

/// The client that seems to have written the inherited keys.
const INHERITING_CLIENT: u64 = CLIENTS_MAX + 3;

impl World {
    /// Returns the events that the clients of this cluster have recorded.
    pub(crate) fn client_events(&self) -> Vec<history::Event> {
        let mut events = self.recorder.events();
        events.split_off(*self.disasters.earlier_events.lock())
    }

    /// Returns the number of times that a process of a lost cluster has started.
    pub(in crate::world) fn earlier_process_starts(&self) -> u64 {
        let ancestors = self.disasters.ancestors.lock();
        ancestors.iter().map(|world| world.process_starts()).sum()
    }

    /// Cuts the power of all machines, and checks the history of the clients so far.
    pub(super) async fn end_cluster(&self) -> OracleResult {
        self.vacate().await;
        self.drives.values().for_each(Drive::lose_power);
        self.note(
            EventSource::World,
            "disaster",
            &[],
            || json!({ "text": "the cluster is lost" }),
        );
        self.check(|oracles| oracles.abandon_revisions());
        self.violation().map_or(Ok(()), Err)?;
        self.check_history(&BTreeMap::new())
    }

    /// Ends all tasks and faults, and frees the addresses of all machines.
    pub(super) async fn vacate(&self) {
        let mut machines = self.helpers.lock().clone();
        machines.extend(self.nodes.lock().values().filter_map(|node| node.sim_node));
        machines.sort_unstable();
        machines.dedup();
        self.nemesis.abandon_faults();
        self.shut_down().await;
        machines.into_iter().for_each(assign_unused_address);
    }

    /// Returns the plan of the next cluster: the faults that are still to come, and further operations.
    pub(super) fn remaining_plan(&self) -> Plan {
        let (mut plan, now_ms) = (self.plan.clone(), self.now_us() / 1_000);
        let record = self.notes.record.lock();
        for (index, fault) in plan.faults.iter_mut().enumerate() {
            let is_past = matches!(fault.when, Trigger::At { ms } if ms <= now_ms);
            if is_past || record.strikes.iter().any(|strike| strike.place == index) {
                fault.when = Trigger::At { ms: NEVER_MS };
            }
        }
        Plan {
            seed: mix(self.seed.get()),
            cluster: plan.cluster + 1,
            late_founder: false,
            safety_ms: plan.safety_ms.max(now_ms + AFTERMATH_MS),
            reseed: plan.reseed.filter(|reseed| reseed.at_ms > now_ms),
            ..plan
        }
    }

    /// Creates the world of the next cluster, which inherits from the cluster of `origin`.
    pub(super) fn succeed(
        self: &Arc<Self>,
        plan: Plan,
        origin: &World,
        inheritance: Option<&Inheritance>,
    ) -> Arc<World> {
        let oracles = origin.ask_oracles(|oracles| oracles.successor(&plan, inheritance));
        let notes = self.notes.clone();
        let burst_client = self.nemesis.burst_client;
        let next = World::after(Some(self), plan, notes, oracles, burst_client);
        self.pass_record_to(&next);
        next.nemesis.continue_bursts(&self.nemesis);
        next.backups.inherit(&self.backups);
        let mut ancestors = self.disasters.ancestors.lock().clone();
        ancestors.push(self.clone());
        *next.disasters.ancestors.lock() = ancestors;
        *next.disasters.earlier_events.lock() = self.recorder.events().len();
        next.record_inherited_keys();
        for node in self.plan.node_ids() {
            next.note(EventSource::Node(node), "started", &[], || json!({}));
        }
        next
    }

    /// Lets another world continue the trace, the counts and the coverage of the run.
    pub(super) fn pass_record_to(&self, next: &World) {
        let (mut own, mut next) = (self.monitor.lock(), next.monitor.lock());
        swap(&mut own.journal, &mut next.journal);
        swap(&mut own.tally, &mut next.tally);
        next.rare.continue_from(&own.rare);
    }

    /// Begins the history of the clients with a write of each inherited key of theirs.
    fn record_inherited_keys(&self) {
        let mut keys = self.ask_oracles(|oracles| oracles.latest_keys());
        keys.retain(|kv| has_unique_values(&kv.key));
        keys.sort_by_key(|kv| kv.mod_revision);
        for kv in keys {
            let (now, revision) = (self.now_us(), Some(kv.mod_revision));
            let (key, value) = (kv.key, kv.value);
            let op = (self.recorder).invoke(INHERITING_CLIENT, now, Call::Put { key, value });
            (self.recorder).ok(INHERITING_CLIENT, op, now, Outcome::Put { revision });
        }
    }

    /// Starts a cluster whose only member is `survivor` of the world `lost`, on this drive.
    pub(super) fn start_survivor(self: &Arc<Self>, lost: &World, survivor: NodeId, drive: &Drive) {
        self.drive(survivor).load(drive);
        self.fleet.lock().slots = BTreeMap::from([(1, survivor)]);
        for node in self.plan.node_ids().filter(|node| *node != survivor) {
            self.register_lost(node, self.founder_launch(node));
            self.note(EventSource::Node(node), "stopped", &[], || json!({}));
        }
        let launch = lost.with_node(survivor, |state| state.launch.clone());
        server::start(self, survivor, launch);
        self.start_background();
    }

    /// Gives the founders their restored drives.
    pub(super) fn load_drives(&self, founders: &[RestoredFounder]) {
        for (node, founder) in self.plan.node_ids().zip(founders) {
            self.drive(node).load(&founder.drive);
        }
    }
}
