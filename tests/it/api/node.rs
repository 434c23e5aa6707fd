//! Real nodes on loopback, with data directories that are removed at the end of the test.

use std::{path::Path, time::Duration};

use sisyphus::{
    config::{Auth, Config, HistoryLimit, InitialMember, Limits, Listen, Tls},
    env::Clock,
    service::{Addresses, Listeners, Server},
    types::NodeId,
};
use tokio::time::timeout;

use crate::support::ELECTION_TICKS;
pub use crate::support::TempDir;

/// Timeout of every step; long enough for a loaded machine, and not reached in a successful test.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the configuration of a node in a cluster of `count` nodes on loopback. The system selects the ports.
pub fn config(node: u64, count: u64, dir: &Path) -> Config {
    let any = || "127.0.0.1:0".to_owned();
    let member = |id| InitialMember {
        id: NodeId(id),
        name: format!("node-{id}"),
        peer: any(),
        client: any(),
    };
    Config {
        cluster: "test".to_owned(),
        node: NodeId(node),
        name: None,
        advertise: None,
        join: Vec::new(),
        data_dir: dir.join(node.to_string()),
        log: "off".to_owned(),
        listen: Listen::default(),
        tls: Tls::default(),
        auth: Auth::default(),
        cluster_secret_file: None,
        stateful_set: None,
        join_user_file: None,
        members: (1..=count).map(member).collect(),
        backup: None,
        history: HistoryLimit::default(),
        limits: Limits {
            value_bytes_max: 64 << 10,
            election_ticks: ELECTION_TICKS,
            ..Limits::default()
        },
    }
}

/// A running cluster of one node.
pub struct SingleNode {
    pub server: Server,
    pub addresses: Addresses,
    pub dir: TempDir,
}

impl SingleNode {
    pub async fn start() -> SingleNode {
        let dir = TempDir::new();
        let server = Server::start(config(1, 1, dir.path())).await.unwrap();
        SingleNode {
            addresses: server.addresses(),
            server,
            dir,
        }
    }
}

/// Starts a second initial member on an empty directory, while `first` runs a cluster that does not list it.
pub async fn start_beside(
    first: &SingleNode,
    dir: &TempDir,
    change: impl FnOnce(&mut Config),
) -> Server {
    let mut config = config(2, 2, dir.path());
    let sockets = Listeners::bind(&config).await.unwrap();
    for (member, address) in config
        .members
        .iter_mut()
        .zip([first.addresses, sockets.addresses()])
    {
        member.peer = address.peer.to_string();
        member.client = address.client.to_string();
    }
    change(&mut config);
    Server::start_on(config, sockets).await.unwrap()
}

/// Starts a cluster of three nodes, and waits until they have a leader.
pub async fn three_nodes(dir: &TempDir) -> Vec<Server> {
    three_nodes_with(dir, |_| ()).await
}

/// Does the same after `change` was applied to the configuration of each node.
pub async fn three_nodes_with(dir: &TempDir, change: impl Fn(&mut Config)) -> Vec<Server> {
    let mut configs: Vec<Config> = (1..=3).map(|node| config(node, 3, dir.path())).collect();
    configs.iter_mut().for_each(change);
    let mut sockets = Vec::new();
    for config in &configs {
        sockets.push(Listeners::bind(config).await.unwrap());
    }
    let addresses: Vec<Addresses> = sockets.iter().map(Listeners::addresses).collect();
    for config in &mut configs {
        for (member, address) in config.members.iter_mut().zip(&addresses) {
            member.peer = address.peer.to_string();
            member.client = address.client.to_string();
        }
    }
    let mut servers = Vec::new();
    for (config, sockets) in configs.into_iter().zip(sockets) {
        servers.push(Server::start_on(config, sockets).await.unwrap());
    }
    // A node that has waited long for the others refuses some requests at once, until it knows a leader.
    let election = async {
        while !servers.iter().all(|server| server.gateway().has_leader()) {
            Clock::system().sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, election).await.expect("a leader");
    servers
}
