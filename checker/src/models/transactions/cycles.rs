//! The shortest cycle of dependencies, and its name in the terms of Adya ("Weak consistency", 1999) and Elle.
//!
//! | name | edges of the cycle |
//! |---|---|
//! | G0 | ww |
//! | G1c | ww, and at least one wr |
//! | G-single | ww, wr, and exactly one rw |
//! | G2 | ww, wr, and several rw |
//!
//! A cycle that needs real time has the suffix `-realtime`: the history may still be serializable.

use std::{cmp::Reverse, collections::VecDeque};

use super::{
    TransactionPartition,
    graph::{ACYCLIC, Edge, EdgeKind, Evidence, Graph, Vertex},
};
use crate::models::finding::{Citations, Dependency, Refutation};

const WW: u8 = EdgeKind::WriteWrite as u8;
const WR: u8 = EdgeKind::WriteRead as u8;
const RW: u8 = EdgeKind::ReadWrite as u8;

/// The classes of cycles, the most severe first: the kind of one edge, and the kinds of the others.
const CLASSES: [(u8, u8); 4] = [(WW, WW), (WR, WW | WR), (RW, WW | WR), (RW, WW | WR | RW)];

/// A cycle of at most this length is shown even if a less severe class has a shorter one.
const SHORT: usize = 4;

/// The edges that the search for one class may follow: this many, and this multiple of those in the graph.
const VISITS_MIN: usize = 1_000_000;
const VISITS_FACTOR: usize = 3;

/// Edges between transactions, each of which leaves the one that the edge before it enters.
type DependencyCycle = Vec<Edge>;

/// Explains a cycle, if the graph has one. `key` returns the name of a key.
pub(super) fn find(
    partition: &TransactionPartition<'_>,
    graph: &Graph,
    key: impl Fn(u32) -> String,
) -> Option<Refutation> {
    let components = graph.components(|_| true);
    components.iter().find(|component| **component != ACYCLIC)?;
    let mut cycles: Vec<DependencyCycle> = Vec::new();
    for times in [0, EdgeKind::RealTime as u8] {
        for (first, others) in CLASSES {
            let best = cycles.last().map_or(usize::MAX, Vec::len);
            if best > SHORT {
                let others = others | times | EdgeKind::Link as u8;
                cycles.extend(shortest(graph, &components, (first, others), best));
            }
        }
    }
    Some(explain(partition, cycles.last()?, cycles.first()?, key))
}

/// Returns the shortest cycle with one edge of a kind and others of these kinds, if it is shorter than `best`.
fn shortest(
    graph: &Graph,
    within: &[u32],
    (first, others): (u8, u8),
    mut best: usize,
) -> Option<DependencyCycle> {
    let is_inside = |components: &[u32], edge: &Edge| {
        let component = components[edge.from as usize];
        component != ACYCLIC && component == components[edge.to as usize]
    };
    let is_allowed = |edge: &Edge| edge.bits() & !(first | others) == 0;
    let components = graph.components(|edge| is_allowed(edge) && is_inside(within, edge));
    let is_start =
        |edge: &&Edge| edge.kind as u8 == first && is_allowed(edge) && is_inside(&components, edge);
    let mut starts: Vec<&Edge> = graph.edges.iter().filter(is_start).collect();
    // Transactions are numbered by invocation. The edges that go furthest back in time are the most suspect.
    starts.sort_by_cached_key(|edge| {
        let links = graph.from(edge.to).take(1);
        let mut links = links.filter(|link| link.kind == EdgeKind::Link);
        Reverse(i64::from(edge.from) - i64::from(links.next().unwrap_or(edge).to))
    });
    let mut search = PathSearch {
        graph,
        reached: vec![None; graph.vertices()],
        visits_left: VISITS_MIN + VISITS_FACTOR * graph.edges.len(),
    };
    let mut found = None;
    for start in starts {
        if best == 2 || search.visits_left == 0 {
            break;
        }
        let is_step = |edge: &Edge| edge.bits() & !others == 0 && is_inside(&components, edge);
        if let Some(cycle) = search.close(start, best, is_step) {
            best = cycle.len();
            found = Some(cycle);
        }
    }
    found
}

/// A breadth-first search in which the edges that leave a hub have no length.
struct PathSearch<'a> {
    graph: &'a Graph,
    /// The length of the path to each vertex that was reached, and its last edge.
    reached: Vec<Option<(usize, &'a Edge)>>,
    visits_left: usize,
}

impl<'a> PathSearch<'a> {
    /// Returns the shortest cycle that begins with an edge, if it is shorter than `best`.
    fn close(
        &mut self,
        start: &'a Edge,
        best: usize,
        is_step: impl Fn(&Edge) -> bool,
    ) -> Option<DependencyCycle> {
        let (mut queue, mut touched) = (VecDeque::from([(1, start)]), Vec::new());
        while let Some((length, edge)) = queue.pop_front()
            && self.reached[start.from as usize].is_none()
        {
            if self.reached[edge.to as usize].is_some() {
                continue;
            }
            self.reached[edge.to as usize] = Some((length, edge));
            touched.push(edge.to);
            for next in self.graph.from(edge.to) {
                self.visits_left = self.visits_left.saturating_sub(1);
                match next.kind {
                    _ if !is_step(next) => {}
                    EdgeKind::Link => queue.push_front((length, next)),
                    _ if length + 1 < best => queue.push_back((length + 1, next)),
                    _ => {}
                }
            }
        }
        let cycle = self.path(start);
        (touched.into_iter()).for_each(|vertex| self.reached[vertex as usize] = None);
        cycle
    }

    /// Returns the cycle that was found, without its hubs.
    fn path(&self, start: &Edge) -> Option<DependencyCycle> {
        let (mut cycle, mut to, mut vertex) = (Vec::new(), start.from, start.from);
        loop {
            let (_, edge) = self.reached[vertex as usize]?;
            vertex = edge.from;
            if edge.kind != EdgeKind::Link {
                cycle.push(Edge { to, ..*edge });
                to = vertex;
            }
            if vertex == start.from {
                cycle.reverse();
                return Some(cycle);
            }
        }
    }
}

fn name(cycle: &DependencyCycle) -> String {
    let count = |kind| cycle.iter().filter(|edge| edge.bits() & kind != 0).count();
    let class = match (count(RW), count(WR)) {
        (0, 0) => "G0",
        (0, _) => "G1c",
        (1, _) => "G-single",
        _ => "G2",
    };
    match count(EdgeKind::RealTime as u8) {
        0 => class.to_owned(),
        _ => format!("{class}-realtime"),
    }
}

/// Describes a cycle, and mentions the most severe one if that is another.
fn explain(
    partition: &TransactionPartition<'_>,
    cycle: &DependencyCycle,
    severest: &DependencyCycle,
    key: impl Fn(u32) -> String,
) -> Refutation {
    let mut dependencies = Vec::new();
    let refutation = partition.refutation(name(cycle), |cite| {
        // The transactions of the cycle get the first numbers.
        for edge in cycle {
            cite.of(edge.from as usize);
        }
        dependencies.extend(cycle.iter().map(|edge| dependency(edge, &key, cite)));
        let reasons: Vec<&str> = dependencies.iter().map(|one| &one.reason[..]).collect();
        let also = match name(severest) {
            other if other == name(cycle) => String::new(),
            other => format!(
                " {} transactions also form a {other} cycle.",
                severest.len()
            ),
        };
        format!("No order fits this cycle: {}.{also}", reasons.join("; "))
    });
    Refutation {
        cycle: dependencies,
        ..refutation
    }
}

fn dependency(edge: &Edge, key: impl Fn(u32) -> String, cite: &mut Citations<'_>) -> Dependency {
    let mut number = |vertex: Vertex| cite.of(vertex as usize);
    let (from, to, key) = (number(edge.from), number(edge.to), || key(edge.key));
    let (kind, reason) = match edge.kind {
        EdgeKind::WriteWrite => ("ww", format!("{from} wrote key {} before {to} did", key())),
        EdgeKind::WriteRead => (
            "wr",
            format!("{from} wrote to key {} what {to} read", key()),
        ),
        EdgeKind::ReadWrite => (
            "rw",
            format!("{from} read key {} before {to} wrote it", key()),
        ),
        EdgeKind::RealTime | EdgeKind::Link => ("rt", format!("{from} ended before {to} began")),
    };
    let reason = match edge.evidence {
        Evidence::None => reason,
        Evidence::Read(reader) => format!("{reason} (as {} read)", number(reader)),
        Evidence::Times(earlier, later) => {
            let (earlier, later) = (number(earlier), number(later));
            format!(
                "{reason} ({earlier} has the older value, and ended before {later} began, which has the newer one)"
            )
        }
    };
    Dependency { kind, reason }
}
