//! The lanes of nodes in the timeline: role and term over time, log progress, syncs and tables.
//!
//! Nodes record their actions, not their roles. A node is shown as a candidate when it asks for votes and as a
//! follower when it answers a leader; between two such events its role is assumed to be unchanged.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::trace_event::TraceEvent;

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum LaneState {
    /// No process is running.
    Down,
    /// The process runs, and has not restored the state of the replica yet, or has none.
    Starting,
    /// The program of a side run, which has no role.
    Running,
    /// Follower, with or without a known leader.
    Follower,
    /// Candidate or pre-candidate.
    Candidate,
    /// Leader, possibly deposed without knowing it.
    Leader,
}

/// A period in which a node had one state in one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct StateSpan {
    /// The start, in microseconds.
    pub from: u64,
    /// The end, in microseconds.
    pub to: u64,
    /// The state.
    pub state: LaneState,
    /// The term, as far as the events show it.
    pub term: u64,
}

/// The progress of a node: (time, last durable index, commit index, applied index).
type ProgressStep = (u64, u64, u64, u64);

/// The timeline of one node.
#[derive(Clone, Debug, Serialize)]
pub(super) struct NodeLane {
    /// The node's number.
    pub node: u64,
    /// The node's states, from start to end.
    pub spans: Vec<StateSpan>,
    /// The node's progress, with one step for each change.
    pub progress: Vec<ProgressStep>,
    /// Syncs: (start, end). The two are equal for the sync of a directory.
    pub syncs: Vec<(u64, u64)>,
    /// Tables of the store: (time, true if created and false if removed by a compaction, path).
    pub tables: Vec<(u64, bool, String)>,
    /// The states of its replicas in the other Raft groups: (group, spans).
    pub groups: Vec<(u64, Vec<StateSpan>)>,
}

/// Returns the lanes of all nodes in the group `shown`, each with the states of its other replicas.
pub(super) fn lanes_by_group(
    events: &[TraceEvent],
    shown: u64,
    nodes: u64,
    end: u64,
) -> Vec<NodeLane> {
    let lanes_in = |group| lanes(events.iter().filter(|it| it.concerns(group)), nodes, end);
    let mut all = lanes_in(shown);
    let groups = BTreeSet::from_iter(events.iter().filter_map(|event| event.number("shard")));
    for group in groups.into_iter().filter(|group| *group != shown) {
        for NodeLane {
            node, mut spans, ..
        } in lanes_in(group)
        {
            spans.retain(|span| !matches!(span.state, LaneState::Starting | LaneState::Down));
            let lane = all.iter_mut().find(|lane| lane.node == node);
            if let Some(lane) = lane.filter(|_| !spans.is_empty()) {
                lane.groups.push((group, spans));
            }
        }
    }
    all
}

/// Returns the lanes of all nodes, up to the time `end`.
pub(super) fn lanes<'a>(
    events: impl IntoIterator<Item = &'a TraceEvent>,
    nodes: u64,
    end: u64,
) -> Vec<NodeLane> {
    let mut builders: BTreeMap<u64, LaneBuilder> = (1..=nodes)
        .map(|node| (node, LaneBuilder::new(node, 0)))
        .collect();
    for event in events {
        if let Some(node) = event.node() {
            let builder = builders
                .entry(node)
                .or_insert_with(|| LaneBuilder::new(node, event.us));
            builder.add(event);
        }
    }
    builders
        .into_values()
        .map(|builder| builder.finish(end))
        .collect()
}

/// Builds a lane from the events of its node.
struct LaneBuilder {
    lane: NodeLane,
    current: StateSpan,
    last: u64,
    commit: u64,
    applied: u64,
    /// The start times of unfinished syncs.
    syncing: Vec<u64>,
}

impl LaneBuilder {
    fn new(node: u64, from: u64) -> Self {
        LaneBuilder {
            lane: NodeLane {
                node,
                spans: Vec::new(),
                progress: Vec::new(),
                syncs: Vec::new(),
                tables: Vec::new(),
                groups: Vec::new(),
            },
            current: StateSpan {
                from,
                to: from,
                state: LaneState::Starting,
                term: 0,
            },
            last: 0,
            commit: 0,
            applied: 0,
            syncing: Vec::new(),
        }
    }

    fn add(&mut self, event: &TraceEvent) {
        let us = event.us;
        match event.name.as_str() {
            "stopped" => self.change(us, LaneState::Down, self.current.term),
            "started" | "replica-removed" | "replica-restarted" => {
                self.change(us, LaneState::Starting, self.current.term)
            }
            "running" => self.change(us, LaneState::Running, 0),
            "restored" => self.restored(event),
            "leader" => self.change(us, LaneState::Leader, event.number("term").unwrap_or(0)),
            "sent" => self.sent(event),
            "received" => self.received(event),
            "persisted" => self.persisted(event),
            "syncing" => self.syncing.push(us),
            "synced" if !self.syncing.is_empty() => {
                let from = self.syncing.remove(0);
                self.lane.syncs.push((from, us));
            }
            "dir-synced" => self.lane.syncs.push((us, us)),
            "created" | "removed" => {
                let path = event.str("path");
                if path.ends_with(".table") {
                    let is_created = event.name == "created";
                    self.lane.tables.push((us, is_created, path.to_owned()));
                }
            }
            _ => {}
        }
        self.update_progress(event);
    }

    /// Ends the current span and starts another one, if state or term differ.
    fn change(&mut self, us: u64, state: LaneState, term: u64) {
        if (state, term) == (self.current.state, self.current.term) {
            return;
        }
        if state == LaneState::Down {
            // Unfinished syncs end with the process.
            let open = std::mem::take(&mut self.syncing);
            self.lane
                .syncs
                .extend(open.into_iter().map(|from| (from, us)));
        }
        self.current.to = us;
        if self.current.to > self.current.from {
            self.lane.spans.push(self.current);
        }
        self.current = StateSpan {
            from: us,
            to: us,
            state,
            term,
        };
    }

    fn restored(&mut self, event: &TraceEvent) {
        let term = event.number("term").unwrap_or(0);
        self.change(event.us, LaneState::Follower, term);
        self.last = event.position("last").map_or(0, |last| last.0);
        self.applied = event.position("at").map_or(0, |at| at.0);
        self.commit = self.applied;
        self.add_progress(event.us);
    }

    fn sent(&mut self, event: &TraceEvent) {
        let term = event.number("term").unwrap_or(0);
        match event.str("kind") {
            "pre-vote" => self.change(event.us, LaneState::Candidate, self.current.term),
            "vote" => self.change(event.us, LaneState::Candidate, term),
            "pre-vote-reply" => {}
            _ if term > self.current.term => self.change(event.us, LaneState::Follower, term),
            _ => {}
        }
    }

    fn received(&mut self, event: &TraceEvent) {
        let term = event.number("term").unwrap_or(0);
        let kind = event.str("kind");
        let from_leader = matches!(kind, "append" | "heartbeat");
        let updates_term = from_leader || matches!(kind, "append-rejected" | "heartbeat-reply");
        let is_newer = updates_term && term > self.current.term;
        let is_candidate = self.current.state == LaneState::Candidate;
        if is_newer || (from_leader && term == self.current.term && is_candidate) {
            self.change(event.us, LaneState::Follower, term);
        }
    }

    fn persisted(&mut self, event: &TraceEvent) {
        let term = event.number("term");
        let Some(term) = term.filter(|term| *term > self.current.term) else {
            return;
        };
        let voted_for_itself = event.number("vote") == Some(self.lane.node);
        let state = match voted_for_itself {
            true => LaneState::Candidate,
            false => LaneState::Follower,
        };
        self.change(event.us, state, term);
    }

    fn update_progress(&mut self, event: &TraceEvent) {
        match event.name.as_str() {
            "persisted" => {
                let reset = event.position("reset").map(|at| at.0);
                let last = event.log().map(|(_, last)| last.0);
                self.last = last.or(reset).unwrap_or(self.last);
            }
            "committed" => self.commit = event.number("index").unwrap_or(self.commit),
            "applied" => self.applied = event.position("at").map_or(self.applied, |at| at.0),
            "installed" => {
                let at = event.position("at").map_or(0, |at| at.0);
                (self.applied, self.last) = (at, self.last.max(at));
                self.commit = self.commit.max(at);
            }
            _ => return,
        }
        self.add_progress(event.us);
    }

    fn add_progress(&mut self, us: u64) {
        let step = (us, self.last, self.commit, self.applied);
        match self.lane.progress.last_mut() {
            Some(last) if last.0 == us => *last = step,
            Some(last) if (last.1, last.2, last.3) == (step.1, step.2, step.3) => {}
            _ => self.lane.progress.push(step),
        }
    }

    fn finish(mut self, end: u64) -> NodeLane {
        self.current.to = end.max(self.current.from);
        self.lane.spans.push(self.current);
        self.lane
    }
}

impl NodeLane {
    /// The node's state at a time. `None` before the node existed.
    pub fn at(&self, us: u64) -> Option<StateSpan> {
        let after = self.spans.partition_point(|span| span.from <= us);
        Some(self.spans[after.checked_sub(1)?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_a_bar_for_each_other_group_while_it_has_a_replica() {
        let lines = [
            r#"{"us":1,"source":"n1","event":"restored","detail":{"shard":0,"term":1}}"#,
            r#"{"us":1,"source":"n2","event":"restored","detail":{"shard":0,"term":1}}"#,
            r#"{"us":2,"source":"n1","event":"restored","detail":{"shard":2,"term":4}}"#,
            r#"{"us":3,"source":"n1","event":"leader","detail":{"shard":2,"term":5}}"#,
            r#"{"us":7,"source":"n1","event":"replica-removed","detail":{"shard":2}}"#,
        ];
        let events = lines.map(|line| TraceEvent::parse(line).unwrap());
        let lanes = lanes_by_group(&events, 0, 2, 9);
        assert_eq!(lanes[0].at(5).unwrap().state, LaneState::Follower);
        let [(2, spans)] = &lanes[0].groups[..] else {
            panic!("{:?}", lanes[0].groups);
        };
        let spans = Vec::from_iter(spans.iter().map(|it| (it.from, it.to, it.state)));
        assert_eq!(
            spans,
            [(2, 3, LaneState::Follower), (3, 7, LaneState::Leader)]
        );
        assert!(lanes[1].groups.is_empty());
    }
}
