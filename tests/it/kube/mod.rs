//! Replays recorded requests of kube-apiserver, and others in their shapes, with the responses of etcd 3.6.
//!
//! Every line of a recording is one step. The steps run one after another on an empty server, so revisions are
//! reproducible. Bytes are text. A key-value pair is `[key, create_revision, mod_revision, version, value, lease]`, without the
//! lease if there is none. An event is `[kind, pair]` with the previous pair as a third element, if there is one.

mod messages;
mod streams;

use std::{collections::BTreeMap, time::Duration};

use crate::support::Cluster;
use messages::{Leases, call};
use serde_json::{Value, json};
use sisyphus::env::Clock;
use streams::WatchStream;
use tonic::transport::Endpoint;

#[tokio::test(flavor = "multi_thread")]
async fn requests_in_the_shapes_of_kube_apiserver_are_answered_as_by_etcd() {
    replay("kube", include_str!("edges.jsonl")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recording_of_kube_apiserver_is_answered_as_by_etcd() {
    // No lease has expired in the recording, so none may in a slow replay.
    let recording = include_str!("apiserver.jsonl").replace(r#""TTL":15}"#, r#""TTL":3600}"#);
    replay("kube-apiserver", &recording).await;
}

async fn replay(name: &str, recording: &str) {
    let cluster = Cluster::start(name, 1);
    cluster.leader().await;
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(0)));
    let channel = endpoint.unwrap().connect().await.unwrap();
    let mut leases = Leases::default();
    let mut streams: BTreeMap<String, WatchStream> = BTreeMap::new();
    for (number, line) in (1..).zip(recording.lines()) {
        let step: Value = serde_json::from_str(line).unwrap();
        println!("{number}: {}", &line[..line.len().min(200)]);
        if let Some(name) = step["stream"].as_str() {
            if !streams.contains_key(name) {
                streams.insert(name.to_owned(), WatchStream::open(&channel).await);
            }
            let stream = streams.get_mut(name).unwrap();
            stream.step(&step, &leases).await;
        } else if let Some(seconds) = step["sleep"].as_f64() {
            let duration = Duration::from_secs_f64(seconds);
            Clock::system().sleep(duration).await;
        } else if let Some(rpc) = step["rpc"].as_str() {
            match call(&channel, &mut leases, rpc, &step["q"]).await {
                Ok((revision, answer)) => {
                    let wanted = wanted(rpc, &step["a"]);
                    assert_eq!((revision, answer), (step["r"].as_i64().unwrap(), wanted));
                }
                Err(status) => {
                    let got = json!([i32::from(status.code()), status.message()]);
                    assert_eq!(got, step["e"], "{status:?}");
                }
            }
        }
    }
}

/// Adds fields that the recording omits, and removes those that depend on the server.
fn wanted(rpc: &str, answer: &Value) -> Value {
    let mut wanted = answer.clone();
    let fields = wanted.as_object_mut().unwrap();
    match rpc {
        "Txn" => {
            fields.entry("succeeded").or_insert(json!(false));
            fields.entry("responses").or_insert(json!([]));
        }
        "Status" => fields.clear(),
        _ => {}
    }
    wanted
}
