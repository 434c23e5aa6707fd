//! Properties of the checker, tested with thousands of histories: correct, altered and arbitrary ones.

use proptest::prelude::*;

use super::{
    Report, SEARCH_STEPS_MAX, Verdict, check, check_by_search, contradiction,
    limits::{CheckLimits, Effort},
    model::{ModelStep, RegisterState},
    register::Register,
    search::{SearchResult, search},
    tests::{cas, delete, get, put},
    witness,
    zones::{self, Zones},
};
use crate::{
    generate::{HistoryShape, correct_events, make_stale},
    history::{Call, Event, EventKind, History, InitialState, Outcome, Seen},
};

const LARGE: HistoryShape = HistoryShape {
    processes: 8,
    keys: 1,
    operations: 10_000,
    unknown_per_mille: 10,
    revisions: false,
    values: 0,
};

/// Checks a history and requires that hardly any placement is undone. Unlike seconds, steps are the same on
/// every machine; a hundred thousand take about 50 ms.
fn quick_check(events: Vec<Event>) -> Report {
    let history = History::pair(events).expect("sound events");
    let report = check(&history, SEARCH_STEPS_MAX);
    assert!(report.steps < 100_000, "{} steps: {report}", report.steps);
    report
}

#[test]
fn large_histories_on_one_key_are_judged_in_well_under_a_second() {
    let cases = [(1, 8, 0, 10), (2, 8, 5, 10), (3, 50, 0, 10), (4, 30, 5, 0)];
    for (seed, processes, values, unknown_per_mille) in cases {
        let shape = HistoryShape {
            processes,
            values,
            unknown_per_mille,
            ..LARGE
        };
        let report = quick_check(correct_events(shape, seed));
        assert_eq!(report.verdict, Verdict::Linearizable, "{report}");
        assert!(report.operations >= 9_000);
    }
}

#[test]
fn the_witness_alone_proves_a_healthy_history() {
    let shape = HistoryShape {
        revisions: true,
        keys: 10,
        unknown_per_mille: 0,
        ..LARGE
    };
    let report = quick_check(correct_events(shape, 7));
    assert_eq!((report.by_witness, report.steps), (10, 0));
}

#[test]
fn one_stale_read_in_a_large_history_is_found() {
    for (seed, revisions, processes) in [(1, false, 8), (2, true, 8), (3, false, 50)] {
        let shape = HistoryShape {
            revisions,
            processes,
            ..LARGE
        };
        let mut events = correct_events(shape, seed);
        let late = make_stale(&mut events);
        match quick_check(events).verdict {
            Verdict::Violation(violation) => {
                assert_eq!(violation.last().id, late);
                assert!(violation.operations.len() <= 6, "{violation}");
            }
            other => panic!("{other:?}"),
        }
    }
}

fn effort() -> Effort {
    Effort::new(CheckLimits::steps(1_000_000))
}

fn searched(register: &Register) -> bool {
    match search(register, &mut effort()) {
        SearchResult::Order(_) => true,
        SearchResult::Impossible => false,
        SearchResult::Stopped(_) => panic!("a small history exhausted a million steps"),
    }
}

/// Returns whether any order explains the register's operations, by trying all of them. This is the reference
/// implementation of the search, for a handful of operations only.
fn try_all_orders(register: &Register) -> bool {
    let known = register.known.iter();
    let known = known.map(|known| (known.invoked, Some(known.completed), known.step));
    let maybe = register.maybe.iter();
    let maybe = maybe.map(|maybe| (maybe.invoked, None, maybe.step));
    let left: Vec<_> = known.chain(maybe).collect();
    let mut beginnings = register.beginnings().into_iter();
    beginnings.any(|state| try_all(&left, state))
}

fn try_all(left: &[(u32, Option<u32>, ModelStep)], state: RegisterState) -> bool {
    let first_completion = left.iter().filter_map(|(_, completed, _)| *completed).min();
    let Some(first_completion) = first_completion else {
        return true;
    };
    left.iter().enumerate().any(|(at, (invoked, _, step))| {
        let Some(after) = state.after(*step).filter(|_| *invoked < first_completion) else {
            return false;
        };
        let mut rest = left.to_vec();
        rest.remove(at);
        try_all(&rest, after)
    })
}

/// Returns the register of all operations, which must have one key.
fn register_of(history: &History) -> Register {
    Register::new(history, &Vec::from_iter(0..history.len() as u32))
}

fn assert_agreement(history: &History) -> Result<bool, TestCaseError> {
    let register = register_of(history);
    let truth = try_all_orders(&register);
    prop_assert_eq!(searched(&register), truth);
    prop_assert!(
        truth || witness::order(&register).is_none(),
        "the witness accepted an impossible history"
    );
    match zones::judge(&register) {
        Zones::Order(_) => prop_assert!(truth, "the zones accepted an impossible history"),
        Zones::Contradiction(facts) => {
            let proved = contradiction::smallest(&register, facts, &mut effort());
            prop_assert!(!truth || proved.is_none());
        }
        Zones::Open => {}
    }
    if !truth {
        assert_smallest(&register)?;
    }
    Ok(truth)
}

/// Asserts that the contradiction is one, and that the rest is possible without any one of its facts.
fn assert_smallest(register: &Register) -> Result<(), TestCaseError> {
    let all = Vec::from_iter(0..register.known.len());
    let facts = contradiction::smallest(register, all, &mut effort());
    let facts = facts.expect("the register is impossible");
    let possible_without = |left_out: Option<&usize>| {
        let mut is_fact = vec![false; register.known.len()];
        let kept = facts.iter().filter(|fact| Some(*fact) != left_out);
        kept.for_each(|fact| is_fact[*fact] = true);
        try_all_orders(&register.relaxed(&is_fact))
    };
    prop_assert!(!possible_without(None));
    prop_assert!(
        facts.iter().all(|fact| possible_without(Some(fact))),
        "{facts:?}"
    );
    Ok(())
}

/// Generates one operation with any answer, possible or not: (call and answer, start, duration, is answered).
fn any_operation() -> impl Strategy<Value = (Call, Outcome, u8, u8, bool)> {
    let value = || prop::sample::select(vec!["a", "b", "c"]);
    let revision = || prop::option::weighted(0.3, 2..6_u64);
    let call = prop_oneof![
        (value(), revision()).prop_map(|(value, revision)| (put(value), Outcome::Put { revision })),
        (prop::option::of((value(), revision())), revision()).prop_map(|(found, revision)| {
            let seen = found.map(|(value, mod_revision)| Seen {
                value: value.into(),
                mod_revision,
            });
            (get(), Outcome::Get { seen, revision })
        }),
        (any::<bool>(), revision())
            .prop_map(|(deleted, revision)| (delete(), Outcome::Delete { deleted, revision })),
        (
            prop::option::of(value()),
            value(),
            any::<bool>(),
            revision()
        )
            .prop_map(|(expected, new, succeeded, revision)| {
                let outcome = Outcome::CompareAndSet {
                    succeeded,
                    revision,
                };
                (cas(expected, new), outcome)
            }),
    ];
    (call, 0..12_u8, 1..8_u8, prop::bool::weighted(0.7))
        .prop_map(|((call, outcome), at, lasts, answered)| (call, outcome, at, lasts, answered))
}

fn history_of(operations: Vec<(Call, Outcome, u8, u8, bool)>) -> History {
    let mut events = Vec::new();
    for (op, (call, outcome, at, lasts, answered)) in (0..).zip(operations) {
        let event = |kind| Event {
            process: op,
            op,
            time_us: 0,
            kind,
        };
        events.push((at, event(EventKind::Invoke(call))));
        if answered {
            events.push((at + lasts, event(EventKind::Ok(outcome))));
        }
    }
    events.sort_by_key(|(at, _)| *at);
    History::pair(events.into_iter().map(|(_, event)| event)).expect("sound events")
}

#[test]
fn a_placed_unknown_write_is_not_mistaken_for_an_answered_one() {
    let (deleted, revision) = (true, None);
    let deletion = |at, lasts, answered| {
        (
            delete(),
            Outcome::Delete { deleted, revision },
            at,
            lasts,
            answered,
        )
    };
    let mut history = history_of(vec![
        deletion(4, 6, true),
        deletion(0, 1, false),
        deletion(7, 3, true),
        (
            get(),
            Outcome::Get {
                seen: None,
                revision,
            },
            4,
            1,
            true,
        ),
        (put("a"), Outcome::Put { revision }, 4, 1, true),
    ]);
    history.initial = InitialState::Unknown;
    assert!(searched(&register_of(&history)));
}

/// A put overlaps the creation of a key, and is never read. It came first, and a deletion without an answer has undone it.
#[test]
fn a_put_may_be_undone_by_a_write_with_an_unknown_outcome() {
    let revision = None;
    let created = Outcome::CompareAndSet {
        succeeded: true,
        revision,
    };
    let deleted = Outcome::Delete {
        deleted: true,
        revision,
    };
    let seen = Some(Seen {
        value: "a".into(),
        mod_revision: None,
    });
    let read = Outcome::Get { seen, revision };
    let history = history_of(vec![
        (cas(None, "a"), created, 0, 3, true),
        (put("b"), Outcome::Put { revision }, 1, 4, true),
        (delete(), deleted, 2, 1, false),
        (put("c"), Outcome::Put { revision }, 4, 1, false),
        (get(), read.clone(), 7, 3, true),
        (get(), read, 8, 3, true),
    ]);
    assert!(assert_agreement(&history).unwrap());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_search_agrees_with_exhaustive_search(
        operations in prop::collection::vec(any_operation(), 0..6), unknown: bool,
    ) {
        let mut history = history_of(operations);
        if unknown {
            history.initial = InitialState::Unknown;
        }
        assert_agreement(&history)?;
    }

    #[test]
    fn all_methods_agree_on_correct_and_altered_histories(
        seed: u64, revisions: bool, values in 0..4_u64, unknown_per_mille in 0..400_u64, alter: bool,
    ) {
        let shape = HistoryShape { processes: 3, keys: 1, operations: 7, unknown_per_mille, revisions, values };
        let mut events = correct_events(shape, seed);
        if alter && events.iter().any(|event| matches!(&event.kind, EventKind::Ok(Outcome::Get { seen: Some(_), .. }))) {
            make_stale(&mut events);
        }
        let mut history = History::pair(events).expect("sound events");
        let possible = assert_agreement(&history)?;
        prop_assert!(possible || alter);
        history.initial = InitialState::Unknown;
        let possible_from_any = assert_agreement(&history)?;
        prop_assert!(possible_from_any || !possible, "absent is one of the unknown states");
    }

    #[test]
    fn the_zones_agree_with_the_search_on_larger_histories(seed: u64, processes in 2..12_u64, alter: bool) {
        let shape = HistoryShape { processes, keys: 1, operations: 60, unknown_per_mille: 30, revisions: false, values: 0 };
        let mut events = correct_events(shape, seed);
        if alter && events.iter().any(|event| matches!(&event.kind, EventKind::Ok(Outcome::Get { seen: Some(_), .. }))) {
            make_stale(&mut events);
        }
        let history = History::pair(events).expect("sound events");
        let (one, other) = (check(&history, 1_000_000), check_by_search(&history, 1_000_000));
        let is_violation = |report: &Report| matches!(report.verdict, Verdict::Violation(_));
        prop_assert_eq!(is_violation(&one), is_violation(&other));
    }

    #[test]
    fn the_end_of_a_history_is_possible_from_an_unknown_state(seed: u64, revisions: bool, values in 0..4_u64, kept in 1..8_usize) {
        let shape = HistoryShape { processes: 1, keys: 1, operations: 12, unknown_per_mille: 0, revisions, values };
        let mut history = History::pair(correct_events(shape, seed)).expect("sound events");
        history.initial = InitialState::Unknown;
        history.operations.drain(..history.len().saturating_sub(kept));
        prop_assert!(assert_agreement(&history)?);
    }
}
