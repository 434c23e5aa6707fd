//! The method for transactions (Kingsbury and Alvaro, "Elle", VLDB 2020): reads show which transactions must precede which, and a
//! cycle among these dependencies refutes the history. Without one, they give an order.
//!
//! A key shows nothing if a value is written to it twice, or if it is both appended to and overwritten. It then adds no
//! dependencies, so a cycle still refutes, but the order may fail its replay.

use super::{
    KeyNames, TransactionPartition,
    accesses::{self, KeyAccesses, StepKind},
    cycles,
    graph::{Edges, Graph},
    lists::ListKey,
    registers::{RegisterKey, TimeInference},
    schedule::Schedule,
};
use crate::{
    check::CheckLimits,
    models::{
        finding::{MethodEnd, MethodResult, Refutation},
        values::{ValueNumber, ValueTable},
    },
};

/// The facts about a history apart from its transactions.
pub(super) struct DependencyMethod<'a> {
    /// The content of every key at the beginning, if it is known.
    pub initial: Option<&'a [ValueNumber]>,
    pub values: &'a ValueTable,
    pub names: &'a KeyNames,
    pub limits: CheckLimits,
}

/// What the reads of a partition show.
struct Inferred {
    graph: Graph,
    registers: Vec<RegisterKey>,
    /// For each transaction, whether it has an answer or one of its writes was read.
    has_effect: Vec<bool>,
}

impl DependencyMethod<'_> {
    /// Looks for an anomaly, and then for an order.
    pub fn examine(&self, partition: &TransactionPartition<'_>) -> MethodResult {
        let result = self.derive(partition);
        // A value that was read may also have been there at the beginning.
        match self.initial {
            Some(_) => result,
            None => result.or(Ok(MethodEnd::Unsuited)),
        }
    }

    fn derive(&self, partition: &TransactionPartition<'_>) -> MethodResult {
        let name = |key: u32| self.values.name(self.names.all[key as usize]).to_owned();
        let Inferred {
            graph,
            registers,
            has_effect,
        } = self.infer(partition, TimeInference::Everything)?;
        if let Some(refutation) = cycles::find(partition, &graph, name) {
            if registers.is_empty() {
                return Err(refutation);
            }
            drop((graph, registers));
            for inference in [TimeInference::Writers, TimeInference::Readers] {
                let simpler = self.infer(partition, inference)?.graph;
                cycles::find(partition, &simpler, name).map_or(Ok(()), Err)?;
            }
            return Err(refutation);
        }
        let mut claims = vec![Vec::new(); partition.operations.len()];
        let locks = registers.into_iter().enumerate();
        let locks = locks.map(|(lock, key)| key.claim(partition, lock, &has_effect, &mut claims));
        let locks = locks.collect();
        let Some(order) = Schedule::new(&graph, &claims, locks).run(self.limits) else {
            return Ok(MethodEnd::NoAnomaly(
                "the dependencies of the transactions form no cycle",
            ));
        };
        let order = order.into_iter().map(|vertex| vertex as usize);
        Ok(MethodEnd::Order(
            order
                .filter(|at| has_effect.get(*at) == Some(&true))
                .collect(),
        ))
    }

    fn infer(
        &self,
        partition: &TransactionPartition<'_>,
        inference: TimeInference,
    ) -> Result<Inferred, Refutation> {
        let (mut edges, mut registers) = (Edges::of_real_time(partition), Vec::new());
        let answered = partition.all().map(|at| partition.answer(at).is_some());
        let mut has_effect: Vec<bool> = answered.collect();
        for all in accesses::by_key(partition).chunk_by(|one, next| one.key == next.key) {
            let key = KeyAccesses {
                number: all[0].key,
                all,
                initial: self.initial,
                partition,
                values: self.values,
                names: self.names,
            };
            if !key.has(StepKind::Write) {
                if let Some(list) = ListKey::of(&key) {
                    list.infer(&mut edges, &mut has_effect)?;
                }
            } else if !key.has(StepKind::Append)
                && let Some(register) = RegisterKey::of(&key)?
            {
                register.infer(partition, inference, &mut edges, &mut has_effect);
                registers.push(register);
            }
        }
        Ok(Inferred {
            graph: edges.into_graph(),
            registers,
            has_effect,
        })
    }
}
