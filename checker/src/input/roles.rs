//! The meaning of an event as far as it is the same for all models: its source, its function and its key.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    datum::Datum,
    fields::{EventPhase, Fields},
    unrecorded::UnrecordedKeys,
};
use crate::history::{EventHead, FaultMark, InitialState};

/// The number of the first client that has a name.
const FIRST_NAMED: u64 = 9_000_000_000;

/// The functions that take no argument. A pair in its place can only be a key and `nil`.
const WITHOUT_ARGUMENT: [&str; 11] = [
    "get", "read", "r", "delete", "del", "dequeue", "drain", "acquire", "release", "lock", "unlock",
];

/// The other functions of the standard models.
const WITH_ARGUMENT: [&str; 12] = [
    "put",
    "write",
    "w",
    "compare_and_set",
    "compare-and-set",
    "cas",
    "append",
    "txn",
    "add",
    "remove",
    "enqueue",
    "transfer",
];

/// The role of an event in its file.
pub(super) enum EventRole {
    /// The first line of a recording.
    Begin(InitialState),
    /// The mark of a write that the file lacks.
    Unrecorded(UnrecordedKeys),
    /// A report of a process that injects faults.
    Fault(FaultMark),
    /// An event of a client, and the client's name if it has no number.
    Client(EventHead, Option<String>),
}

/// Determines the role of an event, and names the function of a transaction. Errors: the problem with it.
#[inline]
pub(super) fn classify(fields: &mut Fields<'_>) -> Result<EventRole, String> {
    let phase = fields.phase.ok_or("field `kind`: is missing")?;
    if phase == EventPhase::Begin {
        return initial_state(fields).map(EventRole::Begin);
    }
    if phase == EventPhase::Unrecorded {
        return UnrecordedKeys::of(fields).map(EventRole::Unrecorded);
    }
    if fields.range_end.is_some() {
        fields.note_unread("range_end");
    }
    // Elle's examples have one client, and do not name it.
    let only = fields
        .is_jepsen
        .then_some(Datum::Keyword(Cow::Borrowed("unnamed")));
    let (process, name) = match fields
        .process
        .take()
        .or(only)
        .ok_or("field `process`: is missing")?
    {
        Datum::Keyword(name) | Datum::Text(name) if is_fault(&name, fields) => {
            return Ok(EventRole::Fault(fault(fields)));
        }
        Datum::Keyword(name) | Datum::Text(name) => (0, Some(name.into_owned())),
        other => match other.number() {
            Some(process) => (process, None),
            None => {
                return Err(format!(
                    "field `process`: {other} is not a whole number from 0, nor a name"
                ));
            }
        },
    };
    if is_unnamed_transaction(fields) {
        fields.function = Some(Cow::Borrowed("txn"));
    }
    let head = EventHead {
        process,
        op: fields.op,
        time_us: fields.time_us,
        extra_ns: fields.extra_ns,
    };
    Ok(EventRole::Client(head, name))
}

fn initial_state(fields: &Fields<'_>) -> Result<InitialState, String> {
    match fields.initial.as_deref().unwrap_or_default() {
        "absent" => Ok(InitialState::Absent),
        "unknown" => Ok(InitialState::Unknown),
        other => Err(format!(
            "field `initial`: `{other}` is neither absent nor unknown"
        )),
    }
}

/// Returns whether a named process reports a fault: it is a nemesis, or informs about something that no client does.
fn is_fault(name: &str, fields: &Fields<'_>) -> bool {
    let is_foreign =
        |function| !WITHOUT_ARGUMENT.contains(&function) && !WITH_ARGUMENT.contains(&function);
    name.starts_with("nemesis")
        || (fields.phase == Some(EventPhase::Unknown)
            && fields.function.as_deref().is_some_and(is_foreign))
}

fn fault(fields: &mut Fields<'_>) -> FaultMark {
    FaultMark {
        time_us: fields.time_us.unwrap_or_default(),
        name: fields.function.take().unwrap_or_default().into_owned(),
        detail: match fields.value.take() {
            None | Some(Datum::Nil) => String::new(),
            Some(value) => value.into_text().into_owned(),
        },
    }
}

/// Returns whether the value is a transaction although the function is missing, or is Jepsen's `read` or `write`.
#[inline]
fn is_unnamed_transaction(fields: &Fields<'_>) -> bool {
    let Some(value @ Datum::List(elements)) = &fields.value else {
        return false;
    };
    let has_steps =
        || is_transaction(value) || matches!(&elements[..], [_, inner] if is_transaction(inner));
    match fields.function.as_deref() {
        None => elements.is_empty() || has_steps(),
        Some("read" | "write") => fields.is_jepsen && has_steps(),
        Some(_) => false,
    }
}

fn is_transaction(value: &Datum<'_>) -> bool {
    value
        .list()
        .is_some_and(|steps| !steps.is_empty() && steps.iter().all(is_step))
}

fn is_step(value: &Datum<'_>) -> bool {
    matches!(value.list(), Some([Datum::Keyword(name) | Datum::Text(name), _, _])
        if matches!(&name[..], "r" | "read" | "w" | "write" | "append"))
}

/// The evidence of one event for the pairs `[key value]` of `jepsen.independent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PairEvidence {
    /// The value is no such pair.
    Against,
    /// The value is such a pair only if another event proves that the file has them.
    Doubtful,
    /// The value may be such a pair.
    Possible,
    /// The value can be nothing else.
    Certain,
}

/// Returns the evidence of an event.
pub(super) fn pair_evidence(fields: &Fields<'_>) -> PairEvidence {
    let pair = fields.value.as_ref().and_then(Datum::list);
    let (Some([key, value]), true, None) = (pair, fields.is_jepsen, &fields.key) else {
        return PairEvidence::Against;
    };
    match fields.function.as_deref().unwrap_or_default() {
        "txn" if is_step(key) || value.list().is_none() => PairEvidence::Against,
        "txn" => PairEvidence::Certain,
        "cas" | "compare_and_set" | "compare-and-set" => match (key.list(), value.list()) {
            (None, Some([_, _])) => PairEvidence::Possible,
            (Some(_), Some([_, _])) => PairEvidence::Doubtful,
            _ => PairEvidence::Against,
        },
        function if *value == Datum::Nil && WITHOUT_ARGUMENT.contains(&function) => {
            PairEvidence::Certain
        }
        _ => PairEvidence::Possible,
    }
}

/// Splits the value into key and value if the file has such pairs. Errors: an invocation disagrees with the file.
#[inline]
pub(super) fn split_key(fields: &mut Fields<'_>, is_independent: bool) -> Result<(), String> {
    if !is_independent && !fields.is_jepsen {
        return Ok(());
    }
    let is_invocation = fields.phase == Some(EventPhase::Invoke);
    match (is_independent, pair_evidence(fields)) {
        (true, PairEvidence::Against) | (false, PairEvidence::Certain) if is_invocation => {
            let problem = "field `value`: some invocations have the form `[key value]` and others do not; \
                           give all of them that form, or a field `key`";
            return Err(problem.to_owned());
        }
        (false, _) | (true, PairEvidence::Against) => {}
        (true, _) => {
            if let Some(Datum::List(mut pair)) = fields.value.take() {
                fields.value = pair.pop();
                fields.key = pair.pop();
            }
        }
    }
    Ok(())
}

/// The numbers of the clients that have names.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientNames {
    /// The number of each name.
    pub numbers: BTreeMap<String, u64>,
    /// A client's own number lies among those that names get.
    is_range_used: bool,
}

impl ClientNames {
    /// Gives an event the number of its client's name. Errors: another client may have that number.
    #[inline]
    pub(super) fn number(
        &mut self,
        head: &mut EventHead,
        name: Option<String>,
    ) -> Result<(), String> {
        let next = FIRST_NAMED + self.numbers.len() as u64;
        match name {
            Some(name) => head.process = *self.numbers.entry(name).or_insert(next),
            None => self.is_range_used |= head.process >= FIRST_NAMED,
        }
        match self.is_range_used && !self.numbers.is_empty() {
            true => Err(format!(
                "field `process`: beside clients with names, use numbers below {FIRST_NAMED}"
            )),
            false => Ok(()),
        }
    }
}
