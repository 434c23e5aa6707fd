//! Counters that are raised by commands, scripts, transactions and etcd clients, and two accounts whose sum is 0.

use sisyphus::{
    gateway::GatewayError,
    machine::{Compare, KeyValue, Op, Relation, Target, Txn},
    types::Index,
};
use tokio::sync::Mutex;

use super::{
    client::{StringClient, check_unserved, is_refusal},
    ledger::miscounted,
    session::RedisReply,
};
use crate::{
    draw::log_uniform,
    oracle::{OracleResult, Violation},
    trace::describe_value,
};

/// The number of counters.
const COUNTERS: u64 = 2;

/// Two keys of different slots whose sum is 0.
const ACCOUNTS: [&str; 2] = ["%credit", "%debit"];

/// A script that increments a key which it has not declared, and reads its own write.
const INCREMENT: &str = "redis.call('set', ARGV[1], (redis.call('get', ARGV[1]) or 0) + 1) \
    return tonumber(redis.call('get', ARGV[1]))";

/// A script that may write, and only reads.
const READ: &str = "return redis.call('get', KEYS[1])";

/// The commands of one connection on a counter.
struct CounterUse {
    key: String,
    /// The least value that the next reply may show.
    floor: i64,
    /// The last entry that any node had applied before the first command.
    fresh: Index,
}

/// Returns true if a command on one value changes it.
pub(super) fn is_write(command: &str) -> bool {
    !command.starts_with("GET|") && !command.contains(READ)
}

fn number_in(kv: Option<&KeyValue>) -> i64 {
    let text = kv.map_or(&b"0"[..], |kv| &kv.value);
    String::from_utf8_lossy(text).parse().unwrap_or(-1)
}

impl StringClient {
    /// Returns the key of a counter. Each cluster of a run has its own.
    fn counter(&self, number: u64) -> String {
        format!("%hits-{}-{number}", self.world.plan.cluster)
    }

    fn any_counter(&mut self) -> String {
        let number = self.rng.below(COUNTERS);
        self.counter(number)
    }

    /// Announces increments of a counter.
    fn begin(&self, key: &str, increments: usize) -> CounterUse {
        let fresh = self.world.executed();
        let mut ledger = self.world.redis.ledger.lock();
        let counter = ledger.counter(key);
        counter.possible += increments as i64;
        CounterUse {
            key: key.to_owned(),
            floor: counter.shown,
            fresh,
        }
    }

    /// Checks the reply to an increment or a read, and raises the floor of the next command.
    fn judge(&self, used: &mut CounterUse, command: &str, reply: &RedisReply) -> OracleResult {
        let raises = is_write(command);
        let Some(value) = reply.number() else {
            let has_no_effect = raises && is_refusal(reply);
            self.world.redis.ledger.lock().counter(&used.key).possible -= i64::from(has_no_effect);
            return check_unserved(reply);
        };
        let text = (*reply != RedisReply::Null).then_some(value.to_string());
        self.show(command, &used.key, text.as_deref(), used.fresh);
        let floor = std::mem::replace(&mut used.floor, value);
        let mut ledger = self.world.redis.ledger.lock();
        match raises {
            true => ledger.counter(&used.key).raise(value, floor),
            false => ledger.counter(&used.key).show(value, floor),
        }
    }

    /// Raises and reads a counter by several commands at once.
    pub(super) async fn pipeline(&mut self) -> OracleResult {
        let key = self.any_counter();
        let kinds = [
            format!("INCR|{key}"),
            format!("GET|{key}"),
            format!("EVAL|{INCREMENT}|0|{key}"),
            format!("EVAL|{READ}|1|{key}"),
        ];
        let count = log_uniform(&mut self.rng, 1, 8);
        let commands = (0..count).map(|_| kinds[*self.rng.pick(&[0, 0, 0, 1, 3, 2])].clone());
        let commands = Vec::from_iter(commands);
        let mut used = self.begin(&key, commands.iter().filter(|it| is_write(it)).count());
        let replies = self.send(commands.clone()).await;
        (commands.iter().zip(&replies))
            .try_for_each(|(command, reply)| self.judge(&mut used, command, reply))
    }

    /// Raises a counter by a transaction that watches it.
    pub(super) async fn increment_watching(&mut self) -> OracleResult {
        let key = self.any_counter();
        let mut used = self.begin(&key, 1);
        let refusal = || RedisReply::Error("TRYAGAIN".to_owned());
        let result = self.connect(move |mut session, _| async move {
            let read = session
                .send(&[format!("WATCH|{key}"), format!("GET|{key}")])
                .await;
            let (RedisReply::Text(_), Some(value)) = (&read[0], read[1].number()) else {
                return refusal();
            };
            let block = [
                "MULTI".to_owned(),
                format!("SET|{key}|{}", value + 1),
                "EXEC".to_owned(),
            ];
            match session.send(&block).await.remove(2) {
                RedisReply::Array(_) => RedisReply::Text((value + 1).to_string()),
                RedisReply::Null => refusal(),
                other => other,
            }
        });
        let reply = result.await.unwrap_or_else(|failure| failure);
        self.judge(&mut used, "EXEC", &reply)
    }

    /// Reads a counter as an etcd client, and checks it. `None` after an error.
    async fn read_counter(&mut self, key: &str) -> Result<Option<Option<KeyValue>>, Violation> {
        let floor = self.begin(key, 0).floor;
        let Some(kv) = self.read(key).await else {
            return Ok(None);
        };
        let value = number_in(kv.as_ref());
        if value != kv.as_ref().map_or(0, |kv| kv.version as i64) {
            return Err(miscounted(format!(
                "{} has no version for each increment",
                describe_value(&kv)
            )));
        }
        self.world
            .redis
            .ledger
            .lock()
            .counter(key)
            .show(value, floor)?;
        Ok(Some(kv))
    }

    /// Raises a counter by a compare-and-set of etcd's API.
    pub(super) async fn increment_as_etcd(&mut self) -> OracleResult {
        let key = self.any_counter();
        let Some(kv) = self.read_counter(&key).await? else {
            return Ok(());
        };
        let value = number_in(kv.as_ref()) + 1;
        let unchanged = Target::ModRevision(kv.map_or(0, |kv| kv.mod_revision));
        let txn = Txn {
            compares: vec![Compare::of(key.clone().into(), Relation::Equal, unchanged)],
            ..Txn::of(Op::put(key.clone().into(), value.to_string().into()))
        };
        let mut used = self.begin(&key, 1);
        let written =
            self.ask(|gateway, context| async move { gateway.transact(txn, &context).await });
        let reply = match written.await {
            Some(Ok(written)) if written.reply.succeeded => RedisReply::Text(value.to_string()),
            // All front ends report both as an unknown outcome.
            Some(Err(GatewayError::Unknown(_) | GatewayError::Failed(_))) | None => return Ok(()),
            Some(_) => RedisReply::Error("TRYAGAIN".to_owned()),
        };
        self.judge(&mut used, "a transaction of etcd's API", &reply)
    }

    /// Moves 1 between the accounts, or reads them.
    pub(super) async fn transfer(&mut self) -> OracleResult {
        let [a, b] = ACCOUNTS;
        let script = "return {redis.call('incr', KEYS[1]), redis.call('decr', KEYS[2])}";
        let commands = match self.rng.below(3) {
            0 => vec![
                "MULTI".into(),
                format!("INCR|{a}"),
                format!("DECR|{b}"),
                "EXEC".into(),
            ],
            1 => vec![format!("EVAL|{script}|2|{a}|{b}")],
            _ => vec![format!("MGET|{a}|{b}")],
        };
        match self.send(commands).await.pop().expect("a reply") {
            RedisReply::Array(it) => match it.iter().map(RedisReply::number).sum() {
                Some(0_i64) => Ok(()),
                _ => Err(miscounted(format!(
                    "the accounts {} do not add up to 0",
                    RedisReply::Array(it)
                ))),
            },
            reply => check_unserved(&reply),
        }
    }

    /// Reads every counter.
    pub(super) async fn check_counters(&mut self) -> OracleResult {
        let world = self.world.clone();
        let deadline = world.deadline();
        let client = Mutex::new(self);
        for number in 0..COUNTERS {
            let key = client.lock().await.counter(number);
            let attempt = || async {
                let verdict = client.lock().await.read_counter(&key).await.transpose();
                verdict.ok_or_else(|| format!("{key} cannot be read"))
            };
            world.retry(deadline, attempt).await??;
        }
        Ok(())
    }
}
