//! Every model agrees with brute force on random files. `CHECKER_HISTORIES` sets their number for each model.

use fastrand::Rng;
use serde_json::{Value, json};

use crate::{
    brute_force::{Attempt, Cells, Deed, Told, is_linearizable, outcomes},
    judge, judge_within,
};

/// Values whose digits can be joined in several ways.
const VALUES: [i64; 3] = [1, 2, 11];

/// The form of random histories.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// Few values, and all functions.
    Any,
    /// Every value is written once, and nothing is removed or overwritten.
    Unique,
    /// The same, but elements are removed and keys are overwritten.
    Changing,
}

fn deed(model: &str, form: Form, values: &mut i64, rng: &mut Rng) -> Deed {
    let written = *values;
    let mut value = |rng: &mut Rng| {
        *values += 1;
        match form {
            Form::Any => VALUES[rng.usize(..3)],
            Form::Unique | Form::Changing => *values,
        }
    };
    match (model, rng.u8(..8)) {
        ("set", 3 | 4) if form == Form::Changing => Deed::Remove(rng.i64(written - 1..=written)),
        ("set", 3) if form == Form::Unique => Deed::Read,
        ("counter", 3..) if form == Form::Unique => Deed::Increase(rng.i64(1..4)),
        ("registers" | "text" | "set" | "counter", 0..3) => Deed::Read,
        ("registers", 3) => Deed::Delete(rng.bool()),
        ("registers", 4) => Deed::Swap(value(rng), value(rng)),
        ("registers", _) | ("text", 3) => Deed::Write(value(rng)),
        ("text", _) => Deed::Append(value(rng)),
        ("set", 3) => Deed::Remove(value(rng)),
        ("set", _) => Deed::Insert(value(rng)),
        ("counter", _) => Deed::Increase(rng.i64(-1..3)),
        ("queue" | "fifo-queue", 0..3) => Deed::Dequeue(model != "queue"),
        ("queue" | "fifo-queue", 3) => Deed::Drain(model != "queue"),
        ("queue" | "fifo-queue", _) => Deed::Enqueue(value(rng)),
        ("mutex", _) => Deed::Lock(rng.bool()),
        ("bank", 0..4) => Deed::Audit,
        ("bank", _) => Deed::Transfer(rng.usize(..2), rng.i64(1..3)),
        _ => {
            let steps = 0..rng.u8(1..4);
            let step = |_| {
                let functions: &[char] = match form {
                    Form::Any => &['r', 'r', 'r', 'a', 'a', 'a', 'w'],
                    Form::Unique => &['r', 'a'],
                    Form::Changing => &['r', 'w'],
                };
                (
                    functions[rng.usize(..functions.len())],
                    rng.usize(..2),
                    value(rng),
                )
            };
            Deed::Transaction(steps.map(step).collect())
        }
    }
}

/// Returns the state of an absent system, and a stated one with its flag.
fn beginnings(model: &str) -> [(Cells, &'static str); 2] {
    let (empty, one) = ([vec![], vec![]], [vec![1], vec![1]]);
    let zero = [vec![0], vec![0]];
    match model {
        "counter" => [(zero, ""), (one, "--initial 1")],
        "bank" => [(zero, "--initial absent"), (one, "--initial 1")],
        "mutex" => [(empty.clone(), ""), (empty, "--initial absent")],
        "registers" | "text" => [(empty, ""), (one, "--initial 1 --nil-read absent")],
        _ => [(empty, ""), (one, "--initial [1] --nil-read absent")],
    }
}

/// Returns all states that can make a difference at the beginning of a single system.
fn any_beginnings(model: &str, attempts: &[Attempt]) -> Vec<Cells> {
    let told = || {
        attempts
            .iter()
            .flat_map(|attempt| attempt.told.iter().flatten())
    };
    let mut lists = vec![vec![], vec![9], vec![1], vec![2], vec![1, 1]];
    match model {
        "counter" => lists = (-30..30).map(|count| vec![count]).collect(),
        "bank" => {
            return (-30..30)
                .flat_map(|one| [0, 2].map(|sum| [vec![one], vec![sum - one]]))
                .collect();
        }
        "set" => {
            lists = (0..8)
                .map(|bits| {
                    (0..3)
                        .filter(|at| bits >> at & 1 == 1)
                        .map(|at| VALUES[at])
                        .collect()
                })
                .collect()
        }
        _ => lists.extend(told().flat_map(|list| (1..=list.len()).map(|end| list[..end].to_vec()))),
    }
    lists.sort();
    lists.dedup();
    let seconds = &lists[..if model == "transactions" {
        lists.len()
    } else {
        1
    }];
    let pairs = lists.iter().map(|first| {
        seconds
            .iter()
            .map(move |second| [first.clone(), second.clone()])
    });
    pairs.flatten().collect()
}

/// Runs a system that sometimes returns to an earlier state. Returns the operations, and whether each one failed.
fn simulate(
    (model, form): (&str, Form),
    start: &Cells,
    systems: usize,
    rng: &mut Rng,
) -> Vec<(Attempt, bool)> {
    let mut states = [vec![start.clone()], vec![start.clone()]];
    let (mut values, slowness) = (20, rng.usize(..3) * 6);
    let (count, faults) = if form == Form::Any { (7, 3) } else { (9, 8) };
    let operation = |at: usize| {
        let (system, deed) = (rng.usize(..systems), deed(model, form, &mut values, rng));
        let states = &mut states[system];
        let known = states.len();
        let state = &states[if rng.u8(..faults) == 0 {
            rng.usize(..known)
        } else {
            known - 1
        }];
        let (is_lost, has_effect) = (rng.u8(..5) == 0, rng.bool());
        let outcome = rng
            .choice(outcomes(state, &deed))
            .filter(|_| rng.u8(..20) > 0);
        let has_failed = outcome.is_none() && !is_lost;
        let (after, told) = outcome.unzip();
        states.extend(after.filter(|_| !is_lost || has_effect));
        // The last digit makes all times different.
        let began = 10 * (20 + 4 * at - rng.usize(1..6 + slowness / 2)) + at;
        let ended = 10 * (20 + 4 * at + rng.usize(0..5 + slowness / 2)) + at;
        (
            Attempt {
                system,
                deed,
                began,
                ended,
                told: told.filter(|_| !is_lost),
            },
            has_failed,
        )
    };
    (0..count).map(operation).collect()
}

/// Returns the function and the value of an invocation, or of an answer.
fn spell(model: &str, deed: &Deed, told: Option<&Told>) -> (&'static str, Value) {
    let first = told.and_then(|told| told.first());
    let joined = |digits: &Vec<i64>| digits.iter().map(i64::to_string).collect::<String>();
    match deed {
        Deed::Read if model == "set" => (
            "read",
            json!(first.map(|set| set.iter().rev().collect::<Vec<_>>())),
        ),
        Deed::Read if model == "counter" => ("read", json!(first.map(|count| count[0]))),
        Deed::Read => (
            "read",
            json!(first.filter(|digits| !digits.is_empty()).map(joined)),
        ),
        Deed::Write(value) => ("write", json!(value)),
        Deed::Delete(_) => ("delete", Value::Null),
        Deed::Swap(old, new) => ("cas", json!([old, new])),
        Deed::Append(value) => ("append", json!(value)),
        Deed::Transaction(steps) => {
            let mut reads = told.into_iter().flatten();
            let steps = steps.iter().map(|(function, cell, value)| match function {
                'r' => json!(["r", cell, reads.next()]),
                'w' => json!(["w", cell, [value]]),
                _ => json!(["append", cell, value]),
            });
            ("txn", steps.collect())
        }
        Deed::Insert(value) | Deed::Increase(value) => ("add", json!(value)),
        Deed::Remove(value) => ("remove", json!(value)),
        Deed::Enqueue(value) => ("enqueue", json!(value)),
        Deed::Dequeue(_) => ("dequeue", json!(first.and_then(|taken| taken.first()))),
        Deed::Drain(_) => ("drain", json!(first)),
        Deed::Lock(takes) => (if *takes { "acquire" } else { "release" }, Value::Null),
        Deed::Transfer(from, amount) => (
            "transfer",
            json!({"from": from, "to": 1 - from, "amount": amount}),
        ),
        Deed::Audit => (
            "read",
            json!(told.map(|told| json!({"0": told[0][0], "1": told[1][0]}))),
        ),
    }
}

/// Writes the operations as JSON or EDN: in the order of time, or else as the joined logs of their clients.
fn file(
    model: &str,
    operations: &[(Attempt, bool)],
    has_keys: bool,
    is_joined: bool,
    rng: &mut Rng,
) -> String {
    let (has_pairs, is_edn) = (rng.bool(), rng.bool());
    let mut events = Vec::new();
    for (process, (attempt, has_failed)) in operations.iter().enumerate().rev() {
        let end = match attempt.told {
            Some(_) => "ok",
            None if *has_failed => "fail",
            None => "info",
        };
        for (kind, time, told) in [
            ("invoke", attempt.began, None),
            (end, attempt.ended, attempt.told.as_ref()),
        ] {
            let (function, value) = spell(model, &attempt.deed, told);
            let mut event = json!({"process": process, "type": kind, "f": function, "value": value, "time": time});
            match has_keys {
                true if has_pairs => event["value"] = json!([attempt.system, value]),
                true => event["key"] = json!(attempt.system),
                false => {}
            }
            if let (Deed::Delete(true), Some(told)) = (&attempt.deed, told) {
                event["deleted"] = json!(told[0][0] == 1);
            }
            events.push((
                time,
                if is_edn {
                    edn(&event)
                } else {
                    event.to_string()
                } + "\n",
            ));
        }
    }
    events.sort_by_key(|(time, _)| if is_joined { 0 } else { *time });
    events.into_iter().map(|(_, line)| line).collect()
}

fn edn(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Array(elements) => format!(
            "[{}]",
            elements.iter().map(edn).collect::<Vec<_>>().join(" ")
        ),
        Value::Object(entries) => {
            let entries = entries
                .iter()
                .map(|(name, value)| format!(":{name} {}", edn(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

/// Returns the number of histories for each test.
pub fn histories() -> u64 {
    std::env::var("CHECKER_HISTORIES").map_or(1_000, |count| count.parse().unwrap())
}

/// `decided` is the share of the histories, in percent, that the method of the workload must decide without the search.
fn agrees_with_brute_force(model: &str, form: Form, decided: u64) {
    let count = histories();
    let (mut seen, mut by_method) = ([0; 3], 0);
    for seed in 0..count {
        let rng = &mut Rng::with_seed(seed);
        let (start, flag) = beginnings(model)[rng.usize(..2)].clone();
        let (systems, is_joined) = (rng.usize(1..3), rng.bool());
        let operations = simulate((model, form), &start, systems, rng);
        let text = file(model, &operations, systems > 1, is_joined, rng);
        let attempts = operations.into_iter().filter(|(_, has_failed)| !has_failed);
        let attempts: Vec<Attempt> = attempts.map(|(attempt, _)| attempt).collect();
        // Too many beginnings of a set of unique values would have to be tried.
        let may_be_unknown = !model.ends_with("queue") && (model != "set" || form == Form::Any);
        let (starts, flag) = match systems == 1 && may_be_unknown && rng.u8(..3) == 0 {
            true => (any_beginnings(model, &attempts), "--initial unknown"),
            false => (vec![start], flag),
        };
        let expected = match attempts.iter().any(|attempt| attempt.told.is_some()) {
            true => u8::from(
                !starts
                    .into_iter()
                    .any(|start| is_linearizable(&[start.clone(), start], &attempts)),
            ),
            false => 2,
        };
        let flags = format!(
            "--model {model} {flag} {}",
            if is_joined { "--clock-error 0" } else { "" }
        );
        let answer = judge(&text, &flags);
        let code = answer.as_ref().map_or(2, |answer| answer.code);
        assert_eq!(
            code, expected,
            "seed {seed}; save these lines and pass {flags}\n{text}{answer:?}"
        );
        seen[usize::from(code)] += 1;
        by_method += u64::from(
            decided > 0 && judge_within(&text, &flags, 0).is_ok_and(|alone| alone.code == code),
        );
    }
    assert!(
        100 * by_method >= decided * count,
        "the method decided {by_method} of {count}"
    );
    assert!(
        seen[0].min(seen[1]) >= count / 50,
        "both verdicts occur: {seen:?}"
    );
}

macro_rules! models {
    ($($test:ident: $model:literal $form:ident $decided:literal,)*) => {
        $(#[test]
        fn $test() {
            agrees_with_brute_force($model, Form::$form, $decided);
        })*
    };
}

models! {
    registers_agree: "registers" Any 0,
    texts_agree: "text" Any 0,
    transactions_agree: "transactions" Any 0,
    list_appends_agree: "transactions" Unique 90,
    register_transactions_agree: "transactions" Changing 90,
    sets_agree: "set" Any 0,
    growing_sets_agree: "set" Unique 95,
    shrinking_sets_agree: "set" Changing 10,
    counters_agree: "counter" Any 90,
    growing_counters_agree: "counter" Unique 90,
    queues_agree: "queue" Any 0,
    queues_of_unique_elements_agree: "queue" Unique 45,
    fifo_queues_agree: "fifo-queue" Any 0,
    fifo_queues_of_unique_elements_agree: "fifo-queue" Unique 45,
    locks_agree: "mutex" Any 0,
    banks_agree: "bank" Any 90,
}
