//! The graph of dependencies between transactions. An edge means that one must precede the other.
//!
//! Where many transactions precede many others, they are joined through a *hub*, a vertex that is no transaction. So is real time:
//! each completion has a hub, which leads to the next one and to the transactions that begin before that.

use super::TransactionPartition;

/// A transaction by its index in the partition, or a hub.
pub(super) type Vertex = u32;

/// The kind of an edge, as one bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum EdgeKind {
    /// The second wrote after the first.
    WriteWrite = 1,
    /// The second read what the first wrote.
    WriteRead = 2,
    /// The first read a key without the write of the second.
    ReadWrite = 4,
    /// The first ended before the second began.
    RealTime = 8,
    /// The edge leaves a hub, and continues the one that entered it.
    Link = 16,
}

/// Further transactions on which an edge rests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The two transactions show it.
    None,
    /// This transaction read the order of the appends.
    Read(Vertex),
    /// The first wrote or read the earlier value, and ended before the second began, which wrote or read the later one.
    Times(Vertex, Vertex),
}

/// An edge.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub from: Vertex,
    pub to: Vertex,
    pub kind: EdgeKind,
    /// The number of the key.
    pub key: u32,
    pub evidence: Evidence,
}

impl Edge {
    /// Returns the kinds that the edge has as bits. One that follows from times also counts as real time.
    pub fn bits(&self) -> u8 {
        match self.evidence {
            Evidence::Times(..) => self.kind as u8 | EdgeKind::RealTime as u8,
            Evidence::None | Evidence::Read(_) => self.kind as u8,
        }
    }
}

/// A graph in the making.
pub(super) struct Edges {
    all: Vec<Edge>,
    vertices: Vertex,
}

impl Edges {
    /// Begins a graph with the order of real time.
    pub fn of_real_time(partition: &TransactionPartition<'_>) -> Edges {
        let mut edges = Edges {
            all: Vec::new(),
            vertices: partition.operations.len() as Vertex,
        };
        let (mut answered, mut now) = (partition.by_completion().into_iter().peekable(), None);
        for next in partition.all() {
            if answered
                .peek()
                .is_some_and(|at| partition.precedes(*at, next))
            {
                let hub = edges.hub();
                edges.link(now.replace(hub), hub);
                while let Some(ended) = answered.next_if(|at| partition.precedes(*at, next)) {
                    edges.add(
                        (ended as Vertex, hub),
                        EdgeKind::RealTime,
                        0,
                        Evidence::None,
                    );
                }
            }
            edges.link(now, next as Vertex);
        }
        edges
    }

    /// Adds an edge, unless it leads from a transaction to itself.
    pub fn add(
        &mut self,
        (from, to): (Vertex, Vertex),
        kind: EdgeKind,
        key: u32,
        evidence: Evidence,
    ) {
        if from != to {
            self.all.push(Edge {
                from,
                to,
                kind,
                key,
                evidence,
            });
        }
    }

    /// Adds that the `readers` of a version precede the `writers` of later ones, with a number of edges that is linear in both.
    /// Both lists are in order.
    pub fn overwrite(&mut self, readers: &[Vertex], writers: &[Vertex], key: u32) {
        let add =
            |edges: &mut Edges, ends| edges.add(ends, EdgeKind::ReadWrite, key, Evidence::None);
        let target = match writers {
            _ if readers.is_empty() => return,
            [] => return,
            [writer] => *writer,
            _ => {
                let hub = self.hub();
                (writers.iter()).for_each(|writer| self.link(Some(hub), *writer));
                hub
            }
        };
        // Through the hub, a reader that also writes would precede itself. Two of them are a cycle already.
        let mut first = None;
        for reader in readers {
            match (writers.binary_search(reader), first) {
                (Err(_), _) => add(self, (*reader, target)),
                (Ok(_), Some(first)) => add(self, (*reader, first)),
                (Ok(_), None) => {
                    first = Some(*reader);
                    writers
                        .iter()
                        .for_each(|writer| add(self, (*reader, *writer)));
                }
            }
        }
    }

    fn hub(&mut self) -> Vertex {
        self.vertices += 1;
        self.vertices - 1
    }

    fn link(&mut self, hub: Option<Vertex>, to: Vertex) {
        if let Some(hub) = hub {
            self.add((hub, to), EdgeKind::Link, 0, Evidence::None);
        }
    }

    /// Completes the graph.
    pub fn into_graph(self) -> Graph {
        let mut starts = vec![0; self.vertices as usize + 1];
        (self.all.iter()).for_each(|edge| starts[edge.from as usize] += 1);
        (1..starts.len()).for_each(|at| starts[at] += starts[at - 1]);
        let mut leaving = vec![0; self.all.len()];
        for (at, edge) in self.all.iter().enumerate().rev() {
            starts[edge.from as usize] -= 1;
            leaving[starts[edge.from as usize]] = at as u32;
        }
        Graph {
            edges: self.all,
            starts,
            leaving,
        }
    }
}

/// A complete graph.
pub(super) struct Graph {
    pub edges: Vec<Edge>,
    /// The position of each vertex's first edge in `leaving`, and the end of that list.
    starts: Vec<usize>,
    /// The indexes of the edges, in the order of the vertices that they leave.
    leaving: Vec<u32>,
}

/// The component of a vertex that lies on no cycle.
pub(super) const ACYCLIC: u32 = u32::MAX;

impl Graph {
    /// Returns the number of vertices.
    pub fn vertices(&self) -> usize {
        self.starts.len() - 1
    }

    /// Returns the edges that leave a vertex.
    pub fn from(&self, vertex: Vertex) -> impl Iterator<Item = &Edge> {
        let leaving = &self.leaving[self.starts[vertex as usize]..self.starts[vertex as usize + 1]];
        leaving.iter().map(|at| &self.edges[*at as usize])
    }

    /// Returns the strongly connected component of each vertex (Tarjan), with the edges that are `allowed`.
    pub fn components(&self, allowed: impl Fn(&Edge) -> bool) -> Vec<u32> {
        const FINISHED: u32 = u32::MAX;
        let mut components = vec![ACYCLIC; self.vertices()];
        // For each vertex: the least number of a visit that it reaches; 0 before its own.
        let (mut lowest, mut visits) = (vec![0; self.vertices()], 0);
        let (mut open, mut path) = (Vec::new(), Vec::new());
        for root in 0..self.vertices() {
            let mut entered = (lowest[root] == 0).then_some(root);
            loop {
                if let Some(vertex) = entered.take() {
                    visits += 1;
                    lowest[vertex] = visits;
                    path.push((vertex, visits, self.starts[vertex], open.len()));
                    open.push(vertex);
                }
                let Some((vertex, visit, next, depth)) = path.last_mut() else {
                    break;
                };
                if *next < self.starts[*vertex + 1] {
                    let edge = &self.edges[self.leaving[*next] as usize];
                    match lowest[edge.to as usize] {
                        _ if !allowed(edge) => *next += 1,
                        // The edge is looked at again after the visit.
                        0 => entered = Some(edge.to as usize),
                        reached => {
                            lowest[*vertex] = lowest[*vertex].min(reached);
                            *next += 1;
                        }
                    }
                    continue;
                }
                if lowest[*vertex] == *visit {
                    let is_cycle = open.len() > *depth + 1;
                    for member in open.drain(*depth..) {
                        lowest[member] = FINISHED;
                        components[member] = if is_cycle { *visit } else { ACYCLIC };
                    }
                }
                path.pop();
            }
        }
        components
    }
}
