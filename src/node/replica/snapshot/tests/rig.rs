//! Two replicas and a controlled connection between them.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    cluster::Roster,
    config::{HistoryLimit, Limits},
    env::{
        Clock, Disk, Lane, MemDisk, Transport,
        task::{Receiver, Sender, Tasks, channel, spawn, watch, yield_now},
    },
    machine::{Command, Machine, Op, Request, Txn},
    node::{
        Failure,
        data_dir::repair_marks::RepairMarks,
        pace::ScanPace,
        replica::{
            applier::{Applier, ApplierJob},
            handle::SystemLink,
            inputs::StageCompletion,
            outbox::Outbox,
            sent_answers::SentAnswers,
            snapshot::sender::{self, OutgoingSnapshot, TransferResources},
        },
    },
    rpc::{self, PeerBody, SnapshotAck, SnapshotChunk},
    types::{LogPosition, NodeId, ShardId, Term},
};

const FROM: NodeId = NodeId(1);
const TO: NodeId = NodeId(2);

/// The size of a chunk in bytes. The whole state has a few dozen chunks.
pub const CHUNK_BYTES: usize = 1 << 10;

/// The number of entries in the snapshot.
const ENTRIES: u64 = 200;

/// One end of the connection: the frames that were sent and not received yet.
#[derive(Clone, Default)]
pub struct Wire(Arc<Mutex<Vec<Bytes>>>);

impl Transport for Wire {
    fn send(&self, _to: NodeId, _lane: Lane, frame: Bytes) {
        self.0.lock().push(frame);
    }
}

impl Wire {
    pub fn take(&self) -> Vec<PeerBody> {
        let frames = std::mem::take(&mut *self.0.lock());
        let bodies = frames.into_iter().map(rpc::decode);
        bodies.map(|frame| frame.expect("a frame").body).collect()
    }
}

fn limits() -> Limits {
    Limits::test_min()
}

fn outbox(node: NodeId, wire: &Wire) -> Outbox {
    Outbox {
        cluster: 1,
        node,
        shard: ShardId(0),
        transport: Arc::new(wire.clone()),
        observer: None,
        answers: SentAnswers::default(),
    }
}

fn resources(node: NodeId, wire: &Wire, bytes_per_second: u64) -> TransferResources {
    TransferResources {
        outbox: outbox(node, wire),
        pace: ScanPace::new(&Clock::system(), bytes_per_second),
        chunk_bytes: CHUNK_BYTES,
        applied_bytes: Arc::default(),
    }
}

pub async fn open(disk: &MemDisk) -> Machine {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let machine = Machine::open(disk, "m", &limits()).await;
    machine.expect("opened")
}

fn entry(index: u64) -> Bytes {
    let put = Op::put(
        format!("key {:03}", index * 7 % ENTRIES).into(),
        vec![index as u8; 100].into(),
    );
    let txn = Txn::of(put);
    Command::anonymous(Request::Txn(txn)).encode()
}

/// Applies all entries up to an index.
pub async fn apply_to(machine: &mut Machine, last: u64) {
    for index in machine.applied().index + 1..=last {
        let at = LogPosition { term: 1, index };
        let applied = machine.apply(at, 0, &entry(index)).await;
        applied.expect("applied").expect("done");
        machine.settle().await.expect("settled");
    }
}

pub async fn filled() -> Machine {
    let mut machine = open(&MemDisk::new()).await;
    apply_to(&mut machine, ENTRIES).await;
    machine
}

/// The receiving replica.
pub struct Receiving {
    pub disk: MemDisk,
    pub wire: Wire,
    pub applier: Applier,
}

impl Receiving {
    pub async fn new(disk: MemDisk) -> Self {
        let wire = Wire::default();
        let (_, jobs) = channel::<ApplierJob>(1);
        let machine = open(&disk).await;
        let applier = Applier {
            system: SystemLink(watch::Sender::new(None)),
            roster: watch::channel(Roster::default()).0,
            machine,
            outbox: outbox(TO, &wire),
            disk: Arc::new(disk.clone()),
            jobs,
            failure: Failure::default(),
            returns: false,
            history: HistoryLimit::Forever,
            incoming: None,
            log_base: None,
            marks: RepairMarks::new(&(Arc::new(disk.clone()) as Arc<dyn Disk>), ShardId(0)),
            installed: 0,
            scan: Tasks::default(),
            scan_pace: ScanPace::new(&Clock::system(), 0),
            applied: Arc::default(),
            log_bytes: 0,
            senders: Tasks::default(),
            resources: resources(TO, &wire, 0),
        };
        Receiving {
            disk,
            wire,
            applier,
        }
    }

    /// Restarts the process.
    pub async fn restart(self) -> Self {
        let disk = self.disk.restart_keeping_unsynced();
        Receiving::new(disk).await
    }

    /// Processes a message and returns its acknowledgement, if there is one.
    pub async fn take(&mut self, body: PeerBody) -> Option<SnapshotAck> {
        match body {
            PeerBody::SnapshotOffer(offer) => self.applier.take_offer(FROM, offer),
            PeerBody::SnapshotChunk(chunk) => {
                let taken = self.applier.take_chunk(FROM, chunk).await;
                taken.expect("the disk works");
            }
            other => panic!("{other:?}"),
        }
        match self.wire.take().pop() {
            None => None,
            Some(PeerBody::SnapshotAck(ack)) => Some(ack),
            Some(other) => panic!("{other:?}"),
        }
    }
}

/// The sending side of one transfer.
pub struct Transfer {
    pub resources: TransferResources,
    pub wire: Wire,
    pub acks: Sender<SnapshotAck>,
    pub done: Receiver<StageCompletion>,
    /// The number of sent chunks, including retransmissions.
    pub sent: usize,
    /// True if the first chunk continued a partial snapshot.
    pub resumed: Option<bool>,
}

impl Transfer {
    pub fn begin(machine: &Machine, term: Term, id: u64) -> Self {
        Transfer::at_rate(machine, term, id, 0)
    }

    pub fn at_rate(machine: &Machine, term: Term, id: u64, bytes_per_second: u64) -> Self {
        let wire = Wire::default();
        let (acks, acknowledged) = channel(64);
        let (completions, done) = channel(1);
        let outgoing = OutgoingSnapshot {
            peer: TO,
            id,
            term,
            acks: acknowledged,
        };
        let resources = resources(FROM, &wire, bytes_per_second);
        spawn(sender::send(
            outgoing,
            machine.snapshot(),
            resources.clone(),
            completions,
        ));
        Transfer {
            resources,
            wire,
            acks,
            done,
            sent: 0,
            resumed: None,
        }
    }

    /// Delivers messages both ways until the transfer ends, and returns its result. `fate` drops or changes
    /// chunks in transit.
    pub async fn run(
        &mut self,
        to: &mut Receiving,
        mut fate: impl FnMut(SnapshotChunk) -> Option<SnapshotChunk>,
    ) -> bool {
        loop {
            if let Ok(StageCompletion::SnapshotSent { ok, .. }) = self.done.try_recv() {
                return ok;
            }
            for body in self.wire.take() {
                let body = match body {
                    PeerBody::SnapshotChunk(chunk) => {
                        self.sent += 1;
                        self.resumed = self.resumed.or(Some(chunk.resumed));
                        fate(chunk).map(PeerBody::SnapshotChunk)
                    }
                    body => Some(body),
                };
                let Some(body) = body else { continue };
                if let Some(ack) = to.take(body).await {
                    let _ = self.acks.send(ack).await;
                }
            }
            yield_now().await;
        }
    }

    /// Delivers messages until `count` chunks have arrived.
    pub async fn deliver(&self, to: &mut Receiving, count: usize) {
        let mut arrived = 0;
        while arrived < count {
            for body in self.wire.take() {
                arrived += usize::from(matches!(body, PeerBody::SnapshotChunk(_)));
                if let Some(ack) = to.take(body).await {
                    let _ = self.acks.send(ack).await;
                }
                if arrived == count {
                    break;
                }
            }
            yield_now().await;
        }
    }

    /// Does the same, then breaks the connection.
    pub async fn break_after(mut self, to: &mut Receiving, count: usize) {
        self.deliver(to, count).await;
        // The replica cancels the transfer.
        drop(self.acks);
        while self.done.recv().await.is_some() {}
    }
}
