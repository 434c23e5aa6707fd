//! `sicli events`: what has lately happened to the cluster.

use clap::Args as ClapArgs;
use serde_json::json;

use super::{
    ClusterSession, CommandError, CommandResult,
    cluster::format_id,
    output::{Output, print_error},
};
use crate::{backups::time_text, server::timeline::EventList};

#[derive(Debug, ClapArgs)]
pub(super) struct EventsArgs {
    /// Number of the latest events; 0 for all that the nodes keep
    #[arg(long, default_value_t = 100)]
    limit: u32,
}

pub(super) async fn run(
    session: &ClusterSession,
    args: &EventsArgs,
    output: &Output,
) -> CommandResult {
    let path = format!("/v1/events?limit={}", args.limit);
    let page = session.first_page(&path, false).await?;
    let list: EventList = serde_json::from_slice(&page)
        .map_err(|error| CommandError::unknown(format!("not a list of events: {error}")))?;
    let width = list.events.iter().map(|event| event.kind.len()).max();
    for event in &list.events {
        let seen_by = Vec::from_iter(event.seen_by.iter().copied().map(format_id));
        let line = format!(
            "{}  {:width$}  {} [seen by {}]",
            time_text(event.time_ms),
            event.kind,
            event.text,
            seen_by.join(","),
            width = width.unwrap_or_default()
        );
        output.answer(&line, &json!(event))?;
    }
    for reason in &list.missing {
        print_error(&format!("missing are the events of {reason}"));
    }
    Ok(0)
}
