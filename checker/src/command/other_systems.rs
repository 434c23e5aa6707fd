//! The answer about a system that is no register.

use serde_json::json;

use super::{
    Answer, CONTRADICTORY, CheckResources, EXPLAINED, LIMITED, LINEARIZABLE, UNDECIDED, VIOLATED,
    times,
};
use crate::{
    input::{ActionTable, ActionView, FileFacts},
    models::{Judgement, Premises, Refutation, SystemKind},
    page::{Picture, ShownOperation},
};

/// The greatest number of operations that the text lists for a contradiction of the search.
const SHOWN_MAX: usize = 8;

/// Judges a history. Also returns the page if it is wanted. Errors: an operation does not belong to the system.
pub(super) fn judge(
    system: SystemKind,
    actions: &ActionTable,
    facts: &FileFacts,
    premises: Premises<'_>,
    resources: CheckResources,
    with_page: bool,
) -> Result<(Answer, Option<String>), String> {
    let judgement = system.check(actions, premises, resources.limits)?;
    let count = actions.effective();
    let (code, verdict, places) = match &judgement {
        Judgement::Linearizable => (LINEARIZABLE, "linearizable", &[][..]),
        Judgement::Violation(_, found) => (VIOLATED, "violation", &found.operations[..]),
        Judgement::Undecided(..) => (UNDECIDED, "undecided", &[][..]),
    };
    let contradiction: Vec<String> = places
        .iter()
        .map(|at| describe(&actions.get(*at)))
        .collect();
    let mut text = match &judgement {
        Judgement::Linearizable => format!("linearizable: {count} operations"),
        Judgement::Violation(partition, found) => violation(partition, found, &contradiction),
        Judgement::Undecided(partition, limit, checked) => {
            let (key, limit) = (of_key(partition), format!("{limit:?}").to_lowercase());
            match checked {
                Some(checked) => format!(
                    "no anomaly found: {key}{checked}. That is no proof, and the search for an order ran out of {limit}; \
                     use a shorter history, or fewer clients"
                ),
                None => format!(
                    "undecided: {key}the search ran out of {limit}; use fewer clients for each key"
                ),
            }
        }
    };
    if facts.truncated {
        text += "\nThe last event is incomplete and was left out.";
    }
    let page = with_page.then(|| {
        let (verdict, title) = match &judgement {
            Judgement::Linearizable => ("linearizable", EXPLAINED),
            Judgement::Violation(..) => ("not linearizable", CONTRADICTORY),
            Judgement::Undecided(..) => ("undecided", LIMITED),
        };
        let spans = actions.rows().iter();
        let spans = spans.map(|one| {
            (
                (one.invoked, one.completed),
                (one.invoked_us, one.completed_us),
            )
        });
        let times = times(spans);
        let picture = Picture {
            verdict,
            title,
            message: &text,
            contradiction: places.iter().map(|at| *at as u64).collect(),
            faults: &facts.faults,
        };
        picture.html(&times, |at| shown(at, &actions.get(at), times[at]))
    });
    let mut json = json!({
        "verdict": verdict,
        "operations": count,
        "contradiction": contradiction,
        "truncated": facts.truncated,
    });
    match &judgement {
        Judgement::Linearizable => {}
        Judgement::Violation(_, found) => {
            json["anomaly"] = json!(found.anomaly);
            json["reason"] = json!(found.reason);
            json["cycle"] = found
                .cycle
                .iter()
                .map(|dependency| dependency.kind)
                .collect();
        }
        Judgement::Undecided(..) => json["reason"] = json!(text),
    }
    Ok((Answer { code, text, json }, page))
}

fn violation(partition: &str, found: &Refutation, operations: &[String]) -> String {
    let anomaly = found.anomaly.as_ref().map(|name| format!("{name}: "));
    let mut text = format!(
        "NOT linearizable: {}{}these operations cannot all be true:",
        of_key(partition),
        anomaly.unwrap_or_default()
    );
    // A sentence of a method refers to every operation. Of the search's, the last ones show most.
    let skipped = found
        .anomaly
        .is_none()
        .then(|| operations.len().saturating_sub(SHOWN_MAX));
    let skipped = skipped.unwrap_or_default();
    if skipped > 0 {
        text += &format!("\n  ({skipped} operations before, which --output json lists)");
    }
    for (number, operation) in (1..).zip(operations).skip(skipped) {
        text += &format!("\n  {number}. {operation}");
    }
    text + "\n" + &found.reason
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
    format!(
        "{}{key} {}",
        action.function,
        steps.unwrap_or(&action.argument).brief()
    )
}

fn answer(action: &ActionView<'_>) -> String {
    match &action.answer {
        Some(_) if action.function == "txn" => "done".to_owned(),
        Some(answer) => answer.brief(),
        None if action.row.has_failed => "failed".to_owned(),
        None => "outcome unknown".to_owned(),
    }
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
        is_read: matches!(action.function, "read" | "get"),
        has_answer: action.answer.is_some(),
        from_us,
        to_us,
    }
}
