//! Transactions over several keys, as in Jepsen's tests of lists and registers: `[[:r x [1 2]] [:append y 3] [:w z 4]]`.
//! An absent key is the empty list.
//!
//! This file reads them; `dependencies.rs` is the method that judges them before the search does:
//!
//! ```text
//!   accesses ──► lists, registers ──► graph ──► cycles     an anomaly
//!   by key       the edges of a key         └─► schedule   an order
//! ```

mod accesses;
mod cycles;
mod dependencies;
mod graph;
mod lists;
mod registers;
mod schedule;

use rustc_hash::{FxHashMap, FxHashSet};

use self::dependencies::DependencyMethod;
use super::{
    Judgement,
    sequences::{self, ContentStep, SequencePartition, SequenceReads},
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::input::{ActionTable, ActionView, Datum};

/// The part that ends the content of a single value, so that it differs from every list.
const NO_LIST: ValueNumber = ValueNumber::MAX;

/// The steps of a transaction, and the answers of its reads if it has an outcome.
type ParsedTransaction = (
    Vec<ContentStep<ValueNumber>>,
    Option<SequenceReads<ValueNumber>>,
);

/// Transactions that share keys.
type TransactionPartition<'a> = SequencePartition<'a, ValueNumber>;

/// The facts about keys that explanations need.
#[derive(Default)]
struct KeyNames {
    /// The name of each key.
    all: Vec<ValueNumber>,
    /// The operations of the file that failed, by the keys and values that they tried to write.
    failed_writes: FxHashMap<(u32, ValueNumber), usize>,
}

/// Judges a history of transactions.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    let mut parser = TransactionParser::default();
    let initial = premises
        .initial_value()?
        .map(|value| parser.content(&value));
    let initial = initial.transpose().map_err(in_initial)?;
    let history = TypedHistory::of(actions, |_, action| Ok([parser.parse(action, premises)?]))?;
    if !parser.lists.is_empty()
        && initial
            .as_ref()
            .is_some_and(|parts| parts.ends_with(&[NO_LIST]))
    {
        return Err(in_initial(
            "the history appends to lists, so give a list".to_owned(),
        ));
    }
    let mistyped = parser
        .single_values
        .iter()
        .filter(|(key, _)| parser.lists.contains(key));
    if let Some(line) = mistyped.map(|(_, line)| line).min() {
        return Err(format!(
            "line {line}: expected a list, because the history appends to this key"
        ));
    }
    let keys = (parser.keys.len(), initial.as_deref());
    (actions.effective()..actions.rows().len())
        .for_each(|at| parser.note_failure(at, &actions.get(at)));
    let method = DependencyMethod {
        initial: initial.as_deref(),
        values: &parser.values,
        names: &parser.names,
        limits: inquiry.limits,
    };
    let show = |key: usize, content: &[ValueNumber]| {
        let values = &parser.values;
        format!(
            "{} = {}",
            values.name(parser.names.all[key]),
            content_text(values, content)
        )
    };
    Ok(sequences::check(
        &history,
        actions,
        keys,
        inquiry,
        |partition| method.examine(partition),
        show,
    ))
}

/// Returns a single value or a list as text.
fn content_text(values: &ValueTable, content: &[ValueNumber]) -> String {
    match content {
        [value, NO_LIST] => values.name(*value).to_owned(),
        list => values.list(list.strip_suffix(&[NO_LIST]).unwrap_or(list).iter()),
    }
}

#[derive(Default)]
struct TransactionParser {
    values: ValueTable,
    names: KeyNames,
    /// The number of each key, by the independent key of its transaction and its own name.
    keys: FxHashMap<(Option<String>, ValueNumber), usize>,
    /// The keys that are appended to.
    lists: FxHashSet<usize>,
    /// The keys that hold a value that is no list, with the first line that shows it.
    single_values: FxHashMap<usize, usize>,
}

impl TransactionParser {
    fn parse(
        &mut self,
        action: &ActionView<'_>,
        premises: Premises<'_>,
    ) -> Result<ParsedTransaction, String> {
        let invoked = parts(&action.argument)?;
        let answered = match &action.answer {
            // A transaction without reads need not repeat its steps.
            Some(Datum::Nil) if invoked.iter().all(|(function, ..)| *function != "r") => {
                Some(invoked.clone())
            }
            answer => answer.as_ref().map(parts).transpose()?,
        };
        if let Some(answered) = &answered
            && !(answered.len() == invoked.len()
                && invoked.iter().zip(answered).all(is_answered_by))
        {
            return Err(format!("the answer to {} has other steps", action.argument));
        }
        let read_count = invoked
            .iter()
            .filter(|(function, ..)| *function == "r")
            .count();
        let (mut steps, mut reads) = (
            Vec::with_capacity(invoked.len()),
            Vec::with_capacity(read_count),
        );
        for (function, key, value) in answered.as_ref().unwrap_or(&invoked) {
            let (name, next) = (self.values.number(key)?, self.keys.len());
            let key = *(self.keys.entry((action.key.map(str::to_owned), name))).or_insert(next);
            self.names.all.extend((key == next).then_some(name));
            if *function != "append" && !matches!(value, Datum::Nil | Datum::List(_)) {
                self.single_values.entry(key).or_insert(action.row.line);
            }
            steps.push(match *function {
                "r" => {
                    reads.push(
                        premises
                            .read(Some(value))
                            .map(|read| self.content(read))
                            .transpose()?,
                    );
                    ContentStep::Read(key)
                }
                "w" => ContentStep::Write(key, self.content(value)?),
                _ => {
                    self.lists.insert(key);
                    ContentStep::Append(key, vec![self.values.number(value)?])
                }
            });
        }
        Ok((steps, answered.map(|_| reads)))
    }

    /// Records the writes of a transaction that failed, as far as another one may have read them.
    fn note_failure(&mut self, at: usize, action: &ActionView<'_>) {
        for (function, key, value) in parts(&action.argument).unwrap_or_default() {
            let key = self.values.find(key);
            let key = key.and_then(|key| self.keys.get(&(action.key.map(str::to_owned), key)));
            if let (Some(key), Some(value), "w" | "append") =
                (key, self.values.find(value), function)
            {
                self.names.failed_writes.insert((*key as u32, value), at);
            }
        }
    }

    fn content(&mut self, value: &Datum<'_>) -> Result<Vec<ValueNumber>, String> {
        match value {
            Datum::Nil | Datum::List(_) => self.values.numbers(value),
            value => Ok(vec![self.values.number(value)?, NO_LIST]),
        }
    }
}

/// A step as it was written: `r`, `w` or `append`, the key, and the value.
type WrittenStep<'a> = (&'static str, &'a Datum<'a>, &'a Datum<'a>);

fn is_answered_by((invoked, answered): (&WrittenStep<'_>, &WrittenStep<'_>)) -> bool {
    invoked.0 == answered.0
        && invoked.1.canonical() == answered.1.canonical()
        && (invoked.0 == "r" || invoked.2.canonical() == answered.2.canonical())
}

fn parts<'a>(transaction: &'a Datum<'a>) -> Result<Vec<WrittenStep<'a>>, String> {
    let wrong = || format!("expected a transaction as `[[:r x nil] …]`, not {transaction}");
    let parts = transaction.list().ok_or_else(wrong)?.iter();
    let parts = parts.map(|part| match part.list() {
        Some([function, key, value]) => match &function.canonical()[..] {
            "r" | "read" => Ok(("r", key, value)),
            "w" | "write" => Ok(("w", key, value)),
            "append" => Ok(("append", key, value)),
            other => Err(foreign(other, "r, w, append")),
        },
        _ => Err(wrong()),
    });
    parts.collect()
}
