//! Fixed sequences for what the model of drawn commands lacks: scans, the state of a connection, and the limits of scripts.
//!
//! Each step goes to any node, and the keys are in different slots. A refused step is repeated, which shows that it had no effect.

use std::time::Duration;

use sisyphus::{
    machine::{Op, Txn},
    rpc::proto::etcdserverpb::CompactionRequest,
};

use super::{
    client::{StringClient, is_refusal, is_unserved},
    session::RedisReply,
};
use crate::{
    api::ApiRequest,
    oracle::{OracleResult, Violation},
    retry::retry_times,
};

/// The most attempts of a step.
const ATTEMPTS_MAX: u32 = 3;

/// The most pages of a scan, which finds a few keys.
const PAGES_MAX: usize = 20;

/// Steps: the commands of one connection, separated by `;`, and the last reply. `@` stands for the prefix of the keys, `;;` for a
/// pause, `SCAN` for all its pages, `SLOWSCAN` for the same with a compaction after the first one, and the reply `?` for any text.
pub(super) type RedisErrand = &'static [(&'static str, &'static str)];

/// A step that was refused, or whose effect is unknown.
pub(super) struct UnservedStep {
    pub step: String,
    /// The reply that says so.
    pub reply: RedisReply,
}

const ERRANDS: &[RedisErrand] = &[
    &[("INCRBYFLOAT|@a|1.5", "1.5"), ("GETEX|@a|EX|9000", "1.5")],
    &[
        ("MSET|@a|1|@b|2|@c|3", "OK"),
        ("SCAN|@*", "[@a @b @c]"),
        ("UNLINK|@b", "1"),
        ("KEYS|@[ab]", "[@a]"),
    ],
    &[
        ("MULTI;SET|@a|1;DISCARD", "OK"),
        ("MULTI;SET|@a|1;NOTHING;EXEC", "EXECABORT"),
        ("MULTI;SET|@a|1;RESET", "RESET"),
        ("GET|@a", "nil"),
    ],
    &[
        ("SET|@a|text", "OK"),
        ("MULTI;INCR|@a;SET|@b|1;EXEC", "[ERR OK]"),
        ("FLUSHDB", "ERR"),
        ("WATCH|@a;UNWATCH;MGET|@a|@b", "[text 1]"),
    ],
    &[
        ("SET|@a|1;MULTI;INCR|@a;INCR|@a;EXEC", "[2 3]"),
        ("WATCH|@a;WATCH|@b;SET|@a|0;MULTI;SET|@b|1;EXEC", "nil"),
        ("MGET|@a|@b", "[0 nil]"),
        ("WATCH|@c;SET|@c|1;DEL|@c;MULTI;SET|@b|1;EXEC", "nil"),
    ],
    &[("WATCH|@a;SET|@a|1;DEL|@a;;MULTI;SET|@b|1;EXEC", "nil")],
    &[(
        "SCRIPT|LOAD|return 1;EVALSHA|e0e1f9fabfc9d4800c877a703b823ac0578ff8db|0",
        "1",
    )],
    &[
        ("MULTI;SET|@a|1;SET||1;EXEC", "EXECABORT"),
        (
            "EVAL|redis.call('set', KEYS[1], 1) redis.pcall('set', '', 1)|1|@b",
            "ERR",
        ),
        ("MGET|@a|@b", "[nil nil]"),
    ],
    &[
        (
            "EVAL|redis.call('incr', KEYS[1]) return #string.rep('x', 2e6)|1|@a",
            "2000000",
        ),
        ("EVAL|return string.rep('x', 2e5)|0", "?"),
        ("GET|@a", "1"),
    ],
    &[
        ("SELECT|1;SET|@a|1", "OK"),
        ("GET|@a", "nil"),
        ("KEYS|*@a", "[]"),
        ("MULTI;SELECT|1;MOVE|@a|2;EXEC", "[OK 1]"),
        ("SELECT|2;KEYS|@*", "[@a]"),
        ("SELECT|1;EXISTS|@a", "0"),
    ],
];

/// Changes of the deadline of a value that is large enough to be stored only once, between changes of its last byte.
const RENEWALS: RedisErrand = &[
    ("SETRANGE|@a|599|x", "600"),
    ("EXPIRE|@a|9000;EXPIRE|@a|8000", "1"),
    ("SETRANGE|@a|599|y;EXPIRE|@a|9000;SETRANGE|@a|599|x", "600"),
    ("GETRANGE|@a|599|-1", "x"),
    ("SETRANGE|@a|599|z;PERSIST|@a", "1"),
    ("GETRANGE|@a|599|-1", "z"),
];

impl StringClient {
    /// Runs [`RENEWALS`].
    pub(super) async fn renew_deadlines(&mut self) -> OracleResult {
        self.run_steps(RENEWALS, &self.own_prefix()).await.map(drop)
    }

    /// Runs any errand.
    pub(super) async fn run_errand(&mut self) -> OracleResult {
        let prefix = self.own_prefix();
        let errand = *self.rng.pick(ERRANDS);
        self.run_steps(errand, &prefix).await.map(drop)
    }

    /// Runs an errand, until a step has no certain result. Returns that step.
    pub(super) async fn run_steps(
        &mut self,
        errand: RedisErrand,
        prefix: &str,
    ) -> Result<Option<UnservedStep>, Violation> {
        for (step, expected) in errand {
            let [step, expected] = [step, expected].map(|it| it.replace('@', prefix));
            let result = self.run_step(&step).await;
            let step = step.replace('|', " ");
            let reply = match result {
                Ok(reply) => reply,
                Err(reply) => return Ok(Some(UnservedStep { step, reply })),
            };
            let is_any = expected == "?" && matches!(reply, RedisReply::Text(_));
            if !is_any && shown(&reply) != expected {
                let what = format!("`{step}` is answered with {reply}, and not {expected}");
                return Err(Violation::new("CMD", what));
            }
        }
        Ok(None)
    }

    /// Returns the last reply of a step. Errors: the reply that leaves it unknown or half done, or that refuses its last attempt.
    async fn run_step(&mut self, step: &str) -> Result<RedisReply, RedisReply> {
        let attempt = || {
            let mut client = self.sibling();
            async move { client.try_step(step).await }
        };
        retry_times(ATTEMPTS_MAX, Duration::ZERO, attempt).await?
    }

    /// Sends a step once, and returns the result for [`Self::run_step`]. Errors: the refusal of its last command.
    async fn try_step(&mut self, step: &str) -> Result<Result<RedisReply, RedisReply>, RedisReply> {
        let mut replies = match step.split_once('|') {
            Some((name @ ("SCAN" | "SLOWSCAN"), pattern)) => {
                vec![self.scan(pattern, name == "SLOWSCAN").await]
            }
            _ => (self.send(step.split(';').map(str::to_owned).collect())).await,
        };
        let last = replies.pop().expect("a reply");
        match replies.into_iter().find(is_unserved) {
            Some(earlier) => Ok(Err(earlier)),
            None if is_refusal(&last) => Err(last),
            None if is_unserved(&last) => Ok(Err(last)),
            None => Ok(Ok(last)),
        }
    }

    /// Returns the keys of all pages, each of which any node reads, or the first reply that is no page. A key that comes again after a
    /// compaction counts once.
    async fn scan(&mut self, pattern: &str, is_slow: bool) -> RedisReply {
        let mut cursor = "0".to_owned();
        let mut keys = Vec::new();
        for page in 0..PAGES_MAX {
            if is_slow && page == 1 {
                self.compact_history().await;
            }
            let command = format!("SCAN|{cursor}|MATCH|{pattern}|COUNT|1");
            let reply = self.call(command).await;
            let RedisReply::Array(parts) = &reply else {
                return reply;
            };
            let [RedisReply::Text(next), RedisReply::Array(page)] = &parts[..] else {
                return reply;
            };
            for key in page {
                if !keys.contains(key) {
                    keys.push(key.clone());
                }
            }
            if next == "0" {
                return RedisReply::Array(keys);
            }
            cursor.clone_from(next);
        }
        RedisReply::Error("the scan does not end".to_owned())
    }

    /// Tries to compact all present revisions.
    async fn compact_history(&mut self) {
        let put = Txn::of(Op::put("%stamp".into(), "1".into()));
        let written =
            self.ask(|gateway, context| async move { gateway.transact(put, &context).await });
        let Some(Ok(written)) = written.await else {
            return;
        };
        let compact = ApiRequest::Compact(CompactionRequest {
            revision: written.reply.revision as i64,
            physical: false,
        });
        let node = self.node().await;
        if Box::pin(self.world.api.call_last(node, compact))
            .await
            .is_ok()
        {
            self.world.saw("the history was compacted during a scan");
        }
    }
}

/// Returns a reply as errands write it. Of an error only the code counts.
pub(super) fn shown(reply: &RedisReply) -> String {
    match reply {
        RedisReply::Text(text) => text.clone(),
        RedisReply::Error(text) => text.split(' ').next().unwrap_or_default().to_owned(),
        RedisReply::Null => "nil".to_owned(),
        RedisReply::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" "))
        }
    }
}
