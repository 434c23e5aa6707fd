//! `sicli lease`: leases, whose keys are deleted when they end.

use clap::{Args as ClapArgs, Subcommand};
use serde_json::json;
use sisyphus_input::count_of;

use super::{
    CommandError, CommandResult, NO,
    held_lease::HeldLease,
    output::{Output, format_bytes, json_bytes},
};
use crate::client::Client;

#[derive(Debug, Subcommand)]
pub(super) enum LeaseCommand {
    /// Create a lease
    Grant(GrantArgs),
    /// End a lease and delete its keys
    Revoke(LeaseArgs),
    /// Renew a lease until this command is stopped
    KeepAlive(KeepAliveArgs),
    /// Print the remaining time of a lease and its keys
    Show(LeaseArgs),
    /// List all leases
    List,
}

#[derive(Debug, ClapArgs)]
pub(super) struct GrantArgs {
    /// Seconds after which the lease ends without a renewal
    #[arg(value_parser = sisyphus_input::seconds)]
    pub seconds: i64,
}

#[derive(Debug, ClapArgs)]
pub(super) struct LeaseArgs {
    /// The lease
    #[arg(value_parser = lease_id)]
    pub id: i64,
}

#[derive(Debug, ClapArgs)]
pub(super) struct KeepAliveArgs {
    /// The lease
    #[arg(value_parser = lease_id)]
    pub id: i64,
    /// Renew it once
    #[arg(long)]
    pub once: bool,
}

/// Parses the id of a lease, in hexadecimal digits as it is printed.
pub(super) fn lease_id(text: &str) -> Result<i64, String> {
    match u64::from_str_radix(text, 16) {
        Ok(id) if id != 0 => Ok(id as i64),
        _ => Err("expected the id of a lease in hexadecimal digits".to_owned()),
    }
}

/// Returns the id of a lease as it is printed.
pub(super) fn name(id: i64) -> String {
    format!("{id:016x}")
}

pub(super) async fn run(
    mut client: Client,
    command: LeaseCommand,
    output: &Output,
) -> CommandResult {
    match command {
        LeaseCommand::Grant(args) => {
            let (id, seconds) = client.grant_lease(args.seconds, 0).await?;
            let value = json!({ "lease": name(id), "seconds": seconds });
            output.answer(&name(id), &value)?;
        }
        LeaseCommand::Revoke(args) => {
            client.revoke_lease(args.id).await?;
            output.answer("revoked", &json!({ "revoked": name(args.id) }))?;
        }
        LeaseCommand::KeepAlive(KeepAliveArgs { id, once }) => {
            let seconds = client.keep_alive(id).await?;
            if seconds == 0 {
                return Err(has_ended(id));
            }
            let text = format!("renewed for {}", count_of(seconds, "second"));
            output.answer(&text, &json!({ "lease": name(id), "seconds": seconds }))?;
            if !once {
                let mut lease = HeldLease::hold(client, id, seconds);
                return Err(lease.lost().await);
            }
        }
        LeaseCommand::Show(args) => {
            let lease = client.lease_time(args.id, true).await?;
            if lease.ttl < 0 {
                return Err(has_ended(args.id));
            }
            let keys = lease.keys.iter();
            let text = [format!(
                "{} of {} left",
                lease.ttl,
                count_of(lease.granted_ttl, "second")
            )];
            let text = text
                .into_iter()
                .chain(keys.clone().map(|key| format_bytes(key)));
            let value = json!({
                "lease": name(args.id),
                "remaining_seconds": lease.ttl,
                "seconds": lease.granted_ttl,
                "keys": keys.map(|key| json_bytes(key)).collect::<Vec<_>>(),
            });
            output.answer(&text.collect::<Vec<_>>().join("\n"), &value)?;
        }
        LeaseCommand::List => {
            for id in client.leases().await? {
                output.answer(&name(id), &json!({ "lease": name(id) }))?;
            }
        }
    }
    Ok(0)
}

/// Returns the error about a lease that does not exist.
pub(super) fn has_ended(id: i64) -> CommandError {
    CommandError::new(
        NO,
        format!("lease {} does not exist, or has ended", name(id)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_as_they_are_printed() {
        for id in [1, i64::MAX, -1] {
            assert_eq!(lease_id(&name(id)), Ok(id));
        }
        assert!(lease_id("0").is_err() && lease_id("x").is_err());
    }
}
