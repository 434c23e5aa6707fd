//! The write rate of clusters whose nodes have disks and links of a limited bandwidth (`hardware`), in simulated time.
//!
//! CPU time is free here. So the rate shows how the bytes of a write spread over the nodes, and not what a machine achieves. The work
//! that would take CPU time is counted beside it.

mod hardware;
mod kubernetes;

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
    config::{Config, HistoryLimit, InitialMember, Limits},
    gateway::Gateway,
    lifecycle::Supervisor,
    machine::{Op, Txn},
    rng::Rng,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use self::{
    hardware::{Hardware, HardwarePlatform, NodeHardware, NodeWork},
    kubernetes::{ClientEnd, RESOURCES},
};
use crate::{rare, runtime};

pub use self::{hardware::BYTES_PER_SECOND, kubernetes::API_SERVERS};

/// The size of a value in bytes.
pub const VALUE_BYTES: usize = 8 << 10;

/// The number of clients on each node. Each writes random keys, whichever node leads them.
pub const CLIENTS_PER_NODE: u64 = 48;

/// The number of clients that update small values, whatever the number of nodes.
pub const SMALL_WRITERS: u64 = 1_024;

/// The size of those values in bytes.
pub const SMALL_BYTES: usize = 104;

/// The number of keys that they update.
const SMALL_KEYS: u64 = 2_000;

/// The time in which a cluster places its shards and leaders, the time before the measurement, and that of the measurement.
const PLACING: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(6);

const TIMEOUT: Duration = Duration::from_secs(10);

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScalingLoad {
    /// They put random keys, and nobody watches.
    Puts,
    /// They are API servers (`kubernetes`).
    Kubernetes,
    /// [`SMALL_WRITERS`] of them update small values, and each API server watches all of those.
    SmallUpdates,
}

/// The conditions of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// What the clients do.
    pub load: ScalingLoad,
    /// The time that a packet takes from one node to another, beyond its bytes.
    pub delay: Duration,
}

/// The result of a measurement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ScalingResult {
    /// The writes per simulated second.
    pub rate: f64,
    /// The errors of the requests that failed.
    pub errors: Vec<String>,
    /// The used share of the busiest disk, and of the busiest links for sending and for receiving, in percent.
    pub busiest: [u64; 3],
    /// The frames, their batches, the applied entries and the syncs for a write, each on the node that has the most.
    pub work: [f64; 4],
}

/// The writes so far.
#[derive(Default)]
struct WriteCounts {
    acknowledged: AtomicU64,
    /// The events that watches have received.
    events: AtomicU64,
    /// The errors of the other requests.
    errors: Mutex<Vec<String>>,
}

impl WriteCounts {
    fn count_write(&self) {
        self.acknowledged.fetch_add(1, Relaxed);
    }

    fn count_event(&self) {
        self.events.fetch_add(1, Relaxed);
    }

    fn record(&self, Err(error): ClientEnd) {
        self.errors.lock().push(error.to_string());
    }

    /// Returns the number of writes whose clients and watches know of them.
    fn completed(&self, load: ScalingLoad) -> u64 {
        match load {
            ScalingLoad::Puts => self.acknowledged.load(Relaxed),
            ScalingLoad::Kubernetes | ScalingLoad::SmallUpdates => {
                self.events.load(Relaxed) / API_SERVERS
            }
        }
    }
}

/// Returns the acknowledged writes per simulated second of a cluster, and the errors of failed ones. The thread must be fresh.
pub fn write_rate(nodes: u64, shards: u32) -> Result<(f64, Vec<String>), String> {
    let load = ScalingLoad::Puts;
    let delay = Duration::from_millis(1);
    write_rate_under(nodes, shards, Conditions { load, delay }).map(|it| (it.rate, it.errors))
}

/// Does the same under other conditions. A write that is watched counts when its watches have it.
pub fn write_rate_under(
    nodes: u64,
    shards: u32,
    Conditions { load, delay }: Conditions,
) -> Result<ScalingResult, String> {
    let runtime = runtime::new(0, madsim::Config::default());
    rare::begin(None, None);
    runtime.block_on(async {
        let hardware: Hardware = (0..nodes).map(|_| NodeHardware::default()).collect();
        let _nodes = found(&hardware, delay).await?;
        let gateways = Vec::from_iter(hardware.iter().filter_map(NodeHardware::gateway));
        let context = gateways[0].context(TIMEOUT);
        let split = gateways[0].split(shards, &context).await;
        split.map_err(|error| error.to_string())?;
        sleep(PLACING).await;
        let counts = Arc::<WriteCounts>::default();
        let (clients, resources) = match load {
            ScalingLoad::Puts => (nodes * CLIENTS_PER_NODE, 0),
            ScalingLoad::Kubernetes => (nodes * CLIENTS_PER_NODE, RESOURCES),
            ScalingLoad::SmallUpdates => (SMALL_WRITERS, 1),
        };
        for (client, gateway) in (0..clients).zip(gateways.iter().cycle()) {
            tokio::spawn(work(gateway.clone(), client, load, counts.clone()));
        }
        let hosts = hardware.iter().filter_map(NodeHardware::host);
        for (watch, host) in (0..API_SERVERS * resources).zip(hosts.cycle()) {
            let reader = host.stale(ShardId(0)).map_err(|error| error.to_string())?;
            let (counts, watching) = (
                counts.clone(),
                kubernetes::watch(reader, watch / API_SERVERS, counts.clone()),
            );
            tokio::spawn(async move { counts.record(watching.await) });
        }
        sleep(WARM_UP).await;
        let before = counts.completed(load);
        hardware.iter().for_each(|it| _ = it.take_bytes());
        // Watches may fall behind, so the work is counted for revisions, and not for events.
        let revision = || {
            hardware[0]
                .host()
                .map_or(0, |host| host.status().shards[0].revision)
        };
        let revision_before = revision();
        let work_before = Vec::from_iter(hardware.iter().map(NodeHardware::work));
        sleep(MEASURED).await;
        let written = counts.completed(load) - before;
        let bytes = Vec::from_iter(hardware.iter().map(NodeHardware::take_bytes));
        let most = |device: usize| bytes.iter().map(|it| it[device]).max().unwrap_or(0);
        let per_write = |count: fn(NodeWork) -> u64| {
            let nodes = hardware.iter().zip(&work_before);
            let done =
                nodes.map(|(node, before)| count(node.work()).saturating_sub(count(*before)));
            done.max().unwrap_or(0) as f64 / (revision() - revision_before).max(1) as f64
        };
        let errors = counts.errors.lock().clone();
        Ok(ScalingResult {
            rate: written as f64 / MEASURED.as_secs_f64(),
            errors,
            work: [
                per_write(|it| it.frames),
                per_write(|it| it.batches),
                per_write(|it| it.entries),
                per_write(|it| it.syncs),
            ],
            busiest: std::array::from_fn(|device| {
                100 * most(device) / (BYTES_PER_SECOND * MEASURED.as_secs())
            }),
        })
    })
}

/// Starts a founder on each machine.
async fn found(
    hardware: &Hardware,
    delay: Duration,
) -> Result<Vec<Supervisor<HardwarePlatform>>, String> {
    let members = (1..=hardware.len() as u64).map(NodeId);
    let members = Vec::from_iter(members.map(|id| InitialMember {
        id,
        name: id.to_string(),
        peer: format!("{id}:1"),
        // Without a port for clients, the others are not asked whether they have a cluster.
        client: format!("{id}:0"),
    }));
    let limits = Limits {
        // Small enough for flushes and compactions to take their part within the measurement.
        memtable_bytes: 8 << 20,
        segment_bytes: 1 << 20,
        ..Limits::default()
    };
    let alone =
        "cluster = 'scaling'\nnode = 1\nmembers = [{ id = 1, peer = 'n1:1', client = 'n1:2' }]";
    let defaults = Config::load(alone, Vec::new()).map_err(|error| error.to_string())?;
    let mut nodes = Vec::new();
    for member in &members {
        let config = Config {
            node: member.id,
            members: members.clone(),
            history: HistoryLimit::Forever,
            limits: limits.clone(),
            ..defaults.clone()
        };
        let platform = HardwarePlatform::new(member.id, hardware, delay);
        let node = Supervisor::start(config.into(), platform).await;
        nodes.push(node.map_err(|error| error.to_string())?);
    }
    Ok(nodes)
}

/// Runs a client, and starts it again after each failure.
async fn work(gateway: Gateway, client: u64, load: ScalingLoad, counts: Arc<WriteCounts>) {
    let mut rng = Rng::new(client);
    loop {
        counts.record(match (load, client) {
            (ScalingLoad::Puts, _) => put(&gateway, &mut rng, &counts).await,
            (ScalingLoad::SmallUpdates, _) => update(&gateway, &mut rng).await,
            (ScalingLoad::Kubernetes, 0) => kubernetes::list(&gateway, &mut rng).await,
            (ScalingLoad::Kubernetes, _) => kubernetes::update(&gateway, &mut rng).await,
        });
        sleep(WARM_UP).await;
    }
}

async fn put(gateway: &Gateway, rng: &mut Rng, counts: &WriteCounts) -> ClientEnd {
    loop {
        let key = Bytes::from(format!("key-{:x}", rng.next_u64()));
        let put = Txn::of(Op::put(key, random_value(rng, VALUE_BYTES)));
        gateway.transact(put, &gateway.context(TIMEOUT)).await?;
        counts.count_write();
    }
}

/// Updates small values of the first resource.
async fn update(gateway: &Gateway, rng: &mut Rng) -> ClientEnd {
    let prefix = kubernetes::resource(0).start;
    loop {
        let key = [&prefix[..], rng.below(SMALL_KEYS).to_string().as_bytes()].concat();
        let put = Txn::of(Op::put(key.into(), random_value(rng, SMALL_BYTES)));
        gateway.transact(put, &gateway.context(TIMEOUT)).await?;
    }
}

/// Returns a value that cannot be compressed.
fn random_value(rng: &mut Rng, bytes: usize) -> Bytes {
    (0..bytes / 8)
        .flat_map(|_| rng.next_u64().to_le_bytes())
        .collect()
}
