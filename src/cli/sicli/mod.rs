//! `sicli`, the command-line client.
//!
//! A command parses its arguments (`args.rs`), calls the cluster through a [`Client`], and prints the
//! result on standard output, as text or as one line of JSON. An error is one line on standard error
//! that names its location and the remedy. Exit codes:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | success; key found; history linearizable |
//! | 1 | key or member not found; a finding about health; nothing deleted; membership change rejected; history not linearizable |
//! | 2 | usage error: arguments, files, or a key that the server rejects |
//! | 3 | cluster or endpoint unreachable; outcome unknown; checker undecided |
//!
//! # Invariants
//! * Standard output contains results only, so that it can be piped; with `--output json` every line
//!   is a JSON value.
//! * Keys and values are bytes. On the command line they are taken verbatim; in the output, bytes that
//!   are not UTF-8 are escaped in text and base64-encoded in JSON. A terminal receives no control characters.
//! * Every command terminates: requests after `--timeout`, a load test after its duration, moves and splits at their end or when they
//!   are stuck. Only `watch`, `lock`, `elect`, `edit`, `repl` and `lease keep-alive` run until they are stopped, or the command that they started has ended.
//! * `get` writes the value alone into a pipe, without a newline, so that a file comes back as it was stored.

mod alarm;
mod args;
mod backup;
mod bundle;
mod cert;
mod chaos;
mod check;
mod cluster;
mod common;
mod completions;
mod connect;
mod contexts;
mod doctor;
mod edit;
mod elect;
mod endpoints;
mod etcdctl;
mod events;
mod examples;
mod export;
mod files;
mod health;
mod held_lease;
mod identify;
mod input;
mod inspect;
mod key_lines;
mod kv;
mod lease;
mod line_reader;
mod local_cluster;
mod lock;
mod members;
mod mirror;
mod output;
mod put_batch;
mod record;
mod redis;
mod remedies;
mod repl;
mod requests;
mod restore;
mod roles;
mod rollout;
mod shard;
mod shard_changes;
mod shard_recovery;
mod signals;
mod timestamp;
mod txn;
mod users;
mod watch;
mod words;
mod workload;

// The names by which the files of this crate import other layers.
use std::{fmt::Display, path::Path, pin::Pin, process::ExitCode, time::Duration};

use bytes::Bytes;
use clap::{CommandFactory, FromArgMatches};
use sisyphus_api as api;
use sisyphus_backup as backups;
use sisyphus_base::{rng, types};
use sisyphus_cli as cli;
use sisyphus_client as client;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_lifecycle as lifecycle;
use sisyphus_machine as machine;
use sisyphus_migration as migration;
use sisyphus_node as node;
use sisyphus_proto::{framing, generated as proto};
use sisyphus_server as server;
use sisyphus_server_cli as server_cli;
use sisyphus_tls as tls;

use self::{
    args::{ClientArguments, ClientCommand, ClusterCommand, TestCommand},
    backup::BackupCommand,
    bundle::DebugCommand,
    common::Common,
    connect::open_connections,
    contexts::ConfigCommand,
    export::ExportArgs,
    output::{Output, print_error},
};
use crate::{
    cli::runtime,
    client::{Client, ClientError, Connections},
    env::{Clock, machine_rng},
};

/// Exit code of a negative result.
const NO: u8 = 1;
/// Exit code of a usage error.
const USAGE: u8 = 2;
/// Exit code of an undecided result or an unreachable server.
const UNKNOWN: u8 = 3;

/// An error that ends a command: its exit code and the message for standard error.
struct CommandError {
    code: u8,
    message: String,
}

/// The result of a command: the exit code after its output was written, or an error.
type CommandResult = Result<u8, CommandError>;

impl CommandError {
    fn new(code: u8, message: impl Into<String>) -> CommandError {
        let message = message.into();
        CommandError { code, message }
    }

    fn usage(message: impl Into<String>) -> CommandError {
        CommandError::new(USAGE, message)
    }

    /// Returns the error about a file or a directory of the user.
    fn in_path(path: &Path, reason: impl Display) -> CommandError {
        CommandError::usage(format!(
            "{}: {}",
            path.display(),
            reason.to_string().trim_end()
        ))
    }

    fn unknown(message: impl Into<String>) -> CommandError {
        CommandError::new(UNKNOWN, message)
    }
}

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> CommandError {
        match error {
            ClientError::Refused { .. } => CommandError::usage(error.to_string()),
            // Its remedy depends on the failures.
            ClientError::Unavailable { failures } => {
                CommandError::unknown(format!("{failures}; the request had no effect"))
            }
            ClientError::Unknown { failures } => CommandError::unknown(format!(
                "{failures}; the outcome is unknown: look at the result before you repeat it"
            )),
        }
    }
}

/// A closed pipe (`sicli scan | head`) ends the command without a message.
impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> CommandError {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => CommandError::new(0, String::new()),
            _ => CommandError::unknown(format!("standard output: {error}")),
        }
    }
}

/// Runs the program with the process's arguments. On invalid ones clap exits with code 2.
///
/// This function and the two that box the commands are inline. The code of the commands, which are async, is then generated
/// for `sicli` alone, and a build of the server leaves it out.
#[inline]
pub fn main() -> ExitCode {
    let matches = examples::with_examples(ClientArguments::command()).try_get_matches();
    let matches = matches.unwrap_or_else(|error| etcdctl::with_replacements(error).exit());
    let mut args = ClientArguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if matches!(args.command, ClientCommand::Config(ConfigCommand::Set)) {
        args.common.forget_variables(&matches);
    }
    let ended = match runtime() {
        Ok(runtime) => runtime.block_on(run(args)),
        Err(error) => Err(CommandError::unknown(format!(
            "cannot start threads: {error}"
        ))),
    };
    ExitCode::from(report(ended, ""))
}

/// Prints the error of a command, after the `place` of that command in a script. Returns the exit code.
fn report(ended: CommandResult, place: &str) -> u8 {
    match ended {
        Ok(code) => code,
        Err(CommandError { code, message }) => {
            if !message.is_empty() {
                print_error(&format!("{place}{message}"));
            }
            code
        }
    }
}

/// The cluster that commands use.
struct ClusterSession {
    connections: Connections,
    /// Timeout of each request.
    timeout: Duration,
    /// The options with which it was opened.
    common: Common,
}

impl ClusterSession {
    async fn open(
        mut common: Common,
        command: &ClientCommand,
    ) -> Result<ClusterSession, CommandError> {
        let (is_online, mut login) = (uses_endpoints(command), None);
        if is_online {
            contexts::apply(&mut common)?;
            login = common.login()?;
        }
        let certificates = [&common.cert, &common.key, &common.cacert];
        let endpoints = &local_cluster::endpoints(&common, is_online).await;
        Ok(ClusterSession {
            connections: open_connections(["--endpoints", "--"], endpoints, &login, certificates)
                .await?,
            timeout: common.request_timeout(),
            common,
        })
    }

    /// Returns a page of the first endpoint that responds. Only one that `logs_in` needs a majority. Errors: the last one.
    async fn first_page(&self, path: &str, logs_in: bool) -> Result<Bytes, ClientError> {
        let ask = |at| self.connections.page_as(at, path, logs_in, self.timeout);
        let mut page = ask(0).await;
        for at in 1..self.connections.len() {
            if !matches!(page, Err(ClientError::Unavailable { .. })) {
                break;
            }
            page = ask(at).await;
        }
        page
    }

    fn client(&self) -> Client {
        client_of(self.connections.clone(), self.timeout)
    }
}

fn client_of(connections: Connections, timeout: Duration) -> Client {
    Client::new(connections, timeout, Clock::system(), machine_rng())
}

async fn run(args: ClientArguments) -> CommandResult {
    let ClientArguments { common, command } = args;
    let (format, output) = (common.output, Output::new(common.output));
    match command {
        ClientCommand::Config(command) if !matches!(command, ConfigCommand::Show) => {
            contexts::run(command, common, &output)
        }
        command if is_local(&command) => execute_locally(command, &common, &output).await,
        ClientCommand::Repl => {
            repl::run(&ClusterSession::open(common, &command).await?, format).await
        }
        command => {
            let session = ClusterSession::open(common, &command).await?;
            execute(command, &session, &output).await
        }
    }
}

/// Returns true if a command needs no cluster.
fn is_local(command: &ClientCommand) -> bool {
    matches!(
        command,
        ClientCommand::Check(_)
            | ClientCommand::Cert(_)
            | ClientCommand::Completions(_)
            | ClientCommand::PrepareRollout(_)
            | ClientCommand::Record(_)
            | ClientCommand::Test(_)
    )
}

#[inline]
fn execute_locally<'a>(
    command: ClientCommand,
    common: &'a Common,
    output: &'a Output,
) -> Pin<Box<dyn Future<Output = CommandResult> + 'a>> {
    Box::pin(async move {
        match command {
            ClientCommand::Check(args) => check::run(&args, output),
            ClientCommand::Cert(args) => cert::run(&args, output),
            ClientCommand::Completions(args) => completions::run(&args),
            ClientCommand::PrepareRollout(args) => rollout::run(args, output).await,
            ClientCommand::Record(args) => record::run(&args, common, output).await,
            ClientCommand::Test(TestCommand::Chaos(args)) => {
                chaos::run(&args, common.request_timeout(), output).await
            }
            ClientCommand::Repl => Err(CommandError::usage("this is the shell already")),
            _ => unreachable!("the command needs a cluster"),
        }
    })
}

/// Returns true if the endpoints can be the cause of a command's error. Only `backup save` needs them among the commands for
/// backups.
fn uses_endpoints(command: &ClientCommand) -> bool {
    let is_offline = match command {
        ClientCommand::Backup(BackupCommand::Save(args)) => !args.survivor.is_empty(),
        other => matches!(other, ClientCommand::Backup(_)),
    };
    !is_offline && !is_local(command)
}

/// Executes a command. An error gets its remedy, and says so if an endpoint is not a node, or one of another release.
#[inline]
fn execute<'a>(
    command: ClientCommand,
    session: &'a ClusterSession,
    output: &'a Output,
) -> Pin<Box<dyn Future<Output = CommandResult> + 'a>> {
    // As a `dyn`, the code of all commands is generated once, not for each caller.
    Box::pin(async move {
        let uses_endpoints = uses_endpoints(&command);
        match execute_remotely(command, session, output).await {
            Err(error) if uses_endpoints => {
                Err(identify::explain(remedies::with_remedy(error), &session.connections).await)
            }
            ended => ended,
        }
    })
}

async fn execute_remotely(
    command: ClientCommand,
    session: &ClusterSession,
    output: &Output,
) -> CommandResult {
    let (client, timeout) = (|| session.client(), session.timeout);
    match command {
        ClientCommand::Put(args) => kv::put(client(), args, output).await,
        ClientCommand::Get(args) => kv::get(client(), args, output).await,
        ClientCommand::Delete(args) => kv::delete(client(), args, output).await,
        ClientCommand::Scan(args) => kv::scan(client(), args, output).await,
        ClientCommand::Edit(args) => edit::run(client(), args, output).await,
        ClientCommand::Watch(args) => watch::run(session, args, output).await,
        ClientCommand::Txn => txn::run(client(), output).await,
        ClientCommand::Compact(args) => kv::compact(client(), &args, output).await,
        ClientCommand::Lease(command) => lease::run(client(), command, output).await,
        ClientCommand::Lock(args) => lock::run(session, args, output).await,
        ClientCommand::Elect(args) => elect::run(session, args, output).await,
        ClientCommand::User(command) => users::run(client(), command, output).await,
        ClientCommand::Role(command) => roles::run(client(), command, output).await,
        ClientCommand::Auth(command) => users::auth(client(), command, output).await,
        ClientCommand::Backup(command) => Box::pin(backup::run(session, command, output)).await,
        ClientCommand::Export(ExportArgs {
            prefix: Some(prefix),
            ..
        }) => key_lines::export(client(), args::bytes(prefix)).await,
        ClientCommand::Import(args) => key_lines::import(client(), args, output).await,
        ClientCommand::Events(args) => events::run(session, &args, output).await,
        ClientCommand::Debug(DebugCommand::Bundle(args)) => {
            bundle::run(session, &args, output).await
        }
        ClientCommand::Export(args) => {
            let certificates = [&args.to_cert, &args.to_key, &args.to_cacert];
            let target =
                open_connections(["--to", "--to-"], &args.to, &args.to_user, certificates).await?;
            export::run(client(), client_of(target, timeout), &args, output).await
        }
        ClientCommand::Cluster(ClusterCommand::Status) => cluster::status(session, output).await,
        ClientCommand::Cluster(ClusterCommand::Health) => health::run(session, output).await,
        ClientCommand::Cluster(command) => members::run(client(), command, output).await,
        ClientCommand::Alarm(command) => alarm::run(client(), command, output).await,
        ClientCommand::Shard(command) => shard::run(session, command, output).await,
        ClientCommand::Mirror(action) => mirror::run(session, action, output).await,
        ClientCommand::Stats => inspect::stats(session, output).await,
        ClientCommand::Metrics(args) => inspect::metrics(session, &args, output).await,
        ClientCommand::Config(ConfigCommand::Show) => inspect::config(session, output).await,
        ClientCommand::Config(_) => Err(CommandError::usage(
            "contexts are managed outside the shell",
        )),
        ClientCommand::Doctor(args) => doctor::run(session, &args, output).await,
        ClientCommand::Workload(args) => {
            workload::run(session.connections.clone(), timeout, args, output).await
        }
        local => execute_locally(local, &session.common, output).await,
    }
}
