//! Accounts with `transfer` and `read`, as in Jepsen's bank test. Balances may become negative.

use std::collections::BTreeMap;

use super::{
    Judgement, Model, TREE_MIN,
    counter::amount,
    finding::{MethodEnd, MethodResult, Partition, Refutation},
    sums::{Ledger, LedgerEntry},
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::{
    check::CheckLimits,
    input::{ActionTable, Datum},
};

/// The greatest number of accounts in the text of a state.
const SHOWN_MAX: usize = 12;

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

/// The operations on one bank.
type BankPartition<'a> = Partition<'a, BankCall, Option<Balances>>;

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
        self.advance(state.clone(), call, answer)
    }

    fn advance(
        &self,
        mut state: Option<Balances>,
        call: &BankCall,
        answer: Option<&Option<Balances>>,
    ) -> Option<Option<Balances>> {
        match (call, answer, &mut state) {
            (BankCall::Read, Some(Some(read)), Some(balances)) if balances != read => return None,
            (BankCall::Read, Some(read), None) => return Some(read.clone()),
            (BankCall::Transfer { from, to, amount }, _, Some(balances)) => {
                *balances.entry(*from).or_default() -= amount;
                *balances.entry(*to).or_default() += amount;
            }
            _ => {}
        }
        Some(state)
    }

    fn heap_bytes(&self, state: &Option<Balances>) -> usize {
        (2 * state.as_ref().map_or(0, Balances::len) + TREE_MIN) * size_of::<(ValueNumber, i128)>()
    }

    fn is_read(&self, call: &BankCall) -> bool {
        matches!(call, BankCall::Read)
    }
}

/// Judges a history of banks. Unless the beginning is stated, the accounts may have any balance then.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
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
    let model = BankModel { initial };
    let show = |state: &Option<Balances>, _: &BankCall| {
        let all = state.iter().flatten().take(SHOWN_MAX);
        let all: Vec<String> = all
            .map(|(account, balance)| format!("{} {balance}", accounts.name(*account)))
            .collect();
        match state {
            None => "unknown".to_owned(),
            Some(balances) if balances.len() > SHOWN_MAX => format!("{{{}, …}}", all.join(", ")),
            Some(_) => format!("{{{}}}", all.join(", ")),
        }
    };
    Ok(history.judge(
        &model,
        inquiry,
        |partition| model.examine(partition, &accounts, inquiry.limits),
        show,
    ))
}

impl BankModel {
    /// Checks the totals, and then each account.
    fn examine(
        &self,
        partition: &BankPartition<'_>,
        names: &ValueTable,
        limits: CheckLimits,
    ) -> MethodResult {
        let reads = partition
            .all()
            .filter_map(|at| Some((at, partition.answer(at)?.as_ref()?)));
        self.check_totals(partition, reads.clone())?;
        let first = self
            .initial
            .as_ref()
            .or(reads.map(|(_, balances)| balances).next());
        let accounts: Vec<ValueNumber> = first
            .into_iter()
            .flat_map(Balances::keys)
            .copied()
            .collect();
        let index = |account| accounts.binary_search(account).ok();
        let entry = |at: usize| match (&partition.operations[at].call, partition.answer(at)) {
            (BankCall::Transfer { from, to, amount }, _) if first.is_some() => {
                Some(LedgerEntry::Change([
                    (index(from)?, -amount),
                    (index(to)?, *amount),
                ]))
            }
            (BankCall::Read, Some(Some(read))) => (read.keys().eq(&accounts))
                .then(|| LedgerEntry::Read(read.values().copied().collect())),
            _ => Some(LedgerEntry::Idle),
        };
        let Some(entries) = partition.all().map(entry).collect() else {
            return Ok(MethodEnd::NoAnomaly(
                "all reads have the same total, but not the same accounts",
            ));
        };
        let ledger = Ledger {
            partition,
            entries,
            accounts: accounts.len(),
            initial: self
                .initial
                .as_ref()
                .map(|all| all.values().copied().collect()),
        };
        ledger.examine(limits, |at| format!("account {}", names.name(accounts[at])))
    }

    fn check_totals<'a>(
        &self,
        partition: &BankPartition<'_>,
        reads: impl Iterator<Item = (usize, &'a Balances)>,
    ) -> Result<(), Refutation> {
        let total = |balances: &Balances| balances.values().sum::<i128>();
        let mut last = self
            .initial
            .as_ref()
            .map(|balances| (None, total(balances)));
        for (read, balances) in reads {
            let own = total(balances);
            if let Some((before, other)) = last
                .replace((Some(read), own))
                .filter(|(_, other)| *other != own)
            {
                return Err(partition.refutation("wrong total", |cite| {
                    let before = before.map_or("at the beginning".to_owned(), |at| {
                        format!("in {}", cite.of(at))
                    });
                    format!(
                        "Transfers keep the total, but it is {other} {before} and {own} in {}.",
                        cite.of(read)
                    )
                }));
            }
        }
        Ok(())
    }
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
