//! The write rate of clusters whose nodes have disks and links of a limited bandwidth (`hardware`), in simulated time.
//!
//! CPU time is free here. So this shows how the bytes of a write spread over the nodes, and not what a machine achieves.

mod hardware;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    cluster::{Member, Members},
    config::{HistoryLimit, Limits},
    env::Clock,
    gateway::Gateway,
    machine::{Op, Txn, VERSION},
    node::{Environment, Node, NodeConfig},
    rng::Rng,
    types::NodeId,
};
use tokio::time::sleep;

pub use self::hardware::BYTES_PER_SECOND;
use self::hardware::{Hardware, NodeHardware};
use crate::{rare, runtime};

/// The size of a value in bytes.
pub const VALUE_BYTES: usize = 8 << 10;

/// The number of clients on each node. Each writes random keys, whichever node leads them.
pub const CLIENTS_PER_NODE: u64 = 48;

/// The time in which a cluster places its shards and leaders, the time before the measurement, and that of the measurement.
const PLACING: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(6);

const TIMEOUT: Duration = Duration::from_secs(10);

/// The writes so far.
#[derive(Default)]
struct WriteCounts {
    acknowledged: AtomicU64,
    /// The errors of the others.
    errors: Mutex<Vec<String>>,
}

/// Returns the acknowledged writes per simulated second of a cluster, and the errors of failed ones. The thread must be fresh.
pub fn write_rate(nodes: u64, shards: u32) -> Result<(f64, Vec<String>), String> {
    let runtime = runtime::new(0, madsim::Config::default());
    rare::begin(None, None);
    runtime.block_on(async {
        let gateways = found(nodes).await?;
        let split = gateways[0]
            .split(shards, &gateways[0].context(TIMEOUT))
            .await;
        split.map_err(|error| error.to_string())?;
        sleep(PLACING).await;
        let counts = Arc::<WriteCounts>::default();
        for (client, gateway) in (0..nodes * CLIENTS_PER_NODE).zip(gateways.iter().cycle()) {
            tokio::spawn(write_on(gateway.clone(), Rng::new(client), counts.clone()));
        }
        sleep(WARM_UP).await;
        let before = counts.acknowledged.load(Relaxed);
        sleep(MEASURED).await;
        let written = counts.acknowledged.load(Relaxed) - before;
        let errors = counts.errors.lock().clone();
        Ok((written as f64 / MEASURED.as_secs_f64(), errors))
    })
}

async fn found(nodes: u64) -> Result<Vec<Gateway>, String> {
    let founders = Members::founding((1..=nodes).map(|id| Member {
        started: true,
        supported_version: VERSION,
        ..Member::new(NodeId(id))
    }));
    let limits = Limits {
        // Small enough for flushes and compactions to take their part within the measurement.
        memtable_bytes: 8 << 20,
        segment_bytes: 1 << 20,
        ..Limits::default()
    };
    let hardware: Hardware = (0..nodes).map(|_| NodeHardware::default()).collect();
    let mut gateways = Vec::new();
    for (node, own) in (1..).map(NodeId).zip(hardware.iter()) {
        let config = NodeConfig {
            cluster: 1,
            node,
            name: node.to_string(),
            data_dir_id: node.0,
            founders: founders.clone(),
            returns: false,
            history: HistoryLimit::Forever,
            supported_version: VERSION,
            limits: limits.clone(),
        };
        let environment = Environment {
            disk: hardware::disk(),
            transport: hardware::transport(node, &hardware),
            clock: Clock::system(),
            rng: Rng::new(node.0),
            observer: None,
        };
        let host = Node::start(config, environment).await;
        let host = host.map_err(|error| error.to_string())?;
        own.connect(host.clone());
        gateways.push(Gateway::new(host, Clock::system(), limits.clone()));
    }
    Ok(gateways)
}

async fn write_on(gateway: Gateway, mut rng: Rng, counts: Arc<WriteCounts>) {
    loop {
        let key = Bytes::from(format!("key-{:x}", rng.next_u64()));
        // Random, so that it cannot be compressed.
        let words = (0..VALUE_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes());
        let put = Txn::of(Op::put(key, words.collect()));
        match gateway.write(put, &gateway.context(TIMEOUT)).await {
            Ok(_) => _ = counts.acknowledged.fetch_add(1, Relaxed),
            Err(error) => {
                counts.errors.lock().push(error.to_string());
                sleep(WARM_UP).await;
            }
        }
    }
}
