//! The client of one group. It writes one new key after the other through any node, and reads each through any node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    machine::{Command, KeyRange, KeyValue, Op, Query, QueryError, Request, Txn},
    node::{Node, WriteResult},
    rng::Rng,
    types::{Revision, ShardId},
};
use tokio::{
    sync::{Notify, oneshot},
    time::{sleep, timeout},
};

use super::{NODES, placement::GroupOperator};
use crate::{
    deployment::site::{Site, Supervisor},
    draw::{Stream, draw, log_uniform},
    oracle::{OracleResult, Violation},
};

/// The decisions of a client.
const CLIENT: Stream = Stream::new("group client");

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The longest pause before a write, in milliseconds.
const PAUSE_MS_MAX: u64 = 200;

/// The largest value in bytes.
const VALUE_BYTES_MAX: u64 = 1_500;

/// The client of a group.
pub(super) struct GroupClient {
    site: Arc<Site>,
    shard: ShardId,
    /// The number of writes that are still to be acknowledged.
    owed: Mutex<u64>,
    more: Notify,
    /// The acknowledged writes, in their order.
    written: Mutex<Vec<WrittenKey>>,
}

/// A key with its value and its revision.
type WrittenKey = (Bytes, Bytes, Revision);

impl GroupClient {
    /// Starts an idle client.
    pub fn start(site: &Arc<Site>, shard: ShardId) -> Arc<GroupClient> {
        let client = Arc::new(GroupClient {
            site: site.clone(),
            shard,
            owed: Mutex::new(0),
            more: Notify::new(),
            written: Mutex::default(),
        });
        site.spawn_outside(client.clone().run());
        client
    }

    /// Has so many further writes made.
    pub fn add_writes(&self, writes: u64) {
        *self.owed.lock() += writes;
        self.more.notify_one();
    }

    /// Returns true if all writes are acknowledged.
    pub fn is_idle(&self) -> bool {
        *self.owed.lock() == 0
    }

    async fn run(self: Arc<Self>) {
        let rng = &mut draw(self.site.seed, CLIENT, u64::from(self.shard.0));
        for number in 0_u64.. {
            while self.is_idle() {
                self.more.notified().await;
            }
            sleep(Duration::from_millis(log_uniform(rng, 1, PAUSE_MS_MAX))).await;
            let key = Bytes::from(format!("{}/{number:05}", self.shard));
            if let Some(written) = self.write(key, rng).await {
                self.site.report(self.acknowledged(written.clone()));
                let keys = KeyRange::single(written.0.clone());
                let machine = rng.below(NODES as u64) as usize;
                if let Ok(Some(found)) = self.read(machine, keys).await {
                    self.site.report(self.check(machine, &found, &[written]));
                }
            }
        }
    }

    /// Writes a key through some node. `None` unless that is acknowledged.
    async fn write(&self, key: Bytes, rng: &mut Rng) -> Option<WrittenKey> {
        let bytes = log_uniform(rng, 1, VALUE_BYTES_MAX);
        let value = Bytes::from_iter((0..bytes).map(|_| rng.next_u64() as u8));
        let txn = Txn::of(Op::put(key.clone(), value.clone()));
        let (shard, command) = (self.shard, Command::anonymous(Request::Txn(txn)).encode());
        let result = self.request(rng.below(NODES as u64) as usize, |host| async move {
            host.write(shard, command, u64::MAX).await.ok()
        });
        match result.await.ok()?? {
            WriteResult::Done { outcome, .. } => Some((key, value, outcome.ok()?.revision)),
            _ => None,
        }
    }

    /// Begins a linearizable read of a range on a machine.
    fn read(&self, machine: usize, keys: KeyRange) -> oneshot::Receiver<Option<Vec<KeyValue>>> {
        let shard = self.shard;
        self.request(machine, move |host| read_all(host, shard, keys))
    }

    /// Executes a request on a machine. The result is `None` after a timeout, and lost if there is no process.
    fn request<A: Send + 'static, F: Future<Output = Option<A>> + Send + 'static>(
        &self,
        machine: usize,
        request: impl FnOnce(Node) -> F,
    ) -> oneshot::Receiver<Option<A>> {
        let Some(node) = self.site.serving(machine) else {
            return oneshot::channel().1;
        };
        let work = request(node.host.clone());
        (self.site).request(&node, |_, _| async { timeout(TIMEOUT, work).await.ok()? })
    }

    /// Checks an acknowledged write, which began after all earlier ones had ended.
    fn acknowledged(&self, now: WrittenKey) -> OracleResult {
        *self.owed.lock() -= 1;
        let mut written = self.written.lock();
        if let Some((earlier, _, last)) = written.last().filter(|last| last.2 >= now.2) {
            let what = format!(
                "{:?} gets revision {}, but {earlier:?} had {last}",
                now.0, now.2
            );
            return Err(Violation::new("DUR", what));
        }
        written.push(now);
        Ok(())
    }

    /// Checks that a read has found these writes, and no key of another group.
    fn check(&self, machine: usize, found: &[KeyValue], written: &[WrittenKey]) -> OracleResult {
        let is_found = |(key, value, revision): &&WrittenKey| {
            let mut found = found.iter();
            found.any(|kv| (&kv.key, &kv.value, kv.mod_revision) == (key, value, *revision))
        };
        if let Some((key, _, revision)) = written.iter().find(|write| !is_found(write)) {
            let what =
                format!("machine {machine} lacks {key:?}, acknowledged at revision {revision}");
            return Err(Violation::new("DUR", what));
        }
        let own = format!("{}/", self.shard);
        match found.iter().find(|kv| !kv.key.starts_with(own.as_bytes())) {
            Some(kv) => Err(Violation::new(
                "VAL",
                format!("{} has the key {:?}", self.shard, kv.key),
            )),
            None => Ok(()),
        }
    }

    /// Checks that a machine returns all acknowledged writes.
    pub async fn audit(&self, placement: &mut GroupOperator, machine: usize) -> OracleResult {
        let (mut found, mut reading) = (None, self.read(machine, KeyRange::all()));
        let has_answered = |_: &_| {
            match reading.try_recv() {
                Ok(Some(kvs)) => found = Some(kvs),
                Err(oneshot::error::TryRecvError::Empty) => {}
                _ => reading = self.read(machine, KeyRange::all()),
            }
            found.is_some()
        };
        let what = format!("machine {machine} answers a read of {}", self.shard);
        placement.until(&what, has_answered).await?;
        self.check(machine, &found.unwrap_or_default(), &self.written.lock())
    }
}

/// Returns the keys of a range, or `None` after an error. Damage is reported to the node, as its gateway would.
async fn read_all(host: Node, shard: ShardId, keys: KeyRange) -> Option<Vec<KeyValue>> {
    let reader = host.fresh(shard).await.ok()?;
    let (mut query, mut found) = (Query::of(keys), Vec::<KeyValue>::new());
    loop {
        let page = match reader.query(&query).await {
            Ok((_, page)) => page,
            Err(QueryError::Machine(error)) if error.is_damaged_file() => {
                host.report_damage(shard, &error).await;
                return None;
            }
            Err(_) => return None,
        };
        found.extend(page.kvs);
        match found.last().filter(|_| page.more) {
            Some(last) => query.keys.start = [&last.key[..], b"\0"].concat().into(),
            None => return Some(found),
        }
    }
}
