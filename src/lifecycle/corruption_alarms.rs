//! The alarm `CORRUPT`, which a node raises for the findings of its consistency check.

use std::time::Duration;

use crate::{
    env::{Clock, task::timeout},
    gateway::Gateway,
    machine::Caller,
    node::Node,
    types::NodeId,
};

/// The member of an alarm for which no single one is to blame, as in etcd.
const WHOLE_CLUSTER: NodeId = NodeId(0);

/// The timeout of an attempt.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after an attempt.
const PAUSE: Duration = Duration::from_millis(500);

/// The background task that raises the alarms.
pub(super) struct CorruptionAlarms {
    pub host: Node,
    pub gateway: Gateway,
    pub clock: Clock,
}

impl CorruptionAlarms {
    /// Runs as long as the node `own`.
    pub async fn run(self, own: NodeId) {
        self.report_quarantine(own).await;
        // The comparisons go on, so a failed attempt is repeated, and a disarmed alarm returns while its cause lasts.
        loop {
            self.host.replicas_disagree().await;
            if !self.gateway.corruption_alarms().contains(&WHOLE_CLUSTER) {
                self.raise(WHOLE_CLUSTER).await;
                // A finding from during the pause could bring the alarm back after its cause has ended.
                let _ = timeout(PAUSE, self.ignore_findings()).await;
            }
        }
    }

    async fn ignore_findings(&self) {
        loop {
            self.host.replicas_disagree().await;
        }
    }

    /// Raises an alarm if this node has set a wrong state aside, once.
    async fn report_quarantine(&self, own: NodeId) {
        while let Ok(true) = self.host.has_unreported_quarantine().await {
            if self.raise(own).await {
                // After an error the next start raises it again.
                let _ = self.host.quarantine_reported().await;
                return;
            }
            self.clock.sleep(PAUSE).await;
        }
    }

    /// Tries once to raise the alarm of a member. Returns true if it is active.
    async fn raise(&self, member: NodeId) -> bool {
        let context = self.gateway.context(TIMEOUT).for_caller(Caller::Cluster);
        let raised = self.gateway.set_corruption_alarm(member, true, &context);
        raised.await.is_ok()
    }
}
