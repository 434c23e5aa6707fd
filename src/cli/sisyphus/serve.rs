//! `sisyphus serve`: runs one node.

use std::{
    io,
    path::{Path, PathBuf},
};

use clap::{Args, Command, FromArgMatches};

use super::{
    ProgramError,
    etcd::{self, EtcdFlags, Notices, WARNINGS_TARGET},
    flags::Flags,
    output::announce,
    run::{limit_unused_memory, run_until_stopped, say, start_logging},
};
use crate::{
    config::{Config, ConfigError},
    lifecycle::settings::Settings,
    server::Server,
};

/// The size of the largest configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The configuration file that is read if it exists and `--config` is not given.
const DEFAULT_FILE: &str = "/etc/sisyphus/sisyphus.toml";

/// The arguments of `serve`.
#[derive(Debug, Args)]
pub(super) struct Serve {
    /// Validate the settings and read the files that they name, then exit without starting the node
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    source: ConfigSource,
}

/// The sources of a node's configuration.
#[derive(Debug, Args)]
pub struct ConfigSource {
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
    pub(crate) fn load(self) -> Result<Config, ProgramError> {
        Ok(self.load_with_shards()?.0)
    }

    /// Does the same, and also returns the number of shards that the cluster is to have.
    pub fn load_with_shards(self) -> Result<(Config, u32), ProgramError> {
        let Settings {
            config, startup, ..
        } = self.load_all()?;
        // These commands write a data directory for the initial members.
        match startup.initial_fault {
            Some(fault) => Err(fault.into()),
            None => Ok((config, startup.shards.unwrap_or(1))),
        }
    }

    /// Loads all settings and starts logging with their filter.
    fn load_all(self) -> Result<Settings, ProgramError> {
        // The default file describes the node of the package's own service.
        let default =
            Some(Path::new(DEFAULT_FILE)).filter(|file| !self.etcd.is_etcd && file.exists());
        let text = match self.config.as_deref().or(default) {
            Some(file) => read_text("--config", file)?,
            None => String::new(),
        };
        let own = self.flags.into_paths(&hostname())?;
        let mut notices = Notices::default();
        let settings = etcd::load(&text, own, self.etcd, &mut notices)?;
        start_logging(&settings.config.log)?;
        notices.log();
        // Before the directory is created.
        match &settings.startup.initial_fault {
            Some(fault) if !settings.config.data_dir.exists() => Err(fault.clone().into()),
            _ => Ok(settings),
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

    /// Serves until a signal arrives, or only checks the settings.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        let settings = self.source.load_all()?;
        limit_unused_memory(&settings);
        warn_of_two_ports(&settings);
        if self.check {
            return check(&settings).await;
        }
        let start = async {
            let server = Server::start_with(settings, None, Vec::new()).await?;
            let addresses = server.bound_addresses();
            announce(format_args!(
                "node {}: {}",
                server.node().0,
                addresses.description
            ));
            if let Some(address) = addresses.resp {
                announce(format_args!("redis: {address}"));
            }
            Ok(vec![server])
        };
        run_until_stopped(false, start).await
    }
}

/// Reads the files that the settings name, and prints the result.
async fn check(settings: &Settings) -> Result<(), ProgramError> {
    Server::check(settings).await?;
    if let Some(fault) = &settings.startup.initial_fault {
        tracing::warn!(target: WARNINGS_TARGET, "the node starts only if its data directory has data: {fault}");
    }
    say("the settings and the files that they name are valid");
    Ok(())
}

/// Logs the replacement of the spellings of release 0.1, if the configuration has them.
fn warn_of_two_ports(settings: &Settings) {
    if let Some(http) = &settings.listen_http {
        let listen = settings.config.listen_client();
        tracing::warn!(
            "separate addresses for gRPC and HTTP are deprecated: each of {listen},{http} serves both; use PEER,CLIENT and \
             --listen-client, and give all members the same `history`: this one has \"{}\"",
            settings.config.history
        );
    }
}

/// Reads the configuration file that the setting `field` names.
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the configuration file is read once, at startup"
)]
pub(super) fn read_text(field: &str, file: &Path) -> Result<String, ConfigError> {
    let read = || {
        let bytes = sisyphus_input::read_at_most(std::fs::File::open(file)?, FILE_BYTES_MAX)?;
        sisyphus_input::text(&bytes).map_err(io::Error::other)
    };
    let text = read();
    text.map_err(|error| {
        let problem = format!("cannot be read: {error}");
        ConfigError::new(
            field,
            file.display(),
            &problem,
            "use a text file of settings, of at most 1 MiB, that this user can read",
        )
    })
}

fn hostname() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}
