//! The whole move from etcd, under the eyes of its clients.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::{Value, json};
use sisyphus::{
    env::task::{self, Sender, sleep, timeout},
    rng::Rng,
    rpc::proto::{
        etcdserverpb::{
            LeaseKeepAliveRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
            kv_client::KvClient, lease_client::LeaseClient, watch_client::WatchClient,
            watch_request::RequestUnion,
        },
        v3lockpb::{LockRequest, lock_client::LockClient},
    },
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::{channel, etcdctl, expect, start_etcd, start_mirror, try_write, write};
use crate::safety::eventually;

/// The number of clients that read and write. A watcher and the holder of a lock follow them.
const WRITERS: usize = 4;
const WATCHER: usize = WRITERS;
const HOLDER: usize = WRITERS + 1;

/// The place of the source among the servers. The nodes of the mirror follow.
const SOURCE: usize = 0;

/// The timeout of a request, and the pause between two.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(10);

/// The clients, and all that they have seen.
#[derive(Default)]
struct Clients {
    servers: Vec<Channel>,
    /// The server of each one.
    places: [AtomicUsize; HOLDER + 1],
    /// The number of answers that each one has had.
    answers: [AtomicU64; HOLDER + 1],
    failures: AtomicU64,
    is_over: AtomicBool,
    history: Mutex<Vec<Value>>,
    /// The values of acknowledged puts, and those that the watcher has seen, by revision.
    written: Mutex<BTreeMap<i64, String>>,
    watched: Mutex<Vec<(i64, String)>>,
}

/// Returns a stream of requests that has this one, and ends with its sender.
fn stream_of<T>(request: T) -> (Sender<T>, ReceiverStream<T>) {
    let (sender, requests) = task::channel(1);
    assert!(sender.try_send(request).is_ok());
    (sender, ReceiverStream::new(requests))
}

impl Clients {
    fn server(&self, client: usize) -> Channel {
        self.servers[self.places[client].load(SeqCst)].clone()
    }

    /// Sends each client to a server, and waits until all are served there.
    async fn serve_at(&self, place: impl Fn(usize) -> usize) {
        for (client, own) in self.places.iter().enumerate() {
            own.store(place(client), SeqCst);
        }
        let counts = || Vec::from_iter(self.answers.iter().map(|it| it.load(SeqCst)));
        let before = counts();
        let are_served = async || {
            counts()
                .iter()
                .zip(&before)
                .all(|(now, before)| *now > before + 20)
        };
        eventually("all clients are served", are_served).await;
    }

    async fn read_and_write(self: Arc<Self>, process: usize) {
        let mut rng = Rng::new(process as u64);
        for number in (0..).take_while(|_| !self.is_over.load(SeqCst)) {
            let key = format!("key/{}", rng.below(3));
            let value = rng.chance(0.5).then(|| format!("{process}.{number}"));
            let call = if value.is_some() { "put" } else { "get" };
            let op = number * WRITERS + process;
            let record = |mut line: Value| {
                (line["process"], line["op"], line["call"]) =
                    (json!(process), json!(op), json!(call));
                self.history.lock().push(line);
            };
            record(json!({ "kind": "invoke", "key": key, "value": value }));
            match timeout(TIMEOUT, self.request(process, key, value)).await {
                Ok(Some(answer)) => {
                    record(answer);
                    self.answers[process].fetch_add(1, SeqCst);
                }
                _ => {
                    record(json!({ "kind": "unknown" }));
                    self.failures.fetch_add(1, SeqCst);
                    sleep(20 * PAUSE).await;
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Puts a value, or reads the key. Returns the line for the answer.
    async fn request(&self, client: usize, key: String, value: Option<String>) -> Option<Value> {
        let mut kv = KvClient::new(self.server(client));
        let key = key.into();
        let Some(value) = value else {
            let range = RangeRequest {
                key,
                ..RangeRequest::default()
            };
            let kv = kv.range(range).await.ok()?.into_inner().kvs.pop();
            let value = kv.map(|kv| String::from_utf8(kv.value.into()).unwrap());
            return Some(json!({ "kind": "ok", "value": value }));
        };
        let put = PutRequest {
            key,
            value: value.clone().into(),
            ..PutRequest::default()
        };
        let revision = kv.put(put).await.ok()?.into_inner().header?.revision;
        self.written.lock().insert(revision, value);
        Some(json!({ "kind": "ok", "revision": revision }))
    }

    fn last_watched(&self) -> i64 {
        self.watched.lock().last().map_or(1, |it| it.0)
    }

    /// Watches all keys until the server fails, or the watcher is sent to another one.
    async fn watch(&self) -> Option<()> {
        let place = self.places[WATCHER].load(SeqCst);
        let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: self.last_watched() + 1,
            ..WatchCreateRequest::default()
        }));
        let (_open, requests) = stream_of(WatchRequest { request_union });
        let mut client = WatchClient::new(self.server(WATCHER));
        let mut responses = client.watch(requests).await.ok()?.into_inner();
        while self.places[WATCHER].load(SeqCst) == place {
            for event in responses.message().await.ok()??.events {
                let kv = event.kv?;
                let value = String::from_utf8(kv.value.into()).unwrap();
                self.watched.lock().push((kv.mod_revision, value));
                self.answers[WATCHER].fetch_add(1, SeqCst);
            }
        }
        None
    }

    async fn renew(&self, id: i64) -> Option<()> {
        let (_open, requests) = stream_of(LeaseKeepAliveRequest { id });
        let mut client = LeaseClient::new(self.server(HOLDER));
        let mut renewals = client.lease_keep_alive(requests).await.ok()?.into_inner();
        assert!(
            renewals.message().await.ok()??.ttl > 0,
            "the lease has ended"
        );
        self.answers[HOLDER].fetch_add(1, SeqCst);
        Some(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_move_to_a_mirror_and_back_while_leaders_are_killed_and_it_is_promoted() {
    let Some(mut etcd) = start_etcd("switch").await else {
        return;
    };
    let mut mirror = start_mirror("switch", &etcd.address, 3, &[]).await;
    let addresses = [vec![etcd.address.clone()], mirror.endpoints()].concat();
    let clients = Arc::new(Clients {
        servers: addresses.iter().map(|it| channel(it)).collect(),
        ..Clients::default()
    });
    let granted = etcdctl(&etcd.address, "lease grant 20");
    let lease = i64::from_str_radix(granted.split(' ').nth(1).unwrap(), 16).unwrap();
    let lock = LockRequest {
        name: "lock".into(),
        lease,
    };
    let locked = LockClient::new(clients.servers[1].clone()).lock(lock).await;
    let lock_key = String::from_utf8(locked.unwrap().into_inner().key.into()).unwrap();
    let writers =
        Vec::from_iter((0..WRITERS).map(|it| tokio::spawn(clients.clone().read_and_write(it))));
    let shared = clients.clone();
    tokio::spawn(async move {
        while shared.watch().await.is_none() {
            sleep(PAUSE).await;
        }
    });
    let shared = clients.clone();
    tokio::spawn(async move {
        loop {
            let _ = timeout(TIMEOUT, shared.renew(lease)).await;
            sleep(PAUSE).await;
        }
    });

    let in_mirror = |client| 1 + client % 3;
    let mixed = |client| {
        if client % 2 == 0 {
            SOURCE
        } else {
            in_mirror(client)
        }
    };
    clients.serve_at(|_| SOURCE).await;
    clients.serve_at(in_mirror).await;
    clients.serve_at(mixed).await;
    let leader = mirror.leader().await;
    mirror.kill(leader);
    etcd.restart(|_| ());
    mirror.restart(leader);
    clients.serve_at(mixed).await;
    expect(&mirror, "mirror promote", 2, "--force");
    clients.serve_at(in_mirror).await;
    expect(&mirror, "mirror verify", 0, "keys are equal");

    let failures = clients.failures.load(SeqCst);
    expect(&mirror, "mirror promote", 0, "fenced");
    clients.serve_at(in_mirror).await;
    assert_eq!(clients.failures.load(SeqCst), failures, "no request fails");
    let refused = try_write(&etcd.address, "late").await.unwrap_err();
    assert!(refused.message().contains("corrupt"), "{refused}");
    etcd.kill();
    clients.serve_at(in_mirror).await;
    clients.is_over.store(true, SeqCst);
    for writer in writers {
        writer.await.unwrap();
    }

    let last = write(mirror.address(0), "last").await;
    eventually("the watch has all events", async || {
        clients.last_watched() == last
    })
    .await;
    let watched = clients.watched.lock().clone();
    assert!(watched.iter().map(|it| it.0).eq(2..=last), "{watched:?}");
    for (revision, value) in clients.written.lock().iter() {
        assert_eq!(watched[*revision as usize - 2].1, *value);
    }
    expect(&mirror, &format!("get {lock_key}"), 0, "");
    let file = mirror.dir().join("history.jsonl");
    let lines = Vec::from_iter(clients.history.lock().iter().map(Value::to_string));
    fs::write(&file, lines.join("\n")).unwrap();
    expect(
        &mirror,
        &format!("check {}", file.display()),
        0,
        "linearizable",
    );
}
