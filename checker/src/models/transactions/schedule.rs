//! The derivation of an order from a graph without cycles.
//!
//! For lists, every topological order is valid. A register is locked from a write until all its readers are placed. Where times do
//! not show which of two writes came first, both are tried, with an effort that is linear in the graph.

use rustc_hash::FxHashSet;

use super::graph::{Graph, Vertex};
use crate::check::{CheckLimits, Effort, Fingerprints};

/// The placements of the whole search: this many for each vertex, and a few more for a short history.
const STEPS_PER_VERTEX: u64 = 50;
const STEPS_MIN: u64 = 100_000;

/// A transaction's use of a register, which is given by the number of its lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RegisterUse {
    /// It reads the value of another transaction.
    Read(usize),
    Write {
        lock: usize,
        /// The number of transactions that read the value.
        readers: u32,
        /// The transaction also reads the value before.
        has_read: bool,
        /// The write may lock out another one that has to come first.
        is_contested: bool,
        /// The first completion of an operation on the value.
        end: u32,
    },
}

/// A position with several transactions to choose from.
struct ScheduleFork {
    placed: usize,
    ready: Vec<Vertex>,
    /// The untried ones, the next one last.
    options: Vec<Vertex>,
}

/// A derivation in progress.
pub(super) struct Schedule<'a> {
    graph: &'a Graph,
    /// The claims of each transaction.
    claims: &'a [Vec<RegisterUse>],
    /// For each lock, the number of unplaced readers of the present value.
    locks: Vec<u32>,
    /// For each vertex, the number of its edges from unplaced ones.
    waits: Vec<u32>,
    /// The unplaced vertices without such edges.
    ready: Vec<Vertex>,
    placed: Vec<Vertex>,
    fingerprint: u128,
    fingerprints: Fingerprints,
}

impl<'a> Schedule<'a> {
    /// Prepares the derivation. `locks` has the number of readers of each register's initial value.
    pub fn new(graph: &'a Graph, claims: &'a [Vec<RegisterUse>], locks: Vec<u32>) -> Schedule<'a> {
        let mut waits = vec![0; graph.vertices()];
        (graph.edges.iter()).for_each(|edge| waits[edge.to as usize] += 1);
        let ready = (0..graph.vertices() as Vertex).filter(|vertex| waits[*vertex as usize] == 0);
        Schedule {
            ready: ready.collect(),
            placed: Vec::with_capacity(graph.vertices()),
            fingerprint: 0,
            fingerprints: Fingerprints::new(claims.len(), 0),
            graph,
            claims,
            locks,
            waits,
        }
    }

    /// Returns an order of all vertices, or `None` if there is none or the effort ends before.
    pub fn run(mut self, limits: CheckLimits) -> Option<Vec<Vertex>> {
        let steps = STEPS_MIN + STEPS_PER_VERTEX * self.graph.vertices() as u64;
        let mut effort = Effort::new(CheckLimits { steps, ..limits });
        let (mut choices, mut tried) = (Vec::new(), FxHashSet::default());
        loop {
            let before = self.placed.len();
            self.place_uncontested();
            if self.placed.len() == self.graph.vertices() {
                return Some(self.placed);
            }
            effort.steps += (self.placed.len() - before) as u64;
            effort.spend(0).ok()?;
            if tried.insert(self.fingerprint) {
                let mut options = self.ready.clone();
                options.retain(|vertex| self.is_free(*vertex));
                options
                    .sort_unstable_by_key(|vertex| std::cmp::Reverse(self.contested_end(*vertex)));
                choices.push(ScheduleFork {
                    placed: self.placed.len(),
                    ready: self.ready.clone(),
                    options,
                });
            }
            while choices.pop_if(|choice| choice.options.is_empty()).is_some() {}
            let choice = choices.last_mut()?;
            let next = choice.options.pop()?;
            self.take_back(choice.placed);
            self.ready.clone_from(&choice.ready);
            self.ready.retain(|vertex| *vertex != next);
            self.place(next);
        }
    }

    /// Places all vertices that cannot be in another one's way.
    fn place_uncontested(&mut self) {
        let mut blocked = Vec::new();
        loop {
            let before = self.placed.len();
            while let Some(vertex) = self.ready.pop() {
                match self.contested_end(vertex).is_none() && self.is_free(vertex) {
                    true => self.place(vertex),
                    false => blocked.push(vertex),
                }
            }
            std::mem::swap(&mut self.ready, &mut blocked);
            if self.placed.len() == before {
                return;
            }
        }
    }

    fn claims(&self, vertex: Vertex) -> &'a [RegisterUse] {
        self.claims.get(vertex as usize).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a vertex overwrites no value that another one has yet to read.
    fn is_free(&self, vertex: Vertex) -> bool {
        self.claims(vertex).iter().all(|claim| match claim {
            RegisterUse::Read(_) => true,
            RegisterUse::Write { lock, has_read, .. } => self.locks[*lock] == u32::from(*has_read),
        })
    }

    /// Returns the earliest end among a vertex's contested writes.
    fn contested_end(&self, vertex: Vertex) -> Option<u32> {
        let ends = self.claims(vertex).iter().filter_map(|claim| match claim {
            RegisterUse::Write {
                is_contested: true,
                end,
                ..
            } => Some(*end),
            _ => None,
        });
        ends.min()
    }

    fn place(&mut self, vertex: Vertex) {
        self.placed.push(vertex);
        self.mark(vertex);
        for claim in self.claims(vertex) {
            match claim {
                RegisterUse::Read(lock) => self.locks[*lock] -= 1,
                RegisterUse::Write { lock, readers, .. } => self.locks[*lock] += readers,
            }
        }
        for edge in self.graph.from(vertex) {
            self.waits[edge.to as usize] -= 1;
            if self.waits[edge.to as usize] == 0 {
                self.ready.push(edge.to);
            }
        }
    }

    /// Takes back all vertices but the first ones.
    fn take_back(&mut self, kept: usize) {
        while self.placed.len() > kept
            && let Some(vertex) = self.placed.pop()
        {
            self.mark(vertex);
            for claim in self.claims(vertex).iter().rev() {
                match claim {
                    RegisterUse::Read(lock) => self.locks[*lock] += 1,
                    RegisterUse::Write { lock, readers, .. } => self.locks[*lock] -= readers,
                }
            }
            (self.graph.from(vertex)).for_each(|edge| self.waits[edge.to as usize] += 1);
        }
    }

    fn mark(&mut self, vertex: Vertex) {
        if (vertex as usize) < self.claims.len() {
            self.fingerprint ^= self.fingerprints.of(vertex as usize);
        }
    }
}
