//! Sending the state as it stood at one entry.

use std::{collections::BTreeMap, fmt, ops::Bound, sync::Arc};

use bytes::Bytes;

use super::{
    chunk::{self, CHUNK_BYTES_MAX, HEAD_BYTES},
    stream::StreamWriter,
};
use crate::{
    ClusterSettings, MachineError, ResumePoint, StoredHistory,
    kv::{
        keyspace::{AllVersions, PinnedKeys, is_within},
        mvcc,
    },
    lease::leases::Leases,
    lsm,
    sharding::{RemoteShard, ShardRole, SlotMap},
    state::State,
    storage::history_hold::HistoryHandle,
    types::{LogPosition, Revision, key_after},
};

/// The state as it stood at one entry, chunk by chunk. Keeps the files and memtables it reads from
/// being removed until it is dropped; the machine goes on meanwhile.
pub struct Snapshot {
    at: LogPosition,
    hash: u64,
    /// Versions of later revisions came after that entry.
    revision: Revision,
    compacted: Revision,
    /// The engine may have removed older versions up to this revision.
    collected: Revision,
    /// The means to keep the engine from removing more.
    pub(crate) history: HistoryHandle,
    leases: Leases,
    log_time_ms: u64,
    settings: Arc<ClusterSettings>,
    version: u32,
    role: ShardRole,
    /// True if a revision may have deleted a key and created it again, as those of etcd can.
    has_recreations: bool,
    /// The encoded state.
    note: Bytes,
    /// The engine of the machine, or those of the data shards on this node.
    pinned: Vec<PinnedKeys>,
    /// The other data shards.
    remote: Vec<RemoteShard>,
    versions: Versions,
    stream: StreamWriter,
    /// The number of the next chunk.
    number: u64,
    has_ended: bool,
}

/// The versions that are still to be sent.
enum Versions {
    /// All of them, by key.
    All(AllVersions),
    /// Those of the last revisions, in the order in which they were written: the rest of the revision index.
    Changes(lsm::Range),
}

/// The smallest chunk that carries more than its own head.
pub const SNAPSHOT_CHUNK_BYTES_MIN: usize = 2 * HEAD_BYTES;

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Snapshot({})", self.at)
    }
}

impl Snapshot {
    /// Returns the snapshot of a state whose versions are in these engines, which may have removed those up to `collected`.
    pub(crate) fn new(
        state: &State,
        collected: Revision,
        pinned: Vec<PinnedKeys>,
        remote: Vec<RemoteShard>,
    ) -> Self {
        let (mut stream, note) = (StreamWriter::default(), state.encode());
        stream.note(&note);
        Snapshot {
            at: state.applied,
            hash: state.hash,
            revision: state.revision,
            compacted: state.compacted,
            collected,
            history: HistoryHandle::default(),
            leases: state.leases.clone(),
            log_time_ms: state.log_time_ms,
            settings: state.settings.clone(),
            version: state.version,
            role: state.role.clone(),
            has_recreations: state.mirror.source.is_some() || state.mirror.promotion.is_some(),
            note,
            versions: Versions::All(AllVersions::of(&pinned, &remote, state.compacted)),
            pinned,
            remote,
            stream,
            number: 0,
            has_ended: false,
        }
    }

    /// The last entry whose effect is in it.
    pub fn at(&self) -> LogPosition {
        self.at
    }

    /// Returns the snapshot of a system group with the keys of its data shards, for a backup.
    pub(crate) fn merged(
        state: State,
        pinned: Vec<PinnedKeys>,
        remote: Vec<RemoteShard>,
    ) -> Snapshot {
        Snapshot::new(&state, state.compacted, pinned, remote)
    }

    /// Returns the state if it is that of a system group with data shards.
    pub(crate) fn state_of_system(&self) -> Option<State> {
        self.role.order()?;
        Some(State::decode(self.note.clone()).expect("it was encoded here"))
    }

    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// Returns true if the keys are in data shards, and no longer in this snapshot.
    #[doc(hidden)]
    pub fn has_handed_over(&self) -> bool {
        self.role.has_handed_over()
    }

    /// Returns the state at the split, if this snapshot is of a later entry and still has the keys from then.
    #[doc(hidden)]
    pub fn seed(&self) -> Option<Bytes> {
        self.role.seed().cloned()
    }

    /// Returns the slots of all shards, as far as its machine has applied the splits; `None` before the first one.
    #[doc(hidden)]
    pub fn slot_map(&self) -> Option<&SlotMap> {
        self.role.slot_map()
    }

    /// Returns the duration of each lease in seconds.
    #[doc(hidden)]
    pub fn lease_durations(&self) -> BTreeMap<i64, u64> {
        self.leases.durations()
    }

    /// Returns the contents for a store of another kind.
    #[doc(hidden)]
    pub fn into_history(self) -> StoredHistory {
        let revisions = [self.compacted, self.revision];
        StoredHistory::new(
            AllVersions::of(&self.pinned, &self.remote, self.compacted),
            revisions,
            self.leases.all(),
            self.leases.has_deadlines().then_some(self.log_time_ms),
            self.settings,
        )
    }

    /// Becomes the rest of the snapshot of which `resume_point` has arrived, if this replica has that
    /// rest; false if not, and then nothing has changed. The caller knows from the log that this
    /// replica has applied that entry. To be called before the first chunk.
    pub fn resume(&mut self, resume_point: &ResumePoint) -> bool {
        let here = (self.at, self.hash, self.revision);
        let there = (resume_point.at, resume_point.hash, resume_point.revision);
        let is_past =
            resume_point.at.index < self.at.index && resume_point.revision <= self.revision;
        // A compaction since then removed versions.
        if !(is_past || here == there) || resume_point.compacted != self.compacted {
            return false;
        }
        // The earlier state may have had keys.
        let had_other_slots = (self.role.data()).is_some_and(|it| there.2 < it.map_since);
        if here != there && self.has_handed_over() || had_other_slots {
            return false;
        }
        let ([pinned], [], (key, seq)) = (&self.pinned[..], &self.remote[..], &resume_point.last)
        else {
            return false;
        };
        self.versions = Versions::All(AllVersions::behind(pinned, key.clone(), *seq));
        self.stream = StreamWriter::resumed(
            resume_point.items,
            resume_point.checksum,
            &resume_point.last,
        );
        (self.at, self.hash, self.revision) = there;
        true
    }

    /// Leaves out what a receiver has that knows all changes up to `revision`; false if this replica no longer has all
    /// later ones, and then nothing has changed. To be called before the first chunk.
    ///
    /// All users' keys are in the revision index. The keyspace of leases follows from their changes.
    pub fn skip_known(&mut self, revision: Revision) -> bool {
        if !(self.collected.max(1)..=self.revision).contains(&revision) {
            return false;
        }
        let ([pinned], []) = (&self.pinned[..], &self.remote[..]) else {
            return false;
        };
        let [first, end] = [revision + 1, self.revision + 1].map(|at| mvcc::index_key(at, 0));
        let bounds = (Bound::Included(&first[..]), Bound::Excluded(&end[..]));
        self.versions = Versions::Changes(pinned.snapshot.range(bounds, self.revision));
        true
    }

    /// The next chunk, of at most `bytes_max` bytes (at least [`SNAPSHOT_CHUNK_BYTES_MIN`], or it
    /// panics); `None` after the last one.
    pub async fn next_chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        assert!(
            bytes_max >= SNAPSHOT_CHUNK_BYTES_MIN,
            "chunks of {bytes_max} bytes"
        );
        let piece_max = bytes_max.min(CHUNK_BYTES_MAX) - HEAD_BYTES;
        let Some(piece) = self.next_piece(piece_max).await? else {
            return Ok(None);
        };
        let chunk = chunk::encode(self.at, self.number, &piece);
        self.number += 1;
        Ok(Some(chunk))
    }

    /// The next piece of the stream without the head of a chunk, of at most `bytes_max` bytes; `None` after the last one.
    pub async fn next_piece(&mut self, bytes_max: usize) -> Result<Option<Bytes>, MachineError> {
        while self.stream.out.len() < bytes_max && !self.has_ended {
            self.read_on().await?;
        }
        let length = bytes_max.min(self.stream.out.len());
        let piece = self.stream.out.split_to(length).freeze();
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }

    /// Returns true once the last chunk was taken.
    pub fn is_at_end(&self) -> bool {
        self.has_ended && self.stream.out.is_empty()
    }

    /// Puts the next version into the stream, or its end.
    async fn read_on(&mut self) -> Result<(), MachineError> {
        let has_more = match &mut self.versions {
            Versions::All(entries) => match entries.next().await? {
                Some((key, seq, value)) => {
                    let is_later = seq > self.revision;
                    if !is_later && !mvcc::is_expired(&key, seq, self.compacted) {
                        self.stream.version(&key, seq, value.as_deref());
                    }
                    true
                }
                None => false,
            },
            Versions::Changes(index) => match index.next().await? {
                Some((_, change)) if !is_within(&self.pinned[0].slots, &change.value) => true,
                Some((place, change)) => {
                    let (key, seq) = (mvcc::stored_key(&change.value), change.seq);
                    let value = value_at(&self.pinned[0], &key, seq).await?;
                    self.stream.version(&key, seq, value.as_deref());
                    if self.leases.were_used() {
                        let wrong = |error| MachineError::record(&key, seq, error);
                        let is_first = mvcc::is_first(value.as_ref()).map_err(wrong)?;
                        let before = match is_first && !self.has_recreations {
                            true => None,
                            false => value_at(&self.pinned[0], &key, seq - 1).await?,
                        };
                        let lease =
                            |value: &Option<Bytes>| mvcc::lease_of(value.as_ref()).map_err(wrong);
                        let moved = [lease(&before)?, lease(&value)?];
                        for (attached, value) in mvcc::attachments(&change.value, moved) {
                            self.stream.version(&attached, seq, value);
                        }
                    }
                    self.stream.version(&place, seq, Some(&change.value));
                    true
                }
                None => false,
            },
        };
        if !has_more {
            self.stream.end();
            self.has_ended = true;
        }
        Ok(())
    }
}

/// Returns the value of a stored key at a revision; `None` if it does not exist.
async fn value_at(
    pinned: &PinnedKeys,
    key: &[u8],
    at: Revision,
) -> Result<Option<Bytes>, MachineError> {
    let end = key_after(key);
    let bounds = (Bound::Included(key), Bound::Excluded(&end[..]));
    let found = pinned.snapshot.range(bounds, at).next().await?;
    Ok(found.map(|(_, version)| version.value))
}
