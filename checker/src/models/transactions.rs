//! Transactions over several keys, as in Jepsen's tests of lists and registers: `[[:r x [1 2]] [:append y 3] [:w z 4]]`.
//! An absent key is the empty list.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{
    ModelVerdict,
    sequences::{self, ContentStep, SequenceReads},
    typed::{Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::{
    check::CheckLimits,
    input::{ActionTable, ActionView, Datum},
};

/// The part that ends the content of a single value, so that it differs from every list.
const NO_LIST: ValueNumber = ValueNumber::MAX;

/// The steps of a transaction, and the answers of its reads if it has an outcome.
type ParsedTransaction = (
    Vec<ContentStep<ValueNumber>>,
    Option<SequenceReads<ValueNumber>>,
);

/// Judges a history of transactions.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    limits: CheckLimits,
) -> Result<ModelVerdict, String> {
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
    Ok(sequences::check(&history, actions, keys, limits))
}

#[derive(Default)]
struct TransactionParser {
    values: ValueTable,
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
        let (mut steps, mut reads) = (Vec::new(), Vec::new());
        for (function, key, value) in answered.as_ref().unwrap_or(&invoked) {
            let next = self.keys.len();
            let key = *self
                .keys
                .entry((action.key.map(str::to_owned), self.values.number(key)?))
                .or_insert(next);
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
