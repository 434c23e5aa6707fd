//! The decisions of one client. All draws are keyed by the number of the operation: a client that was delayed,
//! or that runs one operation less, generates the same requests.

use sisyphus::{
    rng::Rng,
    types::{NodeId, Revision},
};

use super::generators::{
    AppendLists, Bank, Cycle, GeneratedOp, Generator, MixedTxns, OpContext, RegisterScans,
    Registers,
};
use crate::{
    draw::{Seed, Stream, draw, happens},
    oracle::{
        OracleResult,
        exchange::{ClientReply, Freshness},
    },
    plan::{Plan, Workload},
};

/// Pauses between operations.
const THINK: Stream = Stream::new("think");
/// The content of operations.
const CALL: Stream = Stream::new("call");
/// The choice of a generator.
const PART: Stream = Stream::new("part");
/// The freshness of reads.
const FRESHNESS: Stream = Stream::new("freshness");
/// The target of attempts.
const ATTEMPT: Stream = Stream::new("attempt");
/// Travel times.
const TRIP: Stream = Stream::new("trip");
/// Properties of a client.
const HABIT: Stream = Stream::new("habit");

/// The decisions of one client.
pub(super) struct Decisions {
    seed: Seed,
    nodes: u64,
    workload: Workload,
    client: u64,
    /// The generators of the workload, with their weights.
    generators: Vec<(u64, Box<dyn Generator>)>,
    /// The greatest revision that the client has received.
    seen: Revision,
}

impl Decisions {
    pub fn new(plan: &Plan, seed: Seed, client: u64) -> Self {
        let mut decisions = Decisions {
            seed,
            nodes: plan.nodes,
            workload: plan.workload.clone(),
            client,
            generators: Vec::new(),
            seen: 0,
        };
        let workload = &decisions.workload;
        let registers = Registers::new(workload, decisions.is_reader());
        let generators: [(u64, Box<dyn Generator>); 6] = [
            (workload.registers(), Box::new(registers)),
            (
                workload.scans,
                Box::new(RegisterScans::new(workload.varied)),
            ),
            (workload.appends, Box::new(AppendLists::new(workload.lists))),
            (workload.rotations, Box::new(Cycle::new(workload.ring))),
            (workload.transfers, Box::new(Bank::new(workload.accounts))),
            (
                workload.bundles,
                Box::new(MixedTxns::new(workload.bundled, workload.varied)),
            ),
        ];
        let weighted = generators.into_iter().filter(|(weight, _)| *weight > 0);
        decisions.generators = weighted.collect();
        decisions
    }

    /// Returns whether the writes of the client carry an identity, as those of three clients in four do.
    pub fn has_identity(&self) -> bool {
        self.rng(HABIT, 0).chance(0.75)
    }

    /// Returns whether the client keeps its session although others begin a new one with every write. Then both kinds
    /// compete for the same places.
    pub fn keeps_session(&self) -> bool {
        self.workload.varied && self.rng(HABIT, 3).chance(0.5)
    }

    /// Returns whether the client begins without sending the start of its sessions.
    pub fn omits_start(&self) -> bool {
        self.workload.omitted_starts && self.rng(HABIT, 4).chance(0.5)
    }

    /// Returns whether the client only reads. Such a client never waits for a commit, so it is the first to
    /// detect a node with an old state.
    fn is_reader(&self) -> bool {
        self.rng(HABIT, 2).below(100) < self.workload.readers_percent
    }

    /// Returns the pause before this operation, in milliseconds.
    pub fn pause_ms(&self, operation: u64) -> u64 {
        self.rng(THINK, operation)
            .between(0, self.workload.think_ms_max)
    }

    /// Generates an operation. Returns it with the index of its generator. `lease` may exist.
    pub fn next(&mut self, operation: u64, lease: i64) -> (usize, GeneratedOp) {
        let generator = self.generator(operation);
        let mut context = OpContext {
            rng: self.rng(CALL, operation),
            tag: format!("{}.{operation}", self.client),
            freshness: self.freshness(operation),
            seen: self.seen,
            lease,
        };
        (generator, self.generators[generator].1.next(&mut context))
    }

    fn generator(&self, operation: u64) -> usize {
        let total = self.generators.iter().map(|(weight, _)| weight).sum();
        let mut drawn = self.rng(PART, operation).below(total);
        let found = self.generators.iter().position(|(weight, _)| {
            let here = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            here
        });
        found.expect("a number below the sum of the weights")
    }

    fn freshness(&self, operation: u64) -> Freshness {
        let mut rng = self.rng(FRESHNESS, operation);
        match rng.below(100) < self.workload.stale_percent {
            false => Freshness::Linearizable,
            true if rng.chance(0.5) => Freshness::Stale,
            true => Freshness::AtLeast(self.seen),
        }
    }

    /// Returns the slot that this attempt goes to, and whether its reply gets lost. A client with a home mostly
    /// tries that first.
    pub fn attempt(&self, operation: u64, attempt: u64) -> (NodeId, bool) {
        let stream = ATTEMPT.at(self.client).at(operation);
        let mut rng = draw(self.seed.get(), stream, attempt);
        let mut node = NodeId(rng.between(1, self.nodes));
        let lost = happens(&mut rng, self.workload.lost_answer_ppm);
        if let Some(home) = self.home()
            && attempt == 0
            && rng.chance(0.8)
        {
            node = home;
        }
        (node, lost)
    }

    /// Returns the randomness of the travel times of this attempt.
    pub fn trip(&self, operation: u64, attempt: u64) -> Rng {
        let stream = TRIP.at(self.client).at(operation);
        draw(self.seed.get(), stream, attempt)
    }

    /// Returns the slot of the node that the client is close to, or `None` for half of the clients.
    pub fn home(&self) -> Option<NodeId> {
        let mut rng = self.rng(HABIT, 1);
        let home = NodeId(rng.between(1, self.nodes));
        rng.chance(0.5).then_some(home)
    }

    /// Passes a reply to the generator of its operation.
    pub fn learn(
        &mut self,
        generator: usize,
        op: &GeneratedOp,
        reply: &ClientReply,
    ) -> OracleResult {
        self.seen = self.seen.max(reply.revision());
        self.generators[generator].1.learn(op, reply)
    }

    fn rng(&self, stream: Stream, operation: u64) -> Rng {
        draw(self.seed.get(), stream.at(self.client), operation)
    }
}
