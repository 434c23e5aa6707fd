//! The state of the members as any node sees it, for the health report and for commands about the placement. The leader of the system
//! group plans by the same reports, and by its own view of who answers.

use std::{collections::BTreeSet, time::Duration};

use crate::{machine::MemberHealth, node::Node, types::NodeId};

/// The time without a report after which a member counts as down. It has four reports.
const SILENCE: Duration = Duration::from_secs(2);

#[doc(hidden)]
impl Node {
    /// Returns the state of the members. Before they report their loads, every disk has room.
    pub fn member_health(&self) -> MemberHealth {
        let system = self.system();
        let down_s = |id| match self.heard_from(id) {
            Some(silence) => (silence >= SILENCE).then_some(silence.as_secs()),
            None => Some(self.uptime().as_secs()),
        };
        let others = system.other_members(self.id()).into_iter();
        let others = others.map(|id| (id, down_s(id)));
        let low_on_space = system.low_on_space.borrow().clone();
        let mut health = MemberHealth::seen_by(self.id(), &system.reader, &low_on_space, others);
        let loads = self.inner.node.findings.loads.lock();
        let reporting = BTreeSet::from_iter(loads.all().map(|(id, _)| id));
        if !reporting.is_empty() {
            health.active.retain(|id| reporting.contains(id));
            loads.complete(&mut health);
        }
        health
    }

    /// Returns the members that are slow, with the time that a commit takes there.
    pub fn slow_members(&self) -> Vec<(NodeId, Duration)> {
        let loads = self.inner.node.findings.loads.lock();
        let slow = loads.all().filter(|(_, load)| load.is_slow);
        slow.map(|(id, load)| {
            (
                id,
                Duration::from_micros(load.round_trip_us.saturating_add(load.write_us)),
            )
        })
        .collect()
    }

    /// Returns true if this process has run for long enough to have the reports of all members that are up.
    pub fn knows_loads(&self) -> bool {
        self.uptime() >= SILENCE
    }

    fn uptime(&self) -> Duration {
        let node = &self.inner.node;
        Duration::from_micros(node.clock.now_us() - node.started_us)
    }
}
