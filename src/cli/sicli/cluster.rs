//! `sicli cluster status`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    ClusterSession, CommandResult, NO, UNKNOWN,
    endpoints::ask_all,
    health::{ClusterHealth, describe},
    identify::identify,
    output::{Output, print_error, table},
};
use crate::{gateway::health::Severity, proto::etcdserverpb::StatusResponse};

const HEAD: [&str; 8] = [
    "endpoint", "id", "role", "term", "commit", "applied", "revision", "version",
];

/// The status of one endpoint, or the reason why it is unavailable.
type StatusResult = Result<StatusResponse, String>;

pub(super) async fn status(session: &ClusterSession, output: &Output) -> CommandResult {
    let (connections, within) = (&session.connections, session.timeout);
    let results = ask_all(connections, move |connections, at| async move {
        match connections.status(at, within).await {
            Ok(status) => Ok(status),
            Err(reason) => Err(identify(&connections, at).await.unwrap_or(reason)),
        }
    });
    let (results, health) = tokio::join!(results, ClusterHealth::ask(connections, within));
    let addresses = (0..connections.len()).map(|at| connections.address(at));
    let all: Vec<(&str, StatusResult)> = addresses.zip(results).collect();
    let rows: Vec<Vec<String>> = all
        .iter()
        .map(|(address, result)| row(address, result))
        .collect();
    let value = all
        .iter()
        .map(|(address, result)| json_status(address, result));
    output.answer(&table(&HEAD, &rows), &value.collect())?;
    let statuses = all.iter().filter_map(|(_, result)| result.as_ref().ok());
    for alarm in BTreeSet::from_iter(statuses.flat_map(alarms)) {
        print_error(&format!("active alarm: {alarm}; see docs/errors.md"));
    }
    for finding in &health.merged.findings {
        print_error(&format!(
            "{}; see `sicli cluster health`",
            describe(finding)
        ));
    }
    match all.iter().all(|(_, result)| result.is_ok()) {
        true if health.merged.severity == Severity::Critical => Ok(NO),
        true => Ok(0),
        false => Ok(UNKNOWN),
    }
}

/// Returns the alarms that a node knows, in etcd's words.
fn alarms(status: &StatusResponse) -> impl Iterator<Item = &str> {
    let errors = status.errors.iter().map(|error| error.trim());
    errors.filter(|error| error.contains("alarm:"))
}

fn row(address: &str, result: &StatusResult) -> Vec<String> {
    match result {
        // The reason goes into the last column, which may be long.
        Err(reason) => [address, "-", "unreachable", "", "", "", "", reason]
            .map(str::to_owned)
            .to_vec(),
        Ok(status) => {
            let header = status.header.unwrap_or_default();
            vec![
                address.to_owned(),
                format_id(header.member_id),
                role(status).to_owned(),
                status.raft_term.to_string(),
                status.raft_index.to_string(),
                status.raft_applied_index.to_string(),
                header.revision.to_string(),
                version(status).to_owned(),
            ]
        }
    }
}

fn json_status(address: &str, result: &StatusResult) -> Value {
    match result {
        Err(reason) => json!({ "endpoint": address, "error": reason }),
        Ok(status) => {
            let header = status.header.unwrap_or_default();
            json!({
                "endpoint": address,
                "id": header.member_id,
                "role": role(status),
                "leader": status.leader,
                "term": status.raft_term,
                "commit": status.raft_index,
                "applied": status.raft_applied_index,
                "revision": header.revision,
                "version": version(status),
                "alarms": Vec::from_iter(alarms(status)),
            })
        }
    }
}

/// Formats a member id. Small ids, as SisyphusDB assigns them, are decimal; etcd's random 64-bit ids
/// are hexadecimal, as in etcd's own tools.
pub(super) fn format_id(id: u64) -> String {
    match u32::try_from(id) {
        Ok(id) => id.to_string(),
        Err(_) => format!("{id:x}"),
    }
}

/// Returns the version of the software. etcd and older releases state only that of the API.
fn version(status: &StatusResponse) -> &str {
    match status.server_version.is_empty() {
        true => &status.version,
        false => &status.server_version,
    }
}

fn role(status: &StatusResponse) -> &'static str {
    let id = status.header.map_or(0, |header| header.member_id);
    match status.leader {
        0 => "no leader",
        leader if leader == id => "leader",
        _ if status.is_learner => "learner",
        _ => "follower",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::etcdserverpb::ResponseHeader;

    #[test]
    fn the_role_follows_from_the_leader() {
        let status = |leader, is_learner| StatusResponse {
            header: Some(ResponseHeader {
                member_id: 2,
                ..ResponseHeader::default()
            }),
            leader,
            is_learner,
            ..StatusResponse::default()
        };
        assert_eq!(role(&status(0, false)), "no leader");
        assert_eq!(role(&status(2, false)), "leader");
        assert_eq!(role(&status(1, false)), "follower");
        assert_eq!(role(&status(1, true)), "learner");
    }
}
