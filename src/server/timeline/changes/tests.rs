//! The events of each kind of change.

use super::*;

fn view() -> ObservedCluster {
    let member = |id| {
        let name = format!("node-{id}");
        let is_learner = id == 3;
        (NodeId(id), MemberView { name, is_learner })
    };
    ObservedCluster {
        node: 1,
        time_ms: 100_000,
        is_current: true,
        members: (1..=3).map(member).collect(),
        leaders: [(SHARD, (5, NodeId(2)))].into(),
        places: [(ShardId(1), place([1, 2], true))].into(),
        backup_ms: 50_000,
        ..ObservedCluster::default()
    }
}

fn place(nodes: [u64; 2], is_reached: bool) -> PlaceView {
    let nodes = nodes.map(NodeId).into();
    PlaceView { nodes, is_reached }
}

/// A finder that has seen a view, which a test then changes.
struct Story(ChangeFinder, ObservedCluster);

impl Story {
    fn begin(view: ObservedCluster) -> Story {
        let mut story = Story(ChangeFinder::default(), view);
        let events = story.after(|_| ());
        assert!(events.len() == 1 && events[0].starts_with("node-1 has started"));
        story
    }

    fn after(&mut self, change: impl FnOnce(&mut ObservedCluster)) -> Vec<String> {
        change(&mut self.1);
        let events = self.0.observe(self.1.clone()).into_iter();
        events.map(|event| event.text).collect()
    }
}

#[test]
fn only_a_later_term_is_an_election() {
    let mut story = Story::begin(view());
    let mut lead = |leader: Option<(Term, u64)>| {
        let leaders = leader.map(|(term, id)| (SHARD, (term, NodeId(id))));
        story.after(|view| view.leaders = leaders.into_iter().collect())
    };
    assert!(lead(None).is_empty() && lead(Some((5, 2))).is_empty() && lead(None).is_empty());
    assert_eq!(lead(Some((6, 2))), ["node-2 is the leader, in term 6"]);
}

#[test]
fn changes_of_members_and_places_are_events() {
    let mut story = Story::begin(view());
    let replaced = story.after(|view| {
        view.members.get_mut(&NodeId(3)).unwrap().is_learner = false;
        view.members.remove(&NodeId(2));
        view.places.insert(ShardId(1), place([1, 3], false));
    });
    let expected = [
        "node-3 is a full member",
        "node-2 was removed",
        "shard 1 moves from node-1, node-2 to node-1, node-3",
    ];
    assert_eq!(replaced, expected);
    let moved = story.after(|view| _ = view.places.insert(ShardId(1), place([1, 3], true)));
    assert_eq!(moved, ["shard 1 is on node-1, node-3"]);
}

#[test]
fn what_a_node_applies_while_it_catches_up_is_no_event() {
    let mut story = Story::begin(ObservedCluster {
        is_current: false,
        ..view()
    });
    let caught_up = story.after(|view| {
        view.members.remove(&NodeId(3));
        view.is_current = true;
    });
    assert!(caught_up.is_empty());
}

#[test]
fn a_new_backup_is_one_event() {
    let mut story = Story::begin(view());
    let saved = story.after(|view| view.backup_ms = 100_000);
    assert_eq!(saved, ["a scheduled backup is complete"]);
    assert!(story.after(|_| ()).is_empty());
}

#[test]
fn a_finding_that_becomes_critical_is_an_event_again() {
    let mut story = Story::begin(view());
    let mut find = |severity: &str| {
        let fields = serde_json::json!({
            "kind": "no-space", "severity": severity, "cause": "full", "remedy": "",
        });
        story.after(|view| view.findings = vec![serde_json::from_value(fields).unwrap()])
    };
    assert_eq!(find("warning"), ["warning: full"]);
    assert_eq!(find("critical"), ["critical: full"]);
    assert!(find("critical").is_empty());
}

#[test]
fn a_warning_is_not_over_while_its_failure_lasts() {
    let mut story = Story::begin(view());
    let mut find = |kinds: &[&str]| {
        let findings = kinds.iter().map(|kind| {
            let fields = serde_json::json!({
                "kind": kind, "severity": "warning", "shard": 0, "cause": kind, "remedy": "",
            });
            serde_json::from_value(fields).unwrap()
        });
        story.after(|view| view.findings = findings.collect())
    };
    assert_eq!(find(&["at-risk"]), ["warning: at-risk"]);
    assert_eq!(find(&["no-leader"]), ["warning: no-leader"]);
    assert_eq!(find(&["at-risk"]), ["over: no-leader"]);
    assert_eq!(find(&[]), ["over: at-risk"]);
}
