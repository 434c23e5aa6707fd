//! The four session guarantees, as conditions on the order of writes.
//!
//! Each condition is an edge from an older write to a newer one. A guarantee holds if its edges, together with those that
//! always apply, have no cycle. These always apply: the initial value comes first, and the writes of a client have their
//! order. To judge monotonic writes by themselves, the observations of readers are added.

use super::{ClientSessions, Guarantee, WriteId};

/// The guarantees for a session.
pub(super) const JUDGED: [Guarantee; 4] = [
    Guarantee::ReadYourWrites,
    Guarantee::MonotonicReads,
    Guarantee::MonotonicWrites,
    Guarantee::WritesFollowReads,
];

/// Judges the guarantees.
pub(super) fn judge(sessions: &ClientSessions) -> Vec<(Guarantee, bool)> {
    let holds = |guarantee| is_acyclic(sessions.writes, &edges(sessions, guarantee));
    JUDGED
        .map(|guarantee| (guarantee, holds(guarantee)))
        .to_vec()
}

/// The latest operations of a session on a key.
#[derive(Clone, Copy, Default)]
struct Latest {
    read: Option<WriteId>,
    write: Option<WriteId>,
}

fn edges(sessions: &ClientSessions, guarantee: Guarantee) -> Vec<(WriteId, WriteId)> {
    let mut edges = Vec::new();
    for steps in &sessions.steps {
        let mut latest = vec![Latest::default(); sessions.initial.len()];
        for step in steps {
            let before = latest[step.key];
            if let Some(read) = step.read {
                let older = match guarantee {
                    Guarantee::ReadYourWrites => before.write,
                    Guarantee::MonotonicReads | Guarantee::MonotonicWrites => before.read,
                    Guarantee::WritesFollowReads | Guarantee::Causal => None,
                };
                edges.extend(older.map(|older| (older, read)));
                latest[step.key].read = Some(read);
            }
            if let Some(write) = step.write {
                edges.push((sessions.initial[step.key], write));
                edges.extend(before.write.map(|older| (older, write)));
                let read = latest[step.key].read;
                let read = read.filter(|_| guarantee == Guarantee::WritesFollowReads);
                edges.extend(read.map(|older| (older, write)));
                latest[step.key].write = Some(write);
            }
        }
    }
    // A write that is read again is no contradiction.
    edges.retain(|(older, newer)| older != newer);
    edges
}

/// Returns whether the edges have no cycle (Kahn's algorithm).
fn is_acyclic(nodes: usize, edges: &[(WriteId, WriteId)]) -> bool {
    let mut incoming = vec![0_usize; nodes];
    let mut outgoing = vec![Vec::new(); nodes];
    for (from, to) in edges {
        incoming[*to] += 1;
        outgoing[*from].push(*to);
    }
    let mut free: Vec<WriteId> = (0..nodes).filter(|node| incoming[*node] == 0).collect();
    let mut removed = 0;
    while let Some(node) = free.pop() {
        removed += 1;
        for to in &outgoing[node] {
            incoming[*to] -= 1;
            if incoming[*to] == 0 {
                free.push(*to);
            }
        }
    }
    removed == nodes
}
