//! A client that has one request at a time, through the Redis front end or the gateway of any node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    gateway::Consistency,
    machine::{Compare, KeyRange, KeyValue, Op, Query, Relation, Target, Txn},
    node::RequestError,
    rng::Rng,
};
use tokio::time::sleep;

use super::{
    ledger::{ExpiringKey, StringLedger, miscounted},
    session::{RedisReply, RedisSession},
};
use crate::{
    deployment::site::{ServingNode, Site},
    draw::{Stream, draw, log_uniform},
    oracle::{OracleResult, Violation},
};

/// The decisions of a client.
const CLIENT: Stream = Stream::new("Redis client");

/// The pause of a client without work or without a node.
const PAUSE: Duration = Duration::from_millis(40);

/// The counters.
const COUNTERS: [&str; 2] = ["hits", "visits"];

/// Two keys of different slots whose sum is 0.
const ACCOUNTS: [&str; 2] = ["credit", "debit"];

/// A script that increments a key which it has not declared.
const INCREMENT: &str =
    "local n = (redis.call('get', ARGV[1]) or 0) + 1 redis.call('set', ARGV[1], n) return n";

/// The task of a client.
pub(super) struct StringClient {
    pub site: Arc<Site>,
    pub ledger: Arc<Mutex<StringLedger>>,
    pub rng: Rng,
}

/// Returns true if a reply says that its command had no effect. Some runs have tiny bounds, which refuse transactions, and
/// other clients kill scripts.
pub(super) fn is_refusal(reply: &RedisReply) -> bool {
    ["TRYAGAIN", "OOM", "ERR more than", "ERR Script killed"]
        .iter()
        .any(|it| reply.is_error(it))
}

fn unexpected(reply: &impl std::fmt::Debug) -> Violation {
    miscounted(format!("the reply {reply:?} is impossible"))
}

fn number_in(kv: Option<&KeyValue>) -> i64 {
    let text = kv.map_or(&b"0"[..], |kv| &kv.value);
    String::from_utf8_lossy(text).parse().unwrap_or(-1)
}

impl StringClient {
    pub fn new(site: &Arc<Site>, ledger: &Arc<Mutex<StringLedger>>, number: u64) -> StringClient {
        StringClient {
            site: site.clone(),
            ledger: ledger.clone(),
            rng: draw(site.seed, CLIENT, number),
        }
    }

    /// Makes requests while there is work.
    pub async fn run(mut self, work: Arc<AtomicU64>) {
        loop {
            if work.load(Relaxed) == 0 {
                sleep(PAUSE).await;
                continue;
            }
            let key = *self.rng.pick(&COUNTERS);
            let result = match self.rng.below(20) {
                0..5 => self.pipeline(key).await,
                5 | 6 => self.increment_watching(key).await,
                7 => self.increment_as_etcd(key).await,
                8 | 9 => self.transfer().await,
                10 | 11 => self.set_expiring().await,
                12 | 13 => self.run_errand().await,
                14 => self.look_at_overdue().await,
                15 => self.kill_scripts().await,
                _ => self.look_at_expiring().await,
            };
            self.site.report(result);
            work.fetch_sub(1, Relaxed);
        }
    }

    /// Waits a moment, and returns a node that serves.
    pub async fn node(&mut self) -> Arc<ServingNode> {
        sleep(Duration::from_micros(self.rng.below(3_000))).await;
        loop {
            let nodes = Vec::from_iter(self.site.nodes().filter(|node| node.is_open()));
            if !nodes.is_empty() {
                return self.rng.pick(&nodes).clone();
            }
            sleep(PAUSE).await;
        }
    }

    /// Uses a new connection. `None` if its node ends meanwhile.
    pub async fn connect<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &mut self,
        talk: impl FnOnce(RedisSession) -> F,
    ) -> Option<A> {
        let node = self.node().await;
        let session = RedisSession::new(node.resp.clone(), Rng::new(self.rng.next_u64()));
        let result = self.site.request(&node, |_, _| talk(session));
        drop(node);
        result.await.ok()
    }

    /// Sends a pipeline. Without a connection each command has an unknown outcome.
    pub async fn send(&mut self, commands: Vec<String>) -> Vec<RedisReply> {
        let unknown = vec![RedisReply::Error("UNKNOWN".to_owned()); commands.len()];
        let replies = self.connect(|mut session| async move { session.send(&commands).await });
        replies.await.unwrap_or(unknown)
    }

    /// Reads a key as an etcd client; `None` after an error.
    async fn read(&mut self, key: &str) -> Option<Option<KeyValue>> {
        let query = Query::of(KeyRange::single(Bytes::copy_from_slice(key.as_bytes())));
        let node = self.node().await;
        let read = self.site.request(&node, |gateway, context| async move {
            gateway
                .read(query, Consistency::Linearizable, &context)
                .await
        });
        drop(node);
        Some(read.await.ok()?.ok()?.page.kvs.pop())
    }

    /// Announces increments of a counter, and returns the highest value that it has shown.
    fn begin(&self, key: &'static str, increments: usize) -> i64 {
        let mut ledger = self.ledger.lock();
        ledger.counter(key).possible += increments as i64;
        ledger.counter(key).shown
    }

    /// Checks the reply to an increment or a read, and raises the floor of the next command.
    fn judge(
        &self,
        key: &'static str,
        reply: &RedisReply,
        raises: bool,
        floor: &mut i64,
    ) -> OracleResult {
        let mut ledger = self.ledger.lock();
        let counter = ledger.counter(key);
        match reply.number() {
            Some(value) if raises => counter.raise(value, std::mem::replace(floor, value))?,
            Some(value) => counter.show(value, std::mem::replace(floor, value))?,
            None if is_refusal(reply) => counter.possible -= i64::from(raises),
            None if reply.is_error("UNKNOWN") => {}
            None => return Err(unexpected(reply)),
        }
        Ok(())
    }

    async fn pipeline(&mut self, key: &'static str) -> OracleResult {
        let kinds = [
            format!("INCR|{key}"),
            format!("GET|{key}"),
            format!("EVAL|{INCREMENT}|0|{key}"),
        ];
        let count = log_uniform(&mut self.rng, 1, 8);
        let commands = (0..count).map(|_| kinds[*self.rng.pick(&[0, 0, 0, 1, 1, 2])].clone());
        let commands = Vec::from_iter(commands);
        let raises = Vec::from_iter(commands.iter().map(|it| *it != kinds[1]));
        let mut floor = self.begin(key, raises.iter().filter(|it| **it).count());
        let replies = self.send(commands).await;
        (replies.iter().zip(raises))
            .try_for_each(|(it, raises)| self.judge(key, it, raises, &mut floor))
    }

    async fn increment_watching(&mut self, key: &'static str) -> OracleResult {
        let mut floor = self.begin(key, 1);
        let refusal = || RedisReply::Error("TRYAGAIN".to_owned());
        let result = self.connect(move |mut session| async move {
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
        let reply = result.await;
        reply.map_or(Ok(()), |reply| self.judge(key, &reply, true, &mut floor))
    }

    /// Reads a counter as an etcd client, and checks it. `None` after an error.
    async fn read_counter(
        &mut self,
        key: &'static str,
    ) -> Result<Option<Option<KeyValue>>, Violation> {
        let floor = self.begin(key, 0);
        let Some(kv) = self.read(key).await else {
            return Ok(None);
        };
        let value = number_in(kv.as_ref());
        if value != kv.as_ref().map_or(0, |kv| kv.version as i64) {
            return Err(miscounted(format!(
                "{kv:?} has no version for each increment"
            )));
        }
        self.ledger.lock().counter(key).show(value, floor)?;
        Ok(Some(kv))
    }

    async fn increment_as_etcd(&mut self, key: &'static str) -> OracleResult {
        let Some(kv) = self.read_counter(key).await? else {
            return Ok(());
        };
        let (value, revision) = (
            number_in(kv.as_ref()) + 1,
            kv.map_or(0, |kv| kv.mod_revision),
        );
        let txn = Txn {
            compares: vec![Compare::of(
                key.into(),
                Relation::Equal,
                Target::ModRevision(revision),
            )],
            ..Txn::of(Op::put(key.into(), value.to_string().into()))
        };
        let (floor, node) = (self.begin(key, 1), self.node().await);
        let written = (self.site).request(&node, |gateway, context| async move {
            gateway.write(txn, &context).await
        });
        drop(node);
        let written = written.await;
        let mut ledger = self.ledger.lock();
        match written {
            Ok(Ok(written)) if written.reply.succeeded => {
                ledger.counter(key).raise(value, floor)?
            }
            // All front ends report both as an unknown outcome.
            Ok(Err(RequestError::Unknown(_) | RequestError::Failed(_))) | Err(_) => {}
            Ok(_) => ledger.counter(key).possible -= 1,
        }
        Ok(())
    }

    /// Kills the slow scripts on a node, if it has any. The counters show that they have had no effect.
    async fn kill_scripts(&mut self) -> OracleResult {
        match self.send(vec!["SCRIPT|KILL".to_owned()]).await.remove(0) {
            RedisReply::Text(_) => Ok(()),
            reply
                if is_refusal(&reply) || reply.is_error("NOTBUSY") || reply.is_error("UNKNOWN") =>
            {
                Ok(())
            }
            reply => Err(unexpected(&reply)),
        }
    }

    /// Moves 1 between the accounts, or reads them.
    async fn transfer(&mut self) -> OracleResult {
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
            RedisReply::Array(it)
                if it.iter().map(RedisReply::number).sum::<Option<i64>>() == Some(0) =>
            {
                Ok(())
            }
            reply if is_refusal(&reply) || reply.is_error("UNKNOWN") => Ok(()),
            reply => Err(unexpected(&reply)),
        }
    }

    async fn set_expiring(&mut self) -> OracleResult {
        let (key, ms) = (
            format!("lock-{:x}", self.rng.next_u64()),
            log_uniform(&mut self.rng, 5, 6_000),
        );
        // An idle cluster has not recorded the time since its last entry.
        sleep(Duration::from_millis(*self.rng.pick(&[0, 0, 0, 0, 0, 400]))).await;
        let until_ms = self.site.now_ms() + ms;
        let commands = match self.rng.below(3) {
            0 => vec![format!("SET|{key}|1|NX|PX|{ms}")],
            1 => vec![format!("PSETEX|{key}|{ms}|1")],
            _ => vec![
                "MULTI".into(),
                format!("MSET|{key}|1|{{other}}|1"),
                format!("PEXPIRE|{key}|{ms}"),
                "EXEC".into(),
            ],
        };
        if !matches!(self.send(commands).await.pop(), Some(RedisReply::Error(_))) {
            let (may_last, is_gone) = (false, false);
            let state = ExpiringKey {
                until_ms,
                may_last,
                is_gone,
            };
            self.ledger.lock().expiring.insert(key, state);
        }
        Ok(())
    }

    /// Reads a key that was to expire, overwrites it, or takes its deadline away.
    async fn look_at_expiring(&mut self) -> OracleResult {
        let known = Vec::from_iter(self.ledger.lock().expiring.clone());
        let live = Vec::from_iter(
            known
                .iter()
                .filter(|(_, it)| !it.is_gone || self.rng.chance(0.1)),
        );
        let Some(&(key, before)) = (!live.is_empty()).then(|| *self.rng.pick(&live)).as_ref()
        else {
            return Ok(());
        };
        let command = match self.rng.below(12) {
            0 => format!("PERSIST|{key}"),
            1 | 2 => format!("SET|{key}|2|XX|KEEPTTL"),
            3..6 => return self.read_expiring(key, *before).await.map(drop),
            _ => format!("GET|{key}"),
        };
        let persists = command.starts_with("PERSIST");
        self.change_expiring(key, |state| state.may_last |= persists);
        let exists = match self.send(vec![command]).await.remove(0) {
            RedisReply::Error(_) => return Ok(()),
            RedisReply::Text(text) if persists && text == "0" => return Ok(()),
            reply => reply != RedisReply::Null,
        };
        if persists {
            self.change_expiring(key, |state| state.until_ms = u64::MAX);
        }
        (self.ledger.lock()).observe(key, *before, exists, self.site.now_ms())
    }

    fn change_expiring(&self, key: &str, change: impl FnOnce(&mut ExpiringKey)) {
        change(
            self.ledger
                .lock()
                .expiring
                .get_mut(key)
                .expect("the key was set"),
        );
    }

    /// Reads such a key as an etcd client, which never causes its deletion. Returns true if it exists; `None` after an error.
    async fn read_expiring(
        &mut self,
        key: &str,
        before: ExpiringKey,
    ) -> Result<Option<bool>, Violation> {
        let exists = self.read(key).await.map(|kv| kv.is_some());
        if let Some(exists) = exists {
            (self.ledger.lock()).observe(key, before, exists, self.site.now_ms())?;
        }
        Ok(exists)
    }

    /// Waits until the keys with deadlines are gone, and checks the others, the counters, an export and logins.
    pub async fn audit(mut self) {
        let result = self.check_all().await;
        self.site.report(result);
        self.ledger.lock().is_audited = true;
    }

    async fn check_all(&mut self) -> OracleResult {
        let mut keys = Vec::from_iter(self.ledger.lock().expiring.clone());
        keys.sort_by_key(|(_, state)| state.may_last);
        for (key, state) in keys {
            while (self.read_expiring(&key, state).await?).is_none_or(|it| it && !state.may_last) {
                sleep(10 * PAUSE).await;
            }
        }
        for key in COUNTERS {
            while self.read_counter(key).await?.is_none() {
                sleep(PAUSE).await;
            }
        }
        self.check_databases().await?;
        while !self.site.nodes().all(|node| node.resp_pool.is_unused()) {
            sleep(PAUSE).await;
        }
        self.check_export().await?;
        self.check_logins().await
    }
}
