//! Sending a snapshot to a follower that the log no longer reaches (§7).
//!
//! ```text
//! offer ───────────►            repeated until there is a reply
//!        ◄─────────── welcome   with the end of the receiver's partial snapshot
//! chunk 0, 1, 2 … ──►           a window of unacknowledged chunks, with a rate limit
//!        ◄─────────── next n    acknowledges all chunks before n; missing: requests n again
//! last chunk ───────►
//!        ◄─────────── installed
//! ```
//!
//! The receiver also says up to which revision it knows all changes. If this node still has all later ones, it sends
//! only those. So a follower that was away for a while, or for which the log was too short, does not receive
//! the whole state again. A compaction of the history up to a later revision makes that impossible.
//!
//! The receiver accepts chunks in order only. So its memory is limited to one chunk and one version, and the sender's to the
//! window. A lost chunk is sent again when the receiver reports it, or after a timeout. Every other problem ends the transfer.
//! Raft then requests another one, which continues where this one ended.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use super::window::TransferWindow;
use crate::{
    env::{
        rare,
        task::{Receiver, Sender, select},
    },
    machine::{MachineError, Snapshot},
    node::{
        Event,
        pace::ScanPace,
        replica::{inputs::StageCompletion, outbox::Outbox, repair::report_unreadable},
    },
    rpc::{PeerBody, SnapshotAck, SnapshotChunk, SnapshotOffer, SnapshotWord},
    types::{LogPosition, NodeId, Revision, Term},
};

/// The shortest time without an acknowledgement after which chunks are sent again. The time is two round trips, and doubles
/// while there is no reply.
const PATIENCE_MIN: Duration = Duration::from_millis(100);

/// The longest time between two retransmissions.
const PATIENCE_MAX: Duration = Duration::from_secs(1);

/// Returns the longest time between two retransmissions.
fn patience_max() -> Duration {
    rare::interval(
        "the time between retransmissions",
        PATIENCE_MAX,
        Duration::from_millis(250),
    )
}

/// The time without progress after which a transfer is abandoned. The last acknowledgement arrives only after
/// the receiver has installed the snapshot, which can take its disk a while.
const GIVE_UP: Duration = Duration::from_secs(30);

/// A transfer gives way to clients only while it is so many times as fast as their writes. One that is slower than
/// the writes leaves more changes than it has sent, and the follower never catches up.
const LEAD_OVER_WRITES: u64 = 4;

/// A transfer that is about to begin.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    /// The receiver.
    pub(crate) peer: NodeId,
    /// The number of the transfer, which counts up within the process.
    pub(crate) id: u64,
    /// The leader's term.
    pub(crate) term: Term,
    /// The receiver's acknowledgements.
    pub(crate) acks: Receiver<SnapshotAck>,
}

/// The resources that all transfers of a replica share.
#[derive(Clone)]
pub(crate) struct TransferResources {
    pub(crate) outbox: Outbox,
    /// The pace of all transfers together.
    pub(crate) pace: ScanPace,
    pub(crate) chunk_bytes: usize,
    /// The size of all commands that the replica has begun to apply since it was opened.
    pub(crate) applied_bytes: Arc<AtomicU64>,
}

impl TransferResources {
    /// Counts a batch of commands of this size, which the transfers have to outrun.
    pub(crate) fn count_applied(&self, bytes: usize) {
        self.applied_bytes.fetch_add(bytes as u64, Relaxed);
    }
}

/// A transfer in progress.
struct ActiveTransfer {
    outgoing: OutgoingSnapshot,
    resources: TransferResources,
    /// True if the transfer continues the receiver's partial snapshot.
    resumed: bool,
    /// The revision after which the transfer begins; 0 if it contains the whole state.
    since: Revision,
    window: TransferWindow,
    /// The number of the next chunk.
    next: u32,
    patience: Duration,
    /// The time of the last progress, in microseconds of the node's clock.
    progress_us: u64,
    /// True if, since then, the receiver has missed a chunk that it had acknowledged. That reply was late, or the receiver has
    /// restarted and taken a late offer for the beginning of this transfer.
    misses_acknowledged: bool,
    /// The count of applied bytes up to which the chunks so far keep their [lead](LEAD_OVER_WRITES).
    leads_until_bytes: u64,
}

/// The end of a transfer. True if the receiver has the snapshot.
struct Ended(bool);

/// Sends `snapshot`, then reports the end of the transfer.
pub(crate) async fn send(
    outgoing: OutgoingSnapshot,
    mut snapshot: Snapshot,
    resources: TransferResources,
    done: Sender<StageCompletion>,
) {
    let (peer, id, shard) = (outgoing.peer, outgoing.id, resources.outbox.shard);
    let ok = match ActiveTransfer::new(outgoing, resources)
        .run(&mut snapshot)
        .await
    {
        Ok(Ended(true)) => true,
        Ok(Ended(false)) => {
            rare::probe("a snapshot transfer was aborted");
            false
        }
        Err(error) => {
            report_unreadable(shard, &format!("the snapshot for {peer}"), &error, &done).await;
            false
        }
    };
    // A closed channel means that the node is stopping.
    let _ = done
        .send(StageCompletion::SnapshotSent { peer, id, ok })
        .await;
}

impl ActiveTransfer {
    fn new(outgoing: OutgoingSnapshot, resources: TransferResources) -> Self {
        ActiveTransfer {
            progress_us: resources.pace.clock.now_us(),
            leads_until_bytes: resources.applied_bytes.load(Relaxed),
            window: TransferWindow::new(resources.chunk_bytes),
            outgoing,
            resources,
            resumed: false,
            since: 0,
            next: 0,
            patience: PATIENCE_MIN,
            misses_acknowledged: false,
        }
    }

    async fn run(&mut self, snapshot: &mut Snapshot) -> Result<Ended, MachineError> {
        if let Some(ended) = self.offer(snapshot).await {
            return Ok(ended);
        }
        loop {
            while self.window.has_room() && !snapshot.is_at_end() {
                if self.next > 0 && rare::buggify("give a snapshot up") {
                    return Ok(Ended(false));
                }
                self.send_next(snapshot).await?;
                while let Ok(ack) = self.outgoing.acks.try_recv() {
                    if let Some(ended) = self.react(ack.word) {
                        return Ok(ended);
                    }
                }
            }
            if let Some(ended) = self.wait().await {
                return Ok(ended);
            }
        }
    }

    /// Offers the snapshot, and skips the part that the receiver has. Returns the end of the transfer if the
    /// receiver rejects the offer.
    async fn offer(&mut self, snapshot: &mut Snapshot) -> Option<Ended> {
        loop {
            let offer = SnapshotOffer {
                transfer: self.outgoing.id,
                term: self.outgoing.term,
                at: snapshot.at(),
            };
            self.send(PeerBody::SnapshotOffer(offer));
            match self.hear().await {
                Ok(Some(SnapshotWord::Welcome {
                    resume_point,
                    known,
                })) => {
                    self.made_progress();
                    self.resumed =
                        resume_point.is_some_and(|resume_point| snapshot.resume(&resume_point));
                    if self.resumed {
                        rare::probe("a snapshot transfer was resumed");
                    } else if known > 0 && snapshot.skip_known(known) {
                        rare::probe("a snapshot contained only the last changes");
                        self.since = known;
                    }
                    return None;
                }
                Ok(Some(word)) => {
                    if let Some(ended) = self.react(word) {
                        return Some(ended);
                    }
                }
                Ok(None) => {}
                Err(ended) => return Some(ended),
            }
        }
    }

    /// Waits for a reply. Without one, sends chunks again.
    async fn wait(&mut self) -> Option<Ended> {
        match self.hear().await {
            Ok(Some(word)) => self.react(word),
            Ok(None) if self.misses_acknowledged => Some(Ended(false)),
            Ok(None) => {
                for chunk in self.window.probes() {
                    self.send(PeerBody::SnapshotChunk(chunk));
                }
                None
            }
            Err(ended) => Some(ended),
        }
    }

    /// Returns the receiver's next reply, or `None` after a timeout. Errors: the transfer must be abandoned.
    async fn hear(&mut self) -> Result<Option<SnapshotWord>, Ended> {
        let clock = &self.resources.pace.clock;
        select! {
            biased;
            // The replica has cancelled the transfer.
            ack = self.outgoing.acks.recv() => ack.map(|ack| Some(ack.word)).ok_or(Ended(false)),
            () = clock.sleep(self.patience) => {
                self.patience = (self.patience * 2).min(patience_max());
                let silent_us = clock.now_us() - self.progress_us;
                match silent_us > rare::interval("the silence of a transfer", GIVE_UP, Duration::from_millis(300)).as_micros() as u64 {
                    true => Err(Ended(false)),
                    false => Ok(None),
                }
            }
        }
    }

    fn react(&mut self, word: SnapshotWord) -> Option<Ended> {
        match word {
            SnapshotWord::Next { sequence, missing } => {
                let now_us = self.resources.pace.clock.now_us();
                if self.window.acknowledge(sequence, now_us) {
                    self.made_progress();
                }
                if missing {
                    rare::probe("a snapshot chunk was lost");
                    self.window.report_missing(sequence);
                    self.misses_acknowledged |= self.window.has_passed(sequence);
                }
                while let Some(chunk) = self.window.next_repetition() {
                    self.send(PeerBody::SnapshotChunk(chunk));
                }
                None
            }
            // The reply to a duplicate offer.
            SnapshotWord::Welcome { .. } => None,
            SnapshotWord::Refused => Some(Ended(false)),
            SnapshotWord::Installed => Some(Ended(true)),
        }
    }

    fn made_progress(&mut self) {
        self.patience = (2 * self.window.round_trip()).clamp(PATIENCE_MIN, patience_max());
        self.progress_us = self.resources.pace.clock.now_us();
        self.misses_acknowledged = false;
    }

    /// Sends the next chunk as soon as the load and the rate limit allow it.
    async fn send_next(&mut self, snapshot: &mut Snapshot) -> Result<(), MachineError> {
        let began_us = self.resources.pace.clock.now_us();
        let chunk = snapshot.next_chunk(self.resources.chunk_bytes).await?;
        let bytes = chunk.expect("the snapshot has not ended");
        self.leads_until_bytes += bytes.len() as u64 / LEAD_OVER_WRITES;
        match self.resources.applied_bytes.load(Relaxed) <= self.leads_until_bytes {
            true => self.resources.pace.rest(began_us, bytes.len()).await,
            false => self.resources.pace.hurry(began_us, bytes.len()).await,
        }
        let chunk = self.chunk(snapshot.at(), snapshot.is_at_end(), bytes);
        self.next += 1;
        self.resources.outbox.observe(Event::ChunkSent {
            to: self.outgoing.peer,
            sequence: chunk.sequence,
        });
        self.send(PeerBody::SnapshotChunk(chunk.clone()));
        self.window.push(chunk, self.resources.pace.clock.now_us());
        Ok(())
    }

    fn chunk(&self, at: LogPosition, last: bool, bytes: bytes::Bytes) -> SnapshotChunk {
        SnapshotChunk {
            transfer: self.outgoing.id,
            term: self.outgoing.term,
            at,
            sequence: self.next,
            resumed: self.resumed,
            since: self.since,
            last,
            bytes,
        }
    }

    fn send(&self, body: PeerBody) {
        self.resources.outbox.send(self.outgoing.peer, body);
    }
}
