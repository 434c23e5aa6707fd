//! The search for an order of changes and reads. It gives up after an effort that is linear in the history, and proves nothing then.
//!
//! Changes commute, so only the set of them before each read matters. The search goes from read to read. It places the changes
//! that ended before the read began, and then those in progress that account for the remaining difference. A change that no read
//! needs stays unplaced.
//!
//! Old changes with unknown outcomes can explain nearly any difference, and would hide a wrong choice for a long time. So they are
//! used only where the search is stuck without them.

use std::{collections::BTreeSet, ops::Range};

use rustc_hash::FxHashSet;

use super::{Ledger, beginnings::beginnings};
use crate::check::{CheckLimits, Effort, Fingerprints, Timeline};

/// The search gives up after this many steps, and this many for each operation that it has got past.
const STEPS_MIN: u64 = 1_000_000;
const STEPS_PER_OPERATION: u64 = 50;

/// The steps for one way to one read, besides those that its difference needs.
const STEPS_PER_ATTEMPT: usize = 3_000;

/// The greatest number of changes with an answer, and of those without one, that are tried for a difference.
const CHOICES_MAX: usize = 48;

/// The cost of a change with an unknown outcome. One with an answer costs 1.
const UNKNOWN_COST: usize = 2;

/// The limits on the cost of the way to the next read, which are tried in turn.
const COSTS: [usize; 11] = [0, 1, 2, 3, 4, 5, 6, 8, 11, 16, usize::MAX];

/// A change is old if this many operations have begun since, for each read in progress.
const OLD_AFTER: usize = 8;

/// The search is stuck after this many dead ends without progress.
const DEAD_ENDS_MAX: usize = 100;

/// The number of reads for which old changes are then used.
const LENIENT_READS: usize = 50;

/// A guessed beginning is wrong if the search is stuck before this many reads.
const GUESS_READS: usize = 100;

/// Returns an order, or `None` if there is none or the effort ends before.
pub(super) fn find<C, A>(ledger: &Ledger<'_, C, A>, limits: CheckLimits) -> Option<Vec<usize>> {
    let steps = u64::MAX;
    let mut search = SumSearch::new(ledger, Effort::new(CheckLimits { steps, ..limits }));
    let is_found = match &ledger.initial {
        Some(initial) => search.run(initial.clone(), false),
        None => beginnings(ledger).any(|initial| !search.is_over() && search.run(initial, true)),
    };
    is_found.then_some(search.placed)
}

/// Operations with an answer that are not placed yet.
struct Unplaced {
    operations: Vec<usize>,
    timeline: Timeline,
}

/// A search in progress.
struct SumSearch<'a, C, A> {
    ledger: &'a Ledger<'a, C, A>,
    /// The reads, and the other operations with an answer.
    reads: Unplaced,
    changes: Unplaced,
    /// The index of each operation in one of these.
    slots: Vec<usize>,
    /// The unplaced changes without an answer, by account, direction and index.
    unknown: BTreeSet<(usize, bool, usize)>,
    /// No change is a decrease, and there is one account. Then the reads come in the order of their values.
    only_grows: bool,
    greatest_gain: i128,
    /// The first operation that is tried although its outcome is unknown.
    oldest: usize,
    placed: Vec<usize>,
    balances: Vec<i128>,
    fingerprint: u128,
    fingerprints: Fingerprints,
    /// The fingerprints of the positions that were reached.
    tried: FxHashSet<u128>,
    effort: Effort,
    /// The greatest number of operations that were placed at once.
    furthest: usize,
}

/// A position on the way to a read, with the changes that remain to be tried there.
struct Fork {
    placed: usize,
    cost: usize,
    choices: Range<usize>,
}

impl<'a, C, A> SumSearch<'a, C, A> {
    fn new(ledger: &'a Ledger<'a, C, A>, effort: Effort) -> SumSearch<'a, C, A> {
        let partition = ledger.partition;
        let mut slots = vec![0; ledger.entries.len()];
        let mut unplaced = |is_read: bool| {
            let fits = |at: &usize| {
                partition.answer(*at).is_some() && ledger.read(*at).is_some() == is_read
            };
            let operations: Vec<usize> = partition.all().filter(fits).collect();
            (operations.iter().enumerate()).for_each(|(slot, at)| slots[*at] = slot);
            let span = |at: &usize| (partition.invoked(*at), partition.completed(*at));
            Unplaced {
                timeline: Timeline::new(operations.iter().map(span)),
                operations,
            }
        };
        let gains = |at| (ledger.gains(at)).map(move |(account, gain)| (account, gain, at));
        let gains = || partition.all().flat_map(gains);
        let unknown = gains().filter(|(.., at)| partition.answer(*at).is_none());
        SumSearch {
            reads: unplaced(true),
            changes: unplaced(false),
            slots,
            unknown: (unknown.map(|(account, gain, at)| (account, gain > 0, at))).collect(),
            only_grows: ledger.accounts == 1 && gains().all(|(_, gain, _)| gain > 0),
            greatest_gain: gains().map(|(_, gain, _)| gain.abs()).max().unwrap_or(1),
            oldest: 0,
            placed: Vec::new(),
            balances: Vec::new(),
            fingerprint: 0,
            fingerprints: Fingerprints::new(ledger.entries.len(), 0),
            tried: FxHashSet::default(),
            ledger,
            effort,
            furthest: 0,
        }
    }

    /// Searches from a beginning. Returns whether everything with an answer is placed.
    fn run(&mut self, initial: Vec<i128>, is_guess: bool) -> bool {
        self.take_back(0);
        (self.balances, self.tried) = (initial, FxHashSet::default());
        // For each placed read: the position before the way to it, and whether there are other ways.
        let mut path: Vec<(usize, bool)> = Vec::new();
        let (mut deepest, mut dead_ends, mut lenient_until) = (0, 0, 0);
        while !self.reads.timeline.is_empty() {
            let position = self.placed.len();
            // The longer the search is stuck, the further back old changes are used.
            let uses_old =
                path.len() < lenient_until && path.len() + dead_ends / DEAD_ENDS_MAX >= deepest;
            if let Some(has_choice) = self.place_next_read(uses_old) {
                path.push((position, has_choice));
                self.furthest = self.furthest.max(self.placed.len());
                if path.len() > deepest {
                    (deepest, dead_ends) = (path.len(), 0);
                }
                continue;
            }
            while path.pop_if(|(_, has_choice)| !*has_choice).is_some() {}
            let fork = path.pop();
            self.take_back(fork.map_or(0, |(position, _)| position));
            dead_ends += 1;
            let is_wrong = is_guess && deepest < GUESS_READS && dead_ends > DEAD_ENDS_MAX;
            if is_wrong || self.is_over() || (fork.is_none() && lenient_until > deepest) {
                return false;
            }
            if (fork.is_none() || dead_ends > DEAD_ENDS_MAX) && lenient_until <= deepest {
                lenient_until = deepest + LENIENT_READS;
                self.tried = FxHashSet::default();
            }
        }
        self.place_all_before(u32::MAX);
        true
    }

    fn is_over(&self) -> bool {
        self.effort.steps > STEPS_MIN + STEPS_PER_OPERATION * self.furthest as u64
            || self.effort.is_over()
    }

    /// Places a read and the changes before it, so that the position is a new one. Returns whether there may be other ways.
    fn place_next_read(&mut self, uses_old: bool) -> Option<bool> {
        let partition = self.ledger.partition;
        let (slots, blocking) = self.reads.timeline.candidates();
        let limit = partition.completed(self.reads.operations[blocking]);
        let mut reads: Vec<usize> =
            (slots.iter().map(|slot| self.reads.operations[*slot])).collect();
        self.place_all_before(partition.invoked(reads[0]));
        let age = if uses_old {
            usize::MAX
        } else {
            OLD_AFTER * (2 + reads.len())
        };
        self.oldest = reads[0].saturating_sub(age);
        reads.sort_by_cached_key(|read| (self.distance(*read), partition.completed(*read)));
        let before = self.placed.len();
        let is_placed = match self.only_grows {
            true => self.reach(reads[0], limit, usize::MAX),
            false => {
                (COSTS.iter()).any(|cost| reads.iter().any(|read| self.reach(*read, limit, *cost)))
            }
        };
        // A read that needs no change is in nobody's way.
        is_placed.then_some(self.placed.len() > before + 1)
    }

    /// Places a read after changes that began before `limit` and cost at most `cost`. Changes nothing if it fails.
    fn reach(&mut self, read: usize, limit: u32, cost: usize) -> bool {
        let (partition, start) = (self.ledger.partition, self.placed.len());
        self.place_all_before(partition.invoked(read));
        let mut left = cost.checked_sub(self.placed.len() - start);
        let needed = self.distance(read).min(self.slots.len() as i128) as usize;
        let (mut forks, mut choices) = (Vec::<Fork>::new(), Vec::new());
        for _ in 0..STEPS_PER_ATTEMPT + needed {
            match left.filter(|cost| self.is_within(read, *cost)) {
                _ if self.effort.spend(0).is_err() => break,
                None => {}
                Some(_) if self.distance(read) == 0 => {
                    self.place(read);
                    if self.tried.insert(self.fingerprint) {
                        return true;
                    }
                }
                Some(cost) => {
                    let first = choices.len();
                    self.choose(read, limit, cost, &mut choices);
                    forks.push(Fork {
                        placed: self.placed.len(),
                        cost,
                        choices: first..choices.len(),
                    });
                }
            }
            while forks.pop_if(|fork| fork.choices.is_empty()).is_some() {}
            let Some(fork) = forks.last_mut() else {
                break;
            };
            let change = choices[fork.choices.start];
            fork.choices.start += 1;
            choices.truncate(fork.choices.end);
            self.take_back(fork.placed);
            self.place_all_before(partition.invoked(change));
            left = fork
                .cost
                .checked_sub(self.placed.len() - fork.placed + self.cost(change));
            self.place(change);
        }
        self.take_back(start);
        false
    }

    /// Returns what each account lacks of the balances that a read returned.
    fn differences(&self, read: usize) -> impl Iterator<Item = i128> {
        let wanted = self.ledger.read(read).unwrap_or_default().iter();
        (wanted.zip(&self.balances)).map(|(wanted, present)| wanted - present)
    }

    fn distance(&self, read: usize) -> i128 {
        self.differences(read).map(i128::abs).sum()
    }

    /// Returns whether changes of this cost may bring the balances to those of a read.
    fn is_within(&self, read: usize, cost: usize) -> bool {
        let differing = self.differences(read).filter(|difference| *difference != 0);
        let reach = self.greatest_gain.saturating_mul(cost as i128);
        differing.count().div_ceil(2) <= cost && self.distance(read) / 2 <= reach
    }

    fn cost(&self, change: usize) -> usize {
        match self.ledger.partition.answer(change) {
            Some(_) => 1,
            None => UNKNOWN_COST,
        }
    }

    /// Appends the changes that move the account with the greatest difference towards a read, the most promising first.
    fn choose(&self, read: usize, limit: u32, cost: usize, choices: &mut Vec<usize>) {
        let (ledger, partition, first) = (self.ledger, self.ledger.partition, choices.len());
        let differences = self.differences(read).enumerate();
        let (account, lacking) =
            (differences.max_by_key(|(_, lacking)| lacking.abs())).unwrap_or_default();
        let helps = |change: &usize| {
            ledger.gains(*change).any(|(changed, gain)| {
                changed == account
                    && (gain > 0) == (lacking > 0)
                    && !(self.only_grows && gain > lacking)
            })
        };
        let known = self.changes.timeline.invocations();
        let known = known.map(|slot| self.changes.operations[slot]);
        let known = known.take_while(|change| partition.invoked(*change) < limit);
        choices.extend(known.take(CHOICES_MAX).filter(helps));
        choices[first..].sort_unstable_by_key(|change| partition.completed(*change));
        if cost >= UNKNOWN_COST {
            let begun = (partition.operations).partition_point(|other| other.invoked < limit);
            let side = (account, lacking > 0);
            let unknown = self
                .unknown
                .range((side.0, side.1, self.oldest)..(side.0, side.1, begun));
            let unknown = unknown.rev().take(CHOICES_MAX).map(|(.., change)| *change);
            choices.extend(unknown.filter(helps));
        }
        // Of equal changes, the first will do, unless more others have to precede it.
        let next = self.changes.timeline.first_to_complete();
        let free = next.map_or(u32::MAX, |slot| {
            partition.completed(self.changes.operations[slot])
        });
        let mut kept = first;
        for at in first..choices.len() {
            let is_equal = |other: &usize| {
                ledger.gains(*other).eq(ledger.gains(choices[at]))
                    && partition.invoked(*other) < free.max(partition.invoked(choices[at]))
            };
            if !choices[first..kept].iter().any(is_equal) {
                choices[kept] = choices[at];
                kept += 1;
            }
        }
        choices.truncate(kept);
    }

    /// Places the changes that ended before an event.
    fn place_all_before(&mut self, event: u32) {
        while let Some(slot) = self.changes.timeline.first_to_complete()
            && self
                .ledger
                .partition
                .completed(self.changes.operations[slot])
                < event
        {
            self.effort.steps += 1;
            self.place(self.changes.operations[slot]);
        }
    }

    fn place(&mut self, operation: usize) {
        self.placed.push(operation);
        self.toggle(operation, true);
    }

    /// Takes back all operations but the first ones.
    fn take_back(&mut self, kept: usize) {
        while self.placed.len() > kept
            && let Some(operation) = self.placed.pop()
        {
            self.toggle(operation, false);
        }
    }

    fn toggle(&mut self, operation: usize, is_placed: bool) {
        self.fingerprint ^= self.fingerprints.of(operation);
        let is_known = self.ledger.partition.answer(operation).is_some();
        for (account, gain) in self.ledger.gains(operation) {
            self.balances[account] += if is_placed { gain } else { -gain };
            match (is_known, is_placed) {
                (true, _) => {}
                (false, true) => drop(self.unknown.remove(&(account, gain > 0, operation))),
                (false, false) => drop(self.unknown.insert((account, gain > 0, operation))),
            }
        }
        let unplaced = match self.ledger.read(operation) {
            Some(_) => &mut self.reads,
            None => &mut self.changes,
        };
        match (is_known, is_placed) {
            (true, true) => unplaced.timeline.lift(self.slots[operation]),
            (true, false) => unplaced.timeline.put_back(self.slots[operation]),
            (false, _) => {}
        }
    }
}
