//! The rows of the Redis protocol.

use std::iter::{once, repeat_n};

use super::{CostlyRequest, DONE, Row, VALUE_BYTES, row};
use crate::resp::client::Redis;

/// The number of commands that are sent before their replies are read.
const PIPELINE: usize = 500;

/// Parts of the errors for a caller who has not logged in.
const NO_LOGIN: &str = "NOAUTH";
const TOO_LONG: &str = "Protocol error";

const TOO_MUCH_MEMORY: &str = "bytes of memory";

pub(super) fn rows() -> Vec<Row> {
    let one = |command: String| CostlyRequest::Redis(vec![command]);
    let script = |source: &str| one(format!("EVAL|{source}|0"));
    let transaction = |command: &str, count| {
        let commands = once("MULTI").chain(repeat_n(command, count));
        CostlyRequest::Redis(commands.chain(["EXEC"]).map(str::to_owned).collect())
    };
    let set = |bytes| one(format!("SET|large|{}", "v".repeat(bytes)));
    let keys = |count| String::from_iter((0..count).map(|number| format!("|k{number}")));
    vec![
        row("the largest value", set(VALUE_BYTES), [DONE, TOO_LONG]),
        row(
            "a larger value",
            set(VALUE_BYTES + 1),
            ["exceeds maximum", TOO_LONG],
        ),
        row("a larger command", set(2 * VALUE_BYTES), [TOO_LONG; 2]),
        row(
            "a read of many keys",
            one(format!("MGET{}", keys(50_000))),
            [DONE, TOO_LONG],
        ),
        row(
            "the most words",
            one(format!("MGET{}", "|k".repeat(280_000))),
            [TOO_MUCH_MEMORY, TOO_LONG],
        ),
        row(
            "a write of many keys",
            one(format!("MSET{}", keys(20_000))),
            [DONE, TOO_LONG],
        ),
        row(
            "a transaction that passes over the largest value",
            transaction("SETBIT|large|1|0", 100),
            [DONE, NO_LOGIN],
        ),
        row(
            "a transaction that copies it into its reply",
            transaction("GETRANGE|large|0|-1", 100),
            [TOO_MUCH_MEMORY, NO_LOGIN],
        ),
        row(
            "a transaction of descriptions",
            transaction("COMMAND", 5_000),
            [TOO_MUCH_MEMORY, NO_LOGIN],
        ),
        row(
            "a script with much memory",
            script("return #cjson.decode('[' .. ('{},'):rep(1e5) .. '0]')"),
            [DONE, NO_LOGIN],
        ),
        row(
            "a script that decodes too much",
            script("return #cjson.decode('[' .. ('{},'):rep(1e6) .. '0]')"),
            [TOO_MUCH_MEMORY, NO_LOGIN],
        ),
        row(
            "a script that repeats an argument",
            script(
                "local s, t = ('x'):rep(4e6), {} for i = 1, 99 do t[i] = s end redis.pcall('exists', unpack(t))",
            ),
            [TOO_MUCH_MEMORY, NO_LOGIN],
        ),
    ]
}

/// Sends commands, as the administrator if `logs_in`. Returns [`DONE`], or the first error.
pub(super) fn send(address: &str, commands: &[String], logs_in: bool) -> String {
    let mut redis = Redis::connect(address);
    if logs_in {
        redis.expect("AUTH|root|pw", "+OK");
    }
    for pipeline in commands.chunks(PIPELINE) {
        redis.send(pipeline);
        let mut replies = pipeline.iter().map(|_| redis.reply());
        if let Some(error) = replies.find(|reply| reply.is_empty() || reply.starts_with('-')) {
            return error;
        }
    }
    DONE.to_owned()
}
