//! A lock with `acquire` and `release`.

use super::{
    Judgement, Model,
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial, search_alone},
};
use crate::input::{ActionTable, Datum};

/// A lock that one client can hold.
struct MutexModel {
    /// The lock is free at the beginning; otherwise its state is unknown.
    begins_free: bool,
}

/// A request to the lock.
enum MutexCall {
    Acquire,
    Release,
}

impl Model for MutexModel {
    type Call = MutexCall;
    type Answer = ();
    /// `true` while the lock is held; `None` if that is unknown.
    type State = Option<bool>;

    fn init(&self) -> Option<bool> {
        self.begins_free.then_some(false)
    }

    fn step(
        &self,
        is_held: &Option<bool>,
        call: &MutexCall,
        _: Option<&()>,
    ) -> Option<Option<bool>> {
        let after = Some(matches!(call, MutexCall::Acquire));
        (*is_held != after).then_some(after)
    }
}

/// Judges a history of locks.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    let begins_free = match premises.initial_value()? {
        Some(Datum::Nil) => true,
        None => false,
        Some(_) => {
            return Err(in_initial(
                "a lock has no value; use absent or unknown".to_owned(),
            ));
        }
    };
    let history = TypedHistory::of(actions, |_, action| {
        let call = match action.function {
            "acquire" | "lock" => MutexCall::Acquire,
            "release" | "unlock" => MutexCall::Release,
            other => return Err(foreign(other, "acquire, release")),
        };
        Ok([(call, Some(()))])
    })?;
    Ok(history.judge(
        &MutexModel { begins_free },
        inquiry,
        search_alone,
        |is_held, _| {
            (if *is_held == Some(true) {
                "held"
            } else {
                "free"
            })
            .to_owned()
        },
    ))
}
