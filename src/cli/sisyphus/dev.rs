//! `sisyphus dev`: runs a local cluster in one process.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;

use super::{
    ProgramError,
    output::announce,
    run::{limit_unused_memory, run_until_stopped, start_logging},
};
use crate::{
    config::{Auth, Config, ConfigError, HistoryLimit, InitialMember, Limits, Listen, Tls},
    lifecycle::{
        StartError,
        settings::{RespOptions, Settings},
    },
    server::{Listeners, Server, divide_process_among},
    types::NodeId,
};

/// The clients' port of each node; peers use the next one. These are the ports of etcd's local cluster.
const CLIENT_PORTS: [u16; 7] = [2_379, 22_379, 32_379, 42_379, 52_379, 62_379, 12_379];

/// The port of the first node for Redis clients; the others have the next ones.
const RESP_PORT: u16 = 6_379;

/// The greatest offset with which all of these are ports.
const OFFSET_MAX: u16 = 3_000;

/// The ports of release 0.1 for gRPC, HTTP and peers, to which the node's id is added.
const FORMER_PORTS: [u16; 3] = [9_000, 8_000, 5_000];

/// The file beside the directories of the nodes that has their initial number.
const SIZE_FILE: &str = "nodes";

/// The arguments of `dev`.
#[derive(Debug, Args)]
pub(super) struct Dev {
    /// Data directory, with one subdirectory per node
    #[arg(
        long,
        env = "SISYPHUS_DATA_DIR",
        default_value = "data",
        value_name = "DIR"
    )]
    data_dir: PathBuf,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: u64,
    /// Number of shards that the keys are divided among; more than 1 cannot be undone
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    shards: u32,
    /// Offset added to all ports (clients 2379, 22379, 32379; peers 2380, 22380, 32380; Redis 6379 to 6381). An offset above
    /// 3000 is added to the ports of release 0.1 instead (clients from 9001, peers from 5001)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=50_000))]
    port_offset: u16,
    /// Let FLUSHDB and FLUSHALL delete all keys, also those of etcd clients
    #[arg(long)]
    resp_allow_flush: bool,
    /// Log filter: a level, or target=level,…
    #[arg(
        long,
        env = "SISYPHUS_LOG",
        default_value = "warn",
        value_name = "FILTER"
    )]
    log: String,
}

impl Dev {
    /// Serves until a signal arrives.
    pub(super) async fn run(self) -> Result<(), ProgramError> {
        start_logging(&self.log)?;
        divide_process_among(self.nodes);
        run_until_stopped(true, self.start()).await
    }

    async fn start(&self) -> Result<Vec<Server>, ProgramError> {
        let mut bound = Vec::new();
        // Binds all sockets first, so that a port in use is reported before any data is written.
        for node in 1..=self.nodes {
            let config = self.config(node);
            let listeners = Listeners::bind(&config).await.map_err(offset_remedy)?;
            bound.push((self.settings(config), listeners));
        }
        self.check_size()?;
        limit_unused_memory(&bound[0].0);
        let mut servers = Vec::new();
        for (node, (settings, listeners)) in (1..).zip(bound) {
            let former = self.former_addresses(node);
            servers.push(Server::start_with(settings, Some(listeners), former).await?);
        }
        self.summary(&servers).iter().for_each(announce);
        announce("ready; try `sicli put hello world` and `sicli get hello`; stop with Ctrl-C");
        Ok(servers)
    }

    /// Adds the shards and the Redis port to the configuration of a node.
    fn settings(&self, config: Config) -> Settings {
        let resp_port = RESP_PORT + self.port_offset + config.node.0 as u16 - 1;
        let mut settings = Settings::from(config);
        settings.startup.shards = Some(self.shards);
        settings.resp = RespOptions {
            listen: Some(format!("127.0.0.1:{resp_port}")),
            allow_flush: self.resp_allow_flush,
            has_fallback: true,
            ..RespOptions::default()
        };
        settings
    }

    /// Returns the lines with the addresses of the nodes, in columns.
    fn summary(&self, servers: &[Server]) -> Vec<String> {
        let mut lines = Vec::new();
        for server in servers {
            let (node, addresses) = (server.node().0, server.bound_addresses());
            let [client, peer] =
                [addresses.first.client, addresses.first.peer].map(|it| it.to_string());
            let redis = addresses.resp.map(|it| format!("redis {it}"));
            let redis = redis.unwrap_or_default();
            lines.push(format!(
                "node {node}:  clients {client:15}  peers {peer:15}  {redis}"
            ));
        }
        let former = servers.iter().flat_map(|it| it.bound_addresses().further);
        let former = Vec::from_iter(former.map(|it| it.port().to_string()));
        if !former.is_empty() {
            lines.push(format!(
                "also:    the ports of release 0.1, {}",
                former.join(" ")
            ));
        }
        lines.push(format!("data:    {}", self.data_dir.display()));
        lines.push(format!("console: http://{}/ui", self.member(1).client));
        lines
    }

    /// Records the number of nodes of a new cluster. Errors: an existing one cannot serve with this number.
    #[expect(clippy::disallowed_methods, reason = "the file belongs to no node")]
    fn check_size(&self) -> Result<(), ConfigError> {
        let file = self.data_dir.join(SIZE_FILE);
        let recorded = std::fs::read_to_string(&file).ok();
        let has_data =
            (1..=CLIENT_PORTS.len()).any(|id| self.data_dir.join(id.to_string()).exists());
        match recorded.and_then(|text| text.trim().parse::<u64>().ok()) {
            _ if !has_data => {
                // The first node reports a directory that cannot be written.
                let _ = sisyphus_env::create_dir(&self.data_dir)
                    .and_then(|()| std::fs::write(file, self.nodes.to_string()));
                Ok(())
            }
            Some(size) if self.nodes <= size / 2 => {
                let dir = self.data_dir.display();
                let problem = format!("is no majority of the {size} nodes in {dir}");
                let remedy = format!("use --nodes {size}, or another --data-dir");
                Err(ConfigError::new("--nodes", self.nodes, &problem, &remedy))
            }
            _ => Ok(()),
        }
    }

    fn config(&self, node: u64) -> Config {
        Config {
            cluster: "dev".to_owned(),
            node: NodeId(node),
            name: None,
            advertise: None,
            join: Vec::new(),
            data_dir: self.data_dir.join(node.to_string()),
            log: self.log.clone(),
            listen: Listen::default(),
            members: (1..=self.nodes).map(|id| self.member(id)).collect(),
            backup: None,
            history: HistoryLimit::default(),
            tls: Tls::default(),
            auth: Auth::default(),
            cluster_secret_file: None,
            stateful_set: None,
            join_user_file: None,
            limits: Limits::default(),
        }
    }

    fn member(&self, id: u64) -> InitialMember {
        let [grpc, _, former_peer] = self.former_ports(id);
        let (client, peer) = match self.port_offset <= OFFSET_MAX {
            true => {
                let client = CLIENT_PORTS[id as usize - 1] + self.port_offset;
                (client, client + 1)
            }
            false => (grpc, former_peer),
        };
        InitialMember {
            id: NodeId(id),
            name: format!("node-{id}"),
            peer: format!("127.0.0.1:{peer}"),
            client: format!("127.0.0.1:{client}"),
        }
    }

    fn former_ports(&self, id: u64) -> [u16; 3] {
        FORMER_PORTS.map(|base| base + self.port_offset + id as u16)
    }

    /// Returns the addresses for clients that release 0.1 had. They are optional, because `dev` of 0.2 starts if they are taken.
    fn former_addresses(&self, id: u64) -> Vec<SocketAddr> {
        let [grpc, http, _] = self.former_ports(id);
        [grpc, http]
            .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
            .into()
    }
}

/// Replaces the remedy of a listen error, because `dev` has no flag for a single address.
fn offset_remedy(mut error: StartError) -> StartError {
    if let StartError::Listen { remedy, .. } = &mut error {
        *remedy = "stop the program that uses the port (another `sisyphus dev`?), \
                   or run a second cluster with --port-offset NUMBER --data-dir DIR"
            .to_owned();
    }
    error
}
