//! `sicli mirror`: the state of a mirror, its comparison with the source, and its promotion.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use clap::{Args, Subcommand};
use serde_json::json;

use super::{
    ClusterSession, CommandError, CommandResult, NO, client_of,
    cluster::format_id,
    endpoints::PAUSE,
    health::{ClusterHealth, describe},
    output::{Output, format_bytes, json_bytes, table},
};
use crate::{
    cli::progress::ForegroundBar,
    client::Client,
    env::task::timeout,
    gateway::health::{MirrorReport, MirrorStage, Severity},
    proto::mirror::PromoteRequest,
};

/// The least timeout of a promotion. Before the fence, the users are copied from a snapshot of the source.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Subcommand)]
pub(super) enum MirrorAction {
    /// Print the state and the lag of each endpoint; exits with 1 if the mirror has stopped or does not advance, or an endpoint is silent
    Status,
    /// Compare all keys with those of the source, at one revision; exits with 1 if any differ
    Verify,
    /// Fence the source, and make the mirror a cluster of its own; this cannot be undone
    Promote(PromotionOptions),
}

#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct PromotionOptions {
    /// Promote although other clients watch the source
    #[arg(long)]
    force: bool,
    /// The source is lost: promote without a fence, and lose the writes that have not arrived
    #[arg(long)]
    without_source: bool,
    /// Void a promotion that is in progress, and lift its fence
    #[arg(long)]
    cancel: bool,
}

pub(super) async fn run(
    session: &ClusterSession,
    action: MirrorAction,
    output: &Output,
) -> CommandResult {
    let client = |timeout| client_of(session.connections.clone(), timeout);
    match action {
        MirrorAction::Status => status(session, output).await,
        MirrorAction::Verify => verify(client(session.timeout), output).await,
        MirrorAction::Promote(options) if options.cancel => {
            client(session.timeout).cancel_promotion().await?;
            let text = "no promotion is in progress, and the source has no fence of this mirror";
            output.success(text, &json!({ "cancelled": true }))
        }
        MirrorAction::Promote(options) => {
            // An endpoint that is down fails within the usual timeout.
            client(session.timeout).members().await?;
            promote(
                client(session.timeout.max(PROMOTION_TIMEOUT)),
                &options,
                output,
            )
            .await
        }
    }
}

async fn status(session: &ClusterSession, output: &Output) -> CommandResult {
    let health = ClusterHealth::require(session).await?;
    let reports = health.reports.into_iter();
    let members = Vec::from_iter(reports.filter_map(|it| Some((it.member, it.mirror?))));
    let Some((_, latest)) = members.iter().max_by_key(|(_, it)| it.revision) else {
        return Err(CommandError::usage(
            "this cluster is no mirror: start one with `sisyphus serve --mirror-from`",
        ));
    };
    let row = |(member, it): &(u64, MirrorReport)| {
        vec![
            format_id(*member),
            it.state.to_string(),
            it.revision.to_string(),
            format!("{} revisions, {} ms", it.lag_revisions, it.lag_ms),
            it.problem.clone().unwrap_or_default(),
        ]
    };
    let text = match latest.state {
        MirrorStage::Promoted => format!(
            "promoted; the last revision from the source is {}",
            describe_revision(latest.revision, latest.revision_time_ms)
        ),
        _ => {
            let head = ["MEMBER", "STATE", "REVISION", "LAG", "PROBLEM"];
            let rows = Vec::from_iter(members.iter().map(row));
            format!("mirror of {}\n{}", latest.source, table(&head, &rows))
        }
    };
    let each = (members.iter()).map(|(member, it)| json!({ "member": member, "mirror": it }));
    // The nodes of a cluster without a leader still call themselves following.
    let critical = (health.merged.findings.iter()).filter(|it| it.severity == Severity::Critical);
    let mut errors = Vec::from_iter(critical.map(describe));
    errors.extend(health.failures.iter().map(|it| format!("no report: {it}")));
    let value = json!({ "state": latest.state, "members": Vec::from_iter(each), "errors": errors });
    let text = format!("{}\n{}", text.trim_end(), errors.join("\n"));
    output.answer(text.trim_end(), &value)?;
    let has_problem = !errors.is_empty() || members.iter().any(|(_, it)| it.problem.is_some());
    Ok(if has_problem { NO } else { 0 })
}

async fn verify(mut client: Client, output: &Output) -> CommandResult {
    let mut page = client.verify_mirror(0, Bytes::new()).await?;
    let revision = page.revision;
    let keys = page.keys;
    let bar = ForegroundBar::new(keys, "{bar:40} {pos} of {len} keys compared ({elapsed})");
    let mut different = 0;
    loop {
        bar.advance(page.compared);
        different += page.differences.len();
        for it in &page.differences {
            let value = json!({ "key": json_bytes(&it.key), "difference": it.what });
            output.answer(&format!("{} {}", format_bytes(&it.key), it.what), &value)?;
        }
        if page.next.is_empty() {
            break;
        }
        page = client.verify_mirror(revision, page.next).await?;
    }
    bar.finish();
    let text = match different {
        0 => format!("all {keys} keys are equal at revision {revision}"),
        _ => format!("{different} keys differ at revision {revision}; the mirror has {keys}"),
    };
    let value = json!({ "revision": revision, "keys": keys, "different": different });
    output.answer(&text, &value)?;
    Ok(if different == 0 { 0 } else { NO })
}

async fn promote(mut client: Client, options: &PromotionOptions, output: &Output) -> CommandResult {
    let mut promoted = pin!(client.promote_mirror(PromoteRequest {
        is_forced: options.force,
        is_source_lost: options.without_source,
    }));
    let bar = ForegroundBar::new(None, "{spinner} promoting ({elapsed})");
    let promotion = loop {
        match timeout(PAUSE, &mut promoted).await {
            Ok(promotion) => break promotion,
            Err(_) => bar.advance(1),
        }
    };
    bar.finish();
    let promotion = promotion?;
    let last = describe_revision(promotion.revision, promotion.revision_time_ms);
    let text = if promotion.is_fenced {
        format!(
            "promoted; the source is fenced after revision {last}\nstop it now: a fenced etcd still serves old values, and renews leases"
        )
    } else {
        format!(
            "promoted without a fence; the source's writes after revision {last} are lost\nthe source must never serve again"
        )
    };
    let value = json!({
        "revision": promotion.revision,
        "revision_time_ms": promotion.revision_time_ms,
        "is_fenced": promotion.is_fenced,
    });
    output.success(&text, &value)
}

/// Names a revision with the time of its arrival, which is in milliseconds since 1970.
fn describe_revision(revision: u64, time_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms as i64).unwrap_or_default();
    format!(
        "{revision} ({})",
        time.to_rfc3339_opts(SecondsFormat::Secs, true)
    )
}
