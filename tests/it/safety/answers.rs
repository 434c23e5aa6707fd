//! An answer is complete and true.

use serde_json::{Value, json};

use super::{Caller, b64, below, eventually, number, soon, with};
use crate::{api::client::finish, support::Cluster};

/// Returns the key of the first result of a transaction.
fn first_key(response: &Value) -> &Value {
    &response["responses"][0]["response_range"]["kvs"][0]["key"]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_in_a_transaction_is_whole_or_refused_without_effect() {
    let cluster = Cluster::start("whole-ranges", 1);
    let node = Caller::of(&cluster, 0).await.ready().await;
    // More than the 16 MiB of a transaction's reply.
    for at in 0..18 {
        node.put(&format!("large/{at:02}"), &"x".repeat(1_000_000))
            .await;
    }
    let put = json!({ "request_put": { "key": b64("effect/1") } });
    for order in ["NONE", "DESCEND"] {
        let all = json!({ "request_range": with(below("large"), json!({ "sort_order": order })) });
        let refused = node.call("kv/txn", json!({ "success": [put, all] })).await;
        assert_eq!(refused.status, 429, "{order}");
        assert_eq!(node.count("effect").await, 0);
    }
    let last = with(
        below("large"),
        json!({ "sort_order": "DESCEND", "limit": 1 }),
    );
    let found = node
        .must(
            "kv/txn",
            json!({ "success": [{ "request_range": last }, put] }),
        )
        .await;
    assert_eq!(*first_key(&found), b64("large/17"));
    let found = node.must("kv/range", last).await;
    assert_eq!(
        (&found["kvs"][0]["key"], number(&found["count"])),
        (&json!(b64("large/17")), 18)
    );
}

/// A queue with three leases.
struct Queue {
    node: Caller,
    /// The method that waits in it.
    method: &'static str,
    _cluster: Cluster,
}

impl Queue {
    async fn new(name: &str, method: &'static str) -> Queue {
        let cluster = Cluster::start(name, 1);
        let node = Caller::of(&cluster, 0).await.ready().await;
        for lease in 1..=3 {
            node.must("lease/grant", json!({ "ID": lease, "TTL": 600 }))
                .await;
        }
        Queue {
            node,
            method,
            _cluster: cluster,
        }
    }

    fn request(lease: u64, value: &str) -> Value {
        json!({ "name": b64("job"), "lease": lease, "value": b64(value) })
    }

    async fn has(&self, count: u64) {
        eventually("the length of the queue", async || {
            self.node.count("job").await == count
        })
        .await;
    }

    async fn head(&self) -> Value {
        self.node
            .must("election/leader", json!({ "name": b64("job") }))
            .await["kv"]["value"]
            .clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_gives_up_leaves_the_queue() {
    for (name, method) in [
        ("lock-given-up", "lock/lock"),
        ("campaign-given-up", "election/campaign"),
    ] {
        let queue = Queue::new(name, method).await;
        let node = &queue.node;
        node.must(queue.method, Queue::request(1, "first")).await;
        // With its own lease, and with one that the server grants.
        for lease in [2, 0] {
            let waiting = node
                .begin(queue.method, Queue::request(lease, "gone"))
                .await;
            queue.has(2).await;
            drop(waiting);
            queue.has(1).await;
        }
        let impatient = node.with_header("grpc-timeout: 300m");
        assert_eq!(
            impatient
                .call(queue.method, Queue::request(2, "late"))
                .await
                .status,
            504
        );
        queue.has(1).await;
        let leases = node.must("lease/leases", json!({})).await;
        assert_eq!(leases["leases"].as_array().unwrap().len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_deletes_only_a_key_that_it_has_created_and_nobody_holds() {
    let queue = Queue::new("shared-place", "election/campaign").await;
    let node = &queue.node;
    node.must(queue.method, Queue::request(1, "old")).await;
    node.must(queue.method, Queue::request(1, "new")).await;
    assert_eq!(queue.head().await, b64("new"));

    let first = node.begin(queue.method, Queue::request(2, "first")).await;
    queue.has(2).await;
    let impatient = node.with_header("grpc-timeout: 300m");
    assert_eq!(
        impatient
            .call(queue.method, Queue::request(2, "second"))
            .await
            .status,
        504
    );
    assert_eq!(node.count("job").await, 2);
    // A repetition outlasts the call that created their key.
    let third = node.begin(queue.method, Queue::request(2, "third")).await;
    drop(first);
    node.must("lease/revoke", json!({ "ID": 1 })).await;
    assert_eq!(soon(finish(third)).await.status, 200);
    assert_eq!(queue.head().await, b64("third"));
}
