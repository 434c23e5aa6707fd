//! The picture of a recorded history: clients over time, with the contradicting operations numbered.
//!
//! A long history is shown in part, because a browser must still open the page: the operations nearest to the
//! contradiction, and the clients that took part in them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    points::{PagePoints, TimedPoint},
    render,
};
use crate::history::{FaultMark, LinearizationPoint};

/// The most operations on the page: about 2 MB.
const OPERATIONS_MAX: usize = 6_000;

/// The most clients on the page.
const CLIENTS_MAX: usize = 60;

/// The most operations of a contradiction without a cycle that are numbered. The last ones show most.
const CITED_MAX: usize = 16;

/// The beginnings of the names that Jepsen gives to the end of a fault.
const ENDS: [&str; 5] = ["stop", "heal", "recover", "restart", "resume"];

/// An operation as the page shows it.
#[derive(Clone, Debug)]
pub struct ShownOperation {
    /// Its number in the history.
    pub id: u64,
    /// The client.
    pub process: u64,
    /// The key; empty if there is none.
    pub key: String,
    /// The request as text.
    pub call: String,
    /// The answer as text.
    pub answer: String,
    /// The operation only reads.
    pub is_read: bool,
    /// The answer is known.
    pub has_answer: bool,
    /// The time of the invocation in microseconds.
    pub from_us: u64,
    /// The time of the completion.
    pub to_us: Option<u64>,
}

/// The content of a picture.
#[derive(Debug)]
pub struct Picture<'a> {
    /// The verdict.
    pub verdict: &'a str,
    /// Its meaning in a few words.
    pub title: &'a str,
    /// The explanation.
    pub message: &'a str,
    /// The operations that contradict each other, by their numbers in the history.
    pub contradiction: Vec<u64>,
    /// The faults during the recording.
    pub faults: &'a [FaultMark],
}

/// The reason for a violation.
#[derive(Default)]
pub(crate) struct Explanation<'a> {
    /// The sentence, which calls the operations of the contradiction 1, 2 and so on.
    pub sentence: String,
    /// The kinds and reasons of the dependencies, if the first of these operations form a cycle.
    pub cycle: Vec<(&'a str, &'a str)>,
    /// Those of these operations that certainly had no effect.
    pub failed: Vec<u64>,
}

impl Picture<'_> {
    /// Renders the page of a history with these operations.
    pub fn html(
        &self,
        operations: &[(u64, Option<u64>)],
        show: impl Fn(usize) -> ShownOperation,
    ) -> String {
        self.explained(operations, show, &Explanation::default(), |_| Vec::new())
    }

    /// Does the same with an explanation. `points` returns the linearization points of the wanted operations, for each key in order.
    pub(crate) fn explained(
        &self,
        operations: &[(u64, Option<u64>)],
        show: impl Fn(usize) -> ShownOperation,
        explanation: &Explanation<'_>,
        points: impl FnOnce(&dyn Fn(usize) -> bool) -> Vec<Vec<LinearizationPoint>>,
    ) -> String {
        let end_of = |(from, to): &(u64, Option<u64>)| to.unwrap_or(*from);
        let end = operations.iter().map(end_of).max().unwrap_or(0).max(1);
        let skipped = explanation
            .cycle
            .is_empty()
            .then(|| self.contradiction.len().saturating_sub(CITED_MAX));
        let cited = (1..)
            .zip(&self.contradiction)
            .skip(skipped.unwrap_or_default());
        let cited = cited.map(|(number, at)| (number, *at as usize));
        let cited: Vec<(usize, usize)> = cited.filter(|(_, at)| *at < operations.len()).collect();
        let is_cited = |at: usize| cited.iter().any(|(_, cited)| *cited == at);
        let mut centres: Vec<u64> = cited
            .iter()
            .map(|(_, at)| end_of(&operations[*at]))
            .collect();
        let failed_us = centres.iter().copied().max();
        centres.extend(failed_us.is_none().then_some(end));
        let shown = select(operations, &centres, is_cited, &show);
        let omitted = operations.len() - shown.len();
        let by_id: BTreeMap<u64, &ShownOperation> = shown.iter().map(|one| (one.id, one)).collect();
        let orders = points(&|at| by_id.contains_key(&(at as u64)));
        let focus = cited.last().map(|(_, at)| show(*at).key);
        let PagePoints {
            by_operation: points,
            states,
        } = PagePoints::of(orders, &by_id, focus.as_deref(), end);
        let data = json!({
            "seed": null,
            "result": {
                "failed": failed_us.is_some(),
                "oracle": self.verdict,
                "title": self.title,
                "property": "Every operation takes effect at one instant between its request and its response.",
                "reference": "Herlihy and Wing, 1990",
                "message": self.message,
                "us": failed_us.unwrap_or(end),
                "sentence": explanation.sentence,
                "cycle": explanation.cycle,
                "key_events": cited.iter().map(|(number, at)| key_event(*number, &show(*at))).collect::<Vec<_>>(),
                "sequence": [],
            },
            "commands": [],
            "other_page": null,
            "settings": [],
            "faults": [],
            "injected": self.injected(end),
            "lanes": self.fault_lane(),
            "operations": shown.iter().map(|shown| operation(shown, is_cited(shown.id as usize), explanation, points.get(&shown.id))).collect::<Vec<_>>(),
            "states": states,
            "messages": [],
            "names": ["request", "response", "no response", "state after it"],
            "rows": rows(&shown, &points),
            "omitted": match omitted {
                0 => Vec::new(),
                omitted => vec![format!("{omitted} operations further from the contradiction")],
            },
            "end": end,
            "healed": null,
            "likelihood": null,
        });
        render(self.title, &data)
    }

    /// Returns the faults as bars. A fault lasts until the next report of its process; a report that ends one has no bar.
    fn injected(&self, end: u64) -> Vec<Value> {
        let ends = self.faults.iter().skip(1).map(|next| next.time_us);
        let bars = self.faults.iter().zip(ends.chain([end]));
        let bars = bars
            .filter(|(fault, _)| !ENDS.iter().any(|name| fault.name.starts_with(name)))
            .zip(0..);
        let bars = bars.map(|((fault, to), index)| {
            json!({
                "index": index, "nodes": [0], "from": fault.time_us, "to": to, "kind": "fault",
                "name": fault.name, "description": format!("{} {}", fault.name, fault.detail),
            })
        });
        bars.collect()
    }

    fn fault_lane(&self) -> Vec<Value> {
        match self.faults.is_empty() {
            true => Vec::new(),
            false => {
                vec![json!({"node": 0, "spans": [], "progress": [], "syncs": [], "tables": []})]
            }
        }
    }
}

/// Returns the operations nearest to some times, of few enough clients. The cited ones come first.
fn select(
    operations: &[(u64, Option<u64>)],
    centres_us: &[u64],
    is_cited: impl Fn(usize) -> bool,
    show: impl Fn(usize) -> ShownOperation,
) -> Vec<ShownOperation> {
    let mut nearest: Vec<(bool, u64, usize)> = operations
        .iter()
        .enumerate()
        .map(|(at, (from, to))| {
            let distances = centres_us
                .iter()
                .map(|centre| centre.abs_diff(to.unwrap_or(*from)));
            (!is_cited(at), distances.min().unwrap_or_default(), at)
        })
        .collect();
    if nearest.len() > OPERATIONS_MAX {
        nearest.select_nth_unstable(OPERATIONS_MAX);
        nearest.truncate(OPERATIONS_MAX);
    }
    nearest.sort_unstable();
    let mut clients = BTreeSet::new();
    let mut shown = Vec::new();
    for (is_other, _, at) in nearest {
        let operation = show(at);
        if !is_other || clients.len() < CLIENTS_MAX || clients.contains(&operation.process) {
            clients.insert(operation.process);
            shown.push(operation);
        }
    }
    shown.sort_unstable_by_key(|operation| (operation.from_us, operation.id));
    shown
}

fn key_event(number: usize, operation: &ShownOperation) -> Value {
    json!({
        "number": number,
        "us": operation.to_us.unwrap_or(operation.from_us),
        "lane": format!("c{}", operation.process),
        "text": format!("{}: {}", operation.call, operation.answer),
        "contradicts": true,
        "op": operation.id,
        "event": null,
    })
}

fn operation(
    shown: &ShownOperation,
    illegal: bool,
    explanation: &Explanation<'_>,
    point: Option<&TimedPoint>,
) -> Value {
    let result = match shown.has_answer {
        _ if explanation.failed.contains(&shown.id) => "NotDone",
        true => "Done",
        false => "Unknown",
    };
    json!({
        "op": shown.id,
        "client": shown.process,
        "operation": 0,
        "from": shown.from_us,
        "to": shown.to_us,
        "result": result,
        "call": shown.call,
        "response": shown.answer,
        "key": shown.key,
        "writes": !shown.is_read,
        "attempts": [],
        "linearization_us": point.map(|(us, _)| us),
        "state": point.map(|(_, state)| state),
        "illegal": illegal,
    })
}

/// Returns the events of the operations, ordered by time.
fn rows<'a>(
    shown: &'a [ShownOperation],
    points: &'a BTreeMap<u64, TimedPoint>,
) -> Vec<(u64, String, usize, &'a str)> {
    let mut rows: Vec<(u64, String, usize, &str)> = Vec::new();
    for operation in shown {
        let client = format!("c{}", operation.process);
        rows.push((operation.from_us, client.clone(), 0, &operation.call));
        if let Some((us, state)) = points.get(&operation.id) {
            rows.push((*us, client.clone(), 3, state));
        }
        if let Some(to_us) = operation.to_us {
            let name = if operation.has_answer { 1 } else { 2 };
            rows.push((to_us, client, name, &operation.answer));
        }
    }
    rows.sort_by_key(|(us, ..)| *us);
    rows
}
