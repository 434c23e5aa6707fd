//! One client of a load test.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;

use super::{Load, bare::BareClient, redis::RedisClient};
use crate::{
    client::{Client, ClientError},
    proto::mvccpb::KeyValue,
    rng::Rng,
};
use sisyphus_checker::history::{Call, OpId, Outcome, Recorder, Seen};

/// A client of the tested store.
pub(super) enum StoreClient {
    /// SisyphusDB or etcd.
    Etcd(Box<Client>),
    /// The same, for benchmarks.
    Bare(Box<BareClient>),
    /// Redis.
    Redis(RedisClient),
}

/// A client that issues random operations, one at a time.
pub(super) struct LoadClient {
    load: Arc<Load>,
    client: StoreClient,
    /// The client's number; the `process` in the history.
    number: u64,
    rng: Rng,
    /// Number of values written so far; part of every value, which makes it unique.
    written: u64,
    /// The last known value of each key, so that some compare-and-sets succeed.
    known: BTreeMap<Bytes, Bytes>,
}

impl LoadClient {
    pub fn new(load: Arc<Load>, client: StoreClient, number: u64, rng: Rng) -> LoadClient {
        LoadClient {
            load,
            client,
            number,
            rng,
            written: 0,
            known: BTreeMap::new(),
        }
    }

    /// Issues operations until the test ends.
    pub async fn run(mut self) {
        while !self.load.over.load(Ordering::Relaxed) {
            let call = self.draw();
            self.execute(call).await;
            self.load.done.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reads the key with this number. Returns false if that fails.
    pub async fn read(&mut self, number: u64) -> bool {
        let key = key(&self.load.prefix, number);
        self.execute(Call::Get { key }).await
    }

    /// Makes and records a call. Returns false if it fails.
    async fn execute(&mut self, call: Call) -> bool {
        let load = self.load.clone();
        let began_us = load.clock.now_us();
        let op = load.recorder.as_ref().map(|recorder| {
            (
                recorder,
                recorder.invoke(self.number, began_us, call.clone()),
            )
        });
        let result = self.send(&call).await;
        let now_us = load.clock.now_us();
        if let Some((recorder, op)) = op {
            match &result {
                Ok(outcome) => recorder.ok(self.number, op, now_us, outcome.clone()),
                Err(error) => record_error(recorder, self.number, op, now_us, error),
            }
        }
        let has_succeeded = result.is_ok();
        match result {
            Ok(outcome) => {
                self.remember(&call, &outcome);
                let is_read = matches!(call, Call::Get { .. });
                load.succeeded(is_read, began_us, now_us);
            }
            Err(error) => load.stats.lock().error(error),
        }
        has_succeeded
    }

    fn draw(&mut self) -> Call {
        let args = &self.load.args;
        let key = key(&self.load.prefix, self.rng.below(args.keys));
        if self.rng.chance(args.reads) {
            return Call::Get { key };
        }
        let kind = self.rng.unit();
        if kind < args.deletes {
            return Call::Delete { key };
        }
        let compares = kind < args.deletes + args.compares;
        let value = self.value();
        match compares {
            true => Call::CompareAndSet {
                expected: self.known.get(&key).cloned(),
                new: value,
                key,
            },
            false => Call::Put { key, value },
        }
    }

    /// Generates a value that is unique within this load test.
    fn value(&mut self) -> Bytes {
        self.written += 1;
        let value = format!("{}.{}.", self.number, self.written).into_bytes();
        pad(value, self.load.args.value_bytes, &mut self.rng)
    }

    async fn send(&mut self, call: &Call) -> Result<Outcome, ClientError> {
        match &mut self.client {
            StoreClient::Etcd(client) => Box::pin(Self::send_with(client, call)).await,
            StoreClient::Bare(client) => client.execute(call).await,
            StoreClient::Redis(client) => client.execute(call).await,
        }
    }

    async fn send_with(client: &mut Client, call: &Call) -> Result<Outcome, ClientError> {
        Ok(match call.clone() {
            Call::Put { key, value } => Outcome::Put {
                revision: Some(client.put(key, value).await?.revision),
            },
            Call::Get { key } => {
                let got = client.get(key, false).await?;
                Outcome::Get {
                    seen: got.kv.map(seen),
                    revision: Some(got.revision),
                }
            }
            Call::Delete { key } => {
                let deleted = client.delete(key).await?;
                Outcome::Delete {
                    deleted: deleted.deleted > 0,
                    revision: Some(deleted.revision),
                }
            }
            Call::CompareAndSet { key, expected, new } => {
                let compared = client.compare_and_set(key, expected, new).await?;
                Outcome::CompareAndSet {
                    succeeded: compared.succeeded,
                    revision: Some(compared.revision),
                }
            }
        })
    }

    /// Stores the value of a key for a later compare-and-set.
    fn remember(&mut self, call: &Call, outcome: &Outcome) {
        if self.load.args.compares == 0.0 {
            return;
        }
        let now = match (call, outcome) {
            (Call::Put { value, .. }, _) => Some(value),
            (
                Call::CompareAndSet { new, .. },
                Outcome::CompareAndSet {
                    succeeded: true, ..
                },
            ) => Some(new),
            (_, Outcome::Get { seen, .. }) => seen.as_ref().map(|seen| &seen.value),
            _ => None,
        };
        let key = call.key().clone();
        match now {
            Some(value) => self.known.insert(key, value.clone()),
            None => self.known.remove(&key),
        };
    }
}

/// Returns the key with this number.
pub(super) fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}{number}").into()
}

/// Extends a value to at least so many bytes.
pub(super) fn pad(mut value: Vec<u8>, bytes: u64, rng: &mut Rng) -> Bytes {
    let length = (bytes as usize).max(value.len());
    // Random letters: repetitive values would favour a store that compresses.
    value.reserve(length);
    while value.len() < length {
        let random = rng.next_u64().to_le_bytes();
        value.extend(random.map(|byte| b'a' + byte % 26));
    }
    value.truncate(length);
    value.into()
}

/// Converts the result of a read for the history.
pub(super) fn seen(kv: KeyValue) -> Seen {
    Seen {
        mod_revision: u64::try_from(kv.mod_revision).ok(),
        value: kv.value,
    }
}

/// Records an operation that ended in an error: as failed, unless it may have taken effect.
pub(super) fn record_error(
    recorder: &Recorder,
    process: u64,
    op: OpId,
    time_us: u64,
    error: &ClientError,
) {
    match error {
        ClientError::Unknown { .. } => recorder.unknown(process, op, time_us, error.to_string()),
        _ => recorder.fail(process, op, time_us, error.to_string()),
    }
}
