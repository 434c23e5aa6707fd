//! Disks and links of a limited bandwidth, without faults.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    client::ClientSecurity,
    cluster::Directory,
    env::{Clock, Disk, DiskResult, File, Inbound, Lane, MemDisk, Transport},
    gateway::Gateway,
    lifecycle::{
        AssembledNode, Attachments, Dialer, DirectoryAccess, LocalMember, PeerPorts, Platform,
        settings::Settings,
    },
    node::Node,
    rng::Rng,
    types::NodeId,
};
use tokio::{
    sync::mpsc::{Receiver, Sender, channel},
    time::{Instant, sleep_until},
};

use crate::server::{ClosedPorts, ProcessDirectory, plain_attachments};

/// The bandwidth of a node's disk for writes, and that of its link in each direction. It is low to keep a run short.
pub const BYTES_PER_SECOND: u64 = 5_000_000;

/// The time that a sync takes beyond its bytes.
const LATENCY: Duration = Duration::from_millis(1);

/// The most frames that wait on a lane, and the size from which on a packet takes no further ones, in bytes.
const FRAMES_MAX: usize = 4_096;
const PACKET_BYTES: usize = 32 << 10;

/// A device that transfers one thing after the other.
#[derive(Default)]
struct Bandwidth {
    /// The end of the last transfer.
    free_at: Mutex<Option<Instant>>,
    /// The size of all transfers so far.
    bytes: AtomicU64,
    /// The number of packets or syncs so far.
    operations: AtomicU64,
}

impl Bandwidth {
    /// Queues a transfer, and returns its end.
    #[expect(
        clippy::disallowed_methods,
        reason = "madsim makes this the simulated time"
    )]
    fn transfer(&self, bytes: usize) -> Instant {
        self.bytes.fetch_add(bytes as u64, Relaxed);
        let mut free_at = self.free_at.lock();
        let start = free_at.map_or(Instant::now(), |at| at.max(Instant::now()));
        *free_at.insert(start + Duration::from_micros(bytes as u64 * 1_000_000 / BYTES_PER_SECOND))
    }
}

/// All nodes, by id from 1.
pub(super) type Hardware = Arc<[NodeHardware]>;

/// A node with its disk and its link.
#[derive(Default)]
pub(super) struct NodeHardware {
    node: OnceLock<(Node, Gateway)>,
    writing: Arc<Bandwidth>,
    sending: Bandwidth,
    receiving: Bandwidth,
    /// The frames that it has sent or received.
    frames: AtomicU64,
}

/// The work of a node so far, which takes CPU time on a machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeWork {
    /// The frames that it has sent or received.
    pub frames: u64,
    /// The batches in which those have crossed its link.
    pub batches: u64,
    /// The entries that its replicas have applied.
    pub entries: u64,
    pub syncs: u64,
}

impl NodeHardware {
    /// Returns the replicas of its node, once that serves.
    pub fn host(&self) -> Option<Node> {
        Some(self.node.get()?.0.clone())
    }

    /// Returns the gateway of its node, once that serves.
    pub fn gateway(&self) -> Option<Gateway> {
        Some(self.node.get()?.1.clone())
    }

    /// Returns its work so far.
    pub fn work(&self) -> NodeWork {
        let operations = |device: &Bandwidth| device.operations.load(Relaxed);
        let replicas = self
            .host()
            .into_iter()
            .flat_map(|host| host.status().shards);
        NodeWork {
            frames: self.frames.load(Relaxed),
            batches: operations(&self.sending) + operations(&self.receiving),
            entries: replicas.map(|it| it.raft.applied).sum(),
            syncs: operations(&self.writing),
        }
    }

    /// Returns the bytes that it has written, sent and received since the last call.
    pub fn take_bytes(&self) -> [u64; 3] {
        [&*self.writing, &self.sending, &self.receiving].map(|it| it.bytes.swap(0, Relaxed))
    }
}

/// The lanes from one node to the others. They share its link packet by packet.
struct LimitedTransport {
    from: NodeId,
    hardware: Hardware,
    delay: Duration,
    lanes: Mutex<BTreeMap<(NodeId, u8), Sender<Bytes>>>,
}

/// The platform of a node on such hardware.
pub(super) struct HardwarePlatform {
    directory: ProcessDirectory,
    transport: Arc<LimitedTransport>,
}

impl HardwarePlatform {
    /// Creates that of a node with an empty disk, whose packets take a `delay` beyond their bytes.
    pub fn new(from: NodeId, hardware: &Hardware, delay: Duration) -> Self {
        let writing = hardware[from.0 as usize - 1].writing.clone();
        HardwarePlatform {
            directory: Arc::new(Limited(MemDisk::new(), writing)).into(),
            transport: Arc::new(LimitedTransport {
                from,
                hardware: hardware.clone(),
                delay,
                lanes: Mutex::default(),
            }),
        }
    }
}

#[async_trait]
impl Platform for HardwarePlatform {
    fn directory(&self) -> &dyn DirectoryAccess {
        &self.directory
    }

    fn dialer(&self) -> Dialer {
        Dialer {
            security: ClientSecurity::default(),
            clock: Clock::system(),
            rng: Rng::new(self.transport.from.0),
        }
    }

    fn peer_ports(&self) -> Arc<dyn PeerPorts> {
        Arc::new(ClosedPorts)
    }

    async fn connect(&mut self, _: &LocalMember, _: &Directory) -> Attachments {
        plain_attachments(self.transport.clone())
    }

    async fn serve(&mut self, _: &Settings, node: &mut AssembledNode) {
        let own = &self.transport.hardware[node.host.id().0 as usize - 1];
        let _ = own.node.set((node.host.clone(), node.gateway.clone()));
    }
}

impl Transport for LimitedTransport {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        let mut lanes = self.lanes.lock();
        let frames = lanes.entry((to, lane as u8)).or_insert_with(|| {
            let (frames, queued) = channel(FRAMES_MAX);
            tokio::spawn(carry(
                self.hardware.clone(),
                [self.from, to],
                self.delay,
                queued,
            ));
            frames
        });
        let _ = frames.try_send(frame);
    }
}

async fn carry(
    hardware: Hardware,
    ends: [NodeId; 2],
    delay: Duration,
    mut queued: Receiver<Bytes>,
) {
    let [from, to] = ends.map(|id| &hardware[id.0 as usize - 1]);
    while let Some(first) = queued.recv().await {
        let (mut bytes, mut packet) = (first.len(), vec![first]);
        while bytes < PACKET_BYTES
            && let Ok(frame) = queued.try_recv()
        {
            bytes += frame.len();
            packet.push(frame);
        }
        for (node, link) in [(from, &from.sending), (to, &to.receiving)] {
            node.frames.fetch_add(packet.len() as u64, Relaxed);
            link.operations.fetch_add(1, Relaxed);
        }
        let sent = from
            .sending
            .transfer(bytes)
            .max(to.receiving.transfer(bytes));
        sleep_until(sent).await;
        if let Some(node) = to.host() {
            tokio::spawn(async move {
                sleep_until(sent + delay).await;
                packet
                    .into_iter()
                    .for_each(|frame| node.deliver(ends[0], frame));
            });
        }
    }
}

/// A disk or one of its files. Reads are free, and a sync waits for all earlier writes of the disk.
struct Limited<T>(T, Arc<Bandwidth>);

#[async_trait]
impl Disk for Limited<MemDisk> {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(Arc::new(Limited(self.0.open(path).await?, self.1.clone())))
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(Arc::new(Limited(
            self.0.create(path).await?,
            self.1.clone(),
        )))
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.0.create_dir(path).await
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.0.list(dir).await
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.0.link(from, to).await
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.0.rename(from, to).await
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.0.remove(path).await
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.0.sync_dir(dir).await
    }

    fn first_epoch(&self) -> u64 {
        1
    }
}

#[async_trait]
impl File for Limited<Arc<dyn File>> {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        self.0.read_at(offset, length).await
    }

    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.1.transfer(bytes.len());
        self.0.append(bytes).await
    }

    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.1.transfer(bytes.len());
        self.0.write_at(offset, bytes).await
    }

    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.0.truncate(length).await
    }

    async fn sync(&self) -> DiskResult<()> {
        self.1.operations.fetch_add(1, Relaxed);
        sleep_until(self.1.transfer(0) + LATENCY).await;
        self.0.sync().await
    }

    async fn length(&self) -> DiskResult<u64> {
        self.0.length().await
    }
}
