//! A stored value that is wrong on one node under valid checksums, as after an error of its memory during a compaction.
//!
//! The node may serve it until it has verified its data, so the value has a key that no client reads. It must never reach another
//! node, and must be right everywhere in the end.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    gateway::Consistency,
    machine::{KeyRange, Op, Query, Txn},
    types::NodeId,
};
use tokio::time::sleep;

use super::{PAUSE, REQUEST_TIMEOUT};
use crate::{
    oracle::{OracleResult, Violation},
    trace::EventSource,
    world::{World, processes::Falsification},
};

/// The key, which is outside the ranges of all clients.
const KEY: &[u8] = b"%falsified";

/// The value, which no compression shortens.
const VALUE: &[u8] = b"Zq8#Jx3^Wv7!Kp";

impl World {
    /// Writes the value, and falsifies it once it is in a table of `node`, unless the fault with this index ends before.
    pub(in crate::world) async fn falsify_value(self: Arc<Self>, fault: usize, node: NodeId) {
        let mut is_written = false;
        while self.is_active(fault) && self.is_present(node) {
            if !is_written {
                let put = Txn::of(Op::put(KEY.into(), VALUE.into()));
                let written =
                    self.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
                        gateway.write(put, &context).await.is_ok()
                    });
                is_written = written.await == Some(true);
            } else if self.may_lose_needed(node) && self.drive(node).falsify("shard-", VALUE) {
                self.with_node(node, |state| state.falsified = Some(Falsification::Value));
                let detail = || json!({ "text": format!("a value of {node} is falsified") });
                self.note(EventSource::World, "value-falsified", &[node.0], detail);
                return self.restart_after(node, || {});
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until every node has the right value, if one was falsified.
    pub(crate) async fn await_right_value(&self) -> OracleResult {
        let Some(victim) = self.falsified(Falsification::Value) else {
            return Ok(());
        };
        let deadline = self.deadline();
        let mut nodes = self.node_ids();
        nodes.sort_by_key(|node| *node == victim);
        for node in nodes {
            loop {
                let value = self.stored_value(node).await;
                if value.as_deref() == Some(VALUE) {
                    break;
                }
                if value.is_some() && node != victim && self.plan.shards == 1 {
                    let what = format!(
                        "the wrong value of `%falsified` has spread from {victim} to {node}"
                    );
                    return Err(Violation::new("QUAR", what));
                }
                let what =
                    format!("after all faults ended, {node} keeps the wrong value of `%falsified`");
                self.pause_until(deadline, || Violation::new("QUAR", what))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the value by a stale read at `node`; `None` after an error, or if the node has none yet.
    async fn stored_value(&self, node: NodeId) -> Option<Bytes> {
        let query = Query::of(KeyRange::single(KEY.into()));
        let read = self.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
            gateway.read(query, Consistency::Stale(0), &context).await
        });
        Some(read.await?.ok()?.page.kvs.pop()?.value)
    }
}
