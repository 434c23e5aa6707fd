//! `sisyphus serve`: runs one node.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use clap::{Args, Command, FromArgMatches};

use super::{
    ProgramError,
    etcd::{self, EtcdFlags, Notices},
    flags::Flags,
    output::announce,
    run::{run_until_stopped, start_logging},
};
use crate::{
    config::{Config, ConfigError},
    env::memory_limit,
    service::{Server, options::NodeOptions},
};

/// The configuration file that is read if it exists and `--config` is not given.
const DEFAULT_FILE: &str = "/etc/sisyphus/sisyphus.toml";

/// The smallest memory budget that may be set, in bytes.
const MEMORY_MIN: u64 = 128 << 20;

/// The arguments of `serve`.
#[derive(Debug, Args)]
pub(super) struct Serve {
    /// Memory that the node may use, such as 512MiB; it sizes memtables, cache and buffers [default: the limit of its cgroup]
    #[arg(long, env = "SISYPHUS_MEMORY", value_name = "SIZE", value_parser = memory_budget)]
    memory: Option<u64>,
    #[command(flatten)]
    source: ConfigSource,
}

/// The sources of a node's configuration.
#[derive(Debug, Args)]
pub(in crate::cli) struct ConfigSource {
    /// Configuration file [default: /etc/sisyphus/sisyphus.toml, if it exists]
    #[arg(long, env = "SISYPHUS_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    etcd: EtcdFlags,
}

impl ConfigSource {
    /// Loads the configuration and starts logging with its filter.
    pub(in crate::cli) fn load(self) -> Result<Config, ProgramError> {
        Ok(self.load_with_shards()?.0)
    }

    /// Does the same, and also returns the number of shards that the cluster is to have.
    pub(in crate::cli) fn load_with_shards(self) -> Result<(Config, u32), ProgramError> {
        let (config, options) = self.load_all()?;
        // These commands write a data directory for the initial members.
        match options.startup.initial_fault() {
            Some(fault) => Err(fault.into()),
            None => Ok((config, options.startup.shards.unwrap_or(1))),
        }
    }

    /// Does the same, and also returns the settings that only a server needs.
    pub(in crate::cli) fn load_all(self) -> Result<(Config, NodeOptions), ProgramError> {
        // The default file describes the node of the package's own service.
        let default =
            Some(Path::new(DEFAULT_FILE)).filter(|file| !self.etcd.is_etcd && file.exists());
        let text = match self.config.as_deref().or(default) {
            Some(file) => read_text("--config", file)?,
            None => String::new(),
        };
        let (own, mut notices) = (self.flags.into_settings(&hostname())?, Notices::default());
        let (config, options) = etcd::load(&text, own, self.etcd, &mut notices)?;
        start_logging(&config.log)?;
        notices.log();
        // Before the directory is created.
        match options.startup.initial_fault() {
            Some(fault) if !config.data_dir.exists() => Err(fault.into()),
            _ => Ok((config, options)),
        }
    }
}

impl Serve {
    /// Returns the definition of the arguments.
    pub(super) fn command() -> Command {
        Serve::augment_args(Command::new("etcd").no_binary_name(true))
    }

    /// Returns the command that the program runs under the name `etcd`. `own` are further arguments of `serve`.
    pub(super) fn as_etcd(flags: EtcdFlags, own: Vec<String>) -> Result<Serve, clap::Error> {
        let mut serve = Serve::from_arg_matches(&Serve::command().try_get_matches_from(own)?)?;
        serve.source.etcd = flags;
        Ok(serve)
    }

    /// Serves until a signal arrives.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let (mut config, mut options) = self.source.load_all()?;
        options.memory_bytes = self.memory.or_else(memory_limit);
        if let Some(bytes) = options.memory_bytes {
            config.limits = config.limits.for_memory(bytes);
            tracing::info!("the memory budget is {} MiB", bytes >> 20);
        }
        warn_of_two_ports(&config);
        // A node that starts again within its process must keep the members that were added meanwhile.
        let forces_new_cluster = Cell::new(options.startup.force_new_cluster);
        run_until_stopped(false, async || {
            let mut options = options.clone();
            options.startup.force_new_cluster = forces_new_cluster.take();
            let server = Server::start_with(config.clone(), options).await?;
            let node = server.node().0;
            announce(format_args!("node {node}: {}", server.describe_addresses()));
            if let Some(address) = server.resp_address() {
                announce(format_args!("redis: {address}"));
            }
            Ok(vec![(node, server)])
        })
        .await
    }
}

/// Parses a memory budget.
fn memory_budget(text: &str) -> Result<u64, String> {
    match sisyphus_input::size(text).map_err(|error| error.to_string())? {
        bytes @ MEMORY_MIN.. => Ok(bytes),
        bytes => Err(format!(
            "{bytes} bytes are too few: use at least {}MiB",
            MEMORY_MIN >> 20
        )),
    }
}

/// Logs the replacement of the spellings of release 0.1, if the configuration has them.
fn warn_of_two_ports(config: &Config) {
    let listen = config.listen.client.as_deref().unwrap_or_default();
    if listen.contains(',') {
        tracing::warn!(
            "separate addresses for gRPC and HTTP are deprecated: each of {listen} serves both; use PEER,CLIENT and \
             --listen-client, and give all members the same `history`: this one has \"{}\"",
            config.history
        );
    }
}

/// Reads the configuration file that the setting `field` names.
#[expect(
    clippy::disallowed_methods,
    reason = "the configuration file is read once, at startup"
)]
pub(super) fn read_text(field: &str, file: &Path) -> Result<String, ConfigError> {
    let text = std::fs::read(file);
    let text = text.and_then(|bytes| sisyphus_input::text(&bytes).map_err(std::io::Error::other));
    text.map_err(|error| {
        let problem = format!("cannot be read: {error}");
        ConfigError::new(
            field,
            file.display(),
            &problem,
            "use a file that this user can read",
        )
    })
}

fn hostname() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}
