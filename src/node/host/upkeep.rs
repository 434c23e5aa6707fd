//! The tick of a node, beside those of its replicas. It starts the tasks that only some clusters need.

use std::{sync::Arc, time::Duration};

use crate::{
    env::task::{Tasks, watch},
    machine::since,
    node::{
        Sharding, data_dir::marker::mark_directory, expiry::expire_keys,
        replica::resources::NodeResources,
    },
};

/// Runs until the node stops or fails. Sets `marked` when the data directory has the marker that keeps etcd out.
pub(super) async fn run(
    node: Arc<NodeResources>,

    sharding: Arc<Sharding>,
    marked: watch::Sender<bool>,
) {
    let (mut tasks, mut marked, mut expires_keys) = (Tasks::default(), Some(marked), false);
    while !node.failure.is_reported() {
        node.clock
            .sleep(Duration::from_millis(node.config.limits.tick_ms))
            .await;
        sharding.tick();
        let system = node.system.get();
        if !expires_keys && system.reader.has_deadlines() {
            expires_keys = true;
            tasks.spawn(expire_keys(node.clone(), sharding.clone()));
        }
        let may_mark = |_: &mut _| system.reader.cluster_version() >= since::MEMBER_MARKER;
        if let Some(marked) = marked.take_if(may_mark) {
            tasks.spawn(mark_directory(node.disk.clone(), marked));
        }
    }
    sharding.end_tasks();
}
