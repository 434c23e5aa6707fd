//! Accounts with `transfer` and `read`, as in Jepsen's bank test. Balances may become negative.

use std::collections::BTreeMap;

use super::{
    Model, ModelVerdict,
    counter::amount,
    typed::{Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::{
    check::CheckLimits,
    input::{ActionTable, Datum},
};

/// The balance of each account.
type Balances = BTreeMap<ValueNumber, i128>;

/// A bank.
struct BankModel {
    /// The balances at the beginning. `None` if the first read determines them.
    initial: Option<Balances>,
}

/// A request to the bank.
enum BankCall {
    Read,
    Transfer {
        from: ValueNumber,
        to: ValueNumber,
        amount: i128,
    },
}

impl Model for BankModel {
    type Call = BankCall;
    type Answer = Option<Balances>;
    type State = Option<Balances>;

    fn init(&self) -> Option<Balances> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &Option<Balances>,
        call: &BankCall,
        answer: Option<&Option<Balances>>,
    ) -> Option<Option<Balances>> {
        match (call, answer) {
            (BankCall::Read, Some(read @ Some(_))) => {
                (state.is_none() || state == read).then(|| read.clone())
            }
            (BankCall::Read, _) => Some(state.clone()),
            (BankCall::Transfer { from, to, amount }, _) => Some(state.clone().map(|mut after| {
                *after.entry(*from).or_default() -= amount;
                *after.entry(*to).or_default() += amount;
                after
            })),
        }
    }

    fn is_read(&self, call: &BankCall) -> bool {
        matches!(call, BankCall::Read)
    }
}

/// Judges a history of banks. Unless the beginning is stated, the accounts may have any balance then.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    limits: CheckLimits,
) -> Result<ModelVerdict, String> {
    let mut accounts = ValueTable::default();
    let history = TypedHistory::of(actions, |_, action| {
        let (call, read) = match action.function {
            "read" | "get" => (BankCall::Read, premises.read(action.answer.as_ref())),
            "transfer" => (transfer(&action.argument, &mut accounts)?, None),
            other => return Err(foreign(other, "read, transfer")),
        };
        Ok([(
            call,
            Some(read.map(|read| balances(read, &mut accounts)).transpose()?),
        )])
    })?;
    let each = |balance| {
        let reads = history
            .operations
            .iter()
            .filter_map(|operation| operation.completed.as_ref()?.1.as_ref());
        reads
            .flat_map(Balances::keys)
            .map(|account| (*account, balance))
            .collect()
    };
    let initial = match premises
        .initial_value()?
        .filter(|_| premises.initial.is_some())
    {
        None => None,
        Some(Datum::Nil) => Some(each(0)),
        Some(map @ Datum::Map(_)) => Some(balances(&map, &mut accounts).map_err(in_initial)?),
        Some(balance) => Some(each(amount(&balance).map_err(in_initial)?)),
    };
    Ok(history.search(&BankModel { initial }, limits))
}

fn transfer(argument: &Datum<'_>, accounts: &mut ValueTable) -> Result<BankCall, String> {
    let wrong =
        || format!("expected a transfer as `{{from: …, to: …, amount: …}}`, not {argument}");
    let field = |name| argument.field(name).ok_or_else(wrong);
    Ok(BankCall::Transfer {
        from: accounts.number(field("from")?)?,
        to: accounts.number(field("to")?)?,
        amount: amount(field("amount")?)?,
    })
}

fn balances(map: &Datum<'_>, accounts: &mut ValueTable) -> Result<Balances, String> {
    let Datum::Map(entries) = map else {
        return Err(format!("{map} is no map of balances"));
    };
    let mut balances = Balances::new();
    for (account, balance) in entries {
        if balances
            .insert(accounts.number(account)?, amount(balance)?)
            .is_some()
        {
            return Err(format!("account {account} has two balances"));
        }
    }
    Ok(balances)
}
