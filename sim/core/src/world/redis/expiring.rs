//! Keys with deadlines, which any client reads, overwrites, or takes the deadline from.

use std::time::Duration;

use tokio::{sync::Mutex, time::sleep};

use super::{client::StringClient, ledger::ExpiringKey, session::RedisReply};
use crate::{
    draw::log_uniform,
    oracle::{OracleResult, Violation},
};

/// The longest lifetime of a key, in milliseconds.
const LIFETIME_MS_MAX: u64 = 2_000;

impl StringClient {
    /// Sets a key with a deadline.
    pub(super) async fn set_expiring(&mut self) -> OracleResult {
        let key = self.own_prefix() + "lock";
        let ms = log_uniform(&mut self.rng, 5, LIFETIME_MS_MAX);
        // An idle cluster has not recorded the time since its last entry.
        sleep(Duration::from_millis(*self.rng.pick(&[0, 0, 0, 0, 0, 400]))).await;
        let until_ms = self.now_ms() + ms;
        let commands = match self.rng.below(3) {
            0 => vec![format!("SET|{key}|1|NX|PX|{ms}")],
            1 => vec![format!("PSETEX|{key}|{ms}|1")],
            _ => vec![
                "MULTI".into(),
                format!("MSET|{key}|1|%{{other}}|1"),
                format!("PEXPIRE|{key}|{ms}"),
                "EXEC".into(),
            ],
        };
        if !matches!(self.send(commands).await.pop(), Some(RedisReply::Error(_))) {
            let state = ExpiringKey {
                until_ms,
                may_last: false,
                is_gone: false,
            };
            self.world.redis.ledger.lock().expiring.insert(key, state);
        }
        Ok(())
    }

    /// Reads a key that was to expire, overwrites it, or takes its deadline away.
    pub(super) async fn look_at_expiring(&mut self) -> OracleResult {
        let known = Vec::from_iter(self.world.redis.ledger.lock().expiring.clone());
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
        let exists = match self.call(command).await {
            RedisReply::Error(_) => return Ok(()),
            RedisReply::Text(text) if persists && text == "0" => return Ok(()),
            reply => reply != RedisReply::Null,
        };
        if persists {
            self.change_expiring(key, |state| state.until_ms = u64::MAX);
        }
        (self.world.redis.ledger.lock()).observe(key, *before, exists, self.now_ms())
    }

    fn change_expiring(&self, key: &str, change: impl FnOnce(&mut ExpiringKey)) {
        change(
            self.world
                .redis
                .ledger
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
            (self.world.redis.ledger.lock()).observe(key, before, exists, self.now_ms())?;
        }
        Ok(exists)
    }

    /// Waits until the keys with deadlines are gone, and checks the others.
    pub(super) async fn await_expiries(&mut self) -> OracleResult {
        let mut keys = Vec::from_iter(self.world.redis.ledger.lock().expiring.clone());
        keys.sort_by_key(|(_, state)| state.may_last);
        let world = self.world.clone();
        let deadline = world.deadline() + LIFETIME_MS_MAX * 1_000;
        let client = Mutex::new(self);
        for (key, state) in keys {
            let attempt = || async {
                match client.lock().await.read_expiring(&key, state).await {
                    Ok(exists) if exists.is_none_or(|it| it && !state.may_last) => {
                        Err(format!("{key} does not expire"))
                    }
                    verdict => Ok(verdict),
                }
            };
            world.retry(deadline, attempt).await??;
        }
        Ok(())
    }
}
