//! The service that Redis clients are owed after all faults: commands of every kind are executed, at any node.

use super::{StringClient, client::exceeds_bound, errands::RedisErrand};
use crate::oracle::OracleResult;

/// Commands of every kind. A listing comes twice, because those of more than one page take turns.
const EVERY_KIND: RedisErrand = &[
    ("MSET|@a|1|@b|2", "OK"),
    ("SET|@c|3|EX|9000", "OK"),
    ("WATCH|@a;MULTI;SET|@a|1;EXEC", "[OK]"),
    ("EVAL|return redis.call('get', KEYS[1])|1|@a", "1"),
    ("KEYS|@*;KEYS|@*", "[@a @b @c]"),
    ("RANDOMKEY", "?"),
    ("DBSIZE", "?"),
    ("DEL|@a|@b|@c", "3"),
];

/// A database is counted and flushed apart from the others, and a scan outlasts a compaction.
const DATABASES: RedisErrand = &[
    ("SET|@a|0", "OK"),
    ("SELECT|9;MSET|@a|1|@b|2", "OK"),
    ("COPY|@a|@a|DB|10|REPLACE", "1"),
    ("SELECT|9;EXPIRE|@a|9000;DBSIZE", "2"),
    ("SELECT|9;FLUSHDB", "OK"),
    ("SELECT|9;DBSIZE", "0"),
    ("SELECT|10;GET|@a", "0"),
    ("GET|@a", "0"),
    ("MSET|@b|2|@c|3", "OK"),
    ("SLOWSCAN|@*", "[@a @b @c]"),
];

impl StringClient {
    /// Checks that these errands are served.
    pub(super) async fn check_service(&mut self) -> OracleResult {
        self.owe(EVERY_KIND, "%owed-").await?;
        self.owe(DATABASES, "%apart-").await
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
                    verdict => Ok(verdict.map(drop)),
                }
            }
        };
        world.retry(world.deadline(), attempt).await?
    }
}
