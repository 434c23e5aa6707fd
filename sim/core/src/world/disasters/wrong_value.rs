//! A stored value that is wrong on one node under valid checksums, as after an error of its memory during a compaction.
//!
//! The node may serve it until it has verified its data, so the value has a key that no client reads. A snapshot may spread
//! it, but it never outvotes a right copy (`disputes`). In the end it is right everywhere, unless all other voters have
//! first received it in a snapshot of the wrong state. A node that had it before never loses it without an alarm.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::json;
use sisyphus::{
    gateway::{Consistency, GatewayError, SHARD},
    machine::{KeyRange, Op, Query, Refusal, Txn},
    types::NodeId,
};
use tokio::time::sleep;

use super::{Falsifier, PAUSE, REQUEST_TIMEOUT};
use crate::{oracle::Violation, trace::EventSource, world::processes::Falsification};

/// The key, which is outside the ranges of all clients.
const KEY: &[u8] = b"%falsified";

/// The value, which no compression shortens.
const VALUE: &[u8] = b"Zq8#Jx3^Wv7!Kp";

impl Falsifier {
    /// Writes the value, and falsifies it once it is in a table of `node`, unless the fault with this index ends before.
    pub(in crate::world) async fn falsify_value(self: Arc<Self>, fault: usize, node: NodeId) {
        let world = &self.world.get();
        let mut is_written = false;
        while world.nemesis.is_active(fault) && world.is_present(node) {
            if !is_written {
                let put = Txn::of(Op::put(KEY.into(), VALUE.into()));
                let written =
                    world.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
                        gateway.transact(put, &context).await.is_ok()
                    });
                is_written = written.await == Some(true);
                if let Some(group) = world.monitor.lock().groups.get_mut(&SHARD) {
                    group.value_written = group.executed;
                }
            } else if world.drive(node).falsify("shard-", VALUE) {
                self.begin_falsehood(node, Falsification::Value);
                let detail = || json!({ "text": format!("a value of {node} is falsified") });
                world.note(EventSource::World, "value-falsified", &[node.0], detail);
                return world.restart_after(node, || {});
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until all nodes have the same value, if one was falsified. Returns false if that is the wrong one.
    pub(crate) async fn await_right_value(&self) -> Result<bool, Violation> {
        let world = &self.world.get();
        let attempt = || async {
            let Some(victim) = world.falsified(Falsification::Value) else {
                return Ok(true);
            };
            let mut found = BTreeMap::new();
            for node in world.node_ids() {
                found.insert(node, self.has_right_value(node).await);
            }
            let is_all = |is_right| found.values().all(|it| *it == Ok(is_right));
            let what = match self.silent_loser(victim) {
                _ if is_all(true) => return Ok(true),
                _ if !is_all(false) => format!(
                    "after all faults ended, only some nodes have the right value of `%falsified`: {}",
                    describe(&found)
                ),
                Some(node) => format!(
                    "a snapshot has replaced the right value of `%falsified` on {node} without an alarm"
                ),
                None => return Ok(false),
            };
            Err(what)
        };
        let violation = |what| Violation::new("QUAR", what);
        world.retry_or(world.deadline(), violation, attempt).await
    }

    /// Returns a node that had the right value before it received a snapshot, and has no alarm. After a split it is unknown which had it.
    fn silent_loser(&self, victim: NodeId) -> Option<NodeId> {
        let world = &self.world.get();
        let mut nodes = world.node_ids();
        nodes.retain(|node| {
            *node != victim && world.is_sound(*node) && world.data_shards().is_empty()
        });
        world.group(SHARD, |group| {
            nodes.retain(|node| group.copies.get(node) >= Some(&group.value_written));
        });
        nodes.into_iter().find(|node| {
            let services = world.services(*node);
            services.is_none_or(|it| it.gateway.corruption_alarms().is_empty())
        })
    }

    /// Returns whether stale reads at `node` find the right value in every version that is not compacted. A write of unknown
    /// outcome is repeated, so there may be several. Errors: the reason why the node shows none.
    pub(super) async fn has_right_value(&self, node: NodeId) -> Result<bool, String> {
        let world = &self.world.get();
        let read = world.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
            let mut query = Query::of(KeyRange::single(KEY.into()));
            loop {
                let read = gateway.query(query.clone(), Consistency::Stale(0), &context);
                let kv = match read.await {
                    Ok(mut reply) => reply
                        .page
                        .kvs
                        .pop()
                        .ok_or_else(|| format!("no key at revision {}", reply.revision))?,
                    Err(GatewayError::Refused(Refusal::BadRevision { .. })) => return Ok(true),
                    Err(error) => return Err(error.to_string()),
                };
                if kv.value != VALUE || kv.version == 1 {
                    return Ok(kv.value == VALUE);
                }
                query.revision = kv.mod_revision - 1;
            }
        });
        read.await.ok_or("no answer")?
    }
}

/// Describes which nodes have the right value.
fn describe(found: &BTreeMap<NodeId, Result<bool, String>>) -> String {
    let parts = found.iter().map(|(node, is_right)| match is_right {
        Ok(true) => format!("{node} has it"),
        Ok(false) => format!("{node} has a wrong one"),
        Err(reason) => format!("{node} does not read it ({reason})"),
    });
    Vec::from_iter(parts).join(", ")
}
