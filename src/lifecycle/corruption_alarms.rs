//! The alarm `CORRUPT`, which a node raises for the findings of its consistency check, and for lost writes.

use std::time::Duration;

use crate::{
    env::{
        Clock,
        task::{select, timeout},
    },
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
        select! {
            biased;
            () = self.report_own_findings(own) => {}
            () = self.report_disagreements() => {}
        }
    }

    /// Raises the alarm of the whole cluster while replicas differ.
    async fn report_disagreements(&self) {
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

    /// Raises the alarm of this member once for each wrong state that it has set aside, and for each loss that it records.
    async fn report_own_findings(&self, own: NodeId) {
        if !matches!(self.host.has_unreported_quarantine().await, Ok(true)) {
            self.host.loss_recorded().await;
        }
        loop {
            while !self.raise(own).await {
                self.clock.sleep(PAUSE).await;
            }
            // After an error the next start raises it again.
            let _ = self.host.quarantine_reported().await;
            self.host.loss_recorded().await;
        }
    }

    /// Tries once to raise the alarm of a member. Returns true if it is active.
    async fn raise(&self, member: NodeId) -> bool {
        let context = self.gateway.context(TIMEOUT).for_caller(Caller::Cluster);
        let raised = self.gateway.change_corruption_alarm(member, true, &context);
        raised.await.is_ok()
    }
}
