//! `sisyphus`, the server.
//!
//! `serve` runs one node of a cluster. `dev` runs a whole cluster in one process, for development.
//! `import` bootstraps a cluster with the data of an etcd.
//! `migrate` converts a directory of release 0.1.
//! `force-new-cluster` restores service from one survivor after permanent loss of the majority.
//! `salvage` continues a node whose log is damaged, in a copy of its data directory.
//! Under the name `etcd`, the program has no commands: it serves, with the settings and defaults of etcd.
//!
//! The addresses that a node listens on go to standard output, its log to standard error. SIGTERM and
//! SIGINT stop the server gracefully within a bounded time; a second signal stops it at once. A node
//! failure (a disk error) or a panic (a violated invariant) ends the process, so that its supervisor
//! can restart it: a partly working node does more harm than a missing one.

mod dev;
mod etcd;
mod flags;
mod force_new_cluster;
#[cfg(test)]
mod help_tests;
mod import;
mod log_filter;
mod migrate;
mod output;
mod readiness;
#[cfg(test)]
mod reference_tests;
mod run;
mod salvage;
mod serve;
#[cfg(test)]
mod settings_tests;
mod systemd;

// The names by which the files of this crate import other layers.
use sisyphus_api as api;
use sisyphus_backup as backup;
use sisyphus_base::{rng, types};
use sisyphus_cli as cli;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_lifecycle as lifecycle;
use sisyphus_migration as migration;
use sisyphus_node as node;
use sisyphus_server as server;

use std::{process::ExitCode, sync::Arc};

use clap::{Parser, Subcommand, error::ErrorKind};

pub use self::serve::ConfigSource;
use self::{
    etcd::Invocation,
    output::{abort_on_panic, end_output, print_last_words, report_error},
};
use crate::{
    cli::{parallel_runtime, server_runtime},
    config::ConfigError,
    lifecycle::{NodeEnd, StartError},
    migration::{ImportError, MigrateError},
};

const SERVE_EXAMPLES: &str = "\
Examples:
  sisyphus serve --node 1 --member 1=db1:2380,db1:2379 --member 2=db2:2380,db2:2379 \\
    --member 3=db3:2380,db3:2379
  sisyphus serve --name db4 --advertise db4:2380,db4:2379 --join db1:2379
  sisyphus serve --config node.toml --check";

const DEV_EXAMPLES: &str = "\
Examples:
  sisyphus dev
  sisyphus dev --nodes 5 --shards 4 --data-dir five --port-offset 100";

/// A distributed, strongly consistent key-value store
#[derive(Debug, Parser)]
#[command(name = "sisyphus", version, max_term_width = 100)]
struct ServerArguments {
    #[command(subcommand)]
    command: ServerCommand,
}

#[derive(Debug, Subcommand)]
enum ServerCommand {
    /// Run one node of a cluster
    ///
    /// Flags override SISYPHUS_* environment variables, which override the configuration file.
    #[command(after_help = SERVE_EXAMPLES)]
    Serve(Box<serve::Serve>),
    /// Bootstrap a cluster with the data of an etcd
    ///
    /// Reads a snapshot file and writes the data directory of this node. To be repeated on every member, with the
    /// same file and the flags of `serve`, before the first of them starts.
    Import(Box<import::Import>),
    /// Convert a directory of release 0.1 into a new one
    ///
    /// Stop all members first, and repeat it on each of them. The old directory is not changed.
    Migrate(migrate::Migrate),
    /// Make this node the only member after permanent loss of the majority
    ForceNewCluster(Box<force_new_cluster::ForceNewCluster>),
    /// Copy the intact data of a node whose log is damaged, and print what is lost
    ///
    /// For a node that no leader can repair. It must be stopped. The copy is a cluster with this node as its only
    /// voter; the data directory is not changed.
    Salvage(Box<salvage::SalvageArguments>),
    /// Run a local cluster in one process, for development
    #[command(after_help = DEV_EXAMPLES)]
    Dev(dev::Dev),
    /// Print the reference of etcd's settings, as the manual has it
    #[command(hide = true)]
    EtcdSettings,
}

/// An error that ends the program.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// A node cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The data of an etcd cannot be imported.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// A directory of release 0.1 cannot be converted.
    #[error(transparent)]
    Migrate(#[from] MigrateError),
    /// A node has stopped by itself.
    #[error(transparent)]
    Ended(Arc<NodeEnd>),
    /// The operating system has refused something.
    #[error("cannot {what}: {error}")]
    System {
        /// The action.
        what: &'static str,
        /// The cause.
        error: std::io::Error,
    },
}

impl From<ConfigError> for ProgramError {
    fn from(error: ConfigError) -> Self {
        ProgramError::Start(StartError::Config(error))
    }
}

/// Returns the command to run; `None` if the arguments only asked for a text, which was printed.
fn parse_arguments() -> Result<Option<ServerCommand>, clap::Error> {
    let mut arguments = std::env::args_os();
    if !arguments
        .next()
        .is_some_and(|first| etcd::is_program_name(&first))
    {
        return Ok(Some(ServerArguments::try_parse()?.command));
    }
    let invocation = Invocation::parse(arguments, &serve::Serve::command());
    let usage = |fault| clap::Error::raw(ErrorKind::UnknownArgument, format!("{fault}\n"));
    match invocation.map_err(usage)? {
        Invocation::Help => run::say(etcd::help()),
        Invocation::Version => run::say(etcd::version()),
        Invocation::Serve(flags, own) => {
            let serve = serve::Serve::as_etcd(flags, own)?;
            return Ok(Some(ServerCommand::Serve(Box::new(serve))));
        }
    }
    Ok(None)
}

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    abort_on_panic();
    let command = match parse_arguments() {
        Ok(Some(command)) => command,
        Ok(None) => return ExitCode::SUCCESS,
        Err(usage) if usage.use_stderr() => {
            print_last_words(move || drop(usage.print()));
            return ExitCode::from(2);
        }
        Err(help) => help.exit(),
    };
    let ended = match command {
        ServerCommand::Serve(serve) => run::block_on(server_runtime(), serve.run()),
        ServerCommand::Import(import) => run::block_on(parallel_runtime(), import.run()),
        ServerCommand::Migrate(migrate) => run::block_on(parallel_runtime(), migrate.run()),
        ServerCommand::ForceNewCluster(command) => run::block_on(server_runtime(), command.run()),
        ServerCommand::Salvage(command) => run::block_on(server_runtime(), command.run()),
        ServerCommand::Dev(dev) => run::block_on(server_runtime(), dev.run()),
        ServerCommand::EtcdSettings => {
            run::say(etcd::manual());
            Ok(())
        }
    };
    end_output();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(ended) => {
            report_error(&ended);
            match ended {
                ProgramError::Start(StartError::Config(_)) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}
