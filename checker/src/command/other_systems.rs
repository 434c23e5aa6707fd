//! The answer about a system that is no register.

use std::cell::RefCell;

use serde_json::json;
use sisyphus_input::count_of;

use super::{
    Answer, CheckResources, Judged, LINEARIZABLE, TRUNCATED, UNDECIDED, VIOLATED,
    page::{heading, times},
};
use crate::{
    check::CheckLimits,
    history::{InitialState, LinearizationPoint},
    input::{ActionTable, ActionView, Datum, FileFacts, returns_value},
    models::{Inquiry, Judgement, Premises, Refutation, SystemKind},
    page::{Explanation, Picture, ShownOperation},
};

/// The greatest number of operations that the text lists for a contradiction of the search.
const SHOWN_MAX: usize = 8;

/// The number of times that a history is shortened to find its part before the first violation.
const CUTS_MAX: usize = 8;

/// The hint for a violation that rests on an assumption.
const ASSUMED_EMPTY: &str = "This holds if the system was empty before the recording. If it may not have been, use --initial unknown: \
                             then the history is linearizable.";

/// The greatest history that is judged a second time for a hint.
const HINTED_MAX: usize = 10_000;

/// The history of a system that is no register.
pub(super) struct SystemHistory {
    pub system: SystemKind,
    pub actions: ActionTable,
    pub facts: FileFacts,
    /// A read of `nil` says nothing.
    pub skips_nil: bool,
}

/// Such a history with its verdict.
pub(super) struct JudgedSystem {
    history: SystemHistory,
    judgement: Judgement,
    resources: CheckResources,
}

impl SystemHistory {
    /// Judges the history. Errors: an operation does not belong to the system.
    pub fn judge(self, resources: CheckResources) -> Result<JudgedSystem, String> {
        Ok(JudgedSystem {
            judgement: self.check(self.facts.initial.as_ref(), resources.limits)?,
            history: self,
            resources,
        })
    }

    fn check(
        &self,
        initial: Option<&InitialState>,
        limits: CheckLimits,
    ) -> Result<Judgement, String> {
        let skips_nil = self.skips_nil;
        self.system.check(
            &self.actions,
            Premises { initial, skips_nil },
            limits.into(),
        )
    }
}

impl JudgedSystem {
    /// Returns the linearization points of each key; after a violation, those before it.
    fn points(&self, wanted: &dyn Fn(usize) -> bool) -> Vec<Vec<LinearizationPoint>> {
        let SystemHistory {
            system,
            actions,
            facts,
            skips_nil,
        } = &self.history;
        let premises = Premises {
            initial: facts.initial.as_ref(),
            skips_nil: *skips_nil,
        };
        let mut cut = self.refutation().and_then(|found| self.ends(found).max());
        let limits = self.resources.for_extra();
        for _ in 0..CUTS_MAX {
            let all = RefCell::new(Vec::new());
            let receive = |points| all.borrow_mut().push(points);
            let inquiry = Inquiry {
                limits,
                points: Some((wanted, &receive)),
            };
            match system.check(&actions.before(cut.unwrap_or(u32::MAX)), premises, inquiry) {
                // A lost write violates again with every read.
                Ok(Judgement::Violation(_, earlier)) => cut = self.ends(&earlier).min(),
                _ => return all.into_inner(),
            }
        }
        Vec::new()
    }

    /// Returns the completions of the operations of a violation.
    fn ends(&self, found: &Refutation) -> impl Iterator<Item = u32> {
        let rows = self.history.actions.rows();
        found.operations.iter().filter_map(|at| rows[*at].completed)
    }

    fn refutation(&self) -> Option<&Refutation> {
        match &self.judgement {
            Judgement::Violation(_, found) => Some(found),
            Judgement::Linearizable | Judgement::Undecided(..) => None,
        }
    }
}

impl Judged for JudgedSystem {
    fn answer(&self) -> Answer {
        let SystemHistory { actions, facts, .. } = &self.history;
        let count = actions.effective();
        let (code, verdict) = match &self.judgement {
            Judgement::Linearizable => (LINEARIZABLE, "linearizable"),
            Judgement::Violation(..) => (VIOLATED, "violation"),
            Judgement::Undecided(..) => (UNDECIDED, "undecided"),
        };
        let places = self
            .refutation()
            .into_iter()
            .flat_map(|found| &found.operations);
        let contradiction: Vec<String> = places.map(|at| describe(&actions.get(*at))).collect();
        let text = match &self.judgement {
            Judgement::Linearizable => format!("linearizable: {}", count_of(count, "operation")),
            Judgement::Violation(partition, found) => violation(partition, found, &contradiction),
            Judgement::Undecided(partition, limit, checked) => {
                let (key, limit) = (of_key(partition), format!("{limit:?}").to_lowercase());
                let advice = match facts.initial {
                    Some(InitialState::Unknown) => {
                        "use fewer clients for each key, or state the beginning with --initial"
                    }
                    _ => "use fewer clients for each key",
                };
                match checked {
                    Some(checked) => format!(
                        "no anomaly found: {key}{checked}. That is no proof, and the search for an order ran out of {limit}; \
                         use a shorter history, or fewer clients"
                    ),
                    None => format!("undecided: {key}the search ran out of {limit}; {advice}"),
                }
            }
        };
        let mut json = json!({
            "verdict": verdict,
            "operations": count,
            "contradiction": contradiction,
            "truncated": facts.truncated,
        });
        if let Some(found) = self.refutation() {
            json["anomaly"] = json!(found.anomaly);
            json["reason"] = json!(found.reason);
            json["cycle"] = found
                .cycle
                .iter()
                .map(|dependency| dependency.kind)
                .collect();
        } else if code == UNDECIDED {
            json["reason"] = json!(text);
        }
        let mut answer = Answer { code, text, json };
        if facts.truncated {
            answer.note(TRUNCATED);
        }
        answer
    }

    fn page(&self, answer: &Answer) -> String {
        let SystemHistory { actions, facts, .. } = &self.history;
        let (verdict, title) = heading(answer.code);
        let rows = actions.rows().iter();
        let times = times(rows.map(|row| {
            (
                (row.invoked, row.completed.or(row.failed)),
                (row.invoked_us, row.completed_us),
            )
        }));
        let places = self
            .refutation()
            .into_iter()
            .flat_map(|found| &found.operations);
        let picture = Picture {
            verdict,
            title,
            message: &answer.text,
            contradiction: places.map(|at| *at as u64).collect(),
            faults: &facts.faults,
        };
        let explanation = match &self.judgement {
            Judgement::Violation(partition, found) => Explanation {
                sentence: format!("{}{}{}", of_key(partition), of_anomaly(found), found.reason),
                failed: found
                    .operations
                    .iter()
                    .filter(|at| **at >= actions.effective())
                    .map(|at| *at as u64)
                    .collect(),
                cycle: found
                    .cycle
                    .iter()
                    .map(|edge| (edge.kind, &edge.reason[..]))
                    .collect(),
            },
            Judgement::Linearizable | Judgement::Undecided(..) => Explanation::default(),
        };
        let show = |at| shown(at, &actions.get(at), times[at]);
        picture.explained(&times, show, &explanation, |wanted| self.points(wanted))
    }

    fn hints(&self) -> Vec<String> {
        let history = &self.history;
        // An unknown beginning would excuse the read of a write that failed.
        let is_effective = |at: &usize| *at < history.actions.effective();
        let is_due = self
            .refutation()
            .is_some_and(|found| found.operations.iter().all(is_effective))
            && history.facts.initial.is_none()
            && history.actions.effective() <= HINTED_MAX;
        let other =
            is_due.then(|| history.check(Some(&InitialState::Unknown), self.resources.for_extra()));
        match other {
            Some(Ok(Judgement::Linearizable)) => vec![ASSUMED_EMPTY.to_owned()],
            _ => Vec::new(),
        }
    }
}

fn violation(partition: &str, found: &Refutation, operations: &[String]) -> String {
    let mut text = format!(
        "NOT linearizable: {}{}these operations cannot all be true:",
        of_key(partition),
        of_anomaly(found)
    );
    // A sentence of a method refers to every operation. Of the search's, the last ones show most.
    let skipped = found
        .anomaly
        .is_none()
        .then(|| operations.len().saturating_sub(SHOWN_MAX));
    let skipped = skipped.unwrap_or_default();
    if skipped > 0 {
        text += &format!(
            "\n  ({} before, which --output json lists)",
            count_of(skipped, "operation")
        );
    }
    for (number, operation) in (1..).zip(operations).skip(skipped) {
        text += &format!("\n  {number}. {operation}");
    }
    text + "\n" + &found.reason
}

fn of_anomaly(found: &Refutation) -> String {
    found
        .anomaly
        .as_ref()
        .map_or_else(String::new, |name| format!("{name}: "))
}

fn of_key(partition: &str) -> String {
    match partition {
        "" => String::new(),
        key => format!("key \"{key}\": "),
    }
}

fn describe(action: &ActionView<'_>) -> String {
    format!(
        "process {}: {}: {} (line {})",
        action.row.process,
        call(action),
        answer(action),
        action.row.line
    )
}

fn call(action: &ActionView<'_>) -> String {
    let key = action
        .key
        .as_ref()
        .map(|key| format!(" \"{key}\""))
        .unwrap_or_default();
    // The answer to a transaction repeats its steps.
    let steps = action
        .answer
        .as_ref()
        .filter(|answer| action.function == "txn" && answer.list().is_some());
    match steps.unwrap_or(&action.argument) {
        Datum::Nil => format!("{}{key}", action.function),
        argument => format!("{}{key} {}", action.function, argument.brief()),
    }
}

fn answer(action: &ActionView<'_>) -> String {
    match &action.answer {
        Some(answer)
            if action.function == "txn"
                || (*answer == action.argument && !returns_value(action.function)) =>
        {
            "done".to_owned()
        }
        Some(answer) => answer.brief(),
        None if action.row.failed.is_some() => "failed".to_owned(),
        None => "outcome unknown".to_owned(),
    }
}

/// Returns whether an operation is a transaction without a write.
fn only_reads(action: &ActionView<'_>) -> bool {
    let is_read = |step: &Datum<'_>| matches!(step.list(), Some([name, ..]) if matches!(&name.canonical()[..], "r" | "read"));
    action.function == "txn"
        && action
            .argument
            .list()
            .is_some_and(|steps| steps.iter().all(is_read))
}

fn shown(
    at: usize,
    action: &ActionView<'_>,
    (from_us, to_us): (u64, Option<u64>),
) -> ShownOperation {
    ShownOperation {
        id: at as u64,
        process: action.row.process,
        key: action.key.unwrap_or_default().to_owned(),
        call: call(action),
        answer: answer(action),
        is_read: matches!(action.function, "read" | "get") || only_reads(action),
        has_answer: action.answer.is_some(),
        from_us,
        to_us,
    }
}
