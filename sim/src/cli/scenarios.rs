//! The scenarios by which `cargo sim run` selects seeds.

use crate::plan::{Deployment, FaultKind, FaultTarget, Plan, Trigger, Until};

/// A part that only some seeds have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Scenario {
    /// The servers are pods.
    StatefulSet,
    /// They have etcd's flags.
    InitialCluster,
    /// The cluster has shards.
    #[value(name = "shards", alias = "groups")]
    Shards,
    /// Some clients speak the Redis protocol.
    Redis,
    /// A second cluster lists its founders.
    Rival,
    /// One replica is quarantined and rebuilt.
    Rebuilt,
    /// In the end the replicas differ without a majority.
    Diverged,
    /// In the end an acknowledged entry is damaged.
    Rot,
    /// In the end the shards disagree with shard 0.
    Disagreement,
    /// One node's data or identity is at fault.
    OneNode,
    /// A node returns on an earlier copy of its directory.
    Rollback,
    /// A fault of a minority lasts while the others must serve.
    Lasting,
    /// All disks of the settled cluster become slow.
    SlowDisks,
    /// The side run converts directories of release 0.1.
    Migration,
    /// It adopts directories of etcd's restore.
    Adoption,
}

impl Scenario {
    /// Returns its name in the plan of a migration; `None` for a scenario of the cluster.
    pub fn of_migration(self) -> Option<&'static str> {
        match self {
            Scenario::Migration => Some("migration"),
            Scenario::Adoption => Some("adoption"),
            _ => None,
        }
    }

    /// Returns true if the plan of a cluster has it.
    pub fn is_in(self, plan: &Plan) -> bool {
        match self {
            Scenario::StatefulSet => plan.deployment.chart().is_some(),
            Scenario::InitialCluster => plan.deployment == Deployment::EtcdFlags,
            Scenario::Shards => plan.shards > 1,
            Scenario::Redis => plan.has_redis(),
            Scenario::Rival => plan.has_fault(|what| *what == FaultKind::RivalCluster),
            Scenario::Rebuilt => plan.has_fault(|what| matches!(what, FaultKind::Diverge { .. })),
            Scenario::Diverged => plan.has_fault(|what| *what == FaultKind::Divergence),
            Scenario::Rot => plan.has_fault(|what| matches!(what, FaultKind::Rot(_))),
            Scenario::Disagreement => plan.has_fault(|what| *what == FaultKind::Disagreement),
            Scenario::Rollback => plan.has_fault(|what| matches!(what, FaultKind::Rollback { .. })),
            Scenario::Lasting => {
                (plan.faults.iter()).any(|it| it.until == Until::Never && !it.when.is_late())
            }
            Scenario::SlowDisks => plan.faults.iter().any(|it| {
                let is_everywhere = it.what.who() == Some(&FaultTarget::All);
                it.when == Trigger::Settled
                    && is_everywhere
                    && matches!(it.what, FaultKind::Disks { .. })
            }),
            Scenario::OneNode => plan.has_fault(|what| {
                use FaultKind::*;
                matches!(
                    what,
                    NeededDamage { .. }
                        | Rollback { .. }
                        | Clone { .. }
                        | ForeignCluster { .. }
                        | WrongValue { .. }
                )
            }),
            Scenario::Migration | Scenario::Adoption => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Parser, ValueEnum};

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_scenarios_of_earlier_releases_are_accepted() {
        let of_0_3 = "stateful-set initial-cluster groups shards redis migration adoption rival diverged rebuilt";
        let of_0_4 = "rot disagreement one-node";
        for name in of_0_3.split(' ').chain(of_0_4.split(' ')) {
            // Release 0.3 required `--deployment`.
            for flags in ["--scenario", "--deployment --scenario"] {
                let line = format!("sim run {flags} {name}");
                let parsed = Cli::try_parse_from(line.split(' '));
                assert!(parsed.is_ok(), "{line}: {parsed:?}");
            }
        }
    }

    #[test]
    fn each_scenario_of_the_cluster_is_in_some_of_the_seeds_of_a_commit() {
        let plans = Vec::from_iter((0..2_000).map(Plan::draw));
        for scenario in Scenario::value_variants() {
            let count = plans.iter().filter(|plan| scenario.is_in(plan)).count();
            let is_exempt = scenario.of_migration().is_some();
            assert!(is_exempt || count >= 5, "{scenario:?}: {count}");
        }
    }
}
