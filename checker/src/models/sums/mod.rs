//! The methods for counters and banks, whose reads return sums of changes. A counter is a bank with one account.
//!
//! Deciding such a history is NP-complete, as it contains the subset sum problem. So `bounds.rs` can only refute, and `order.rs`
//! can only find an order, with an effort that is linear in the history.

mod beginnings;
mod bounds;
mod order;

use super::finding::{MethodEnd, MethodResult, Partition};
use crate::check::CheckLimits;

/// The effect of an operation: two accounts, each with the amount that it gains.
pub(super) type Gains = [(usize, i128); 2];

/// An operation of a ledger.
pub(super) enum LedgerEntry {
    Change(Gains),
    /// A read, with the balance of each account.
    Read(Box<[i128]>),
    /// A read that says nothing.
    Idle,
}

/// A partition whose accounts are numbered from 0.
pub(super) struct Ledger<'a, C, A> {
    pub partition: &'a Partition<'a, C, A>,
    /// One for each operation.
    pub entries: Vec<LedgerEntry>,
    pub accounts: usize,
    /// The balances at the beginning, if they are known.
    pub initial: Option<Vec<i128>>,
}

impl<C, A> Ledger<'_, C, A> {
    /// Looks for an anomaly, and then for an order. `name` returns the name of an account for a sentence.
    pub fn examine(&self, limits: CheckLimits, name: impl Fn(usize) -> String) -> MethodResult {
        bounds::check(self, name)?;
        let checked = "every read lies within the bounds that the other operations set";
        Ok(order::find(self, limits).map_or(MethodEnd::NoAnomaly(checked), MethodEnd::Order))
    }

    /// Returns the balances that an operation read.
    fn read(&self, operation: usize) -> Option<&[i128]> {
        match &self.entries[operation] {
            LedgerEntry::Read(balances) => Some(balances),
            LedgerEntry::Change(_) | LedgerEntry::Idle => None,
        }
    }

    /// Returns the accounts that an operation changes, with their gains.
    fn gains(&self, operation: usize) -> impl Iterator<Item = (usize, i128)> + use<C, A> {
        let change = match &self.entries[operation] {
            LedgerEntry::Change(change @ [(from, _), (to, gain)]) if from != to || *gain == 0 => {
                *change
            }
            _ => Gains::default(),
        };
        change.into_iter().filter(|(_, gain)| *gain != 0)
    }
}
