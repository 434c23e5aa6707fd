//! The comparison of a value that all replicas of a shard must have alike after an entry.
//!
//! The right value is the first of these that exists:
//! 1. that of the one voter which an operator has chosen to keep;
//! 2. that of a majority of the voters, of which an unverified one counts only if it differs from the sender of its snapshots;
//! 3. that of all voters.
//!
//! A majority of the verified voters alone would not do. Two replicas that have lagged, and have received only the last changes,
//! are unverified, although their older keys may be the only right ones.
//!
//! Every replica judges only itself. So a wrong peer cannot have a right one repaired, and the leader is treated like any other.

use std::collections::BTreeMap;

use crate::{
    raft::Membership,
    rpc::Trust,
    types::{Index, NodeId},
};

/// The number of values that are kept per replica, for the comparison with slower replicas.
pub(super) const KEPT: usize = 8;

/// The value of a replica after an entry, with the trust that its state had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ToldValue {
    pub value: u64,
    pub trust: Trust,
    /// The sender of all its snapshots, if that is known.
    pub source: Option<NodeId>,
}

/// The result of a comparison, for the replica that makes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ComparisonResult {
    /// No voter is known to differ, and too few have told.
    Open,
    /// It has the right value.
    Right,
    /// This other value is the right one.
    Wrong(u64),
    /// A voter differs, and the right value is unknown.
    Disputed,
}

/// The last values of all members.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    told: BTreeMap<NodeId, BTreeMap<Index, ToldValue>>,
    /// The last entry after which this replica was right; `None` before the first comparison.
    right: Option<Index>,
    /// The last entry after which it was not.
    doubted: Option<Index>,
}

impl Comparison {
    /// Creates a comparison without values. One that `is_disputed` stays so until this replica is right.
    pub fn new(is_disputed: bool) -> Self {
        Comparison {
            doubted: is_disputed.then_some(0),
            ..Comparison::default()
        }
    }

    /// Records that this replica is known to differ from another one after an entry.
    pub fn doubt(&mut self, index: Index) {
        self.doubted = self.doubted.max(Some(index));
    }

    /// Stores the value of a member.
    pub fn note(&mut self, member: NodeId, index: Index, value: ToldValue) {
        let told = self.told.entry(member).or_default();
        // A state changes at one index only by a repair, which changes its trust.
        if told.get(&index).is_none_or(|it| it.trust != value.trust) {
            told.insert(index, value);
        }
        if told.len() > KEPT {
            told.pop_first();
        }
    }

    /// Forgets the values of all but these members.
    pub fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.told.retain(|member, _| is_kept(*member));
    }

    /// Forgets the values after later entries than this one.
    pub fn forget_after(&mut self, last: Index) {
        for told in self.told.values_mut() {
            told.retain(|index, _| *index <= last);
        }
    }

    /// Returns the last values of a member, in the order of the log.
    pub fn known(&self, member: NodeId) -> impl Iterator<Item = (Index, u64)> {
        let told = self.told.get(&member).into_iter().flatten();
        told.map(|(index, it)| (*index, it.value))
    }

    /// Returns the last entry after which this replica was right; 0 if there is none.
    pub fn last_right(&self) -> Index {
        self.right.unwrap_or(0)
    }

    /// Returns true if the last comparison with a result has not shown this replica to be right.
    pub fn is_disputed(&self) -> bool {
        self.doubted > self.right
    }

    /// Lists the values that members have told in the present dispute; `None` if there is none.
    pub fn describe(&self) -> Option<String> {
        let index = self.doubted.filter(|_| self.is_disputed())?;
        let values = self.told.iter().filter_map(|(member, told)| {
            let told = told.get(&index)?;
            let doubt = match self.counts(index, told) {
                true => "",
                false => " (unverified: it may be a copy of the wrong state)",
            };
            Some(format!("{member} has {:016x}{doubt}", told.value))
        });
        Some(Vec::from_iter(values).join(", ")).filter(|text| !text.is_empty())
    }

    /// Compares the value of `own` after an entry with those of the voters, and records the result.
    pub fn judge(
        &mut self,
        own: NodeId,
        index: Index,
        membership: &Membership,
    ) -> ComparisonResult {
        let result = self.compare(own, index, membership);
        match result {
            ComparisonResult::Open => {}
            ComparisonResult::Right => self.right = self.right.max(Some(index)),
            ComparisonResult::Wrong(_) | ComparisonResult::Disputed => self.doubt(index),
        }
        result
    }

    /// Returns true unless `own` has had a dispute, and no majority of voters that count has agreed with it since.
    pub fn is_confirmed(&self, own: NodeId, membership: &Membership) -> bool {
        self.doubted.is_none_or(|doubted| {
            let mut since = self.known(own).filter(|(index, _)| *index >= doubted);
            since.any(|(index, value)| self.majority(index, membership) == Some(value))
        })
    }

    /// Returns true if a value after an entry is no mere copy of another replica's.
    fn counts(&self, index: Index, told: &ToldValue) -> bool {
        let original = told.source.and_then(|source| self.of_member(source, index));
        told.trust != Trust::Unverified || original.is_some_and(|it| it.value != told.value)
    }

    /// Returns the value that a majority of voters that count has after an entry.
    fn majority(&self, index: Index, membership: &Membership) -> Option<u64> {
        let told = self.of_voters(index, membership);
        let counted = told.filter(|it| self.counts(index, it));
        let mut values = counted.clone().map(|it| it.value);
        values.find(|value| {
            let agreeing = counted.clone().filter(|it| it.value == *value);
            2 * agreeing.count() > membership.voters.len()
        })
    }

    fn compare(&self, own: NodeId, index: Index, membership: &Membership) -> ComparisonResult {
        // During a joint change there is no single majority.
        let Some(mine) = self
            .of_member(own, index)
            .filter(|_| !membership.is_joint())
        else {
            return ComparisonResult::Open;
        };
        let told = self.of_voters(index, membership);
        let kept = told.clone().filter(|it| it.trust == Trust::Kept);
        let is_complete = told.clone().count() == membership.voters.len();
        let right = sole_value(kept)
            .or_else(|| self.majority(index, membership))
            .or_else(|| sole_value(told.clone()).filter(|_| is_complete));
        match right {
            Some(value) if value == mine.value => ComparisonResult::Right,
            Some(value) => ComparisonResult::Wrong(value),
            None if told.clone().any(|it| it.value != mine.value) => ComparisonResult::Disputed,
            None => ComparisonResult::Open,
        }
    }

    fn of_member(&self, member: NodeId, index: Index) -> Option<ToldValue> {
        self.told.get(&member)?.get(&index).copied()
    }

    fn of_voters<'a>(
        &'a self,
        index: Index,
        membership: &'a Membership,
    ) -> impl Iterator<Item = ToldValue> + Clone + 'a {
        let voters = membership.voters.iter();
        voters.filter_map(move |voter| self.of_member(*voter, index))
    }
}

/// Returns the value that was told, if there is exactly one.
fn sole_value(mut told: impl Iterator<Item = ToldValue>) -> Option<u64> {
    let first = told.next()?.value;
    told.all(|it| it.value == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use ComparisonResult::{Disputed, Open, Right, Wrong};
    use Trust::{Kept, Unverified, Verified};

    use super::*;

    fn told_by(value: u64, trust: Trust) -> ToldValue {
        let source = None;
        ToldValue {
            value,
            trust,
            source,
        }
    }

    fn voters(count: u64) -> Membership {
        Membership::of_voters((1..=count).map(NodeId))
    }

    /// Returns the results of the replicas that have told, whose ids count from 1.
    fn results(count: u64, told: &[(u64, Trust)]) -> Vec<ComparisonResult> {
        let mut comparison = Comparison::default();
        for (id, (value, trust)) in (1..).zip(told.iter().copied()) {
            comparison.note(NodeId(id), 5, told_by(value, trust));
        }
        let ids = (1..=told.len() as u64).map(NodeId);
        Vec::from_iter(ids.map(|id| comparison.judge(id, 5, &voters(count))))
    }

    #[test]
    fn a_majority_of_verified_voters_decides() {
        let told = [(7, Verified), (7, Verified), (9, Verified), (9, Verified)];
        assert_eq!(results(3, &told), [Right, Right, Wrong(7), Wrong(7)]);
        assert_eq!(results(3, &told[..2]), [Right, Right]);
        assert_eq!(results(5, &told[..2]), [Open, Open]);
        assert_eq!(results(3, &told[1..3]), [Disputed; 2]);
        assert_eq!(results(5, &told), [Disputed; 4]);
    }

    #[test]
    fn a_copy_does_not_count_until_all_agree() {
        let copied = [(9, Verified), (7, Verified), (9, Unverified)];
        assert_eq!(results(3, &copied), [Disputed; 3]);
        let lagged = [(9, Verified), (7, Unverified), (7, Unverified)];
        assert_eq!(results(3, &lagged), [Disputed; 3]);
        let equal = [(7, Verified), (7, Unverified), (7, Unverified)];
        assert_eq!(results(3, &equal), [Right; 3]);
        assert_eq!(results(3, &equal[..2]), [Open; 2]);
    }

    #[test]
    fn a_copy_counts_if_it_differs_from_its_source() {
        for (source, result) in [(1, Wrong(7)), (2, Disputed), (4, Disputed)] {
            let mut comparison = Comparison::default();
            comparison.note(NodeId(1), 5, told_by(9, Verified));
            comparison.note(NodeId(2), 5, told_by(7, Verified));
            let source = Some(NodeId(source));
            let copy = ToldValue {
                source,
                ..told_by(7, Unverified)
            };
            comparison.note(NodeId(3), 5, copy);
            assert_eq!(comparison.judge(NodeId(1), 5, &voters(3)), result);
        }
    }

    #[test]
    fn the_choice_of_an_operator_comes_first_unless_there_are_two() {
        let one = [(9, Verified), (7, Kept), (9, Verified)];
        assert_eq!(results(3, &one), [Wrong(7), Right, Wrong(7)]);
        let two = [(9, Kept), (7, Kept), (8, Verified)];
        assert_eq!(results(3, &two), [Disputed; 3]);
    }

    #[test]
    fn a_dispute_lasts_until_the_same_or_a_later_entry_is_decided() {
        let mut comparison = Comparison::new(true);
        let mut tell = |index, values: &[u64]| {
            for (id, value) in (1..).zip(values.iter().copied()) {
                let trust = Verified;
                comparison.note(NodeId(id), index, told_by(value, trust));
            }
            comparison.judge(NodeId(1), index, &voters(3));
            comparison.is_disputed()
        };
        assert!(tell(1, &[7]));
        assert!(!tell(1, &[7, 7]));
        assert!(tell(3, &[7, 9]));
        assert!(tell(2, &[7, 7]));
        assert!(!tell(3, &[7, 9, 7]));
        assert!(!tell(2, &[7, 7]));
    }

    #[test]
    fn a_dispute_names_the_unverified_values() {
        let mut comparison = Comparison::default();
        for (id, value, trust) in [(1, 7, Verified), (2, 9, Unverified)] {
            comparison.note(NodeId(id), 5, told_by(value, trust));
        }
        assert_eq!(comparison.describe(), None);
        comparison.judge(NodeId(1), 5, &voters(3));
        let text = comparison.describe().unwrap();
        assert!(
            text.starts_with("n1 has 0000000000000007, n2 has 0000000000000009 (unverified"),
            "{text}"
        );
    }

    #[test]
    fn only_the_newest_values_are_kept() {
        let mut comparison = Comparison::default();
        for value in 1..=100 {
            let trust = Verified;
            comparison.note(NodeId(1), value, told_by(value, trust));
        }
        let indexes = comparison.known(NodeId(1)).map(|(index, _)| index);
        assert!(indexes.eq(93..=100));
    }
}
