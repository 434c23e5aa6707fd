//! Tests of the rules that keep data safe, against real processes through etcd's JSON API.
//!
//! * [`old_state`]: a node never presents an old state as its data.
//! * [`access`]: access is denied by default.
//! * [`answers`]: an answer is complete and true.
//! * [`copies`]: a copy of a data directory loses no write of the original.
//! * [`live_copies`]: a node starts on a copy that was made while it ran.
//! * [`foreign_files`]: the files of others are left alone, and the log may be elsewhere.
//! * [`health`]: commands, metrics, alerts and the console agree on what is wrong.
//! * [`timeline`]: nodes remember their events.
//! * [`identity`]: a lost disk, file or majority leads to no second cluster and no silent loss.
//! * [`events`]: an ordinary event fails no request.
//! * [`reconciliation`]: a shard that has lost writes raises an alarm, and continues after a command.
//! * [`restores`]: restored clusters differ from their originals, and from each other.
//! * [`rollbacks`]: after a loss of synced data the cluster serves again by itself, from one history.
//! * [`wrong_values`]: a stored value that is wrong never replaces the right one.

mod access;
mod answers;
mod copies;
mod events;
mod foreign_files;
mod health;
mod identity;
mod live_copies;
mod old_state;
mod rebuild;
mod reconciliation;
mod repair_calls;
mod restores;
mod reused_term;
mod rollbacks;
mod shard_outages;
mod timeline;
mod wrong_values;

use std::{fs, net::SocketAddr, path::Path, process::Command, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use sisyphus::env::{
    Clock,
    task::{sleep, timeout},
};
use tokio::net::TcpStream;

use crate::{
    api::client::{HttpResponse, begin, send},
    support::{Cluster, PATIENCE},
};

/// The flag that makes logins quick.
const CHEAP_HASHES: &str = "--bcrypt-cost=4";

/// A client of one node, with the headers of its requests.
#[derive(Clone)]
struct Caller {
    to: SocketAddr,
    headers: Vec<String>,
}

fn b64(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

/// Returns the range of the keys below `folder/`.
fn below(folder: &str) -> Value {
    json!({ "key": b64(&format!("{folder}/")), "range_end": b64(&format!("{folder}0")) })
}

/// Returns an object with the fields of both.
fn with(mut fields: Value, more: Value) -> Value {
    let more = more.as_object().unwrap().clone();
    fields.as_object_mut().unwrap().extend(more);
    fields
}

/// Returns an integer of etcd's JSON, where 0 is absent.
fn number(value: &Value) -> u64 {
    value.as_str().map_or(0, |text| text.parse().unwrap())
}

pub async fn eventually(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let clock = Clock::system();
    while !is_true().await {
        let waited = Duration::from_micros(clock.now_us());
        assert!(waited < PATIENCE, "not in time: {what}");
        sleep(Duration::from_millis(30)).await;
    }
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let copied = Command::new("cp").arg("-R").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// Returns the value of the key on a node, after a linearizable read.
async fn value_at(cluster: &Cluster, at: usize) -> Value {
    let node = Caller::of(cluster, at).await.ready().await;
    let read = node.must("kv/range", json!({ "key": b64("key") })).await;
    read["kvs"][0]["value"].clone()
}

impl Caller {
    /// Returns the active alarms; null if there are none.
    async fn alarms(&self) -> Value {
        self.call("maintenance/alarm", json!({})).await.json()["alarms"].clone()
    }

    /// Waits until a node listens.
    async fn of(cluster: &Cluster, at: usize) -> Caller {
        let to = cluster.address(at).parse().unwrap();
        eventually("the node listens", async || {
            TcpStream::connect(to).await.is_ok()
        })
        .await;
        Caller {
            to,
            headers: Vec::new(),
        }
    }

    fn with_header(&self, header: &str) -> Caller {
        let headers = vec![header.to_owned()];
        Caller {
            to: self.to,
            headers,
        }
    }

    fn headers(&self) -> Vec<&str> {
        self.headers.iter().map(String::as_str).collect()
    }

    async fn http(&self, line: &str) -> HttpResponse {
        send(self.to, line, &self.headers(), b"").await
    }

    async fn call(&self, method: &str, body: Value) -> HttpResponse {
        let (line, body) = (format!("POST /v3/{method}"), body.to_string());
        send(self.to, &line, &self.headers(), body.as_bytes()).await
    }

    /// Begins a call. Dropping the connection cancels it.
    async fn begin(&self, method: &str, body: Value) -> TcpStream {
        let (line, body) = (format!("POST /v3/{method}"), body.to_string());
        begin(self.to, &line, &self.headers(), body.as_bytes()).await
    }

    async fn must(&self, method: &str, body: Value) -> Value {
        let response = self.call(method, body).await;
        assert_eq!(response.status, 200, "{method}: {}", response.text());
        response.json()
    }

    /// Returns the revision of the write.
    async fn put(&self, key: &str, value: &str) -> u64 {
        let put = json!({ "key": b64(key), "value": b64(value) });
        number(&self.must("kv/put", put).await["header"]["revision"])
    }

    async fn count(&self, folder: &str) -> u64 {
        let count = with(below(folder), json!({ "count_only": true }));
        number(&self.must("kv/range", count).await["count"])
    }

    async fn ready(self) -> Caller {
        eventually("the node is ready", async || {
            self.http("GET /readyz").await.status == 200
        })
        .await;
        self
    }

    async fn login(&self, name: &str) -> Caller {
        let login = json!({ "name": name, "password": "pw" });
        let token = self.must("auth/authenticate", login).await["token"].clone();
        self.with_header(&format!("authorization: {}", token.as_str().unwrap()))
    }

    /// Creates the users root and joe, who has no role, and requires a login. Returns root.
    async fn enable_users(&self) -> Caller {
        for name in ["root", "joe"] {
            self.must("auth/user/add", json!({ "name": name, "password": "pw" }))
                .await;
        }
        self.must("auth/user/grant", json!({ "user": "root", "role": "root" }))
            .await;
        self.must("auth/enable", json!({})).await;
        self.login("root").await
    }
}

/// Returns the output of a future that must not take long.
async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.expect("not in time")
}

/// Runs `sicli` at one node, and returns its success and its output.
fn sicli(cluster: &Cluster, at: usize, words: &str) -> (bool, String) {
    let output = cluster.sicli_at(at).args(words.split(' ')).output();
    let output = output.unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}
