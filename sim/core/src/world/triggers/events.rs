//! Faults that wait for the n-th event of a kind.

use std::collections::BTreeMap;

use sisyphus::types::NodeId;

use crate::plan::{NodeEvent, Plan, Trigger};

/// The faults that wait for an event, and the events that triggered the others.
#[derive(Debug, Default)]
pub(crate) struct EventTriggers {
    /// The waiting faults by node and kind of event; `None` stands for any node.
    waiting: BTreeMap<(Option<NodeId>, NodeEvent), Vec<Waiting>>,
    /// For each triggered fault, by its index in the plan: the number of its event among those of the kind in
    /// the same millisecond. "The first sync from 1,203 ms on" stays true when earlier events are removed from
    /// the plan; "the 150th sync" does not.
    triggered: BTreeMap<usize, u64>,
}

/// A fault that waits for an event.
#[derive(Debug)]
struct Waiting {
    /// The index of the fault in the plan.
    fault: usize,
    /// Earlier events do not count, in microseconds.
    from_us: u64,
    /// The number of events to come, the triggering one included.
    left: u64,
    /// The millisecond of the latest event, and the number of events in it.
    latest: (u64, u64),
}

impl EventTriggers {
    pub fn new(plan: &Plan) -> Self {
        let mut triggers = EventTriggers::default();
        for (fault, planned) in plan.faults.iter().enumerate() {
            if let Trigger::Event {
                node,
                event,
                nth,
                from_ms,
            } = planned.when
            {
                let waiting = Waiting {
                    fault,
                    from_us: from_ms * 1_000,
                    left: nth,
                    latest: (0, 0),
                };
                let same = triggers.waiting.entry((node, event)).or_default();
                same.push(waiting);
            }
        }
        triggers
    }

    /// Counts an event. Returns the faults that it triggers, by their indices in the plan.
    pub fn count(&mut self, now_us: u64, node: NodeId, event: NodeEvent) -> Vec<usize> {
        let mut triggered = Vec::new();
        for source in [Some(node), None] {
            let Some(waiting) = self.waiting.get_mut(&(source, event)) else {
                continue;
            };
            for one in waiting.iter_mut().filter(|one| one.from_us <= now_us) {
                let (ms, before) = one.latest;
                let now_ms = now_us / 1_000;
                one.latest = (now_ms, if ms == now_ms { before + 1 } else { 1 });
                one.left = one.left.saturating_sub(1);
            }
            for one in waiting.extract_if(.., |one| one.left == 0) {
                self.triggered.insert(one.fault, one.latest.1);
                triggered.push(one.fault);
            }
        }
        triggered
    }

    /// Returns the number, within its millisecond, of the event that triggered `fault`, or `None` if no event did.
    pub fn nth(&self, fault: usize) -> Option<u64> {
        self.triggered.get(&fault).copied()
    }

    /// Drops all waiting faults.
    pub fn disarm(&mut self) {
        self.waiting.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Fault, FaultKind, FaultTarget, Until};

    fn waits(node: Option<u64>, nth: u64, from_ms: u64) -> Fault {
        Fault {
            when: Trigger::Event {
                node: node.map(NodeId),
                event: NodeEvent::Synced,
                nth,
                from_ms,
            },
            what: FaultKind::Crash {
                who: FaultTarget::Struck,
            },
            until: Until::Healed,
            shard: 0,
            salt: None,
        }
    }

    #[test]
    fn faults_strike_at_their_event_on_their_node_from_their_time_on() {
        let mut plan = Plan::draw(1);
        plan.faults = vec![
            waits(Some(1), 2, 0),
            waits(None, 2, 0),
            waits(Some(1), 1, 5),
        ];
        let mut triggers = EventTriggers::new(&plan);
        let mut count = |us, node| triggers.count(us, NodeId(node), NodeEvent::Synced);
        assert!(count(4_100, 2).is_empty());
        assert_eq!(count(4_200, 1), [1]);
        assert_eq!(count(5_000, 1), [0, 2]);
        assert!(count(9_000, 1).is_empty());
        let nth = [0, 1, 2].map(|fault| triggers.nth(fault));
        assert_eq!(nth, [Some(1), Some(2), Some(1)]);
    }
}
