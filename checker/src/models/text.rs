//! Strings by key, with `get`, `put` and `append`: the key-value store of MIT's course 6.5840, whose histories
//! Porcupine's tests use. An absent key is the empty string.

use rustc_hash::FxHashMap;

use super::{
    Judgement,
    sequences::{self, ContentStep},
    typed::{Inquiry, Premises, TypedHistory, foreign, search_alone},
};
use crate::{
    history::InitialState,
    input::{ActionTable, Datum},
};

/// Judges a history of strings.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    let mut keys = FxHashMap::default();
    let history = TypedHistory::of(actions, |_, action| {
        let next = keys.len();
        let key = *keys
            .entry(action.key.unwrap_or_default().to_owned())
            .or_insert(next);
        let argument = || match &action.argument {
            Datum::Nil => Err(format!("`{}` has no value", action.function)),
            argument => bytes(argument),
        };
        let mut reads = Vec::new();
        let step = match action.function {
            "get" | "read" | "r" => {
                reads.push(
                    premises
                        .read(action.answer.as_ref())
                        .map(bytes)
                        .transpose()?,
                );
                ContentStep::Read(key)
            }
            "put" | "write" | "w" => ContentStep::Write(key, argument()?),
            "append" => ContentStep::Append(key, argument()?),
            other => return Err(foreign(other, "get, put, append")),
        };
        Ok([(vec![step], Some(reads))])
    })?;
    let initial = match premises.initial {
        None | Some(InitialState::Absent) => Some(&[][..]),
        Some(InitialState::Value(value)) => Some(&value[..]),
        Some(InitialState::Unknown) => None,
    };
    Ok(sequences::check(
        &history,
        actions,
        (keys.len(), initial),
        inquiry,
        search_alone,
        |_, text| Datum::Text(String::from_utf8_lossy(text)).brief(),
    ))
}

/// Returns the bytes of a string, or the digits of a number.
fn bytes(value: &Datum<'_>) -> Result<Vec<u8>, String> {
    match value {
        Datum::Nil => Ok(Vec::new()),
        Datum::List(_) | Datum::Map(_) => Err(format!(
            "expected a string, not {value}; write appends to lists as transactions, `[[:append x 1]]`"
        )),
        value => Ok(value.clone().into_text().into_owned().into_bytes()),
    }
}
