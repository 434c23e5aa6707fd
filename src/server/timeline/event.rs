//! Events, as they are stored and sent in JSON.

use serde::{Deserialize, Serialize};

/// The time within which the like events of several nodes count as one, in milliseconds.
const SAME_EVENT_MS: u64 = 10_000;

/// Something that has happened to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterEvent {
    /// The time at which a node noticed it, in milliseconds since 1970.
    pub time_ms: u64,
    /// Its kind, such as `election`, or the kind of a finding that begins or ends.
    pub kind: String,
    /// True for the end of a finding or of a move.
    pub is_end: bool,
    /// The member that it concerns, if any.
    pub member: Option<u64>,
    /// The shard that it concerns, if any.
    pub shard: Option<u32>,
    /// The event in words.
    pub text: String,
    /// The members that have noticed it.
    pub seen_by: Vec<u64>,
}

/// The events of one or more nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventList {
    /// The events, the oldest first.
    pub events: Vec<ClusterEvent>,
    /// The members whose events are missing, each with the reason.
    pub missing: Vec<String>,
}

impl ClusterEvent {
    /// Returns true if this is the same event as another node has noticed.
    fn is_same(&self, other: &ClusterEvent) -> bool {
        (&self.kind, self.is_end) == (&other.kind, other.is_end)
            && (self.member, self.shard) == (other.member, other.shard)
            && !other.seen_by.iter().any(|id| self.seen_by.contains(id))
    }
}

impl EventList {
    /// Returns the latest `limit` of the events of several nodes. One that several have noticed is listed once.
    pub(crate) fn merge(
        mut all: Vec<ClusterEvent>,
        missing: Vec<String>,
        limit: usize,
    ) -> EventList {
        all.sort_by_key(|event| event.time_ms);
        let mut events = Vec::<ClusterEvent>::new();
        for event in all {
            let recent = events.partition_point(|it| it.time_ms + SAME_EVENT_MS < event.time_ms);
            match events[recent..].iter_mut().rfind(|it| it.is_same(&event)) {
                Some(known) => {
                    known.seen_by.extend(event.seen_by);
                    known.seen_by.sort_unstable();
                }
                None => events.push(event),
            }
        }
        events.drain(..events.len().saturating_sub(limit));
        EventList { events, missing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_several_nodes_notice_is_listed_once() {
        let event = |time_s: u64, node| ClusterEvent {
            time_ms: time_s * 1_000,
            kind: "no-space".to_owned(),
            seen_by: vec![node],
            ..ClusterEvent::default()
        };
        let all = [(1, 2), (4, 2), (2, 1), (5, 1), (60, 3)].map(|(s, node)| event(s, node));
        let seen = |limit| {
            let events = EventList::merge(all.to_vec(), Vec::new(), limit).events;
            Vec::from_iter(
                events
                    .into_iter()
                    .map(|it| (it.time_ms / 1_000, it.seen_by)),
            )
        };
        assert_eq!(seen(9), [(1, vec![1, 2]), (4, vec![1, 2]), (60, vec![3])]);
        assert_eq!(seen(1), [(60, vec![3])]);
    }
}
