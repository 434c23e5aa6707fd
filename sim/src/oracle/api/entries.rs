//! The entries of the log that calls have caused.

use bytes::Bytes;
use sisyphus::{
    machine::{AuthChange, Caller, Command, Outcome, Refusal, Request, tag_of_command},
    types::{LogPosition, Revision},
};
use sisyphus_sim_core::{api::ApiRequest, oracle::Violation, trace::describe_difference};

use super::{requests, window::CallWindow};
use crate::oracle::reference::StoreMoment;

/// An entry that a call has caused.
pub(super) struct CausedEntry {
    pub at: LogPosition,
    /// The revision before its changes, if it has any; otherwise that of its reply.
    pub before: Revision,
    /// The command, as the request means it.
    pub request: Request,
    pub outcome: Outcome,
    pub has_effect: bool,
    /// True if it only reads, for a write. Before cluster version 4 a node so checks that the ranges of the write fit.
    pub is_preliminary: bool,
}

/// Returns true if the same command may come from no call: from a leader that compacts the history or ends a lease, or from the
/// operator of the fault `alarm`, who sets the alarm of all members.
pub(super) fn may_be_upkeep(command: &Bytes, has_alarm_fault: bool) -> bool {
    let is_upkeep = |command: Command| {
        command.caller == Caller::Anonymous
            && match command.request {
                Request::Compact(_) | Request::LeaseRevoke(_) => true,
                Request::Alarm { member, .. } => has_alarm_fault && member.0 == 0,
                _ => false,
            }
    };
    tag_of_command(command).is_none() && Command::decode(command.clone()).is_ok_and(is_upkeep)
}

/// Checks a command that a call has caused: it names the caller, and has the effect that the request asks for.
pub(super) fn caused_entry(
    window: &CallWindow<'_>,
    before: StoreMoment<'_>,
    at: LogPosition,
    command: &Command,
    has_tag: bool,
) -> Result<CausedEntry, Violation> {
    let request = &window.facts.request;
    let (outcome, effect) = before.execute(&command.caller, &command.request);
    let has_effect = before.is_changed_by(&effect);
    let is_permitted = match (&command.caller, &command.request) {
        (Caller::Cluster, Request::Auth(AuthChange::Enable { .. })) => {
            matches!(request, ApiRequest::Authenticate(_))
                && (!has_effect || before.users().secret.is_empty())
        }
        (Caller::Cluster, _) => request.is_blocking(),
        // A node that does not know the cluster version yet names no caller.
        (caller, _) => window.callers.contains(caller) || !has_tag && *caller == Caller::Anonymous,
    };
    if !is_permitted {
        let caller = match &command.caller {
            Caller::Anonymous => "an anonymous client".to_owned(),
            Caller::User(user) => {
                format!("{}, as of revision {} of the users", user.name, user.as_of)
            }
            Caller::Cluster => "the cluster itself".to_owned(),
        };
        let what = format!("entry {at} is executed for {caller}");
        return Err(Violation::new("PERM", what));
    }
    if before.shards().is_some() && outcome.is_ok() && !may_have_been_permitted(window, command) {
        let what = format!("entry {at} uses a lease with keys that its caller may not write");
        return Err(Violation::new("PERM", what));
    }
    let mut entry = CausedEntry {
        at,
        before: match &outcome {
            Ok(reply) => reply.revision - Revision::from(!effect.changes.is_empty()),
            Err(_) => before.revision(),
        },
        request: command.request.clone(),
        outcome,
        has_effect,
        is_preliminary: false,
    };
    let has_steps = request.is_blocking() || matches!(request, ApiRequest::Authenticate(_));
    // Members of release 0.2 read the whole of a range that is sorted afterwards.
    let is_for_older = !has_tag || !window.facts.has_whole_ranges;
    let is_too_large = is_for_older && matches!(entry.outcome, Err(Refusal::ReplyTooLarge { .. }));
    let translated = requests::translate(window.facts, Some(&command.request));
    match translated.command.filter(|_| translated.defects.is_empty()) {
        _ if has_steps || is_too_large => {}
        Some(Request::Txn(meant))
            if meant.writes() && matches!(&command.request, Request::Txn(txn) if !txn.writes()) =>
        {
            entry.is_preliminary = true;
        }
        Some(meant) => {
            let (outcome, meant_effect) = before.execute(&command.caller, &meant);
            if meant_effect != effect {
                let difference = describe_difference(&effect, &meant_effect);
                return Err(Violation::new(
                    "API",
                    format!("entry {at} does something else: {difference}"),
                ));
            }
            (entry.request, entry.outcome) = (meant, outcome);
        }
        None if has_effect => {
            return Err(Violation::new("API", format!("entry {at} has an effect")));
        }
        None => {}
    }
    Ok(entry)
}

/// Returns true if the caller of a command could write the keys of its leases at some time during the call.
fn may_have_been_permitted(window: &CallWindow<'_>, command: &Command) -> bool {
    let mut moments = window.reference.since(window.start.fresh);
    moments.any(|moment| {
        moment
            .check_leases(&command.caller, &command.request)
            .is_ok()
    })
}

#[cfg(test)]
mod tests {
    use sisyphus::types::NodeId;

    use super::*;

    #[test]
    fn only_the_alarm_that_the_operator_of_a_fault_sets_may_be_upkeep() {
        let alarm = |member| {
            let request = Request::Alarm {
                member: NodeId(member),
                is_active: true,
            };
            Command::anonymous(request).encode()
        };
        assert!(may_be_upkeep(&alarm(0), true));
        assert!(!may_be_upkeep(&alarm(0), false));
        assert!(!may_be_upkeep(&alarm(2), true));
    }
}
