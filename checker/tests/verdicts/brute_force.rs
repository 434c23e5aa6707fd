//! A checker that tries every order of a few operations on plain data. It shares no code with the real one.

/// The state of a system: two lists, of which all but transactions and banks use the first only.
pub type Cells = [Vec<i64>; 2];

/// A request.
#[derive(Clone, Debug)]
pub enum Deed {
    /// Returns the first list.
    Read,
    Write(i64),
    /// Empties the first list, and returns its length if the flag is set.
    Delete(bool),
    Swap(i64, i64),
    /// Appends the digits of a number.
    Append(i64),
    /// Steps `r`, `w` and `a`, each with a list and a value.
    Transaction(Vec<(char, usize, i64)>),
    Insert(i64),
    Remove(i64),
    Increase(i64),
    Enqueue(i64),
    /// Takes an element: the oldest one if the flag is set.
    Dequeue(bool),
    /// Dequeues until the queue is empty.
    Drain(bool),
    Lock(bool),
    Transfer(usize, i64),
    Audit,
}

/// The lists that an answer consists of.
pub type Told = Vec<Vec<i64>>;

/// An operation on one of two independent systems.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub system: usize,
    pub deed: Deed,
    pub began: usize,
    pub ended: usize,
    /// `None` if the outcome is unknown.
    pub told: Option<Told>,
}

/// Returns all states and answers that a request may lead to. A drain is taken as one step.
pub fn outcomes(cells: &Cells, deed: &Deed) -> Vec<(Cells, Told)> {
    let (mut after, mut told) = (cells.clone(), Told::new());
    let first = &mut after[0];
    match deed {
        Deed::Read => told.push(first.clone()),
        Deed::Write(value) => *first = digits(*value),
        Deed::Delete(tells) => {
            told.extend(tells.then(|| vec![i64::from(!first.is_empty())]));
            first.clear();
        }
        Deed::Swap(old, _) if *first != digits(*old) => return Vec::new(),
        Deed::Swap(_, new) => *first = digits(*new),
        Deed::Append(value) => first.extend(digits(*value)),
        Deed::Transaction(steps) => {
            for (function, cell, value) in steps {
                match function {
                    'r' => told.push(after[*cell].clone()),
                    'w' => after[*cell] = vec![*value],
                    _ => after[*cell].push(*value),
                }
            }
        }
        Deed::Insert(value) => {
            first.push(*value);
            first.sort_unstable();
            first.dedup();
        }
        Deed::Remove(value) => first.retain(|other| other != value),
        Deed::Increase(amount) => first[0] += amount,
        Deed::Enqueue(value) => first.push(*value),
        Deed::Dequeue(_) if first.is_empty() => told.push(Vec::new()),
        Deed::Dequeue(is_ordered) => {
            let take = |at| {
                let mut after = cells.clone();
                let element = after[0].remove(at);
                (after, vec![vec![element]])
            };
            return (0..if *is_ordered { 1 } else { first.len() })
                .map(take)
                .collect();
        }
        Deed::Drain(_) => told.push(std::mem::take(first)),
        Deed::Lock(takes) if *takes != first.is_empty() => return Vec::new(),
        Deed::Lock(takes) => *first = vec![1; usize::from(*takes)],
        Deed::Transfer(from, amount) => {
            after[*from][0] -= amount;
            after[1 - from][0] += amount;
        }
        Deed::Audit => told = after.to_vec(),
    }
    vec![(after, told)]
}

fn digits(value: i64) -> Vec<i64> {
    value
        .to_string()
        .bytes()
        .map(|digit| i64::from(digit - b'0'))
        .collect()
}

/// Returns whether some order of the operations explains all answers.
pub fn is_linearizable(systems: &[Cells; 2], left: &[Attempt]) -> bool {
    let answered = left.iter().filter(|attempt| attempt.told.is_some());
    let Some(first_end) = answered.map(|attempt| attempt.ended).min() else {
        return true;
    };
    (0..left.len())
        .filter(|at| left[*at].began < first_end)
        .any(|at| {
            steps(&systems[left[at].system], &left[at])
                .into_iter()
                .any(|(cells, rest)| {
                    let (mut systems, mut left) = (systems.clone(), left.to_vec());
                    systems[left.remove(at).system] = cells;
                    left.extend(rest);
                    is_linearizable(&systems, &left)
                })
        })
}

/// Returns the states after the next step of an operation, each with the part of the operation that remains.
fn steps(cells: &Cells, attempt: &Attempt) -> Vec<(Cells, Option<Attempt>)> {
    let Deed::Drain(is_ordered) = attempt.deed else {
        let fitting = outcomes(cells, &attempt.deed).into_iter();
        let fitting =
            fitting.filter(|(_, told)| attempt.told.as_ref().is_none_or(|own| own == told));
        return fitting.map(|(cells, _)| (cells, None)).collect();
    };
    let dequeues = outcomes(cells, &Deed::Dequeue(is_ordered)).into_iter();
    let step = |(cells, taken): (Cells, Told)| {
        let mut rest = attempt.clone();
        if let Some(told) = &mut rest.told {
            if told[0].first() != taken[0].first() {
                return None;
            }
            told[0].drain(..taken[0].len());
        }
        Some((cells, (!taken[0].is_empty()).then_some(rest)))
    };
    dequeues.filter_map(step).collect()
}
