//! The phases of a run.
//!
//! 1. **Safety**: clients work while faults strike. The oracles check every event and every reply. After a disaster
//!    the phase continues with another cluster.
//! 2. **Healing**: the faults of a [core] end, and the others stay. The core must serve. Then all faults end.
//! 3. **Liveness** ([`liveness`]): within a bound the cluster takes a write on every node and all replicas agree.
//!    Every stream and every blocking call makes progress ([`calls`]), and the shards get their replicas ([`placement`]).
//!    Further faults may strike the settled cluster ([`outages`]). Then it may have a [skewed load](skew), or be [idle](idle_hours).
//!    The [health] reports show each outage, and nothing after it. The [archive of shards](shard_archive) is restored.
//! 4. **Audit** ([`audit`]): final reads, the [sizes of prefixes](prefixes), the history of all clients, and the contents and files of every store.
//! 5. **Restart** of all nodes, which must change nothing ([`restart`]). A last fault may follow ([`finale`]).
//!
//! A cluster that has lost writes or a majority for good owes less ([`beyond`]). [`requests`] has the requests of all checks.

mod audit;
mod beyond;
mod calls;
mod core;
mod finale;
mod harmless_places;
mod health;
mod idle_hours;
mod liveness;
mod outages;
mod placement;
mod prefixes;
mod quorum_outages;
mod requests;
mod restart;
mod scarce_space;
mod shard_archive;
mod skew;

use std::{sync::Arc, time::Duration};

use serde_json::json;

use crate::{
    client::{LIBRARY_CLIENT, SimClient, run_library_client},
    oracle::Oracles,
    plan::{ClientRole, Plan},
    rare,
    trace::EventSource,
    world::{ApiClient, Notes, RunOutcome, StringClient, World},
};

/// The interval between two checks whether the run has failed, while no client works.
const IDLE: Duration = Duration::from_millis(20);

/// Runs `plan`, judged by `oracles`. Must be called on the main task of a fresh madsim runtime.
pub async fn run(plan: &Plan, notes: Notes, oracles: Box<dyn Oracles>) -> RunOutcome {
    rare::begin(
        plan.buggify.then_some(plan.seed),
        plan.small_engine.then_some(plan.seed),
    );
    rare::draw_bounds(plan.small_bounds.then_some(plan.seed));
    let mut world = World::new(plan.clone(), notes, oracles, |world, number, operations| {
        Box::pin(SimClient::new(world, number).run_burst(operations))
    });
    world.backups.crowd_place().await;
    world.start();
    world.note(EventSource::World, "safety", &[], || json!({}));
    let verdict = loop {
        let judge = Judge {
            world: world.clone(),
        };
        let disaster = tokio::select! {
            biased;
            disaster = world.disasters.await_disaster() => Some(disaster),
            () = judge.run_clients() => None,
        };
        let Some(disaster) = disaster.filter(|_| !world.is_beyond()) else {
            world.note(EventSource::World, "liveness", &[], || json!({}));
            let machine = world.client_machine(liveness::LAST_CLIENT);
            let verdict = machine.spawn(judge.judge()).await;
            break verdict.expect("no fault ends the judge");
        };
        match Box::pin(world.disasters.recover(disaster)).await {
            Ok(next) => world = next,
            Err(violation) => break Err(violation),
        }
    };
    if let Err(violation) = verdict
        && !world.has_failed()
    {
        world.condemn(violation);
    }
    let outcome = world.outcome();
    world.shut_down().await;
    outcome
}

/// The judge of one cluster: it lets the clients work, and makes the checks after the faults.
struct Judge {
    world: Arc<World>,
}

impl Judge {
    /// Runs all clients until they are done or the fault phase is over.
    async fn run_clients(&self) {
        let world = &self.world;
        let mut clients = Vec::new();
        for number in world.plan.clients() {
            let machine = world.client_machine(number);
            let world = world.clone();
            match world.plan.api.role(number) {
                Some(ClientRole::Redis) => {
                    clients.push(machine.spawn(StringClient::new(world, number).run()));
                }
                // Its last call may wait until the faults have ended.
                Some(role) => drop(
                    machine.spawn(
                        ApiClient {
                            world,
                            number,
                            role,
                        }
                        .run(),
                    ),
                ),
                None => clients.push(machine.spawn(SimClient::new(world, number).run())),
            }
        }
        let workload = &world.plan.workload;
        if workload.varied && workload.registers() > 0 {
            let machine = world.client_machine(LIBRARY_CLIENT);
            clients.push(machine.spawn(run_library_client(world.clone())));
        }
        for client in clients {
            // A client never panics on a reply; if its task is gone, the run has ended.
            let _ = client.await;
        }
        world.nemesis.join_bursts().await;
        // A shrunk plan lacks operations, but its faults still need their time.
        let end_us = match world.plan.script {
            Some(_) => world.plan.safety_ms * 1_000,
            None => 0,
        };
        while world.now_us() < end_us && !world.has_failed() {
            let rest = Duration::from_micros(end_us - world.now_us());
            tokio::time::sleep(rest.min(IDLE)).await;
        }
    }
}
