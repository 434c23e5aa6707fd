//! The rules around deployments: the ways in which a node enters and leaves a cluster, and first meets its data.
//!
//! These rules act over minutes, and between processes. So they have runs of their own, with slow ticks, few writes and a
//! small harness ([`site`]). A [`DeploymentPlan`] has one of nine scenarios:
//!
//! | scenario | the environment | the server's part |
//! |---|---|---|
//! | [`stateful_set`] | the controller, the kubelets and the API of Kubernetes | turns, leaving, the founding record, the Job |
//! | [`initial_cluster`] | an operator who uses etcd's flags and commands, and makes mistakes | etcd's bootstrap rules |
//! | [`rival`] | an operator who lists new nodes in the configuration of a stopped cluster | the admission of peers |
//! | [`diverged`] | replicas whose states differ, so that no majority agrees | the consistency check and its alarm |
//! | [`rebuilt`] | a node that is quarantined after a founder has left | the replay of the whole log |
//! | [`rot`] | disks that damage an acknowledged entry, also its only copy | the proof, the salvage, and `force-new-cluster` |
//! | [`groups`] | an operator who starts and removes replicas of data shards | several Raft groups on a node |
//! | [`upgrade`]: migration | directories of release 0.1, and a disk that fails | `sisyphus migrate` |
//! | [`upgrade`]: adoption | directories of etcd's restore, and a disk that fails | their import at the first start |
//!
//! # Oracles
//!
//! | code | property |
//! |---|---|
//! | `TURN` | no pod that a rollout or a scale-down stops takes the majority with it |
//! | `STAY` | a member is removed only if its pod was scaled away or its volume was lost |
//! | `ROLL` | the Job permits exactly the rollouts that can complete, and creates the cluster secret once |
//! | `BOOT` | there is one cluster, and a node that learns of its place founds no other; no member returns under its id without its data; a refused start changes nothing |
//! | `MIGR` | a conversion can be repeated, keeps its source, and yields the known contents or nothing that opens |
//! | `GRP` | the start and the removal of a replica last; one that returns has its term and vote |
//! | `QUAR` | the whole cluster has an alarm while its replicas differ without a majority, and none without cause |
//! | `ROT` | damage of an acknowledged entry is noticed; no intact entry is deleted until a leader has restored the log; an operator gets all of them back |
//! | `ELS`, `SMS`, `DUR` | one leader per term, one state per index, and acknowledged writes stay |
//! | `LIVE` | after all faults the wanted nodes, and only they, are voters and serve |
//!
//! # Left out
//!
//! * The translation of etcd's flags into a configuration, which belongs to the command line.
//! * The codes by which peers prove their secret. A link compares the names of the secrets instead.

mod diverged;
mod groups;
mod initial_cluster;
mod plan;
mod rebuilt;
mod rival;
mod rot;
mod site;
mod stateful_set;
mod upgrade;

use std::time::Duration;

pub use self::plan::DeploymentPlan;
use self::{plan::DeploymentScenario, site::Site};
use crate::{oracle::Violation, rare, runtime};

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentOutcome {
    /// The first violation.
    pub violation: Option<Violation>,
    /// The hash of all events.
    pub hash: u64,
    /// The events of operators and processes, as text.
    pub lines: Vec<String>,
}

/// Runs a plan on a runtime of its own. The thread must be fresh.
pub fn run(plan: &DeploymentPlan) -> Result<(), Violation> {
    run_traced(plan).violation.map_or(Ok(()), Err)
}

/// Does the same as [`run`], and also returns the events.
pub fn run_traced(plan: &DeploymentPlan) -> DeploymentOutcome {
    let mut config = madsim::Config::default();
    config.net.send_latency = Duration::from_micros(200)..Duration::from_micros(1_500);
    let runtime = runtime::new(plan.seed, config);
    let rare_seed = plan.is_unusual.then_some(plan.seed);
    rare::begin(rare_seed, rare_seed);
    rare::draw_bounds(rare_seed);
    runtime.block_on(async {
        let site = Site::new(plan.seed);
        let result = match &plan.scenario {
            DeploymentScenario::StatefulSet(plan) => stateful_set::run(&site, plan).await,
            DeploymentScenario::InitialCluster(plan) => initial_cluster::run(&site, plan).await,
            DeploymentScenario::Rival(plan) => rival::run(&site, plan).await,
            DeploymentScenario::Diverged(plan) => diverged::run(&site, plan).await,
            DeploymentScenario::Rebuilt(plan) => rebuilt::run(&site, plan).await,
            DeploymentScenario::Rot(plan) => rot::run(&site, plan).await,
            DeploymentScenario::Groups(plan) => groups::run(&site, plan).await,
            DeploymentScenario::Migration(plan) => upgrade::migrate(&site, plan).await,
            DeploymentScenario::Adoption(plan) => upgrade::adopt(&site, plan).await,
        };
        site.shut_down(result).await
    })
}
