//! The service that Redis clients are owed after all faults: commands of every kind are executed, at any node.

use super::{StringClient, client::exceeds_bound, errands::RedisErrand};
use crate::oracle::OracleResult;

/// Commands of every kind. Each has an errand of its own, so that one which exceeds a small bound does not excuse the others. A
/// listing comes twice, because those of more than one page take turns.
const OWED: [RedisErrand; 9] = [
    &[("MSET|@a|1|@b|2", "OK"), ("DEL|@a|@b", "2")],
    &[("SET|@a|1|EX|9000", "OK"), ("DEL|@a", "1")],
    &[("WATCH|@a;MULTI;SET|@a|1;EXEC", "[OK]")],
    &[("SET|@a|1;EVAL|return redis.call('get', KEYS[1])|1|@a", "1")],
    &[("SET|@a|1;SET|@b|2;KEYS|@*;KEYS|@*", "[@a @b]")],
    &[("SET|@a|1;RANDOMKEY", "?")],
    &[("DBSIZE", "?")],
    &[
        ("SET|@a|1;SET|@b|2;SET|@c|3", "OK"),
        ("SLOWSCAN|@*", "[@a @b @c]"),
    ],
    DATABASES,
];

/// A database is counted and flushed apart from the others.
const DATABASES: RedisErrand = &[
    ("SET|@a|0", "OK"),
    ("SELECT|9;MSET|@a|1|@b|2", "OK"),
    ("COPY|@a|@a|DB|10|REPLACE", "1"),
    ("SELECT|9;EXPIRE|@a|9000;DBSIZE", "2"),
    ("SELECT|9;FLUSHDB", "OK"),
    ("SELECT|9;DBSIZE", "0"),
    ("SELECT|10;GET|@a", "0"),
    ("GET|@a", "0"),
];

impl StringClient {
    /// Checks that these errands are served.
    pub(super) async fn check_service(&mut self) -> OracleResult {
        for (number, errand) in OWED.into_iter().enumerate() {
            self.owe(errand, &format!("%owed{number}-")).await?;
        }
        Ok(())
    }

    /// Repeats an errand from its start until all steps are served, or one exceeds a bound that the run has drawn small.
    async fn owe(&mut self, errand: RedisErrand, prefix: &str) -> OracleResult {
        let world = self.world.clone();
        let has_small_bounds = world.plan.small_bounds;
        let attempt = || {
            let mut client = self.sibling();
            async move {
                match client.run_steps(errand, prefix).await {
                    Ok(Some(it)) if has_small_bounds && exceeds_bound(&it.reply) => Ok(Ok(())),
                    Ok(Some(it)) => Err(format!("`{}` is answered with {}", it.step, it.reply)),
                    verdict => Ok(verdict.map(drop).map_err(|it| client.explain(it))),
                }
            }
        };
        world.retry(world.deadline(), attempt).await?
    }
}
