//! Stops a node when its peers show that something else has its place: another process, another cluster, or an earlier disk.

use std::time::Duration;

use crate::{
    cluster::Directory,
    env::{Clock, task::select},
    gateway::SHARD,
    node::{FailureCause, Node},
};

/// The pause between two attempts to read the state of a node that has just started.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs until one of the reports ends the node's service.
pub(super) async fn watch_identity(host: Node, directory: Directory, clock: Clock) {
    select! {
        biased;
        // It is no dismissal, which would make a pod discard its data.
        report = directory.reported(|reports| &reports.original) => host.fail(FailureCause::SecondProcess.because(format!(
            "{report}. If that one is the member, delete this copy, or make it a cluster of its own with `sisyphus \
             force-new-cluster`. If this one is, stop the other first"
        ))),
        report = directory.reported(|reports| &reports.successor) => host.dismiss_for_good(&report).await,
        report = predecessor_of_empty_cluster(&host, &directory, &clock) => {
            host.dismiss_as(FailureCause::CalledAsAnother, &report).await;
        }
    }
}

/// Waits until a node that has bootstrapped alone, and stores nothing, is called as the member of another cluster. It is then the
/// first node of that cluster, and has lost its disk. A node with data of its own is a stranger at a reused address, and stays.
async fn predecessor_of_empty_cluster(host: &Node, directory: &Directory, clock: &Clock) -> String {
    let report = directory.reported(|reports| &reports.predecessor).await;
    while is_alone(host) {
        if host.term(SHARD) == 0 {
            return report;
        }
        match host.fresh(SHARD).await {
            Ok(reader) if reader.is_unwritten() => return report,
            Ok(_) => {
                tracing::error!(
                    "{report}. If this node has lost its disk, it now serves a second cluster: back up what clients have \
                     written to it, empty its data directory and add it to that cluster as a new member"
                );
                break;
            }
            Err(_) => clock.sleep(PAUSE).await,
        }
    }
    std::future::pending().await
}

/// Returns true if the node's log has no other member.
pub(super) fn is_alone(host: &Node) -> bool {
    let roster = host.pending_roster(SHARD);
    roster.is_ok_and(|roster| roster.borrow().membership.members() == [host.id()].into())
}
