//! The derivation of an order from a graph without cycles.
//!
//! For lists, every topological order is valid. A register is locked from a write until all its readers are placed. Where times do
//! not show which of two writes came first, both are tried, with an effort that is linear in the graph.

use rustc_hash::FxHashSet;

use super::graph::{Graph, Node};
use crate::check::{CheckLimits, Effort, Fingerprints};

/// The placements of the whole search: this many for each node, and a few more for a short history.
const STEPS_PER_NODE: u64 = 50;
const STEPS_MIN: u64 = 100_000;

/// A transaction's use of a register, which is given by the number of its lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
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
struct Choice {
    placed: usize,
    ready: Vec<Node>,
    /// The untried ones, the next one last.
    options: Vec<Node>,
}

/// A derivation in progress.
pub(super) struct Schedule<'a> {
    graph: &'a Graph,
    /// The claims of each transaction.
    claims: &'a [Vec<Claim>],
    /// For each lock, the number of unplaced readers of the present value.
    locks: Vec<u32>,
    /// For each node, the number of its edges from unplaced ones.
    waits: Vec<u32>,
    /// The unplaced nodes without such edges.
    ready: Vec<Node>,
    placed: Vec<Node>,
    fingerprint: u128,
    fingerprints: Fingerprints,
}

impl<'a> Schedule<'a> {
    /// Prepares the derivation. `locks` has the number of readers of each register's initial value.
    pub fn new(graph: &'a Graph, claims: &'a [Vec<Claim>], locks: Vec<u32>) -> Schedule<'a> {
        let mut waits = vec![0; graph.nodes()];
        (graph.edges.iter()).for_each(|edge| waits[edge.to as usize] += 1);
        let ready = (0..graph.nodes() as Node).filter(|node| waits[*node as usize] == 0);
        Schedule {
            ready: ready.collect(),
            placed: Vec::with_capacity(graph.nodes()),
            fingerprint: 0,
            fingerprints: Fingerprints::new(claims.len(), 0),
            graph,
            claims,
            locks,
            waits,
        }
    }

    /// Returns an order of all nodes, or `None` if there is none or the effort ends before.
    pub fn run(mut self, limits: CheckLimits) -> Option<Vec<Node>> {
        let steps = STEPS_MIN + STEPS_PER_NODE * self.graph.nodes() as u64;
        let mut effort = Effort::new(CheckLimits { steps, ..limits });
        let (mut choices, mut tried) = (Vec::new(), FxHashSet::default());
        loop {
            let before = self.placed.len();
            self.place_uncontested();
            if self.placed.len() == self.graph.nodes() {
                return Some(self.placed);
            }
            effort.steps += (self.placed.len() - before) as u64;
            effort.spend(0).ok()?;
            if tried.insert(self.fingerprint) {
                let mut options = self.ready.clone();
                options.retain(|node| self.is_free(*node));
                options.sort_unstable_by_key(|node| std::cmp::Reverse(self.contested_end(*node)));
                choices.push(Choice {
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
            self.ready.retain(|node| *node != next);
            self.place(next);
        }
    }

    /// Places all nodes that cannot be in another one's way.
    fn place_uncontested(&mut self) {
        let mut blocked = Vec::new();
        loop {
            let before = self.placed.len();
            while let Some(node) = self.ready.pop() {
                match self.contested_end(node).is_none() && self.is_free(node) {
                    true => self.place(node),
                    false => blocked.push(node),
                }
            }
            std::mem::swap(&mut self.ready, &mut blocked);
            if self.placed.len() == before {
                return;
            }
        }
    }

    fn claims(&self, node: Node) -> &'a [Claim] {
        self.claims.get(node as usize).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a node overwrites no value that another one has yet to read.
    fn is_free(&self, node: Node) -> bool {
        self.claims(node).iter().all(|claim| match claim {
            Claim::Read(_) => true,
            Claim::Write { lock, has_read, .. } => self.locks[*lock] == u32::from(*has_read),
        })
    }

    /// Returns the earliest end among a node's contested writes.
    fn contested_end(&self, node: Node) -> Option<u32> {
        let ends = self.claims(node).iter().filter_map(|claim| match claim {
            Claim::Write {
                is_contested: true,
                end,
                ..
            } => Some(*end),
            _ => None,
        });
        ends.min()
    }

    fn place(&mut self, node: Node) {
        self.placed.push(node);
        self.mark(node);
        for claim in self.claims(node) {
            match claim {
                Claim::Read(lock) => self.locks[*lock] -= 1,
                Claim::Write { lock, readers, .. } => self.locks[*lock] += readers,
            }
        }
        for edge in self.graph.from(node) {
            self.waits[edge.to as usize] -= 1;
            if self.waits[edge.to as usize] == 0 {
                self.ready.push(edge.to);
            }
        }
    }

    /// Takes back all nodes but the first ones.
    fn take_back(&mut self, kept: usize) {
        while self.placed.len() > kept
            && let Some(node) = self.placed.pop()
        {
            self.mark(node);
            for claim in self.claims(node).iter().rev() {
                match claim {
                    Claim::Read(lock) => self.locks[*lock] += 1,
                    Claim::Write { lock, readers, .. } => self.locks[*lock] -= readers,
                }
            }
            (self.graph.from(node)).for_each(|edge| self.waits[edge.to as usize] += 1);
        }
    }

    fn mark(&mut self, node: Node) {
        if (node as usize) < self.claims.len() {
            self.fingerprint ^= self.fingerprints.of(node as usize);
        }
    }
}
