//! The answer about a system that is no register.

use serde_json::json;

use super::{
    Answer, CONTRADICTORY, CheckResources, EXPLAINED, LIMITED, LINEARIZABLE, UNDECIDED, VIOLATED,
    times,
};
use crate::{
    input::{ActionTable, ActionView, FileFacts},
    models::{ModelVerdict, Premises, SystemKind},
    page::{Picture, ShownOperation},
};

/// Judges a history. Also returns the page if it is wanted. Errors: an operation does not belong to the system.
pub(super) fn judge(
    system: SystemKind,
    actions: &ActionTable,
    facts: &FileFacts,
    premises: Premises<'_>,
    resources: CheckResources,
    with_page: bool,
) -> Result<(Answer, Option<String>), String> {
    let report = system.check(actions, premises, resources.limits)?;
    let count = report.operations;
    let (code, verdict, places) = match &report.verdict {
        ModelVerdict::Linearizable => (LINEARIZABLE, "linearizable", &[][..]),
        ModelVerdict::Violation { operations, .. } => (VIOLATED, "violation", &operations[..]),
        ModelVerdict::Undecided { .. } => (UNDECIDED, "undecided", &[][..]),
    };
    let contradiction: Vec<String> = places
        .iter()
        .map(|at| describe(&actions.get(*at)))
        .collect();
    let mut text = match &report.verdict {
        ModelVerdict::Linearizable => format!("linearizable: {count} operations"),
        ModelVerdict::Violation { partition, .. } => {
            let lines = (1..).zip(&contradiction);
            let lines = lines.map(|(number, line)| format!("\n  {number}. {line}"));
            let lines: String = lines.collect();
            format!(
                "NOT linearizable: {}these operations cannot all be true:{lines}",
                of_key(partition)
            )
        }
        ModelVerdict::Undecided { partition, limit } => {
            let limit = format!("{limit:?}").to_lowercase();
            format!(
                "undecided: {}the search ran out of {limit}; use fewer clients for each key",
                of_key(partition)
            )
        }
    };
    if facts.truncated {
        text += "\nThe last event is incomplete and was left out.";
    }
    let page = with_page.then(|| {
        let (verdict, title) = match &report.verdict {
            ModelVerdict::Linearizable => ("linearizable", EXPLAINED),
            ModelVerdict::Violation { .. } => ("not linearizable", CONTRADICTORY),
            ModelVerdict::Undecided { .. } => ("undecided", LIMITED),
        };
        let spans = actions.rows()[..count].iter();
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
    let json = json!({
        "verdict": verdict,
        "operations": count,
        "contradiction": contradiction,
        "truncated": facts.truncated,
    });
    Ok((Answer { code, text, json }, page))
}

fn of_key(partition: &str) -> String {
    match partition {
        "" => String::new(),
        key => format!("key \"{key}\": "),
    }
}

fn describe(action: &ActionView<'_>) -> String {
    format!(
        "process {}: {}: {}",
        action.row.process,
        call(action),
        answer(action)
    )
}

fn call(action: &ActionView<'_>) -> String {
    let key = action
        .key
        .as_ref()
        .map(|key| format!(" \"{key}\""))
        .unwrap_or_default();
    format!("{}{key} {}", action.function, action.argument.brief())
}

fn answer(action: &ActionView<'_>) -> String {
    match &action.answer {
        Some(answer) => answer.brief(),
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
