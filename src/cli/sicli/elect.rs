//! `sicli elect`: takes part in an election, or prints its leaders.

use std::ffi::OsString;

use clap::Args as ClapArgs;
use serde_json::json;

use super::{
    ClusterSession, CommandError, CommandResult,
    args::bytes,
    endpoints::{Endpoints, describe_error, is_final},
    held_lease::with_lease,
    output::{Output, format_bytes, json_bytes},
};
use crate::proto::v3electionpb::{
    CampaignRequest, LeaderRequest, LeaderResponse, election_client::ElectionClient,
};

#[derive(Debug, ClapArgs)]
pub(super) struct ElectArgs {
    /// Name of the election
    pub name: OsString,
    /// Value that the leader announces; without one, the leaders are printed
    pub value: Option<OsString>,
    /// Seconds after which another candidate is elected if this client fails
    #[arg(long, default_value_t = 10, value_parser = sisyphus_input::seconds)]
    pub ttl: i64,
}

/// Waits to be elected and leads until the command is stopped. Without a value, prints every leader.
pub(super) async fn run(
    session: &ClusterSession,
    args: ElectArgs,
    output: &Output,
) -> CommandResult {
    let name = bytes(args.name);
    let Some(value) = args.value.map(bytes) else {
        return observe(session, LeaderRequest { name }, output).await;
    };
    with_lease(session, args.ttl, async |lease| {
        let request = CampaignRequest { name, lease, value };
        let mut endpoints = Endpoints::new(session);
        let elected = endpoints.call_any(&request, |channel, request| async move {
            ElectionClient::new(channel).campaign(request).await
        });
        let key = elected.await?.leader.unwrap_or_default().key;
        let json = json!({ "key": json_bytes(&key), "value": json_bytes(&request.value) });
        output.answer(&format!("leader\t{}", format_bytes(&key)), &json)?;
        std::future::pending().await
    })
    .await
}

/// Prints the leaders until no endpoint responds any more.
async fn observe(
    session: &ClusterSession,
    request: LeaderRequest,
    output: &Output,
) -> CommandResult {
    let mut endpoints = Endpoints::new(session);
    let mut last = None;
    let mut failures = Vec::new();
    while failures.len() < endpoints.len() {
        let observed = endpoints.call(request.clone(), |channel, request| async move {
            ElectionClient::new(channel).observe(request).await
        });
        let ended = match observed.await {
            Ok(mut leaders) => loop {
                match leaders.message().await {
                    Ok(Some(leader)) => {
                        failures.clear();
                        print(&leader, &mut last, output)?;
                    }
                    Ok(None) => break "the server ended the stream".to_owned(),
                    Err(status) => break describe_error(&status),
                }
            },
            Err(status) if is_final(&status) => {
                return Err(CommandError::usage(describe_error(&status)));
            }
            Err(status) => describe_error(&status),
        };
        failures.push(format!("{}: {ended}", endpoints.address()));
        endpoints.advance().await;
    }
    Err(CommandError::unknown(failures.join("; ")))
}

/// Prints a leader unless it is the last one that was printed, with the same value.
fn print(
    leader: &LeaderResponse,
    last: &mut Option<i64>,
    output: &Output,
) -> Result<(), CommandError> {
    let Some(kv) = leader
        .kv
        .as_ref()
        .filter(|kv| *last != Some(kv.mod_revision))
    else {
        return Ok(());
    };
    *last = Some(kv.mod_revision);
    let text = format!("{}\t{}", format_bytes(&kv.key), format_bytes(&kv.value));
    let json = json!({ "key": json_bytes(&kv.key), "value": json_bytes(&kv.value) });
    Ok(output.answer(&text, &json)?)
}
