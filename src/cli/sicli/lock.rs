//! `sicli lock`: holds a lock while a command runs.

use std::{ffi::OsString, os::unix::process::ExitStatusExt};

use bytes::Bytes;
use clap::Args as ClapArgs;
use serde_json::json;
use tokio::process::Command;

use super::{
    ClusterSession, CommandError, CommandResult,
    args::bytes,
    endpoints::Endpoints,
    held_lease::with_lease,
    output::{Output, format_bytes, json_bytes},
};
use crate::proto::v3lockpb::{LockRequest, lock_client::LockClient};

/// The environment variable with the key of the lock. Transactions of the command can compare it.
const KEY_VARIABLE: &str = "SISYPHUS_LOCK_KEY";

/// The exit code of a command that a signal has ended, as in shells: this and the number of the signal.
const SIGNAL_CODE: i32 = 128;

#[derive(Debug, ClapArgs)]
pub(super) struct LockArgs {
    /// Seconds after which others get the lock if this client fails
    #[arg(long, default_value_t = 10, value_parser = sisyphus_input::seconds)]
    pub ttl: i64,
    /// Name of the lock
    pub name: OsString,
    /// Command to run while the lock is held; without one it is held until this command is stopped
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<OsString>,
}

/// Waits for the lock, runs the command and releases the lock. A command whose lock is lost is killed. The exit code is the
/// command's.
pub(super) async fn run(
    session: &ClusterSession,
    args: LockArgs,
    output: &Output,
) -> CommandResult {
    with_lease(session, args.ttl, async |lease| {
        let request = LockRequest {
            name: bytes(args.name),
            lease,
        };
        let mut endpoints = Endpoints::new(session);
        let locked = endpoints.call_any(&request, |channel, request| async move {
            LockClient::new(channel).lock(request).await
        });
        let key = locked.await?.key;
        if !args.command.is_empty() {
            return execute(&args.command, &key).await;
        }
        output.answer(&format_bytes(&key), &json!({ "key": json_bytes(&key) }))?;
        std::future::pending().await
    })
    .await
}

/// Runs a command. Dropping the future kills it.
async fn execute(command: &[OsString], key: &Bytes) -> CommandResult {
    let mut process = Command::new(&command[0]);
    process.args(&command[1..]).kill_on_drop(true);
    let ended = process.env(KEY_VARIABLE, format_bytes(key)).status().await;
    let ended = ended.map_err(|error| {
        let program = command[0].display();
        CommandError::usage(format!("cannot run {program}: {error}"))
    })?;
    let by_signal = || {
        ended
            .signal()
            .map_or(SIGNAL_CODE, |signal| SIGNAL_CODE + signal)
    };
    Ok(ended.code().unwrap_or_else(by_signal) as u8)
}
