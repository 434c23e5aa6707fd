//! The comparison of a response or an error with all that a server may give.

use sisyphus::{
    cluster::Roster,
    machine::{Access, KeyRange, Request},
    rpc::{
        etcd::{TOO_MANY_REQUESTS, is_not_done},
        proto::etcdserverpb as pb,
    },
};
use sisyphus_sim_core::{
    api::{ApiRequest, ApiResponse},
    oracle::{OracleResult, Violation},
    trace::describe_difference,
};
use tonic::{Code, Status};

use super::{
    ApiOracles, CallRecord,
    encoding::{ExpectedError, HeaderBase, RightAnswer},
    reads::ReadCheck,
    requests,
    window::CallWindow,
};

/// The error of a call that requires a leader while there is none.
const NO_LEADER: &str = "etcdserver: no leader";

impl ApiOracles {
    /// Checks a response or an error.
    pub(super) fn check_answer(
        &mut self,
        window: &CallWindow<'_>,
        call: &mut CallRecord,
        result: &Result<ApiResponse, Status>,
        roster: Option<&Roster>,
    ) -> OracleResult {
        result.as_ref().err().map_or(Ok(()), check_whole_text)?;
        let facts = window.facts;
        let requests::TranslatedRequest { command, defects } = requests::translate(facts, None);
        let lacks_leader = facts.requires_leader && facts.is_leader_absent && !facts.has_leader;
        let mut expected: Vec<RightAnswer> = defects.iter().cloned().map(Err).collect();
        if facts.requires_leader {
            expected.push(Err(ExpectedError::new(Code::Unavailable, NO_LEADER)));
        }
        if lacks_leader {
            return compare(result, expected);
        }
        if call.is_repeated {
            return check_private(window, result);
        }
        if result
            .as_ref()
            .is_err_and(|status| self.is_unserved(&facts.request, status))
        {
            return Ok(());
        }
        expected.extend(window.denials().map(|error| Err(error.into())));
        let response = result.as_ref().ok();
        let header = check_header(window, response)?;
        if let Some(ApiResponse::Watch(response)) = response {
            let opened = CallWindow::new(
                window.reference,
                facts,
                call.start,
                &self.logins,
                (false, window.now_us),
            );
            return call.watches.check(&opened, &self.logins, header, response);
        }
        let check = ReadCheck {
            window,
            header,
            response,
            roster,
            has_etcd_settings: self.has_etcd_settings,
        };
        if !defects.is_empty() {
            // The state machine finds some defects itself, after it has checked the caller.
            expected.extend(written(&check, call).into_iter().filter(Result::is_err));
            expected.extend(lease_denials(window, command.as_ref()));
        } else if window.may_admit() || response.is_none() {
            let mut served = written(&check, call);
            served.extend(lease_denials(window, command.as_ref()));
            served.extend(check.expected());
            served.extend(self.leases.expected(&check, call)?);
            served.extend(self.locks.expected(&check, call));
            if !window.may_admit() {
                // Any other error would show that a stranger's request was executed.
                served.retain(|answer| answer.as_ref().is_err_and(ExpectedError::is_denial));
            }
            expected.extend(served);
        }
        compare(result, expected)
    }

    /// Returns true if an error says that the cluster could not execute the call, as faults may cause at any time.
    fn is_unserved(&self, request: &ApiRequest, status: &Status) -> bool {
        let says = |text| status.message().contains(text);
        match status.code() {
            Code::Unavailable => !says(NO_LEADER),
            Code::Internal => !self.is_calm && !is_not_done(status),
            Code::DeadlineExceeded => true,
            Code::ResourceExhausted => {
                let is_shortage = says("space") || says(TOO_MANY_REQUESTS);
                says("backups are in progress")
                    || !self.is_calm && is_shortage && is_not_done(status)
            }
            Code::FailedPrecondition => {
                says("needs cluster version") || request.is_refused_snapshot(status)
            }
            _ => false,
        }
    }
}

/// Checks that nothing follows a message that etcd defines. Its Go client would not recognise the error.
fn check_whole_text(status: &Status) -> OracleResult {
    let rows = include_str!("../../../../tests/data/etcd-errors.tsv").lines();
    let defined = rows.filter_map(|row| Some(row.split_once('\t')?.1));
    let message = status.message();
    let begun = defined.filter(|it| message.starts_with(it));
    match begun.max_by_key(|it| it.len()) {
        Some(begun) if begun != message => Err(Violation::new(
            "API",
            format!("the error {message:?} continues after etcd's {begun:?}"),
        )),
        _ => Ok(()),
    }
}

/// Checks that a put with a used identity, which may get the reply to another caller, returns only a key that its own may read.
fn check_private(window: &CallWindow<'_>, result: &Result<ApiResponse, Status>) -> OracleResult {
    let Ok(ApiResponse::Put(pb::PutResponse {
        prev_kv: Some(kv), ..
    })) = result
    else {
        return Ok(());
    };
    let keys = KeyRange::single(kv.key.clone());
    let mut cases = window.cases(window.start.fresh);
    if !window.facts.has_whole_ranges
        || cases.any(|(moment, caller)| moment.users().check(caller, Access::Read, &keys).is_ok())
    {
        return Ok(());
    }
    let key = kv.key.escape_ascii();
    let what = format!("the response has the key \"{key}\", which the caller may not read");
    Err(Violation::new("PERM", what))
}

/// Checks that a header names the node, and a revision that the store has reached. Returns it.
fn check_header(
    window: &CallWindow<'_>,
    response: Option<&ApiResponse>,
) -> Result<HeaderBase, Violation> {
    let found = response.and_then(ApiResponse::header);
    let header = pb::ResponseHeader {
        cluster_id: window.facts.cluster,
        member_id: window.facts.node.0,
        ..found.unwrap_or_default()
    };
    // An event of a watch has its own revision, however old.
    let least = match response {
        Some(ApiResponse::Watch(watch)) if !watch.events.is_empty() => 1,
        // Stale reads and watches are at the revision that all shards have reached.
        Some(ApiResponse::Watch(_) | ApiResponse::Range(_) | ApiResponse::RangeStream(_))
            if window.reference.now().shards().is_some() =>
        {
            1
        }
        _ => window
            .reference
            .revision_after(window.start.local)
            .unwrap_or(1),
    };
    let revisions = least as i64..=window.reference.latest() as i64;
    match found.is_none() || revisions.contains(&header.revision) {
        true => Ok(HeaderBase(header)),
        false => {
            let what = format!(
                "the header has revision {}, but the node was at {} to {}\nresponse: {response:?}",
                header.revision,
                revisions.start(),
                revisions.end()
            );
            Err(Violation::new("API", what))
        }
    }
}

/// Returns the errors with which a node may refuse a request because of the keys of its leases, before it asks a shard.
fn lease_denials(window: &CallWindow<'_>, command: Option<&Request>) -> Vec<RightAnswer> {
    let Some(request) = command.filter(|_| window.facts.may_have_shards) else {
        return Vec::new();
    };
    let cases = window.cases(window.start.fresh);
    let denials = cases.filter_map(|(moment, caller)| moment.check_leases(caller, request).err());
    denials.map(|error| Err(error.into())).collect()
}

/// Returns the responses that the entries of a call lead to.
fn written(check: &ReadCheck<'_>, call: &CallRecord) -> Vec<RightAnswer> {
    let request = &call.facts.request;
    let responses = call.entries.iter().filter_map(|entry| {
        let reply = match &entry.outcome {
            Ok(reply) => reply,
            Err(refusal) => return Some(Err(refusal.clone().into())),
        };
        let mut header = check.header;
        // The write of a data shard has the term that the node knows of the system group.
        let is_whole = check.window.reference.at(entry.at.index).shards().is_none();
        if is_whole
            && matches!(
                (request, &entry.request),
                (
                    ApiRequest::Put(_) | ApiRequest::DeleteRange(_),
                    Request::Txn(_)
                )
            )
        {
            header.0.raft_term = entry.at.term;
        }
        header.written(request, &entry.request, entry.before, reply)
    });
    responses.collect()
}

/// Errors: the result is none of the expected ones.
fn compare(result: &Result<ApiResponse, Status>, expected: Vec<RightAnswer>) -> OracleResult {
    let is_match = |expected: &RightAnswer| match (result, expected) {
        (Ok(response), Ok(expected)) => response == expected,
        (Err(status), Err(expected)) => expected.matches(status) && is_not_done(status),
        _ => false,
    };
    if expected.iter().any(is_match) {
        return Ok(());
    }
    let found = match result {
        Ok(response) => response.to_string(),
        Err(status) => {
            let mark = if is_not_done(status) {
                ""
            } else {
                " of unknown outcome"
            };
            format!("the error{mark} {:?} {:?}", status.code(), status.message())
        }
    };
    let denies = |status: &Status| ExpectedError::new(status.code(), status.message()).is_denial();
    let response = expected
        .iter()
        .rev()
        .find_map(|expected| expected.as_ref().ok());
    let (is_about_caller, right) = match (result, response, expected.last()) {
        (Ok(_), Some(right), _) => (false, right.to_string()),
        (Err(status), Some(right), _) => (denies(status), right.to_string()),
        (_, None, Some(Err(error))) => (error.is_denial(), format!("the error {error}")),
        _ => (false, "another one".to_owned()),
    };
    let oracle = if is_about_caller { "PERM" } else { "API" };
    // Responses may fill a screen, so the first line has only what is wrong.
    let what = match (result, response) {
        (Ok(ok), Some(expected)) => format!(
            "wrong response, {}\nfound:    {found}\nexpected: {right}",
            describe_difference(ok, expected)
        ),
        (Ok(_), None) => format!("it succeeds, but the right response is {right}\nfound: {found}"),
        (Err(_), Some(_)) => format!("it fails with {found}\nexpected: {right}"),
        (Err(_), None) => format!("the response is {found}, but the right one is {right}"),
    };
    Err(Violation::new(oracle, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_names_the_wrong_field_of_a_response() {
        let counted = |count| {
            ApiResponse::Range(pb::RangeResponse {
                count,
                ..Default::default()
            })
        };
        let what = compare(&Ok(counted(2)), vec![Ok(counted(3))])
            .unwrap_err()
            .what;
        let lines = Vec::from_iter(what.lines());
        assert!(
            lines[0].starts_with("wrong response, first difference at count: "),
            "{what}"
        );
        assert_eq!(
            lines[1..],
            ["found:    Range({count: 2})", "expected: Range({count: 3})"]
        );
    }
}
