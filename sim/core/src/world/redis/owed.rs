//! The service that Redis clients are owed after all faults: commands of every kind are executed, at any node.

use super::StringClient;
use crate::oracle::OracleResult;

/// Pipelines that may be repeated, separated as in an errand. A listing of more than one page comes several times, because
/// those take turns.
const OWED: [&str; 9] = [
    "MSET|%owed-a|1|%owed-b|2",
    "SET|%owed-c|3|EX|9000",
    "WATCH|%owed-a;MULTI;SET|%owed-a|1;EXEC",
    "EVAL|return redis.call('get', KEYS[1])|1|%owed-a",
    "KEYS|%owed-*;KEYS|%owed-*",
    "SCAN|0|MATCH|%owed-*",
    "RANDOMKEY",
    "DBSIZE",
    "DEL|%owed-a|%owed-b|%owed-c",
];

impl StringClient {
    /// Repeats each pipeline until no reply asks for another attempt, or leaves its outcome open.
    pub(super) async fn check_service(&mut self) -> OracleResult {
        for pipeline in OWED {
            let deadline = self.world.deadline();
            loop {
                let commands = pipeline.split(';').map(str::to_owned);
                let replies = self.send(commands.collect()).await;
                let mut replies = replies.iter();
                let Some(reply) =
                    replies.find(|it| it.is_error("TRYAGAIN") || it.is_error("UNKNOWN"))
                else {
                    break;
                };
                let what = format!("`{}` is answered with {reply}", pipeline.replace('|', " "));
                self.world.pause_owed(deadline, what).await?;
            }
        }
        Ok(())
    }
}
