//! Guesses for balances that are unknown at the beginning.

use super::Ledger;

/// The greatest number of changes in progress of which all subsets are tried, to find an unknown beginning.
const GUESSED_MAX: usize = 12;

/// Returns the beginnings that explain the read that ends first.
pub(super) fn beginnings<C, A>(ledger: &Ledger<'_, C, A>) -> impl Iterator<Item = Vec<i128>> {
    let partition = ledger.partition;
    let reads = partition.all().filter(|at| ledger.read(*at).is_some());
    let first = reads.min_by_key(|read| partition.completed(*read));
    let balances = first.and_then(|read| ledger.read(read));
    let mut base = balances.map_or(vec![0; ledger.accounts], <[i128]>::to_vec);
    // Most tests begin with equal balances, or with everything in one account.
    let total: i128 = base.iter().sum();
    let mut in_one = vec![0; base.len()];
    if let Some((_, richest)) = base.iter().zip(&mut in_one).max_by_key(|(own, _)| **own) {
        *richest = total;
    }
    let equal = vec![total / base.len().max(1) as i128; base.len()];
    let undo = move |balances: &mut [i128], change| {
        (ledger.gains(change)).for_each(|(account, gain)| balances[account] -= gain);
    };
    let mut open = Vec::new();
    for (read, at) in first
        .iter()
        .flat_map(|read| partition.all().map(|at| (*read, at)))
    {
        if partition.precedes(at, read) {
            undo(&mut base, at);
        } else if !partition.precedes(read, at) && ledger.gains(at).next().is_some() {
            open.push(at);
        }
    }
    open.sort_by_key(|at| partition.completed(*at));
    open.truncate(GUESSED_MAX);
    let subsets = (0..1_usize << open.len()).map(move |subset| {
        let mut balances = base.clone();
        let changes = (0..open.len()).filter(|at| subset >> at & 1 == 1);
        changes.for_each(|at| undo(&mut balances, open[at]));
        balances
    });
    let usual = (ledger.accounts > 1).then_some([equal, in_one]);
    usual.into_iter().flatten().chain(subsets)
}
