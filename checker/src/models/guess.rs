//! Recognition of a system by its operations.

use std::collections::BTreeSet;

use super::standard::{StandardModel, SystemKind};
use crate::input::{ActionTable, Datum};

/// The functions that tell a system from a store of registers. Sets share `add` with counters.
pub(super) const SIGNS: [(&str, StandardModel); 12] = [
    ("txn", StandardModel::Transactions),
    ("append", StandardModel::Text),
    ("transfer", StandardModel::Bank),
    ("add", StandardModel::Set),
    ("remove", StandardModel::Set),
    ("enqueue", StandardModel::Queue),
    ("dequeue", StandardModel::Queue),
    ("drain", StandardModel::Queue),
    ("acquire", StandardModel::Mutex),
    ("release", StandardModel::Mutex),
    ("lock", StandardModel::Mutex),
    ("unlock", StandardModel::Mutex),
];

/// Returns the system of a history that is no store of registers, and the reason. `functions` are those of its first events,
/// which include failed ones. Errors: several systems fit.
pub(crate) fn guess(
    functions: &BTreeSet<String>,
    actions: &ActionTable,
) -> Result<(SystemKind, String), String> {
    let called = (0..actions.effective()).map(|at| actions.head(at).0);
    let mut all: BTreeSet<&str> = functions.iter().map(String::as_str).collect();
    all.extend(called);
    let calls = |name: &str| all.contains(name);
    let mut signs = SIGNS.iter().filter(|(function, _)| calls(function));
    let (function, model) = signs
        .next()
        .ok_or("no function reveals the system; choose one with --model")?;
    if let Some((other, _)) = signs.find(|(_, other)| other != model) {
        return Err(format!(
            "calls `{function}` and `{other}`, which belong to different systems; choose one with --model"
        ));
    }
    let reason = format!("the history calls `{function}`");
    match model {
        StandardModel::Set if !calls("remove") => set_or_counter(actions, reason),
        StandardModel::Queue => Ok((
            SystemKind::Standard(*model),
            format!("{reason}; --model fifo-queue also checks the order"),
        )),
        _ => Ok((SystemKind::Standard(*model), reason)),
    }
}

fn set_or_counter(actions: &ActionTable, reason: String) -> Result<(SystemKind, String), String> {
    let (mut list, mut number) = (None, None);
    let reads = (0..actions.effective()).filter(|at| actions.head(*at).0 != "add");
    for read in reads.map(|at| actions.get(at)) {
        match &read.answer {
            Some(Datum::List(_)) => list = list.or(Some(read.row.line)),
            Some(other) if other.integer().is_some() => number = number.or(Some(read.row.line)),
            _ => {}
        }
    }
    let set = SystemKind::Standard(StandardModel::Set);
    match (list, number) {
        (Some(list), Some(number)) => Err(format!(
            "the read of line {list} returns a list and that of line {number} a number; choose --model set or --model counter"
        )),
        (None, Some(_)) => Ok((SystemKind::Counter, format!("{reason} and reads numbers"))),
        (Some(_), None) => Ok((set, format!("{reason} and reads lists"))),
        (None, None) => Ok((set, format!("{reason} and reads no number"))),
    }
}
