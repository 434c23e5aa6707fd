//! Keys whose contents are sequences that are read, replaced and appended to: texts of bytes, and lists of values.
//!
//! A content matters only as far as a read may return it. So a state does not hold the content, but names the answers that
//! begin with it. That is exact, and has the same size however long the content is.
//!
//! If a key only grows, each of its contents is a prefix of the longest answer or continues it. Other appends are
//! impossible, so the longest answer shows their order.

use std::{collections::BTreeMap, hash::Hash};

use super::{
    Judgement, Model, TREE_MIN,
    finding::{MethodResult, Partition, Refutation},
    typed::{Inquiry, TypedHistory},
};
use crate::input::ActionTable;

/// A part of an operation. Keys are numbered from 0.
pub(super) enum ContentStep<T> {
    Read(usize),
    Write(usize, Vec<T>),
    Append(usize, Vec<T>),
}

/// The contents that an operation's reads returned, in their order; `None` if one says nothing.
pub(super) type SequenceReads<T> = Vec<Option<Vec<T>>>;

/// A history of operations on sequences.
pub(super) type SequenceHistory<T> = TypedHistory<Vec<ContentStep<T>>, SequenceReads<T>>;

/// A partition of such a history.
pub(super) type SequencePartition<'a, T> = Partition<'a, Vec<ContentStep<T>>, SequenceReads<T>>;

/// The content of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum SequenceContent<T> {
    /// The first `length` parts of the key's answers `from..to`, and of no other answer.
    Prefix {
        from: usize,
        to: usize,
        length: usize,
    },
    /// A content with which no answer begins.
    Unread,
    /// An unknown beginning, followed by these parts.
    Suffix(Vec<T>),
}

/// The facts about a key in the whole history.
struct KeyAnswers<'a, T> {
    /// The different answers, in order.
    sorted: Vec<&'a [T]>,
    /// The longest answer, and the index of its operation.
    longest: Option<(&'a [T], usize)>,
    is_overwritten: bool,
}

impl<'a, T: Ord + Clone> KeyAnswers<'a, T> {
    /// Returns the content that consists of `parts`.
    fn content(&self, parts: &[T]) -> SequenceContent<T> {
        let empty = SequenceContent::Prefix {
            from: 0,
            to: self.sorted.len(),
            length: 0,
        };
        self.appended(&empty, parts)
    }

    fn appended(&self, content: &SequenceContent<T>, parts: &[T]) -> SequenceContent<T> {
        let (from, to, length) = match content {
            SequenceContent::Prefix { from, to, length } => (*from, *to, *length),
            SequenceContent::Unread => return SequenceContent::Unread,
            SequenceContent::Suffix(suffix) => {
                return SequenceContent::Suffix([suffix, parts].concat());
            }
        };
        let answers = &self.sorted[from..to];
        let lesser = answers.partition_point(|answer| answer[length..] < *parts);
        match answers[lesser..].partition_point(|answer| answer[length..].starts_with(parts)) {
            0 => SequenceContent::Unread,
            count => SequenceContent::Prefix {
                from: from + lesser,
                to: from + lesser + count,
                length: length + parts.len(),
            },
        }
    }

    /// Returns whether appending `parts` would make the longest answer impossible for ever.
    fn forbids(&self, content: &SequenceContent<T>, parts: &[T]) -> bool {
        match (content, self.longest) {
            (SequenceContent::Prefix { length, .. }, Some((longest, _)))
                if !self.is_overwritten =>
            {
                longest
                    .iter()
                    .skip(*length)
                    .zip(parts)
                    .any(|(read, part)| read != part)
            }
            _ => false,
        }
    }

    /// Returns the content after a read returned `answer`, or `None` if that is impossible.
    fn after_read(&self, content: &SequenceContent<T>, answer: &[T]) -> Option<SequenceContent<T>> {
        match content {
            SequenceContent::Prefix { from, length, .. } => {
                (answer.len() == *length && self.sorted[*from] == answer).then(|| content.clone())
            }
            SequenceContent::Unread => None,
            SequenceContent::Suffix(suffix) => {
                answer.ends_with(suffix).then(|| self.content(answer))
            }
        }
    }
}

/// A store of sequences.
struct SequenceModel<'a, T> {
    keys: Vec<KeyAnswers<'a, T>>,
    /// The content of each key at the beginning.
    initial: Vec<SequenceContent<T>>,
}

impl<'a, T: Ord + Clone> SequenceModel<'a, T> {
    fn of(
        history: &'a SequenceHistory<T>,
        keys: usize,
        initial: Option<&[T]>,
    ) -> SequenceModel<'a, T> {
        let new = |_| KeyAnswers {
            sorted: Vec::new(),
            longest: None,
            is_overwritten: false,
        };
        let mut keys: Vec<KeyAnswers<T>> = (0..keys).map(new).collect();
        for (at, operation) in history.operations.iter().enumerate() {
            let mut reads = operation.completed.iter().flat_map(|(_, reads)| reads);
            for step in &operation.call {
                match step {
                    ContentStep::Write(key, _) => keys[*key].is_overwritten = true,
                    ContentStep::Append(..) => {}
                    ContentStep::Read(key) => {
                        let (key, Some(Some(read))) = (&mut keys[*key], reads.next()) else {
                            continue;
                        };
                        key.sorted.push(read);
                        if read.len() > key.longest.map_or(0, |(longest, _)| longest.len()) {
                            key.longest = Some((read, history.origins[at]));
                        }
                    }
                }
            }
        }
        for key in &mut keys {
            key.sorted.sort_unstable();
            key.sorted.dedup();
        }
        let content = |key: &KeyAnswers<T>| match initial {
            Some(parts) => key.content(parts),
            None if key.sorted.is_empty() => SequenceContent::Unread,
            None => SequenceContent::Suffix(Vec::new()),
        };
        SequenceModel {
            initial: keys.iter().map(content).collect(),
            keys,
        }
    }
}

impl<T> SequenceModel<'_, T> {
    /// Describes the keys that an operation used.
    fn describe(
        &self,
        state: &BTreeMap<usize, SequenceContent<T>>,
        call: &[ContentStep<T>],
        show: impl Fn(usize, &[T]) -> String,
    ) -> String {
        let last_steps: BTreeMap<usize, &ContentStep<T>> =
            call.iter().map(|step| (step.key(), step)).collect();
        let texts = last_steps.into_iter().map(|(key, step)| {
            match (state.get(&key).unwrap_or(&self.initial[key]), step) {
                (_, ContentStep::Write(_, parts)) => show(key, parts),
                (SequenceContent::Prefix { from, length, .. }, _) => {
                    show(key, &self.keys[key].sorted[*from][..*length])
                }
                (_, ContentStep::Append(_, parts)) => {
                    format!("{} after a part that nobody read", show(key, parts))
                }
                (_, ContentStep::Read(_)) => "unchanged".to_owned(),
            }
        });
        texts.collect::<Vec<_>>().join(", ")
    }
}

impl<T: Ord + Clone + Hash> Model for SequenceModel<'_, T> {
    type Call = Vec<ContentStep<T>>;
    type Answer = SequenceReads<T>;
    /// The contents that differ from the initial ones, by their keys.
    type State = BTreeMap<usize, SequenceContent<T>>;

    fn init(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        call: &Self::Call,
        answer: Option<&Self::Answer>,
    ) -> Option<Self::State> {
        self.advance(state.clone(), call, answer)
    }

    fn advance(
        &self,
        mut state: Self::State,
        call: &Self::Call,
        answer: Option<&Self::Answer>,
    ) -> Option<Self::State> {
        let mut reads = answer.into_iter().flatten();
        for step in call {
            let key = step.key();
            let (answers, initial) = (&self.keys[key], &self.initial[key]);
            let content = state.get(&key).unwrap_or(initial);
            let content = match step {
                ContentStep::Read(_) => match reads.next() {
                    Some(Some(read)) => answers.after_read(content, read)?,
                    _ => continue,
                },
                ContentStep::Write(_, parts) => answers.content(parts),
                ContentStep::Append(_, parts) if answers.forbids(content, parts) => return None,
                ContentStep::Append(_, parts) => answers.appended(content, parts),
            };
            match content == *initial {
                true => state.remove(&key),
                false => state.insert(key, content),
            };
        }
        Some(state)
    }

    fn heap_bytes(&self, state: &Self::State) -> usize {
        (2 * state.len() + TREE_MIN) * size_of::<(usize, SequenceContent<T>)>()
    }

    fn is_read(&self, call: &Self::Call) -> bool {
        call.iter().all(|step| matches!(step, ContentStep::Read(_)))
    }
}

impl<T> ContentStep<T> {
    /// Returns the number of the key.
    pub fn key(&self) -> usize {
        let (ContentStep::Read(key) | ContentStep::Write(key, _) | ContentStep::Append(key, _)) =
            self;
        *key
    }
}

/// Judges a history on `keys` keys. `initial` is the content of each at the beginning, `None` if it is unknown. `show`
/// describes a key with its content.
pub(super) fn check<T: Ord + Clone + Hash>(
    history: &SequenceHistory<T>,
    actions: &ActionTable,
    (keys, initial): (usize, Option<&[T]>),
    inquiry: Inquiry<'_>,
    method: impl Fn(&SequencePartition<'_, T>) -> MethodResult,
    show: impl Fn(usize, &[T]) -> String,
) -> Judgement {
    let model = SequenceModel::of(history, keys, initial);
    let mut verdict = history.judge(&model, inquiry, method, |state, call| {
        model.describe(state, call, &show)
    });
    if let Judgement::Violation(
        partition,
        Refutation {
            anomaly: None,
            operations,
            ..
        },
    ) = &mut verdict
    {
        // A contradiction of the search also rests on the reads that showed the order of the appends.
        let growing = model.keys.iter().filter(|key| !key.is_overwritten);
        let readers = growing.filter_map(|key| key.longest.map(|(_, reader)| reader));
        operations
            .extend(readers.filter(|at| actions.head(*at).1.unwrap_or_default() == partition));
        operations.sort_unstable();
        operations.dedup();
    }
    verdict
}
