//! The probes `/livez` and `/readyz`, which consist of checks with the names and the output of etcd 3.6.
//!
//! * `livez` fails only if the node itself has failed, because a restart repairs nothing else. A node
//!   without a quorum must wait, not restart.
//! * `readyz` executes a linearizable read with a short deadline. Success means that there is a leader, that
//!   a quorum has confirmed it, and that this node has applied all entries committed before the request. A node
//!   with damaged tables is not ready, nor one that lacks its replicas of data shards.
//!
//! etcd refuses requests on a learner and during a corruption alarm, and is not ready then. This server serves them. So
//! these findings fail their own check, but not the whole probe.

use std::time::Duration;

use axum::{
    extract::{Path, State},
    http::{StatusCode, Uri},
    response::IntoResponse,
};

use super::{
    App,
    error::{HttpError, HttpResult},
    request::Params,
};
use crate::{
    gateway::{Consistency, RequestContext},
    machine::Caller,
};

/// Timeout of all checks of a probe; shorter than the usual timeout of its client.
const PROBE_TIMEOUT: Duration = Duration::from_millis(900);

/// A check of a probe.
#[derive(Clone, Copy)]
enum ProbeCheck {
    /// The node has not failed for good.
    Alive,
    /// The state is not damaged, and no member has had a wrong one.
    Intact,
    /// A read of this consistency succeeds.
    Read(Consistency),
    /// The node is no learner.
    Voter,
}

/// The result of a check.
enum CheckFinding {
    /// The check has passed.
    Passed,
    /// The check has failed for this reason, but the node serves requests.
    Harmless(&'static str),
    /// The check has failed, and with it the probe.
    Failed(HttpError),
}

/// The checks of a probe by name, in the order of execution.
type Probe = [(&'static str, ProbeCheck)];

const LIVEZ: &Probe = &[("serializable_read", ProbeCheck::Alive)];

const READYZ: &Probe = &[
    ("data_corruption", ProbeCheck::Intact),
    (
        "linearizable_read",
        ProbeCheck::Read(Consistency::Linearizable),
    ),
    ("serializable_read", ProbeCheck::Read(Consistency::Stale(0))),
    ("non_learner", ProbeCheck::Voter),
];

pub(super) async fn livez(State(app): State<App>, uri: Uri) -> HttpResult {
    app.probe(LIVEZ, &uri).await
}

pub(super) async fn readyz(State(app): State<App>, uri: Uri) -> HttpResult {
    app.probe(READYZ, &uri).await
}

pub(super) async fn livez_check(
    State(app): State<App>,
    Path(name): Path<String>,
    uri: Uri,
) -> HttpResult {
    app.single_check(LIVEZ, &name, &uri).await
}

pub(super) async fn readyz_check(
    State(app): State<App>,
    Path(name): Path<String>,
    uri: Uri,
) -> HttpResult {
    app.single_check(READYZ, &name, &uri).await
}

impl App {
    /// Executes the checks that are not excluded. Without etcd's parameters, a failure is an error of the HTTP API.
    async fn probe(&self, probe: &Probe, uri: &Uri) -> HttpResult {
        let params = Params::parse(uri.query())?;
        let is_plain = params.get("verbose").or(params.get("exclude")).is_none();
        let context = self.probe_context();
        let (mut lines, mut has_failed) = (String::new(), false);
        for (name, check) in probe {
            if params.has("exclude", name) {
                continue;
            }
            lines += &match self.check(*check, &context).await {
                CheckFinding::Passed => format!("[+]{name} ok\n"),
                CheckFinding::Harmless(reason) => format!("[+]{name} excluded: {reason}\n"),
                CheckFinding::Failed(error) if is_plain => return Err(error),
                CheckFinding::Failed(error) => {
                    has_failed = true;
                    failure(name, error.reason())
                }
            };
        }
        report(lines, has_failed, &params)
    }

    async fn single_check(&self, probe: &Probe, name: &str, uri: &Uri) -> HttpResult {
        let params = Params::parse(uri.query())?;
        let Some((_, check)) = probe.iter().find(|(known, _)| *known == name) else {
            let names: Vec<&str> = probe.iter().map(|(name, _)| *name).collect();
            let error = format!("there is no such check: use {}", names.join(", "));
            return Err(HttpError::new(StatusCode::NOT_FOUND, error));
        };
        match self.check(*check, &self.probe_context()).await {
            CheckFinding::Passed => report(format!("[+]{name} ok\n"), false, &params),
            CheckFinding::Harmless(reason) => report(failure(name, reason), true, &params),
            CheckFinding::Failed(error) => report(failure(name, error.reason()), true, &params),
        }
    }

    async fn check(&self, check: ProbeCheck, context: &RequestContext) -> CheckFinding {
        let failed = |status, reason| CheckFinding::Failed(HttpError::new(status, reason));
        match check {
            ProbeCheck::Alive => {
                let status = self.gateway.status();
                match status.failure.filter(|_| status.is_fatal) {
                    Some(reason) => failed(StatusCode::INTERNAL_SERVER_ERROR, reason),
                    None => CheckFinding::Passed,
                }
            }
            ProbeCheck::Intact => {
                let mut shards = self.gateway.status().shards.into_iter();
                match shards.find_map(|shard| shard.damage) {
                    Some(damage) => {
                        let reason = format!("the state of this node is being replaced: {damage}");
                        failed(StatusCode::SERVICE_UNAVAILABLE, reason)
                    }
                    None if self.gateway.is_verifying() => {
                        let reason = "the state of this node is being verified".to_owned();
                        failed(StatusCode::SERVICE_UNAVAILABLE, reason)
                    }
                    None if self.gateway.corruption_alarms().is_empty() => CheckFinding::Passed,
                    None => CheckFinding::Harmless("alarm activated: CORRUPT"),
                }
            }
            ProbeCheck::Read(consistency) => {
                match self.gateway.check_ready(consistency, context).await {
                    Ok(()) => CheckFinding::Passed,
                    Err(error) => CheckFinding::Failed(error.into()),
                }
            }
            ProbeCheck::Voter => {
                let status = self.gateway.status();
                let system = status.shards.first().map(|shard| &shard.roster.membership);
                match system.is_some_and(|it| it.learners.contains_key(&status.node)) {
                    true => CheckFinding::Harmless("not supported for learner"),
                    false => CheckFinding::Passed,
                }
            }
        }
    }

    /// Returns the context of a probe that begins now.
    pub(super) fn probe_context(&self) -> RequestContext {
        let context = self.gateway.context(PROBE_TIMEOUT);
        context.for_caller(Caller::Cluster)
    }
}

/// Returns the line of a check that has failed.
fn failure(name: &str, reason: &str) -> String {
    format!("[-]{name} failed: {reason}\n")
}

/// Returns the response with the lines of all checks. They are left out after a success, unless the client asks for them.
fn report(lines: String, has_failed: bool, params: &Params) -> HttpResult {
    Ok(match (has_failed, params.get("verbose")) {
        (true, _) => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
        (false, Some(_)) => (lines + "ok\n").into_response(),
        (false, None) => "ok\n".into_response(),
    })
}
