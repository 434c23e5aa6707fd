//! A model of one's own: a counter that only grows.
//!
//! ```console
//! $ cargo run -p sisyphus-checker --example custom_model
//! ```

use sisyphus_checker::{
    check::CheckLimits,
    models::{Model, ModelVerdict, TimedOperation, check_model},
};

/// A counter. Its answers are the numbers that it returns.
struct Counter;

enum CounterCall {
    Increment,
    Read,
}

impl Model for Counter {
    type Call = CounterCall;
    type Answer = u64;
    type State = u64;

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, call: &CounterCall, answer: Option<&u64>) -> Option<u64> {
        let after = match call {
            CounterCall::Increment => count + 1,
            CounterCall::Read => *count,
        };
        answer
            .is_none_or(|answer| *answer == after)
            .then_some(after)
    }
}

fn main() {
    let operation = |call, invoked, completed| TimedOperation {
        call,
        invoked,
        completed,
        revision: None,
    };
    // Two clients increment at the same time, and then one of them reads.
    let mut history = vec![
        operation(CounterCall::Increment, 0, Some((2, 2))),
        operation(CounterCall::Increment, 1, Some((3, 1))),
        operation(CounterCall::Read, 4, Some((5, 2))),
    ];
    let limits = CheckLimits::steps(1_000);
    assert_eq!(
        check_model(&Counter, &history, limits),
        ModelVerdict::Linearizable
    );
    history.push(operation(CounterCall::Read, 6, Some((7, 1))));
    let verdict = check_model(&Counter, &history, limits);
    println!("{verdict:?}");
    assert!(matches!(verdict, ModelVerdict::Violation { .. }));
}

// The example ends here.

#[test]
fn runs() {
    main();
}
