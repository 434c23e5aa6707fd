//! Drawn commands on a few keys that no other client uses, so that the [model](super::model) knows each reply.
//!
//! Each step goes to any node, as a pipeline, a transaction or a script. The model skips a refused command, so a later one shows
//! whether it has had an effect.

use sisyphus::rng::Rng;

use super::{
    client::{StringClient, is_refusal},
    model::{POSITIVE, RedisModel},
    session::RedisReply,
};
use crate::{
    draw::log_uniform,
    oracle::{OracleResult, Violation},
};

/// The commands. `K` and `L` stand for two different keys, `V` for a value, and `D` for the other database. A value at offset 599
/// is large enough to be stored only once.
const COMMANDS: &str = "GET K, MGET K L, STRLEN K, GETRANGE K 1 2, GETRANGE K 599 600, GETBIT K 1, BITCOUNT K, EXISTS K L K, \
    TOUCH K L, TYPE K, TTL K, TTL K, SET K V, SET K V NX, SET K V XX GET, SET K V EX 9000, SET K V NX EX 9000 GET, SET K V KEEPTTL, \
    SETEX K 9000 V, GETSET K V, SETNX K V, MSET K V L V, MSETNX K V L V, APPEND K V, SETRANGE K 1 V, SETRANGE K 599 V, \
    SETBIT K 1 0, SETBIT K 1 1, INCRBY K 1, INCRBY K -8, DEL K L, UNLINK K K, GETDEL K, DELIFEQ K V, EXPIRE K 0, EXPIRE K 9000, \
    EXPIRE K 8000 NX, PERSIST K, GETEX K EX 9000, GETEX K PERSIST, RENAME K L, RENAMENX K L, COPY K L, COPY K L REPLACE, MOVE K D";

/// The ends of the keys, which are in different slots, and the values.
const KEYS: [&str; 3] = ["a", "b", "c"];
const VALUES: [&str; 4] = ["1", "7", "0", "xy"];

/// The most steps of an operation, and the most commands of a step.
const STEPS_MAX: u64 = 6;
const COMMANDS_MAX: u64 = 5;

/// Draws a command for a database. Bars separate its words.
fn draw_command(rng: &mut Rng, prefix: &str, database: u8) -> String {
    let template = *rng.pick(&Vec::from_iter(COMMANDS.split(", ")));
    let first = log_uniform(rng, 1, KEYS.len() as u64) as usize;
    let second = first + rng.between(1, KEYS.len() as u64 - 1) as usize;
    let words = template.split(' ').map(|word| match word {
        "K" => format!("{prefix}{}", KEYS[first % KEYS.len()]),
        "L" => format!("{prefix}{}", KEYS[second % KEYS.len()]),
        "V" => (*rng.pick(&VALUES)).to_owned(),
        "D" => (1 - database).to_string(),
        word => word.to_owned(),
    });
    Vec::from_iter(words).join("|")
}

/// Returns true if a reply is the one of the model.
fn agrees(reply: &RedisReply, expected: &RedisReply) -> bool {
    match (reply, expected) {
        (RedisReply::Array(all), RedisReply::Array(others)) => {
            all.len() == others.len() && all.iter().zip(others).all(|(a, b)| agrees(a, b))
        }
        (_, RedisReply::Error(code)) => reply.is_error(code),
        (_, RedisReply::Text(text)) if text == POSITIVE => reply.number() > Some(0),
        _ => reply == expected,
    }
}

/// Executes a command in the model, and compares the replies.
fn judge(model: &mut RedisModel, command: &str, reply: &RedisReply) -> OracleResult {
    let expected = model.execute(&Vec::from_iter(command.split('|')));
    if agrees(reply, &expected) {
        return Ok(());
    }
    let [reply, expected] =
        [reply, &expected].map(|it| format!("{:.80}", it.to_string().escape_debug().to_string()));
    let what = format!(
        "`{}` is answered with {reply}, and not {expected}",
        command.replace('|', " ")
    );
    Err(Violation::new("CMD", what))
}

impl StringClient {
    /// Runs some steps, until one has no certain result. The last one reads all keys.
    pub(super) async fn run_drawn(&mut self) -> OracleResult {
        let (prefix, mut model) = (self.own_prefix(), RedisModel::default());
        for _ in 0..self.rng.between(1, STEPS_MAX) {
            model.database = u8::from(self.rng.chance(0.15));
            let count = log_uniform(&mut self.rng, 1, COMMANDS_MAX);
            let commands = (0..count).map(|_| draw_command(&mut self.rng, &prefix, model.database));
            let commands = Vec::from_iter(commands);
            let is_atomic = self.rng.chance(0.4);
            if !self.run_drawn_step(&mut model, commands, is_atomic).await? {
                return Ok(());
            }
        }
        let keys = KEYS.map(|key| format!("{prefix}{key}"));
        let mut reads = vec![
            format!("MGET|{}", keys.join("|")),
            format!("KEYS|{prefix}*"),
        ];
        reads.extend(keys.map(|key| format!("TTL|{key}")));
        self.run_drawn_step(&mut model, reads, false)
            .await
            .map(drop)
    }

    /// Sends commands, and judges their replies. Returns false if their effect is unknown.
    async fn run_drawn_step(
        &mut self,
        model: &mut RedisModel,
        commands: Vec<String>,
        is_atomic: bool,
    ) -> Result<bool, Violation> {
        let mut sent = vec![format!("SELECT|{}", model.database)];
        if !is_atomic {
            sent.extend(commands.iter().cloned());
        } else if self.rng.chance(0.5) {
            sent.extend([&["MULTI".to_owned()], &commands[..], &["EXEC".to_owned()]].concat());
        } else {
            let calls = commands
                .iter()
                .map(|it| format!("redis.pcall('{}')", it.replace('|', "','")));
            sent.push(format!(
                "EVAL|return {{{}}}|0",
                Vec::from_iter(calls).join(",")
            ));
        }
        let mut replies = self.send(sent).await;
        let preliminary = if is_atomic { replies.len() - 1 } else { 1 };
        if replies.iter().any(|it| it.is_error("UNKNOWN"))
            || replies[..preliminary].iter().any(is_refusal)
        {
            return Ok(false);
        }
        replies.drain(..preliminary);
        if let (true, [RedisReply::Array(all)]) = (is_atomic, &replies[..]) {
            replies = all.clone();
        }
        for (command, reply) in commands.iter().zip(&replies) {
            if !is_refusal(reply) {
                judge(model, command, reply)?;
            }
        }
        Ok(true)
    }
}
