//! The resources that the replicas of a node share. The node's limits hold for all of them together.

use std::sync::{Arc, atomic::AtomicU64};

use crate::{
    env::{
        Clock, Disk,
        task::{WeakSender, oneshot, watch},
    },
    machine::MachineResources,
    node::{
        Environment, Failure, NodeConfig, NodeOptions, Observer, RequestError, SpaceStatus,
        error::interrupted,
        findings::Findings,
        log_store::writer::WriterJob,
        pace::ScanPace,
        replica::{
            data_shard::Allocator, handle::SystemLink, inbox::InboxBytes,
            sent_answers::SentAnswers, space::SpaceReports,
        },
    },
    rng::Rng,
};

/// Everything that a replica needs from its node.
pub(crate) struct NodeResources {
    pub config: NodeConfig,
    pub options: NodeOptions,
    pub disk: Arc<dyn Disk>,
    pub clock: Clock,
    pub rng: Rng,
    pub observer: Option<Arc<dyn Observer>>,
    pub failure: Failure,
    pub findings: Arc<Findings>,
    /// The input of the log writer, which ends with the last replica.
    pub writer: WeakSender<WriterJob>,
    /// The space on this node's disk.
    pub space: watch::Receiver<SpaceStatus>,
    /// The space on the disks of the other nodes.
    pub space_reports: SpaceReports,
    /// The cache, the memory of memtables and watches, and the background work.
    pub machines: MachineResources,
    /// The size of the messages that wait for replicas.
    pub inbox_bytes: InboxBytes,
    /// The last answers to other nodes.
    pub answers: SentAnswers,
    /// The requests of its shards for revisions.
    pub allocator: Arc<Allocator>,
    /// The pace of all snapshots that are sent.
    pub snapshot_pace: ScanPace,
    /// The pace of all verifications.
    pub verification_pace: ScanPace,
    /// The time at which the node started, in microseconds.
    pub started_us: u64,
    /// The number of replicas that this process has started, beside its first one.
    pub starts: AtomicU64,
    /// The replica of the system group.
    pub system: SystemLink,
}

impl NodeResources {
    /// Creates the resources of a node that has no replica yet.
    pub fn new(
        config: NodeConfig,
        options: NodeOptions,
        environment: &Environment,
        writer: WeakSender<WriterJob>,
        space: watch::Receiver<SpaceStatus>,
    ) -> Self {
        let bytes_per_second = config.limits.snapshot_bytes_per_second;
        NodeResources {
            snapshot_pace: ScanPace::new(&environment.clock, bytes_per_second),
            verification_pace: ScanPace::new(&environment.clock, bytes_per_second),
            config,
            options,
            disk: environment.disk.clone(),
            clock: environment.clock.clone(),
            rng: environment.rng.clone(),
            observer: environment.observer.clone(),
            failure: Failure::default(),
            findings: Arc::default(),
            writer,
            space,
            space_reports: SpaceReports::default(),
            machines: MachineResources::default(),
            inbox_bytes: InboxBytes::default(),
            answers: SentAnswers::default(),
            allocator: Arc::default(),
            started_us: environment.clock.now_us(),
            starts: AtomicU64::new(0),
            system: SystemLink(watch::Sender::new(None)),
        }
    }

    /// Has the log writer do a job, and returns its result.
    pub async fn ask_writer<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<T>) -> WriterJob,
    ) -> Result<T, RequestError> {
        let (done, result) = oneshot::channel();
        let log = self.writer.upgrade().ok_or_else(interrupted)?;
        log.send(job(done)).await.map_err(|_| interrupted())?;
        result.await.map_err(|_| interrupted())
    }
}
