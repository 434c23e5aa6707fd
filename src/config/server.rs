//! The configuration of one node.

use std::{collections::BTreeSet, path::PathBuf};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use toml::{Table, Value};

use super::{
    Auth, BackupSchedule, ConfigError, HistoryLimit, Limits, Tls, TlsFiles,
    address::listen_address,
    toml_errors,
    two_ports::{self, HttpAddresses},
    typed,
};
use crate::{
    rng::Rng,
    types::{Endpoint, NodeId, Scheme},
};

/// Fields without a default, and how to set them. A joining node does not need them.
const REQUIRED: [(&str, &str); 2] = [
    (
        "node",
        "set the id of this node: --node NUMBER, --name NAME, or --node-id-from-hostname",
    ),
    (
        "members",
        "list them in the file or with --member ID=PEER,CLIENT; \
         for a local test cluster run `sisyphus dev`",
    ),
];

/// The beginning of a cluster name that states the cluster id.
const ID_PREFIX: &str = "id:";

/// The configuration of a node. [`Config::load`] validates it; call [`Config::check`] after changing a
/// field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Cluster name. Nodes reject peers of a cluster with a different name.
    #[serde(default = "default_cluster")]
    pub cluster: String,
    /// Id of this node among the initial members. 0 if the node is identified by `name`, or if it joins a
    /// cluster, which assigns the id. An id stored in the data directory takes precedence.
    #[serde(default = "unassigned")]
    pub node: NodeId,
    /// Permanent name of this node. Defaults to the name in its `members` entry. Without `node`, it selects
    /// the initial member of this name; if there is none, the node joins the initial members.
    #[serde(default)]
    pub name: Option<String>,
    /// Addresses at which others reach this node. Defaults to those in its `members` entry.
    #[serde(default)]
    pub advertise: Option<Advertise>,
    /// Client addresses (`host:port`) of members of an existing cluster. A node with an empty data directory
    /// joins that cluster instead of forming a new one.
    #[serde(default)]
    pub join: Vec<String>,
    /// File with `NAME:PASSWORD` of a user with the role `root`, who adds this node to a cluster with users.
    #[serde(default)]
    pub join_user_file: Option<PathBuf>,
    /// Directory of all persistent data; one per node.
    #[serde(default = "default_data_dir")]
    pub data_dir: PathBuf,
    /// Log filter: a level, or comma-separated `target=level` pairs.
    #[serde(default = "default_log")]
    pub log: String,
    /// Listen addresses, if they differ from the advertised ones.
    #[serde(default)]
    pub listen: Listen,
    /// Certificates for encrypted connections.
    #[serde(default)]
    pub tls: Tls,
    /// Authentication of clients, once there are users.
    #[serde(default)]
    pub auth: Auth,
    /// File with a secret by which members authenticate each other without certificates.
    #[serde(default)]
    pub cluster_secret_file: Option<PathBuf>,
    /// Name of the Kubernetes StatefulSet that runs this node in a pod. The node leaves the cluster when the set is
    /// scaled down, and returns as a new member when it was removed.
    #[serde(default)]
    pub stateful_set: Option<String>,
    /// Initial members, all voters. Once the cluster has formed, its replicated member list applies.
    #[serde(default)]
    pub members: Vec<InitialMember>,
    /// Regular backups, if the servers shall take them.
    #[serde(default)]
    pub backup: Option<BackupSchedule>,
    /// Age or number of old revisions that stay readable.
    #[serde(default)]
    pub history: HistoryLimit,
    /// Sizes and timings.
    #[serde(default)]
    pub limits: Limits,
}

/// An initial member and its addresses. Host names are resolved again for every connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialMember {
    /// Id of the member. Never 0, and never reused for another node.
    pub id: NodeId,
    /// Name of the member; defaults to `node-<id>`.
    #[serde(default)]
    pub name: String,
    /// `host:port` for the other members.
    pub peer: String,
    /// `host:port` for clients.
    pub client: String,
}

/// The addresses at which others reach a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Advertise {
    /// `host:port` for the other members.
    pub peer: String,
    /// `host:port` for clients.
    pub client: String,
}

/// The addresses to listen on, `host:port`. The default is the advertised port, on loopback if the
/// advertised host is loopback, else on all interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Listen {
    /// For the other members.
    pub peer: Option<String>,
    /// For clients. A second address after a comma is served in the same way: release 0.1 had one for HTTP.
    pub client: Option<String>,
    /// For probes and metrics alone, never encrypted. `None`: the client port serves them.
    pub metrics: Option<String>,
}

impl Config {
    /// The default of `data_dir`.
    #[doc(hidden)]
    pub const DATA_DIR: &str = "data";

    /// Parses `text` (TOML), overrides it with `settings`, and validates the result. A setting is a path,
    /// such as `limits.tick_ms`, and a value.
    pub fn load(text: &str, settings: Vec<(String, Value)>) -> Result<Config, ConfigError> {
        let mut table = Config::merge(text, settings)?;
        let joins = table.contains_key("join");
        for (field, remedy) in REQUIRED {
            let is_named = field == "node" && table.contains_key("name");
            if !joins && !is_named && !table.contains_key(field) {
                return Err(ConfigError::new(field, "(unset)", "is required", remedy));
            }
        }
        let http = HttpAddresses::take(&mut table)?;
        typed::convert_limits(&mut table)?;
        let mut config: Config = Config::parse_section(table)?;
        typed::complete_addresses(&mut config);
        config.name_members();
        config.resolve_name()?;
        config.check()?;
        http.apply(&mut config)?;
        Ok(config)
    }

    /// Parses `text` (TOML) and overrides it with `settings`, without validation.
    #[doc(hidden)]
    pub fn merge(text: &str, settings: Vec<(String, Value)>) -> Result<Table, ConfigError> {
        let mut table: Table = text
            .parse()
            .map_err(|error| toml_errors::of_syntax(text, &error))?;
        for (path, value) in settings {
            set(&mut table, &path, value)?;
        }
        Ok(table)
    }

    /// Converts a part of the merged settings to its type.
    #[doc(hidden)]
    pub fn parse_section<T: DeserializeOwned>(table: Table) -> Result<T, ConfigError> {
        let parsed = table.clone().try_into();
        parsed.map_err(|error| toml_errors::of_fields(&table, &error))
    }

    /// The cluster id, used in files and handshakes: a 64-bit hash of the cluster's name. A name of `id:` and 16
    /// hexadecimal digits states the id itself, because a cluster that was founded with etcd's settings has no name.
    pub fn cluster_id(&self) -> u64 {
        let digits = self.cluster.strip_prefix(ID_PREFIX);
        let digits = digits.filter(|digits| digits.len() == 16);
        let stated = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        stated.unwrap_or_else(|| digest(&self.cluster))
    }

    /// Returns the name that stands for the cluster with this id.
    #[doc(hidden)]
    pub fn cluster_of_id(id: u64) -> String {
        format!("{ID_PREFIX}{id:016x}")
    }

    /// Digest of the settings on which all initial members must agree: the cluster's name, its voters, and
    /// which ports are encrypted.
    pub fn agreement(&self) -> u64 {
        let encrypted = match (self.tls.peer.is_enabled(), self.tls.client.is_enabled()) {
            (false, false) => String::new(),
            ports => format!(" {ports:?}"),
        };
        digest(&format!("{} {:?}{encrypted}", self.cluster, self.voters()))
    }

    /// Ids of the initial voters, ascending.
    pub fn voters(&self) -> Vec<NodeId> {
        let ids: BTreeSet<NodeId> = self.members.iter().map(|member| member.id).collect();
        ids.into_iter().collect()
    }

    /// This node's own member entry, with `name` and `advertise` applied. The id is 0 if the node is not an
    /// initial member.
    pub fn member(&self) -> InitialMember {
        let entry = self.members.iter().find(|member| member.id == self.node);
        let mut own = entry.cloned().unwrap_or_else(|| InitialMember {
            id: unassigned(),
            name: String::new(),
            peer: String::new(),
            client: String::new(),
        });
        if let Some(name) = &self.name {
            own.name.clone_from(name);
        }
        if let Some(Advertise { peer, client }) = &self.advertise {
            (own.peer, own.client) = (peer.clone(), client.clone());
        }
        own
    }

    /// The URLs of an address for peers and of one for clients. `None` if they are invalid, which
    /// [`Config::check`] excludes.
    pub fn urls(&self, peer: &str, client: &str) -> Option<(Endpoint, Endpoint)> {
        let url = |address: &str, files: &TlsFiles| {
            let endpoint: Endpoint = address.parse().ok()?;
            Some(match files.is_enabled() {
                true => endpoint.with_scheme(Scheme::Https),
                false => endpoint,
            })
        };
        Some((url(peer, &self.tls.peer)?, url(client, &self.tls.client)?))
    }

    /// Returns true if other machines cannot reach the port for peers.
    pub fn is_on_loopback(&self) -> bool {
        let address = self.listen_peer().parse::<Endpoint>();
        address.is_ok_and(|address| address.is_loopback())
    }

    /// Listen address for peers.
    pub fn listen_peer(&self) -> String {
        listen_address(self.listen.peer.as_deref(), &self.member().peer)
    }

    /// Listen address for clients.
    pub fn listen_client(&self) -> String {
        let configured = self.listen.client.as_deref();
        let first = configured.map(|listen| two_ports::split(listen).0);
        listen_address(first, &self.member().client)
    }

    fn name_members(&mut self) {
        for member in &mut self.members {
            if member.name.is_empty() {
                member.name = format!("node-{}", member.id.0);
            }
        }
    }

    /// Sets `node` from `name` if only the name is configured. If no initial member has that name, the node
    /// joins the initial members: this is how a StatefulSet grows beyond the members in its file.
    fn resolve_name(&mut self) -> Result<(), ConfigError> {
        let Some(name) = &self.name else {
            return Ok(());
        };
        if self.node != unassigned() || !self.join.is_empty() {
            return Ok(());
        }
        if let Some(initial) = self.members.iter().find(|member| member.name == *name) {
            self.node = initial.id;
            return Ok(());
        }
        if self.advertise.is_none() {
            let names = self.members.iter().map(|member| &member.name);
            let remedy = format!(
                "use one of {:?}, or set --advertise PEER,CLIENT to join them as a new node",
                names.collect::<Vec<_>>()
            );
            let problem = "is not the name of an initial member";
            return Err(ConfigError::new(
                "name",
                format!("{name:?}"),
                problem,
                &remedy,
            ));
        }
        self.join = self
            .members
            .iter()
            .map(|member| member.client.clone())
            .collect();
        Ok(())
    }
}

pub(super) fn unassigned() -> NodeId {
    NodeId(0)
}

fn default_cluster() -> String {
    "sisyphus".to_owned()
}

fn default_data_dir() -> PathBuf {
    PathBuf::from(Config::DATA_DIR)
}

fn default_log() -> String {
    "info".to_owned()
}

/// A stable 64-bit hash of a text. It uses the random generator's label hash, whose output never changes.
fn digest(text: &str) -> u64 {
    Rng::new(0).fork(text).next_u64()
}

/// Sets the value at a dotted path; creates missing tables.
fn set(table: &mut Table, path: &str, value: Value) -> Result<(), ConfigError> {
    let (parents, name) = path.rsplit_once('.').unwrap_or(("", path));
    let mut place = table;
    for parent in parents.split('.').filter(|parent| !parent.is_empty()) {
        let entry = place
            .entry(parent)
            .or_insert_with(|| Value::Table(Table::new()));
        place = entry.as_table_mut().ok_or_else(|| {
            let remedy = format!("use a table [{parent}] in the file");
            ConfigError::new(parent, "(not a table)", "must be a table", &remedy)
        })?;
    }
    place.insert(name.to_owned(), value);
    Ok(())
}
