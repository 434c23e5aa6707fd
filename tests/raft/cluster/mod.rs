//! A group of replicas with their disks, state machines and network, and the steps that they can take.

mod clock;
mod image;
mod losses;
mod packet;

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus_base::rng::Rng;
use sisyphus_base::types::{Index, LogPosition, NodeId};
use sisyphus_raft::{
    Base, Body, Capacity, LossFinding, Membership, MembershipChange, MembershipError, NotLeader,
    PRIORITY_MAX, Persist, ProposeError, Raft, RaftConfig, Ready, RoleName, TransferError,
};

use crate::oracle::Oracle;
use crate::show;
pub use clock::{Clock, TICK_US};
use image::Image;
pub use packet::Packet;

/// A replica with its disk and its state machine.
pub struct Replica {
    /// The core; `None` while the process is down.
    pub raft: Option<Raft>,
    pub image: Image,
    /// The batch that is being written.
    pub writing: Option<Persist>,
    /// The state machine's position now, and after a crash.
    pub applied: Base,
    pub flushed: Base,
    /// The clock of this replica.
    pub clock: Clock,
    /// An earlier copy of the log and the state machine.
    copy: Option<(Image, Base)>,
    config: RaftConfig,
    starts: u64,
}

/// A snapshot transfer in progress.
#[derive(Clone, Debug)]
pub struct SnapshotTransfer {
    pub from: NodeId,
    pub to: NodeId,
    /// The number of the sender's start: a restarted sender has no transfers.
    start: u64,
    base: Base,
}

/// The whole group.
pub struct Cluster {
    pub founders: Membership,
    pub replicas: BTreeMap<NodeId, Replica>,
    pub network: Vec<Packet>,
    /// Replicas start with a roll call, as in a node.
    pub has_roll_calls: bool,
    /// The losses that replicas have reported.
    pub findings: Vec<(NodeId, LossFinding)>,
    pub transfers: Vec<SnapshotTransfer>,
    pub oracle: Oracle,
    /// The side of a partition that each replica is on; empty without a partition.
    pub sides: BTreeMap<NodeId, u8>,
    /// The true time in microseconds, which no replica knows.
    pub now_us: u64,
    /// The results of reads: the index at which each may be served, or `None` if it was lost.
    pub reads_ended: Vec<(u64, Option<Index>)>,
    /// The last printed state of each replica, if steps are printed.
    pub verbose: Option<BTreeMap<NodeId, String>>,
    rng: Rng,
    reads: u64,
}

impl Replica {
    /// Returns whether the replica would still have the entry at `position` after a crash.
    pub fn has_durably(&self, position: LogPosition) -> bool {
        self.flushed.at.index >= position.index || self.image.has(position)
    }
}

impl Cluster {
    /// Creates replicas 1 to `count` with empty disks, which are not started yet, and `spare` further ones
    /// that are not members.
    pub fn new(
        count: u64,
        spare: u64,
        seed: u64,
        mut configure: impl FnMut(&mut RaftConfig),
    ) -> Self {
        let founders = Membership::of_voters((1..=count).map(NodeId));
        let mut replica = |id: NodeId| {
            let membership = match founders.contains(id) {
                true => founders.clone(),
                false => Membership::default(),
            };
            let at = LogPosition::default();
            let base = Base { at, membership };
            let mut config = RaftConfig {
                id,
                heartbeat_ticks: 1,
                election_ticks: 3,
                append_bytes_max: 200,
                inflight_max: 3,
                inflight_bytes_max: 400,
                priority: PRIORITY_MAX,
                uncommitted_bytes_max: 2000,
                promise_us: 0,
                lease_drift_ppm: None,
            };
            configure(&mut config);
            Replica {
                raft: None,
                image: Image {
                    base: base.clone(),
                    ..Image::default()
                },
                writing: None,
                applied: base.clone(),
                flushed: base,
                clock: Clock::default(),
                copy: None,
                config,
                starts: 0,
            }
        };
        Cluster {
            founders: founders.clone(),
            replicas: (1..=count + spare)
                .map(|id| (NodeId(id), replica(NodeId(id))))
                .collect(),
            network: Vec::new(),
            has_roll_calls: false,
            findings: Vec::new(),
            transfers: Vec::new(),
            oracle: Oracle::new(founders.clone()),
            sides: BTreeMap::new(),
            now_us: 0,
            reads_ended: Vec::new(),
            verbose: None,
            rng: Rng::new(seed),
            reads: 0,
        }
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.replicas.keys().copied().collect()
    }

    /// Returns all replicas that act as leaders, deposed or not.
    pub fn leaders(&self) -> Vec<NodeId> {
        let up = self.replicas.values().filter_map(|r| r.raft.as_ref());
        let leaders = up.map(Raft::brief).filter(|s| s.role == RoleName::Leader);
        leaders.map(|s| s.id).collect()
    }

    fn replica(&mut self, id: NodeId) -> &mut Replica {
        self.replicas.get_mut(&id).expect("a replica of this id")
    }

    /// Returns the core of a replica, or `None` if it is down.
    pub fn raft(&mut self, id: NodeId) -> Option<&mut Raft> {
        self.replica(id).raft.as_mut()
    }

    /// Starts a process with the content of its disk.
    pub fn start(&mut self, id: NodeId) {
        let (rng, now_us) = (self.rng.clone(), self.time_of(id));
        let has_roll_call = self.has_roll_calls;
        let replica = self.replica(id);
        if replica.raft.is_some() {
            return;
        }
        replica.starts += 1;
        let rng = rng.fork(&format!("{id} start {}", replica.starts));
        let restored = replica.image.restored(&replica.flushed);
        replica.applied = replica.flushed.clone();
        let raft = (replica.raft).insert(Raft::new(replica.config.clone(), restored, rng, now_us));
        if has_roll_call {
            raft.call_roll(losses::PATIENCE);
            raft.await_forgotten_voters();
        }
        self.oracle.started(id);
        self.observe(id);
    }

    /// Crashes a replica by a power failure. The first `written` entries of the batch that was being written
    /// survive.
    pub fn crash(&mut self, id: NodeId, written: Option<usize>) {
        let replica = self.replica(id);
        if let (Some(batch), Some(count)) = (replica.writing.take(), written) {
            replica.image.write(&batch, count);
        }
        replica.raft = None;
        self.say(|| format!("{id} crashes"));
        self.oracle.crashed(id);
    }

    /// Returns the reading of a replica's clock.
    pub fn time_of(&self, id: NodeId) -> u64 {
        self.replicas[&id].clock.show(self.now_us)
    }

    pub fn tick(&mut self, id: NodeId) {
        let now_us = self.time_of(id);
        if let Some(raft) = self.raft(id) {
            raft.tick(now_us);
            self.observe(id);
        }
    }

    pub fn campaign(&mut self, id: NodeId) {
        let now_us = self.time_of(id);
        if let Some(raft) = self.raft(id) {
            raft.campaign(now_us);
            self.observe(id);
        }
    }

    pub fn propose(
        &mut self,
        id: NodeId,
        data: Bytes,
    ) -> Option<Result<LogPosition, ProposeError>> {
        let result = self.raft(id)?.propose(0, data);
        self.observe(id);
        Some(result)
    }

    /// Begins a membership change.
    pub fn change(
        &mut self,
        id: NodeId,
        changes: &[MembershipChange],
    ) -> Option<Result<LogPosition, MembershipError>> {
        let result = self.raft(id)?.propose_membership(changes, Bytes::new());
        self.oracle.tally.changes += u64::from(result.is_ok());
        self.observe(id);
        Some(result)
    }

    /// Begins a leadership transfer.
    pub fn transfer_leadership(
        &mut self,
        id: NodeId,
        to: Option<NodeId>,
    ) -> Option<Result<NodeId, TransferError>> {
        let result = self.raft(id)?.transfer_leadership(to);
        self.oracle.tally.transfers += u64::from(result.is_ok());
        self.observe(id);
        Some(result)
    }

    /// Begins a linearizable read and returns its number.
    pub fn read(&mut self, id: NodeId) -> Option<Result<u64, NotLeader>> {
        self.reads += 1;
        let read = self.reads;
        let result = self.raft(id)?.read(read);
        if result.is_ok() {
            self.oracle.read_began(id, read);
        }
        Some(result.map(|()| read))
    }

    /// Returns whether a sender and a receiver are on the same side of a partition.
    pub fn is_connected(&self, (from, to): (NodeId, NodeId)) -> bool {
        self.sides.get(&from) == self.sides.get(&to)
    }

    /// Delivers a packet, unless the receiver is down or on the other side.
    pub fn deliver(&mut self, packet: Packet) {
        if !self.is_connected(packet.ends()) {
            return;
        }
        let (_, to) = packet.ends();
        let now_us = self.time_of(to);
        self.say(|| show::packet(&packet));
        if let Some(raft) = self.raft(to) {
            match packet {
                Packet::Message(message) => raft.step(message, now_us),
                Packet::Notice(notice) => raft.notice(notice),
            }
            self.observe(to);
        }
    }

    /// Makes the batch durable that is being written.
    pub fn persisted(&mut self, id: NodeId) {
        let replica = self.replica(id);
        if let (Some(batch), Some(raft)) = (replica.writing.take(), &mut replica.raft) {
            replica.image.write(&batch, usize::MAX);
            raft.persisted(batch.ticket);
            self.observe(id);
        }
    }

    /// Makes the state machine durable, and compacts the log in memory and on disk except for the last `kept`
    /// entries of it.
    pub fn flush(&mut self, id: NodeId, kept: u64) {
        let replica = self.replica(id);
        if let Some(raft) = &mut replica.raft {
            replica.flushed = replica.applied.clone();
            let to = replica.flushed.at.index.saturating_sub(kept);
            let base = raft.base_at(to);
            raft.compact(to);
            // The file is compacted after the open batch, never before it.
            let image = &mut replica.image;
            let behind = replica.writing.is_none() && image.base.at.index < to;
            if let Some(base) = base.filter(|base| behind && image.has(base.at)) {
                image.compact(base);
            }
            self.observe(id);
        }
    }

    /// Ends a snapshot transfer, with or without an installation.
    pub fn end_transfer(&mut self, transfer: SnapshotTransfer, ok: bool) {
        let SnapshotTransfer { from, to, base, .. } = transfer;
        let receiver = self.replica(to);
        let mut installed = false;
        if let (true, Some(raft)) = (ok, &mut receiver.raft) {
            installed = true;
            let news = base.at.index > receiver.applied.at.index;
            if news {
                receiver.applied = base.clone();
                receiver.flushed = base.clone();
            }
            raft.install(base);
            self.oracle.tally.installed += u64::from(news);
            self.observe(to);
        }
        let sender = self.replica(from);
        let same = sender.starts == transfer.start;
        if let (true, Some(raft)) = (same, &mut sender.raft) {
            raft.snapshot_ended(to, installed);
            self.observe(from);
        }
    }

    /// Processes what a replica has ready. Returns whether there was anything.
    pub fn pump(&mut self, id: NodeId, apply_bytes: usize, announce_commits: bool) -> bool {
        let has_notices = self.pump_notices(id);
        let now_us = self.time_of(id);
        let replica = self.replica(id);
        let Some(raft) = &mut replica.raft else {
            return false;
        };
        let room = Capacity {
            persist: replica.writing.is_none(),
            apply_bytes,
            announce_commits,
        };
        let leased = raft.brief().lease_reads;
        let ready = raft.ready(room, now_us);
        let leased = raft.brief().lease_reads - leased;
        if is_idle(&ready) {
            return has_notices;
        }
        for entry in &ready.apply {
            let applied = &mut replica.applied;
            assert_eq!(entry.at.index, applied.at.index + 1, "applied in order");
            applied.at = entry.at;
            if let Some(membership) = entry.payload.membership() {
                applied.membership = membership.clone();
            }
        }
        raft.applied(replica.applied.at.index);
        let start = replica.starts;
        let base = (!ready.snapshots.is_empty()).then(|| replica.applied.clone());
        let mut overwrites = false;
        if let Some(batch) = ready.persist {
            let first = batch.entries.first();
            overwrites = first.is_some_and(|e| replica.image.at(e.at.index).is_some());
            replica.writing = Some(batch);
        }
        self.oracle.tally.overwritten += u64::from(overwrites);
        for peer in ready.snapshots {
            self.transfers.push(SnapshotTransfer {
                from: id,
                to: peer,
                start,
                base: base.clone().expect("cloned for this"),
            });
        }
        self.oracle.tally.leased += leased;
        self.oracle.applied(id, &ready.apply);
        self.oracle.reads_ended(&ready.reads, &ready.reads_lost);
        let answered = ready.reads.into_iter().map(|(read, at)| (read, Some(at)));
        let lost = ready.reads_lost.into_iter().map(|read| (read, None));
        self.reads_ended.extend(answered.chain(lost));
        for message in ready.send {
            let called = matches!(message.body, Body::Vote { transfer: true, .. });
            self.oracle.tally.called += u64::from(called);
            self.oracle.sent(&message, &self.replicas);
            self.network.push(Packet::Message(message));
        }
        self.observe(id);
        true
    }

    fn observe(&mut self, id: NodeId) {
        if let Some(shown) = &mut self.verbose {
            let line = show::replica(id, self.replicas[&id].raft.as_ref(), &self.founders);
            if shown.get(&id) != Some(&line) {
                eprintln!("  {line}");
                shown.insert(id, line);
            }
        }
        self.oracle.observe(id, &self.replicas);
    }

    /// Checks all replicas completely, including state that should not have changed.
    pub fn observe_all(&mut self) {
        self.oracle.observe_all(&self.replicas);
    }

    /// Prints a step, if steps are printed.
    pub fn say(&self, what: impl Fn() -> String) {
        if self.verbose.is_some() {
            eprintln!("{}", what());
        }
    }
}

/// Returns whether there is nothing to do.
fn is_idle(ready: &Ready) -> bool {
    let Ready {
        send,
        persist,
        apply,
        reads,
        reads_lost,
        snapshots,
    } = ready;
    send.is_empty()
        && persist.is_none()
        && apply.is_empty()
        && reads.is_empty()
        && reads_lost.is_empty()
        && snapshots.is_empty()
}
