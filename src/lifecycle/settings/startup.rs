//! The section `[startup]`.

use std::num::NonZero;

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use crate::{
    config::{Config, ConfigError},
    machine::{SHARDS_MAX, ZONE_BYTES_MAX},
    types::{Endpoint, Scheme},
};

/// Maximum number of listen URLs for one purpose.
const URLS_MAX: usize = 16;

/// Maximum number of initial members of a cluster with one shard. Every write waits for a majority; more than seven members make
/// it slower without making it noticeably safer.
const UNSHARDED_MEMBERS_MAX: usize = 7;

/// The smallest memory budget that may be set, in bytes.
const MEMORY_MIN: u64 = 128 << 20;

/// Further addresses, and the way into a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StartupOptions {
    /// The URLs to listen on for clients, instead of `listen.client`. Each is encrypted as its scheme says.
    pub listen_client_urls: Vec<String>,
    /// Further URLs to listen on, for probes, metrics and etcd's JSON API alone.
    pub listen_client_http_urls: Vec<String>,
    /// The URLs to listen on for peers, instead of `listen.peer`.
    pub listen_peer_urls: Vec<String>,
    /// The URLs to listen on for probes and metrics, instead of `listen.metrics`.
    pub listen_metrics_urls: Vec<String>,
    /// The host names that plain HTTP requests may have; all if it is empty or contains `*`.
    pub host_whitelist: Vec<String>,
    /// The maximum number of conditions, and of operations in each branch, of a transaction, if it is not 128.
    pub max_txn_ops: Option<NonZero<usize>>,
    /// The maximum number of members that are added as learners.
    pub max_learners: Option<usize>,
    /// The time between two automatic compactions in milliseconds, if it does not follow from `history`.
    pub compaction_interval_ms: Option<NonZero<u64>>,
    /// The number of shards that a cluster with one is split into.
    pub shards: Option<u32>,
    /// The size of the store from which on it is split, in bytes.
    pub split_at_bytes: u64,
    /// The zone of the node. The replicas of a shard get different ones.
    pub zone: String,
    /// The memory that the node may use, in bytes; `None` for the limit of its control group.
    pub memory_bytes: Option<u64>,
    /// The size of the store from which on the health report warns, in bytes. Nothing is refused.
    pub quota_bytes: Option<NonZero<u64>>,
    /// False turns etcd's JSON API off.
    pub json_api: Option<bool>,
    /// True if the common name of a client's certificate does not identify a user.
    #[serde(rename = "ignore_common_name")]
    pub ignores_common_name: bool,
    /// True if the node removes all other members before it starts. No file can say so: it would apply to every start.
    #[serde(skip)]
    pub force_new_cluster: bool,
    /// The way into the cluster, if etcd's settings describe the members.
    pub initial_cluster: Option<InitialCluster>,
    /// The fault of etcd's initial settings. It is an error only for an empty data directory.
    #[serde(skip)]
    pub initial_fault: Option<ConfigError>,
}

/// The section `[startup.initial_cluster]`, which makes a node follow etcd's rules for members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialCluster {
    /// True if an empty data directory takes a prepared place instead of bootstrapping the cluster.
    #[serde(rename = "existing")]
    pub is_existing: bool,
    /// The URL for clients that the node publishes.
    #[serde(deserialize_with = "deserialize_url")]
    pub client_url: Endpoint,
}

/// An address to listen on, with the kinds of connections that it accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    /// `host:port`.
    pub address: String,
    /// True if it has a URL with `http`.
    pub is_plain: bool,
    /// True if it has a URL with `https`.
    pub is_encrypted: bool,
}

impl StartupOptions {
    fn check_shards(&self, config: &Config) -> Result<(), ConfigError> {
        if self.zone.len() > ZONE_BYTES_MAX || self.zone.contains(char::is_control) {
            let (zone, problem) = (format!("{:?}", self.zone), "is not the name of a zone");
            let remedy = format!("use one line of at most {ZONE_BYTES_MAX} bytes");
            return Err(ConfigError::new("startup.zone", zone, problem, &remedy));
        }
        let is_joining = self
            .initial_cluster
            .as_ref()
            .is_some_and(|it| it.is_existing);
        let (problem, remedy) = match self.shards.unwrap_or(1) {
            1 if config.members.len() > UNSHARDED_MEMBERS_MAX && !is_joining => {
                let remedy =
                    format!("list 1 to {UNSHARDED_MEMBERS_MAX} members, or set `--shards`");
                let problem = "is too many members for one shard";
                return Err(ConfigError::new(
                    "members",
                    config.members.len(),
                    problem,
                    &remedy,
                ));
            }
            1 if self.split_at_bytes > 0 => (
                "leaves nothing to split at `--split-at`",
                "set `--shards` to the number of shards after the split".to_owned(),
            ),
            1..=SHARDS_MAX => return Ok(()),
            _ => (
                "is not a number of shards",
                format!("use 1 to {SHARDS_MAX}"),
            ),
        };
        let shards = self.shards.unwrap_or(1);
        Err(ConfigError::new("startup.shards", shards, problem, &remedy))
    }

    /// Validates the section.
    pub fn check(&self, config: &Config) -> Result<(), ConfigError> {
        self.check_shards(config)?;
        self.check_memory()?;
        self.check_way_in(config)?;
        self.check_http_addresses()?;
        let (listen, tls) = (&config.listen, &config.tls);
        for (purpose, urls, single) in [
            ("client", &self.listen_client_urls, &listen.client),
            ("client-http", &self.listen_client_http_urls, &None),
            ("peer", &self.listen_peer_urls, &listen.peer),
            ("metrics", &self.listen_metrics_urls, &listen.metrics),
        ] {
            let (files, flag) = match purpose {
                "peer" => (&tls.peer, "--peer-"),
                _ => (&tls.client, "--"),
            };
            let invalid = |problem: &str, remedy: &str| {
                let field = format!("listen-{purpose}-urls");
                Err(ConfigError::new(&field, urls.join(","), problem, remedy))
            };
            let is_url = |url: &String| url.contains("://") && url.parse::<Endpoint>().is_ok();
            if urls.len() > URLS_MAX || !urls.iter().all(is_url) {
                let remedy = format!(
                    "use up to {URLS_MAX} of http://HOST:PORT, https://HOST:PORT or unix://PATH"
                );
                return invalid("is not a list of URLs", &remedy);
            }
            // The shown settings have the first address in both places.
            if let (Some(single), Some(first)) = (single, ListenAddress::of_urls(urls).first())
                && *single != first.address
            {
                return invalid(
                    &format!("conflicts with listen.{purpose}"),
                    "remove one of them",
                );
            }
            if urls.iter().any(|url| is_encrypted(url)) && !files.is_enabled() {
                let remedy = format!("set {flag}cert-file and {flag}key-file, or use http://");
                // For the metrics these are the words of etcd, which tools look for.
                let problem = match purpose {
                    "metrics" => {
                        "needs a certificate: client TLS key/cert (--cert-file, --key-file) must be \
                         provided for metrics secure url"
                    }
                    _ => "needs a certificate",
                };
                return invalid(problem, &remedy);
            }
            let is_unprotected = match purpose {
                "client" => !urls.is_empty() && !self.encrypts_clients(),
                // Members use the same kind of connection in both directions.
                "peer" => !urls.iter().all(|url| is_encrypted(url)),
                _ => false,
            };
            if is_unprotected && files.is_enabled() {
                let remedy = format!("use https://, or remove {flag}cert-file");
                return invalid("would not use the certificate", &remedy);
            }
        }
        Ok(())
    }

    /// Errors: the memory budget is too small.
    fn check_memory(&self) -> Result<(), ConfigError> {
        let Some(bytes) = self.memory_bytes.filter(|bytes| *bytes < MEMORY_MIN) else {
            return Ok(());
        };
        let remedy = format!("use at least {}MiB for --memory", MEMORY_MIN >> 20);
        Err(ConfigError::new(
            "startup.memory_bytes",
            bytes,
            "is too small",
            &remedy,
        ))
    }

    /// Errors: the node is to add itself to a cluster, which it never does under etcd's rules.
    fn check_way_in(&self, config: &Config) -> Result<(), ConfigError> {
        if self.initial_cluster.is_none() || config.join.is_empty() {
            return Ok(());
        }
        Err(ConfigError::new(
            "startup.initial_cluster",
            "(a table)",
            "is for a node that is among `members` and has no `join`",
            "remove the table, or list this node and remove `join`",
        ))
    }

    /// Errors: an address is to serve both all routes and only some.
    fn check_http_addresses(&self) -> Result<(), ConfigError> {
        let clients = ListenAddress::of_urls(&self.listen_client_urls);
        let is_shared = |http: &ListenAddress| clients.iter().any(|it| it.address == http.address);
        match self.http_addresses().into_iter().find(is_shared) {
            Some(shared) => Err(ConfigError::new(
                "listen-client-http-urls",
                shared.address,
                "is also in listen-client-urls",
                "use another port, or remove it from one list",
            )),
            None => Ok(()),
        }
    }

    /// Returns the addresses for probes, metrics and etcd's JSON API alone.
    pub fn http_addresses(&self) -> Vec<ListenAddress> {
        ListenAddress::of_urls(&self.listen_client_http_urls)
    }

    /// Returns true if a listen URL needs the certificate for clients.
    fn encrypts_clients(&self) -> bool {
        let mut urls = self
            .listen_client_urls
            .iter()
            .chain(&self.listen_client_http_urls)
            .chain(&self.listen_metrics_urls);
        urls.any(|url| is_encrypted(url))
    }

    /// Returns the addresses for clients, for peers, and for probes and metrics. A list is empty if [`Config`] has the
    /// address.
    pub fn addresses(&self) -> [Vec<ListenAddress>; 3] {
        let lists = [
            &self.listen_client_urls,
            &self.listen_peer_urls,
            &self.listen_metrics_urls,
        ];
        lists.map(|urls| ListenAddress::of_urls(urls))
    }

    /// Enters the first address of each list into `config`, in the order of [`ListenAddress::of_urls`].
    pub(super) fn set_first_addresses(&self, config: &mut Config) {
        let listen = &mut config.listen;
        for (urls, single) in [
            (&self.listen_client_urls, &mut listen.client),
            (&self.listen_peer_urls, &mut listen.peer),
            (&self.listen_metrics_urls, &mut listen.metrics),
        ] {
            if let Some(first) = ListenAddress::of_urls(urls).into_iter().next() {
                *single = Some(first.address);
            }
        }
    }
}

impl ListenAddress {
    /// Returns the distinct addresses of checked URLs. Those on loopback come last, so that the first one tells whether
    /// other machines can connect.
    pub fn of_urls(urls: &[String]) -> Vec<ListenAddress> {
        let mut urls: Vec<Endpoint> = urls.iter().flat_map(|url| url.parse()).collect();
        urls.sort_by_key(|url| (url.is_loopback(), url.socket_path().is_some()));
        let mut addresses: Vec<ListenAddress> = Vec::new();
        for url in &urls {
            let address = socket_address(url);
            let has = |scheme| {
                let is_same = |other: &Endpoint| socket_address(other) == address;
                urls.iter()
                    .any(|other| is_same(other) && other.scheme == scheme)
            };
            if addresses.iter().all(|known| known.address != address) {
                addresses.push(ListenAddress {
                    is_plain: has(Scheme::Http),
                    is_encrypted: has(Scheme::Https),
                    address,
                });
            }
        }
        addresses
    }
}

/// Returns the address that Go would bind for a URL: it prefers IPv4 for a name, and its wildcard includes IPv6.
fn socket_address(url: &Endpoint) -> String {
    match url.host() {
        "localhost" => format!("127.0.0.1:{}", url.port),
        "0.0.0.0" => format!("[::]:{}", url.port),
        _ => url.authority(),
    }
}

fn deserialize_url<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Endpoint, D::Error> {
    let url = String::deserialize(deserializer)?.parse();
    url.map_err(|_| D::Error::custom("expected http://HOST:PORT or https://HOST:PORT"))
}

fn is_encrypted(url: &str) -> bool {
    url.parse()
        .is_ok_and(|url: Endpoint| url.scheme == Scheme::Https)
}
