//! Verification of an order of operations on any model. Every positive verdict rests on it, whichever method found the order.

use super::{Model, TimedOperation};

/// Returns whether `order` explains all answers: it has every operation with an answer and none twice, no operation comes
/// after one that began after its completion, and the model gives each answer.
pub(super) fn holds<M: Model>(
    model: &M,
    operations: &[&TimedOperation<M::Call, M::Answer>],
    order: &[usize],
) -> bool {
    let mut is_placed = vec![false; operations.len()];
    let mut latest_invocation = 0;
    let end = order.iter().try_fold(model.init(), |state, at| {
        let operation = operations[*at];
        let completed = operation.completed.as_ref();
        latest_invocation = latest_invocation.max(operation.invoked);
        let is_late = completed.is_some_and(|(completed, _)| *completed < latest_invocation);
        if std::mem::replace(&mut is_placed[*at], true) || is_late {
            return None;
        }
        model.advance(state, &operation.call, completed.map(|(_, answer)| answer))
    });
    let mut placed = operations.iter().zip(is_placed);
    end.is_some() && placed.all(|(operation, is_placed)| is_placed || operation.completed.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hands out the numbers from 1.
    struct TicketMachine;

    impl Model for TicketMachine {
        type Call = ();
        type Answer = u8;
        type State = u8;

        fn init(&self) -> u8 {
            0
        }

        fn step(&self, last: &u8, (): &(), answer: Option<&u8>) -> Option<u8> {
            Some(last + 1).filter(|next| answer.is_none_or(|answer| answer == next))
        }
    }

    #[test]
    fn only_a_complete_order_that_keeps_time_and_answers_holds() {
        let replays = |lost_at, ticket, order: &[usize]| {
            let operation = |invoked, completed| TimedOperation {
                call: (),
                invoked,
                completed,
                revision: None,
            };
            holds(
                &TicketMachine,
                &[&operation(lost_at, None), &operation(1, Some((2, ticket)))],
                order,
            )
        };
        assert!(replays(0, 2, &[0, 1]));
        assert!(replays(0, 1, &[1]), "an unknown outcome may have no effect");
        assert!(!replays(0, 2, &[1, 0]), "the answer is wrong");
        assert!(!replays(0, 2, &[0]), "an answer is left out");
        assert!(!replays(0, 3, &[0, 0, 1]), "an operation is used twice");
        assert!(
            !replays(3, 2, &[0, 1]),
            "the first began after the second ended"
        );
    }
}
