//! Contradictions between events of nodes.

use std::collections::BTreeMap;

use super::{FailedRun, KeyEvent, files, key_of, nodes, number_after, positions, sentence};
use crate::report::trace_event::TraceEvent;

/// ELS: two nodes lead one term. Also shows each voter that voted for both.
pub(super) fn two_leaders(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(second) = run.checked_event() else {
        return Vec::new();
    };
    let event = &run.events[second];
    let (term, node) = (event.number("term"), event.node());
    let leads = |event: &TraceEvent| {
        event.number("term") == term
            && (event.name == "leader" || event.sends("append") || event.sends("heartbeat"))
    };
    let text = sentence(event, "also leads this term");
    let mut found = vec![run.contradiction(second, text)];
    if let Some(first) = run.first(second, |event| leads(event) && event.node() != node) {
        let verb = format!("leads term {}", term.unwrap_or(0));
        found.push(run.contradiction(first, sentence(&run.events[first], &verb)));
    }
    found.extend(double_votes(run, second, term));
    found
}

/// The votes of each node that voted for two candidates in `term`, with the state it restored in between.
fn double_votes(run: &FailedRun<'_>, end: usize, term: Option<u64>) -> Vec<KeyEvent> {
    let mut votes: BTreeMap<u64, Vec<(u64, usize)>> = BTreeMap::new();
    for (at, event) in run.events[..end].iter().enumerate() {
        if event.number("term") != term {
            continue;
        }
        let candidate = match event.str("kind") {
            "vote-reply" if event.name == "sent" && event.detail["granted"] == true => {
                event.number("to")
            }
            "vote" if event.name == "sent" => event.number("from"),
            _ => None,
        };
        if let (Some(voter), Some(candidate)) = (event.node(), candidate) {
            let given = votes.entry(voter).or_default();
            if given.iter().all(|(other, _)| *other != candidate) {
                given.push((candidate, at));
            }
        }
    }
    let mut found = Vec::new();
    for (voter, given) in votes.into_iter().filter(|(_, given)| given.len() > 1) {
        for (candidate, at) in &given {
            let text = format!("n{voter} votes for n{candidate} in this term");
            found.push(run.context(*at, text));
        }
        found.extend(restarts(run, voter, given[0].1, given[1].1));
    }
    found
}

/// The restarts of `node` between two events, with the state that it restored from disk.
fn restarts(run: &FailedRun<'_>, node: u64, from: usize, to: usize) -> Vec<KeyEvent> {
    let restored = (from..to).filter(|at| {
        let event = &run.events[*at];
        event.is_of(node) && event.name == "restored"
    });
    let found = restored.map(|at| {
        let text = format!(
            "n{node} restarts and restores from disk: {}",
            run.events[at].text()
        );
        run.context(at, text)
    });
    let stopped =
        (from..to).rfind(|at| run.events[*at].is_of(node) && run.events[*at].name == "stopped");
    let process_end = stopped.map(|at| files::process_end(run, node, at));
    found.chain(process_end.into_iter().flatten()).collect()
}

/// LOGM: two nodes have different entries at one log position, or before it.
pub(super) fn different_entries(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let (Some(second), Some(at)) = (run.checked_event(), positions(run.message).first().copied())
    else {
        return Vec::new();
    };
    let other = nodes(run.message).first().copied();
    let has = |event: &TraceEvent| {
        event.covers(at) && matches!(event.name.as_str(), "persisted" | "restored")
    };
    let first = run.first(second, |event| has(event) && event.node() == other);
    let text = sentence(&run.events[second], "has a different log there");
    let mut found = vec![run.contradiction(second, text)];
    found.extend(first.map(|at| {
        let text = sentence(&run.events[at], "has persisted this entry");
        run.contradiction(at, text)
    }));
    found
}

/// SMS: two replicas have different states after one log index, or a replica skips an index.
pub(super) fn different_states(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(second) = run.checked_event() else {
        return Vec::new();
    };
    let event = &run.events[second];
    let index = event.position("at").map(|at| at.0);
    let has_state =
        |event: &TraceEvent| matches!(event.name.as_str(), "applied" | "installed" | "restored");
    let first = match run.message.contains("after index") && run.message.contains("applies") {
        true => run.last(second, |other| {
            has_state(other) && other.node() == event.node()
        }),
        false => run.first(second, |other| {
            has_state(other)
                && other.position("at").map(|at| at.0) == index
                && (other.str("hash") != event.str("hash")
                    || other.position("at") != event.position("at"))
        }),
    };
    let describe = |at: usize| {
        let event = &run.events[at];
        let verb = match (event.name.as_str(), event.str("request")) {
            ("applied", "") => "applies".to_owned(),
            ("applied", request) => format!("applies request {request}"),
            ("installed", _) => "installs".to_owned(),
            _ => "restores".to_owned(),
        };
        run.contradiction(at, sentence(event, &verb))
    };
    let mut found = vec![describe(second)];
    found.extend(first.map(describe));
    found.extend(causes_of_divergence(run, second, first));
    found
}

/// Possible causes of different states: the same request was applied before, or another request of its session;
/// the same key was changed before; a replica installed a snapshot or compacted tables.
fn causes_of_divergence(run: &FailedRun<'_>, second: usize, first: Option<usize>) -> Vec<KeyEvent> {
    let event = &run.events[second];
    let index = event.position("at").map(|at| at.0);
    let request = event.str("request");
    let before =
        |other: &TraceEvent| other.name == "applied" && other.position("at").map(|at| at.0) < index;
    let mut found = Vec::new();
    let repeated = |other: &TraceEvent| {
        before(other) && !request.is_empty() && other.str("request") == request
    };
    if let Some(at) = run.first(second, repeated) {
        let text = sentence(&run.events[at], "applied the same request before");
        found.push(run.context(at, text));
    }
    let session = |other: &TraceEvent| {
        let request = other.str("request").split_once('#');
        request.map(|(session, _)| session.to_owned())
    };
    let node = first.and_then(|at| run.events[at].node());
    let same_session = |other: &TraceEvent| {
        before(other)
            && other.node() == node
            && session(event).is_some()
            && session(other) == session(event)
            && other.str("request") != request
    };
    if let Some(at) = run.last(first.unwrap_or(second), same_session) {
        let other = &run.events[at];
        let verb = format!(
            "applied request {} of the same session",
            other.str("request")
        );
        found.push(run.context(at, sentence(other, &verb)));
    }
    let key = key_of(&event.text());
    let same_key =
        |other: &TraceEvent| before(other) && key.is_some() && key_of(&other.text()) == key;
    let earlier = run.last(second, |other| {
        other.node() == event.node() && same_key(other)
    });
    if let Some(at) = earlier {
        let text = sentence(&run.events[at], "last changed the same key");
        found.push(run.context(at, text));
    }
    let nodes = [event.node(), first.and_then(|at| run.events[at].node())];
    for node in nodes.into_iter().flatten() {
        let installs = |other: &TraceEvent| other.is_of(node) && other.name == "installed";
        if let Some(at) = run.last(second, installs) {
            found.push(run.context(at, sentence(&run.events[at], "installed")));
        }
        let range = (earlier.unwrap_or(0), second);
        found.extend(files::last_compaction(run, node, range));
    }
    found
}

/// MONO: a term, vote, log or commit index of a node went backwards.
pub(super) fn regression(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(second) = run.checked_event() else {
        return Vec::new();
    };
    let event = &run.events[second];
    let node = event.node().unwrap_or(0);
    let own = |other: &TraceEvent| other.is_of(node);
    let term = number_after(run.message, "term ");
    let promises = |other: &TraceEvent| {
        other.name == "sent"
            && (matches!(other.str("kind"), "vote" | "append-accepted")
                || other.detail["granted"] == true)
    };
    let first = if run.message.contains("votes for") {
        let votes = |other: &TraceEvent| {
            let votes = other.sends("vote")
                || (other.sends("vote-reply") && other.detail["granted"] == true);
            (votes || (other.name == "persisted" && !other.detail["vote"].is_null()))
                && other.number("term") == event.number("term")
        };
        run.first(second, |other| own(other) && votes(other))
    } else if let Some(lost) = positions(run.message).first() {
        run.last(second, |other| own(other) && other.covers(*lost))
    } else if event.name == "committed" {
        run.last(second, |other| own(other) && other.name == "committed")
    } else {
        run.last(second, |other| {
            own(other)
                && other.number("term").is_some_and(|seen| Some(seen) >= term)
                && (promises(other) || matches!(other.name.as_str(), "persisted" | "restored"))
        })
    };
    let text = sentence(event, "contradicts its earlier state");
    let mut found = vec![run.contradiction(second, text)];
    if let Some(first) = first {
        let text = sentence(&run.events[first], "earlier state");
        found.push(run.contradiction(first, text));
        found.extend(restarts(run, node, first, second));
    }
    found
}

/// PROM: a node sends a vote or an acknowledgement before the state behind it is durable.
pub(super) fn not_persisted(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(second) = run.checked_event() else {
        return Vec::new();
    };
    let event = &run.events[second];
    let node = event.node().unwrap_or(0);
    let is_vote = event.str("kind").starts_with("vote");
    let shows_state = |other: &TraceEvent| match other.name.as_str() {
        "restored" | "installed" => true,
        "persisted" if is_vote => other.number("term").is_some(),
        "persisted" => other.log().is_some() || other.number("term").is_some(),
        _ => false,
    };
    let text = format!("n{node} sends {}", event.text());
    let mut found = vec![run.contradiction(second, text)];
    if let Some(disk) = run.last(second, |other| other.is_of(node) && shows_state(other)) {
        let text = format!("the durable state of n{node}: {}", run.events[disk].text());
        found.push(run.contradiction(disk, text));
    }
    let started = run.last(second, |other| other.is_of(node) && other.name == "syncing");
    let finished = run.last(second, |other| other.is_of(node) && other.name == "synced");
    if let Some(started) = started.filter(|started| finished.is_none_or(|end| end < *started)) {
        let text = format!("n{node} starts a sync that has not finished");
        found.push(run.context(started, text));
    }
    found
}

/// LIVE: the last election, the last commit and the end of the faults, after which the cluster made no progress.
pub(super) fn no_progress(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let end = run.violation_at;
    let mut found = Vec::new();
    let mut add = |at: Option<usize>, label: &str| {
        let text = |at: usize| format!("{label}: {}", sentence(&run.events[at], ""));
        found.extend(at.map(|at| run.context(at, text(at))));
    };
    let last = |name: &str| run.last(end, |event| event.name == name);
    add(last("leader"), "the last election");
    add(last("committed"), "the last commit");
    if let Some(outage) = last("outage") {
        let text = format!(
            "{}: the rest must serve from here on",
            run.events[outage].text()
        );
        found.push(run.contradiction(outage, text));
    } else if let Some(healed) = last("liveness") {
        let text = "all faults have ended: the cluster must recover from here on";
        found.push(run.contradiction(healed, text));
    }
    if end < run.events.len() {
        let text = "the time limit is reached and the cluster has not recovered";
        found.push(run.contradiction(end, text));
    }
    found
}

/// Any oracle: the event that the oracle was checking, or else the violation itself. A run that ended without reporting it
/// has the last event of the node that its message names.
pub(super) fn last_event(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    if run.checked_event().is_none()
        && let Some(violation) = run.violation_event(run.message)
    {
        return vec![violation];
    }
    let named = nodes(run.message).first().copied();
    let of_named = || named.and_then(|node| run.last(run.violation_at, |event| event.is_of(node)));
    let at = run.checked_event().or_else(of_named);
    let at = at.or_else(|| run.events.len().min(run.violation_at).checked_sub(1));
    at.map(|at| run.contradiction(at, sentence(&run.events[at], "")))
        .into_iter()
        .collect()
}
