//! The health reports, compared with the faults that the simulator has made.

use std::{collections::BTreeSet, fmt, time::Duration};

use sisyphus::{
    gateway::{
        Gateway,
        health::{FindingKind, HealthReport, MemberAnswer, ProcessFacts, Severity},
    },
    types::{NodeId, ShardId},
};

use super::Judge;
use crate::oracle::{OracleResult, Violation};

/// The least time for which a report may search for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// The time for which a voter may store nothing before that is a finding, in microseconds.
pub(super) const LAG_PATIENCE_US: u64 = 5_000_000;

/// The faults of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ailments {
    /// The members that do not run.
    pub dead: BTreeSet<NodeId>,
    /// The shards without a majority.
    pub leaderless: BTreeSet<ShardId>,
}

impl Ailments {
    /// Returns those that a report shows among these nodes.
    fn reported(report: &HealthReport, nodes: &[NodeId]) -> Ailments {
        let silent = report.of_kind(FindingKind::MemberSilent);
        let silent = silent.filter_map(|it| it.member.map(NodeId));
        let leaderless = report.of_kind(FindingKind::NoLeader);
        Ailments {
            dead: silent.filter(|id| nodes.contains(id)).collect(),
            leaderless: leaderless.filter_map(|it| it.shard.map(ShardId)).collect(),
        }
    }
}

impl fmt::Display for Ailments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dead = self.dead.iter().map(|id| format!("{id} is dead"));
        let leaderless = (self.leaderless.iter()).map(|id| format!("{id} has no leader"));
        let ailments: Vec<String> = dead.chain(leaderless).collect();
        if ailments.is_empty() {
            return f.write_str("all is well");
        }
        f.write_str(&ailments.join(", "))
    }
}

impl Judge {
    /// Checks that each node that runs soon reports these ailments and no others, and that their merged report names each dead one once.
    pub(super) async fn check_health(&self, expected: &Ailments) -> OracleResult {
        let world = &self.world;
        let mut slots = world.slots();
        slots.retain(|slot| !expected.dead.contains(&world.node_in_slot(*slot)));
        let deadline = world.deadline();
        let mut reports = Vec::new();
        for slot in slots {
            let attempt = || async {
                // A node that finds its drive damaged only now is replaced, and its successor owes the report.
                let node = world.node_in_slot(slot);
                let mut nodes = world.node_ids();
                nodes.extend(&expected.dead);
                let Some(report) = self.health_of(node).await else {
                    return Err(format!(
                        "{node} gives no health report instead of `{expected}`"
                    ));
                };
                match Ailments::reported(&report, &nodes) {
                    found if found == *expected => Ok(report),
                    found => Err(format!("{node} reports `{found}` instead of `{expected}`")),
                }
            };
            let violation = |what| Violation::new("LIVE", what);
            reports.push(world.retry_or(deadline, violation, attempt).await?);
        }
        check_merged(reports, expected)
    }

    /// Checks that some node beside the `absent` ones soon reports a warning, or worse.
    pub(super) async fn await_warning(
        &self,
        absent: &BTreeSet<NodeId>,
        outage: &str,
    ) -> OracleResult {
        let world = &self.world;
        let attempt = || async {
            for node in world
                .node_ids()
                .into_iter()
                .filter(|it| !absent.contains(it))
            {
                let report = self.health_of(node).await;
                if report.is_some_and(|it| it.severity > Severity::Ok) {
                    return Ok(());
                }
            }
            Err(format!(
                "while {outage}, one more failure would stop the cluster, and it is reported as healthy"
            ))
        };
        world
            .retry(world.deadline() + LAG_PATIENCE_US, attempt)
            .await
    }

    /// Checks that `node` soon names the command that recovers a shard whose majority is dead.
    pub(super) async fn await_recovery_advice(&self, node: NodeId, shard: ShardId) -> OracleResult {
        let world = &self.world;
        let command = format!("`sicli shard recover {}`", shard.0);
        let advises = |report: HealthReport| {
            report
                .findings
                .iter()
                .any(|it| it.remedy.contains(&command))
        };
        let attempt = || async {
            if self.health_of(node).await.is_some_and(advises) {
                return Ok(());
            }
            Err(format!(
                "the health report of {node} does not name {command}"
            ))
        };
        world.retry(world.deadline(), attempt).await
    }

    pub(super) async fn health_of(&self, node: NodeId) -> Option<HealthReport> {
        let world = &self.world;
        let health =
            |gateway: Gateway, _| async move { gateway.health(ProcessFacts::default()).await };
        // A report waits for the leaders of shards as long as an election may take.
        let patience = 2 * world.plan.limits.election_timeout() + SEARCH_TIME;
        world.ask_gateway(node, patience, health).await
    }

    /// Completes a report with those of the other nodes that answer, as `sicli cluster health` does.
    pub(super) async fn completed(&self, report: HealthReport) -> HealthReport {
        let mut others = Vec::new();
        for node in self.world.node_ids() {
            if node.0 != report.member {
                others.extend(self.health_of(node).await);
            }
        }
        merge(report, others)
    }
}

fn merge(mut report: HealthReport, others: Vec<HealthReport>) -> HealthReport {
    let others = others.into_iter().map(|it| MemberAnswer {
        id: NodeId(it.member),
        name: it.member.to_string(),
        answer: Ok(it),
    });
    report.complete(others.collect());
    report
}

/// Checks that one report, completed with the others, names each dead member once.
fn check_merged(mut reports: Vec<HealthReport>, expected: &Ailments) -> OracleResult {
    let merged = merge(reports.pop().expect("a node runs"), reports);
    for dead in &expected.dead {
        let silent = merged.of_kind(FindingKind::MemberSilent);
        let count = silent.filter(|it| it.member == Some(dead.0)).count();
        if count != 1 {
            let what = format!("the merged health report names the dead {dead} {count} times");
            return Err(Violation::new("LIVE", what));
        }
    }
    Ok(())
}
