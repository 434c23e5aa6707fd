//! Flags and environment variables of `serve`, converted to settings that override the file.

use std::{path::PathBuf, str::FromStr, time::Duration};

use clap::Args;
use toml::{Table, Value};

use super::{auth_flags::AuthFlags, backup_flags::BackupFlags, tls_flags::TlsFlags};
use crate::{cli::GoSwitch, config::ConfigError, service::options::units_of};

/// Configuration flags. Every flag has an environment variable.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct Flags {
    /// Cluster name [default: sisyphus]
    #[arg(long, env = "SISYPHUS_CLUSTER", value_name = "NAME")]
    cluster: Option<String>,
    /// Client addresses of members of an existing cluster to join, if the data directory is empty
    #[arg(
        long,
        env = "SISYPHUS_JOIN",
        hide_env_values = true,
        value_name = "HOST:PORT,..",
        value_delimiter = ','
    )]
    join: Vec<String>,
    /// File with NAME:PASSWORD of a root user, to join a cluster that has users
    #[arg(
        long,
        env = "SISYPHUS_JOIN_USER_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    join_user_file: Option<PathBuf>,
    /// Name of this node [default: from its --member entry]
    #[arg(long, env = "SISYPHUS_NAME", value_name = "NAME")]
    name: Option<String>,
    /// Addresses of this node as other nodes and clients reach it [default: from its --member entry]
    #[arg(long, env = "SISYPHUS_ADVERTISE", value_name = "PEER,CLIENT")]
    advertise: Option<String>,
    /// Id of this node among the initial members
    #[arg(long, alias = "node-id", env = "SISYPHUS_NODE", value_name = "NUMBER", value_parser = integer::<u64>)]
    node: Option<u64>,
    /// Derive the node id from the host name: pod NAME-2 is node 3
    #[arg(
        long,
        env = "SISYPHUS_NODE_ID_FROM_HOSTNAME",
        conflicts_with = "node",
        switch(),
        default_value_t
    )]
    node_id_from_hostname: bool,
    /// Data directory; one per node [default: data]
    #[arg(long, env = "SISYPHUS_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Log filter: a level, or target=level,… [default: info]
    #[arg(long, env = "SISYPHUS_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// Old revisions to keep: a duration (1h), a number of revisions (10000), or forever [default: 1h]
    #[arg(long, env = "SISYPHUS_HISTORY", value_name = "HISTORY")]
    history: Option<String>,
    /// Listen address for clients [default: the advertised port]
    #[arg(long, env = "SISYPHUS_LISTEN_CLIENT", value_name = "HOST:PORT")]
    listen_client: Option<String>,
    /// Deprecated spelling of --listen-client
    #[arg(long, env = "SISYPHUS_LISTEN_GRPC", hide = true)]
    listen_grpc: Option<String>,
    /// Deprecated second listen address for clients
    #[arg(long, env = "SISYPHUS_LISTEN_HTTP", hide = true)]
    listen_http: Option<String>,
    /// Listen address for peers [default: the advertised port]
    #[arg(long, env = "SISYPHUS_LISTEN_PEER", value_name = "HOST:PORT")]
    listen_peer: Option<String>,
    /// Additional listen address for probes and metrics, without encryption
    #[arg(long, env = "SISYPHUS_LISTEN_METRICS", value_name = "HOST:PORT")]
    listen_metrics: Option<String>,
    /// Listen address for Redis clients, with the encryption and the users of the other clients [default: none]
    #[arg(long, env = "SISYPHUS_LISTEN_RESP", value_name = "HOST:PORT")]
    listen_resp: Option<String>,
    /// Let FLUSHDB and FLUSHALL delete all keys, also those of etcd clients such as Kubernetes
    #[arg(long, env = "SISYPHUS_RESP_ALLOW_FLUSH", switch())]
    resp_allow_flush: Option<bool>,
    /// Prefix of the keys of Redis' database 0, which then reaches no other keys [default: none]
    #[arg(long, env = "SISYPHUS_RESP_PREFIX", value_name = "PREFIX")]
    resp_prefix: Option<String>,
    /// Time that a Redis command has; keep it below the timeout of the clients [default: 4/5 of request_timeout_ms]
    #[arg(
        long,
        env = "SISYPHUS_RESP_TIMEOUT_MS",
        value_name = "MS",
        value_parser = |text: &str| units_of(text, Duration::from_millis(1))
    )]
    resp_timeout_ms: Option<u32>,
    /// Secret by which members authenticate each other without certificates
    #[arg(
        long,
        env = "SISYPHUS_CLUSTER_SECRET_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    cluster_secret_file: Option<PathBuf>,
    /// Kubernetes StatefulSet of this pod; when it is scaled down, the node leaves the cluster
    #[arg(long, env = "SISYPHUS_STATEFUL_SET", value_name = "NAME")]
    stateful_set: Option<String>,
    /// Number of shards that the keys are divided among, also in a running cluster; more than 1 cannot be undone [default: 1]
    #[arg(long, env = "SISYPHUS_SHARDS", value_name = "N", value_parser = integer::<u32>)]
    shards: Option<u32>,
    /// Size of the store, such as 20GiB, from which on --shards takes effect [default: at once]
    #[arg(long, env = "SISYPHUS_SPLIT_AT", value_name = "SIZE", value_parser = sisyphus_input::size)]
    split_at: Option<u64>,
    /// Zone or rack of this node; the replicas of a shard are placed in different ones
    #[arg(long, env = "SISYPHUS_ZONE", value_name = "NAME")]
    zone: Option<String>,
    /// Initial member as ID=PEER,CLIENT; repeat the flag, or separate members with ';'
    #[arg(
        long = "member",
        env = "SISYPHUS_MEMBERS",
        value_name = "MEMBER",
        value_delimiter = ';'
    )]
    members: Vec<String>,
    /// Field of `[limits]` as NAME=VALUE, for example cache_bytes=64MiB; repeat the flag, or separate fields with ';'
    #[arg(
        long = "limit",
        env = "SISYPHUS_LIMITS",
        value_name = "LIMIT",
        value_delimiter = ';'
    )]
    limits: Vec<String>,
    #[command(flatten, next_help_heading = "Encryption")]
    tls: TlsFlags,
    #[command(flatten, next_help_heading = "Clients")]
    auth: AuthFlags,
    #[command(flatten, next_help_heading = "Backups")]
    backup: BackupFlags,
}

impl Flags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self, hostname: &str) -> Result<Vec<(String, Value)>, ConfigError> {
        let node = match self.node_id_from_hostname {
            true => Some(node_of(hostname)?),
            false => self.node,
        };
        let path = |path: PathBuf| path.to_string_lossy().into_owned();
        let mut paths = Vec::new();
        if let Some(node) = node {
            paths.push(("node".to_owned(), number("node", &node.to_string())?));
        }
        for (path, text) in [
            ("cluster", self.cluster),
            ("name", self.name),
            ("data_dir", self.data_dir.map(path)),
            ("cluster_secret_file", self.cluster_secret_file.map(path)),
            ("join_user_file", self.join_user_file.map(path)),
            ("log", self.log),
            ("history", self.history),
            ("listen.client", self.listen_client),
            ("listen.grpc", self.listen_grpc),
            ("listen.http", self.listen_http),
            ("listen.peer", self.listen_peer),
            ("listen.metrics", self.listen_metrics),
            ("resp.listen", self.listen_resp),
            ("resp.prefix", self.resp_prefix),
            ("stateful_set", self.stateful_set),
            ("startup.zone", self.zone),
        ] {
            paths.extend(text.map(|text| (path.to_owned(), Value::String(text))));
        }
        paths.extend((self.shards).map(|it| ("startup.shards".to_owned(), it.into())));
        paths.extend((self.resp_allow_flush).map(|it| ("resp.allow_flush".to_owned(), it.into())));
        paths.extend((self.resp_timeout_ms).map(|it| ("resp.timeout_ms".to_owned(), it.into())));
        let split_at = self
            .split_at
            .map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        paths.extend(split_at.map(|it| ("startup.split_at_bytes".to_owned(), it.into())));
        paths.extend(self.tls.into_settings());
        paths.extend(self.auth.into_settings());
        paths.extend(self.backup.into_settings());
        if !self.join.is_empty() {
            paths.push(("join".to_owned(), self.join.into()));
        }
        if let Some(text) = &self.advertise {
            paths.push(("advertise".to_owned(), advertise(text)?));
        }
        if !self.members.is_empty() {
            let members = self.members.iter().map(|text| member(text));
            paths.push((
                "members".to_owned(),
                members.collect::<Result<Vec<_>, _>>()?.into(),
            ));
        }
        for text in &self.limits {
            let (name, value) = text.split_once('=').ok_or_else(|| {
                ConfigError::new(
                    "--limit",
                    text,
                    "is not NAME=VALUE",
                    "use for example tick_ms=10",
                )
            })?;
            let path = format!("limits.{}", name.trim());
            paths.push((path, limit(value.trim())));
        }
        Ok(paths)
    }
}

/// Derives the node id from a host name: one more than the ordinal after the last dash.
fn node_of(hostname: &str) -> Result<u64, ConfigError> {
    // Of a fully qualified name only the first label counts.
    let name = hostname.split('.').next().unwrap_or_default();
    let ordinal = name
        .rsplit_once('-')
        .and_then(|(_, ordinal)| ordinal.parse::<u64>().ok());
    ordinal
        .and_then(|ordinal| ordinal.checked_add(1))
        .ok_or_else(|| {
            let problem = "does not end in a dash and a number, as pod names of a StatefulSet do";
            ConfigError::new(
                "(host name)",
                format!("{hostname:?}"),
                problem,
                "use --node NUMBER",
            )
        })
}

/// Parses the number of a flag. A variable from a file with other line ends has a space behind it.
pub(super) fn integer<T: FromStr>(text: &str) -> Result<T, T::Err> {
    text.trim().parse()
}

fn number(path: &str, text: &str) -> Result<Value, ConfigError> {
    let number = text.parse::<i64>();
    number.map(Value::Integer).map_err(|_| {
        ConfigError::new(
            path,
            format!("{text:?}"),
            "is not a number",
            "use an integer",
        )
    })
}

/// Converts a limit. A number becomes an integer, so that it can be compared with etcd's settings.
fn limit(text: &str) -> Value {
    text.parse().map_or_else(|_| text.into(), Value::Integer)
}

/// Parses a member: `ID=PEER,CLIENT`.
fn member(text: &str) -> Result<Value, ConfigError> {
    let invalid = || {
        let remedy = "use ID=PEER,CLIENT, for example 1=a:2380,a:2379";
        ConfigError::new(
            "--member",
            format!("{text:?}"),
            "needs an id, a peer address and a client address",
            remedy,
        )
    };
    let (id, addresses) = text.trim().split_once('=').ok_or_else(invalid)?;
    let mut member = address_table(addresses).ok_or_else(invalid)?;
    member.insert(
        "id".to_owned(),
        number("--member", id.trim()).map_err(|_| invalid())?,
    );
    Ok(Value::Table(member))
}

/// Parses advertised addresses: `PEER,CLIENT`.
fn advertise(text: &str) -> Result<Value, ConfigError> {
    let table = address_table(text).ok_or_else(|| {
        let remedy = "use PEER,CLIENT, for example a:2380,a:2379";
        ConfigError::new(
            "--advertise",
            format!("{text:?}"),
            "is not two addresses",
            remedy,
        )
    })?;
    Ok(Value::Table(table))
}

/// Parses `PEER,CLIENT`, or the deprecated `PEER,GRPC,HTTP`.
fn address_table(text: &str) -> Option<Table> {
    let addresses: Vec<&str> = text.split(',').map(str::trim).collect();
    let names: &[&str] = match addresses.len() {
        2 => &["peer", "client"],
        3 => &["peer", "grpc", "http"],
        _ => return None,
    };
    let fields = names.iter().zip(addresses);
    let fields = fields.map(|(name, address)| ((*name).to_owned(), address.into()));
    Some(fields.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, types::NodeId};

    #[test]
    fn the_node_id_is_derived_from_the_pod_name() {
        assert_eq!(node_of("sisyphus-0"), Ok(1));
        assert_eq!(node_of("my-store-12.peers.default.svc"), Ok(13));
        for wrong in [
            "",
            "sisyphus",
            "sisyphus-",
            "sisyphus-x",
            "a-18446744073709551615",
        ] {
            let error = node_of(wrong).unwrap_err().to_string();
            assert!(error.contains("--node NUMBER"), "{error}");
        }
    }

    #[test]
    fn a_cluster_can_be_configured_without_a_file() {
        let flags = Flags {
            node_id_from_hostname: true,
            members: vec!["1=a:5,a:9".to_owned(), " 2 = b:5, b:9".to_owned()],
            limits: vec!["tick_ms=7".to_owned(), "lease_reads=true".to_owned()],
            ..Flags::default()
        };
        let config = Config::load("", flags.into_settings("pod-1").unwrap()).unwrap();
        assert_eq!(config.node, NodeId(2));
        assert_eq!(config.member().client, "b:9");
        assert_eq!(config.limits.tick_ms, 7);
        assert!(config.limits.lease_reads);
    }

    #[test]
    fn a_joining_node_needs_a_name_and_advertised_addresses() {
        let joins = |name: Option<&str>, advertise: Option<&str>| {
            let flags = Flags {
                join: vec!["a:9".to_owned(), "b:9".to_owned()],
                name: name.map(str::to_owned),
                advertise: advertise.map(str::to_owned),
                ..Flags::default()
            };
            Config::load("", flags.into_settings("host").unwrap())
        };
        let config = joins(Some("d"), Some("d:5,d:9")).unwrap();
        assert_eq!((config.node, config.join.len()), (NodeId(0), 2));
        assert_eq!(config.member().peer, "d:5");
        let error = joins(None, Some("d:5,d:9")).unwrap_err().to_string();
        assert!(error.contains("--name NAME"), "{error}");
        let error = joins(Some("d"), None).unwrap_err().to_string();
        assert!(error.contains("--advertise PEER,CLIENT"), "{error}");
    }

    #[test]
    fn an_initial_member_is_found_by_name_and_any_other_node_joins() {
        let file = "members = [{ id = 1, name = \"s-0\", peer = \"a:5\", client = \"a:9\" }]";
        let named = |name: &str, advertise: Option<&str>| {
            let flags = Flags {
                name: Some(name.to_owned()),
                advertise: advertise.map(str::to_owned),
                ..Flags::default()
            };
            Config::load(file, flags.into_settings("host").unwrap())
        };
        let initial = named("s-0", Some("s-0.peers:5,s-0.peers:9")).unwrap();
        assert_eq!((initial.node, initial.join.len()), (NodeId(1), 0));
        let joining = named("s-1", Some("s-1.peers:5,s-1.peers:9")).unwrap();
        assert_eq!(
            (joining.node, joining.join),
            (NodeId(0), vec!["a:9".to_owned()])
        );
        let error = named("s-1", None).unwrap_err().to_string();
        assert!(
            error.contains("\"s-1\" is not the name of an initial member")
                && error.contains("[\"s-0\"]"),
            "{error}"
        );
    }

    #[test]
    fn invalid_flags_are_reported_with_their_value() {
        let error = |flags: Flags| flags.into_settings("pod-1").unwrap_err().to_string();
        let members = vec!["1=a:5".to_owned()];
        let text = error(Flags {
            members,
            ..Flags::default()
        });
        assert!(
            text.contains("\"1=a:5\"") && text.contains("ID=PEER,CLIENT"),
            "{text}"
        );
        let limits = vec!["tick_ms".to_owned()];
        let text = error(Flags {
            limits,
            ..Flags::default()
        });
        assert!(
            text.contains("--limit = tick_ms is not NAME=VALUE"),
            "{text}"
        );
    }
}
