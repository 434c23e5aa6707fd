//! The bounds of a balance. They can only refute.
//!
//! From one read to a later one, a balance gains at least the increases that lie wholly between them, and loses at most the
//! decreases that may lie between them. The same holds with all signs reversed. Each read is compared with the earlier read that
//! bounds it most tightly, so the bounds do not widen with every unknown outcome.

use super::Ledger;
use crate::models::finding::Refutation;

/// Checks all reads of all accounts.
pub(super) fn check<C, A>(
    ledger: &Ledger<'_, C, A>,
    name: impl Fn(usize) -> String,
) -> Result<(), Refutation> {
    let partition = ledger.partition;
    // Each event with its time, its operation, and whether it is a completion.
    let events_of = |at: usize| {
        let completion = partition.answer(at).map(|_| partition.completed(at));
        let completion = completion.map(|time| (time, at, true));
        [Some((partition.invoked(at), at, false)), completion]
    };
    let mut events: Vec<_> = partition.all().flat_map(events_of).flatten().collect();
    events.sort_unstable();
    let bound = |side: usize| {
        let initial = ledger
            .initial
            .as_ref()
            .map(|all| all[side / 2] * sign(side));
        LowerBound::new(initial)
    };
    let mut bounds: Vec<LowerBound> = (0..2 * ledger.accounts).map(bound).collect();
    // The bounds as they were at the invocation of each read in progress.
    let mut begun = rustc_hash::FxHashMap::default();
    for (_, operation, is_completion) in events {
        let is_known = partition.answer(operation).is_some();
        for (account, gain) in ledger.gains(operation) {
            for side in [2 * account, 2 * account + 1] {
                bounds[side].count(gain * sign(side), is_completion, is_known);
            }
        }
        let Some(balances) = ledger.read(operation) else {
            continue;
        };
        let Some(before) = begun.remove(&operation) else {
            begun.insert(operation, bounds.clone());
            continue;
        };
        for (side, (bound, before)) in bounds.iter_mut().zip(Vec::into_iter(before)).enumerate() {
            let balance = balances[side / 2] * sign(side);
            if let Some((least, anchor)) = bound.read(&before, balance, operation) {
                let (least, name) = (least * sign(side), name(side / 2));
                return Err(explain(ledger, (anchor, operation), side, least, &name));
            }
        }
    }
    Ok(())
}

/// Each account has two sides: its lower bound, and the lower bound of its negation.
fn sign(side: usize) -> i128 {
    if side.is_multiple_of(2) { 1 } else { -1 }
}

/// An earlier read, or `None` for the beginning, with its balance less the changes that it may contain.
type Anchor = Option<(i128, Option<usize>)>;

/// The lower bound of a balance as the events pass.
#[derive(Clone, Copy, Default)]
struct LowerBound {
    /// The sums of the increases with an answer that have begun, and that have ended.
    increases: [i128; 2],
    /// The sums of the decreases that have begun, and that have ended.
    decreases: [i128; 2],
    /// The best anchor for a bound without the increases, and for one with them.
    anchors: [Anchor; 2],
}

impl LowerBound {
    fn new(initial: Option<i128>) -> LowerBound {
        LowerBound {
            anchors: [initial.map(|initial| (initial, None)); 2],
            ..LowerBound::default()
        }
    }

    fn count(&mut self, gain: i128, is_completion: bool, is_known: bool) {
        match gain < 0 {
            true => self.decreases[usize::from(is_completion)] += gain,
            false if is_known => self.increases[usize::from(is_completion)] += gain,
            false => {}
        }
    }

    /// Processes the completion of a read that began at `before`. Returns the bound that it breaks, with its anchor.
    fn read(
        &mut self,
        before: &LowerBound,
        balance: i128,
        read: usize,
    ) -> Option<(i128, Option<usize>)> {
        let increases = [(0, 0), (before.increases[1], self.increases[0])];
        for (at, (certain, possible)) in increases.into_iter().enumerate() {
            if let Some((base, anchor)) = before.anchors[at] {
                let least = base + certain + self.decreases[0];
                if balance < least {
                    return Some((least, anchor));
                }
            }
            let own = Some((balance - possible - before.decreases[1], Some(read)));
            self.anchors[at] = self.anchors[at].max(own);
        }
        None
    }
}

fn explain<C, A>(
    ledger: &Ledger<'_, C, A>,
    (anchor, read): (Option<usize>, usize),
    side: usize,
    bound: i128,
    name: &str,
) -> Refutation {
    let (anomaly, extreme) = match sign(side) {
        1 => ("read too low", "least"),
        _ => ("read too high", "most"),
    };
    let (partition, account) = (ledger.partition, side / 2);
    let balance = |read| ledger.read(read).map_or(0, |balances| balances[account]);
    let is_between = |at: &usize| {
        let mut gains = ledger.gains(*at);
        gains.any(|(changed, gain)| changed == account && gain * sign(side) > 0)
            && anchor.is_none_or(|anchor| partition.precedes(anchor, *at))
            && partition.precedes(*at, read)
    };
    partition.refutation(anomaly, |cite| {
        let since = match anchor {
            Some(anchor) => format!(
                "{} returned {} for {name}",
                cite.of(anchor),
                balance(anchor)
            ),
            None => {
                let initial = ledger.initial.as_ref().map_or(0, |all| all[account]);
                format!("At the beginning {name} was {initial}")
            }
        };
        let last = partition.all().rfind(is_between);
        let last = last.map(|last| format!(", such as {},", cite.of(last)));
        format!(
            "{since}; the changes since then{} leave at {extreme} {bound}, but {} returned {}.",
            last.unwrap_or_default(),
            cite.of(read),
            balance(read)
        )
    })
}
