//! Receiving a snapshot, and putting it in the place of what is there.
//!
//! A snapshot contains the whole state, or the changes after a revision that the machine knows. The changes are
//! written into the machine's own data. They are invisible until the last one has arrived, because all reads name a
//! revision. If the transfer breaks off, they stay, and the next one continues after them. If the log brings the same
//! changes instead, it writes the same versions again.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{
    chunk::Chunks,
    contradiction::ReplacedState,
    stream::{Item, StreamReader},
};
use crate::{
    MachineError, ResumePoint,
    codec::DecodeError,
    kv::{mvcc, write_batch::put_received},
    lsm::{self, Db, Seq, VersionedValue},
    read::key_hash::KeyHash,
    state::{FIRST_REVISION, State},
    storage::{engine::MachineStorage, engine_options::use_formats},
    types::Revision,
};

/// A snapshot that is being received. What has arrived lies beside the machine's data and changes
/// nothing of it; dropping this forgets it.
pub struct Install {
    destination: Destination,
    chunks: Chunks,
    stream: StreamReader,
    /// The note and the state it says, once it has arrived.
    state: Option<(Bytes, State)>,
    /// The last version that arrived.
    last: Option<(Bytes, Seq)>,
}

/// The place of the versions that arrive.
enum Destination {
    /// Beside the machine's data, which they replace at the end.
    Restore(Box<lsm::Restore>, ReplacedState, Db),
    /// Nowhere: the snapshot is only checked. The checksum is that of the users' keys.
    Audit(KeyHash),
    /// In the machine's data.
    Changes {
        /// All versions that arrive are later than this revision.
        since: Revision,
        /// The machine's revision. It has applied all changes up to there itself.
        applied: Revision,
        /// The machine's count of [`SnapshotReceiver::restarts`] when the transfer began.
        restarts: u64,
        /// The versions in the current chunk.
        batch: Vec<(Bytes, Seq, Option<Bytes>)>,
    },
}

/// A snapshot that has arrived whole.
pub(crate) struct ReceivedSnapshot {
    /// The encoded state.
    pub note: Bytes,
    /// The state at the snapshot's entry.
    pub state: State,
    /// The tables that are to replace the machine's own; `None` if the changes are in the machine's data.
    pub restore: Option<Box<lsm::Restore>>,
}

/// The progress of the snapshots whose changes are written into a machine's own data. It outlasts a transfer that breaks off.
#[derive(Default)]
pub(crate) struct SnapshotReceiver {
    /// The revision up to which the changes of an unfinished snapshot have arrived; 0 if there is none.
    received: Revision,
    /// The number of times that the log continued before the end of such a snapshot.
    restarts: u64,
}

impl SnapshotReceiver {
    /// Returns the revision up to which the engine holds all changes; 0 if nothing was applied.
    pub fn known_revision(&self, state: &State) -> Revision {
        match state.applied.index {
            0 => 0,
            _ => state.revision.max(self.received),
        }
    }

    /// Prepares to receive the changes after a revision, which must be known.
    pub fn begin_changes(&self, state: &State, since: Revision) -> Result<Install, MachineError> {
        if since == 0 || since > self.known_revision(state) {
            let what = "it begins after a revision that is not known here".to_owned();
            return Err(MachineError::BadSnapshot { chunk: 0, what });
        }
        Ok(Install::new(Destination::Changes {
            since,
            applied: state.revision,
            restarts: self.restarts,
            batch: Vec::new(),
        }))
    }

    /// Takes the next chunk of a snapshot. One that arrived damaged changes nothing and may come again; after any
    /// other error the snapshot is of no more use.
    pub async fn add_chunk(
        &mut self,
        storage: &mut MachineStorage,
        state: &State,
        install: &mut Install,
        chunk: Bytes,
    ) -> Result<(), MachineError> {
        self.check_restarts(install)?;
        if let Destination::Changes { applied, .. } = &mut install.destination {
            *applied = state.revision;
        }
        install.add_chunk(chunk).await?;
        if let (Destination::Changes { batch, .. }, Some((_, announced))) =
            (&mut install.destination, &install.state)
        {
            use_formats(storage.db(), announced.version);
            for (key, seq, value) in batch.drain(..) {
                put_received(storage.db(), &key, seq, value.as_ref());
            }
            if let Some((_, last)) = &install.last {
                // Further changes of the last revision may follow.
                self.received = self.received.max(last - 1);
            }
            storage.settle(state).await?;
        }
        Ok(())
    }

    /// Prepares for changes from the log after a part of a snapshot has arrived. The versions of a key must be in order
    /// within a memtable.
    pub async fn leave_partial(
        &mut self,
        storage: &mut MachineStorage,
        state: &State,
    ) -> Result<(), MachineError> {
        if self.received > state.revision {
            Box::pin(storage.freeze(state)).await?;
            self.received = 0;
            self.restarts += 1;
        }
        Ok(())
    }

    /// Errors: the log has written changes behind those of an unfinished snapshot. What arrived before would hide
    /// them, or the other way round.
    fn check_restarts(&self, install: &Install) -> Result<(), MachineError> {
        match install.destination {
            Destination::Changes { restarts, .. } if restarts != self.restarts => {
                Err(install.chunks.bad("the log has continued meanwhile"))
            }
            _ => Ok(()),
        }
    }

    /// Ends a transfer. Errors: the snapshot is incomplete, or the log has continued meanwhile.
    pub fn finish(&self, install: Install) -> Result<ReceivedSnapshot, MachineError> {
        self.check_restarts(&install)?;
        let Install {
            destination,
            chunks,
            stream,
            state,
            ..
        } = install;
        let complete = stream.has_ended();
        let Some((note, state)) = state.filter(|_| complete) else {
            return Err(chunks.bad("the snapshot ends before its end"));
        };
        let restore = match destination {
            Destination::Restore(restore, ..) => Some(restore),
            Destination::Changes { .. } => None,
            Destination::Audit(_) => unreachable!("an audit has no machine"),
        };
        Ok(ReceivedSnapshot {
            note,
            state,
            restore,
        })
    }

    /// Forgets the unfinished snapshot, because one was installed.
    pub fn reset(&mut self) {
        self.received = 0;
    }
}

impl Install {
    /// Prepares to receive the whole state beside the data that an engine has for `state`.
    pub(crate) async fn whole(db: &Db, state: &State) -> Self {
        let replaced = ReplacedState::new(db, state);
        Install::new(Destination::Restore(
            Box::new(db.restore().await),
            replaced,
            db.clone(),
        ))
    }

    /// Returns a key and a revision at which the snapshot has another value than the machine.
    #[doc(hidden)]
    pub fn contradiction(&self) -> Option<&(Bytes, Revision)> {
        match &self.destination {
            Destination::Restore(_, replaced, _) => replaced.contradiction.as_ref(),
            Destination::Audit(_) | Destination::Changes { .. } => None,
        }
    }

    /// Returns true if the machine takes such values from the snapshot. Otherwise it keeps its own.
    #[doc(hidden)]
    pub fn gives_way(&self) -> bool {
        matches!(&self.destination, Destination::Restore(_, replaced, _) if replaced.gives_way)
    }

    /// Prepares to check a snapshot that is not installed.
    pub(crate) fn audit() -> Self {
        Install::new(Destination::Audit(KeyHash::default()))
    }

    /// Returns the state and the checksum of the users' keys after an audit. Errors: the snapshot is incomplete.
    pub(super) fn finish_audit(self) -> Result<(State, KeyHash), MachineError> {
        match (self.destination, self.state) {
            (Destination::Audit(hash), Some((_, state))) if self.stream.has_ended() => {
                Ok((state, hash))
            }
            _ => Err(self.chunks.bad("the snapshot ends before its end")),
        }
    }

    /// Returns the state at the beginning of the stream; `None` until it has arrived.
    pub(crate) fn announced(&self) -> Option<&State> {
        self.state.as_ref().map(|(_, state)| state)
    }

    fn new(destination: Destination) -> Self {
        Install {
            destination,
            chunks: Chunks::default(),
            stream: StreamReader::default(),
            state: None,
            last: None,
        }
    }

    pub(crate) async fn add_chunk(&mut self, chunk: Bytes) -> Result<(), MachineError> {
        let piece = self.chunks.take(&chunk)?;
        self.add_piece(&piece).await
    }

    /// Takes the next piece of the stream, which arrived without a chunk around it.
    pub(crate) async fn add_piece(&mut self, piece: &[u8]) -> Result<(), MachineError> {
        self.stream.push(piece);
        while let Some(item) = self.stream.next().map_err(|error| self.chunks.bad(error))? {
            self.take(item).await?;
        }
        Ok(())
    }

    /// Returns the progress; `None` as long as there is nothing to resume. The progress of changes is the machine's
    /// [known revision](crate::Machine::known_revision).
    pub fn resume_point(&self) -> Option<ResumePoint> {
        let is_whole = matches!(self.destination, Destination::Restore(..));
        let (_, state) = self.state.as_ref().filter(|_| is_whole)?;
        let (items, checksum) = self.stream.progress();
        let last = self.last.clone().unwrap_or_default();
        Some(ResumePoint::of(state, items, checksum, last))
    }

    /// From here on somebody else sends the rest, or the same one anew: what comes next is the
    /// first chunk behind [`resume_point`](Install::resume_point), which there must be (panics otherwise).
    pub fn rewind(&mut self) {
        let resume_point = self.resume_point().expect("there is something to continue");
        self.chunks = Chunks::resumed(resume_point.at);
        self.stream.rewind();
    }

    async fn take(&mut self, item: Item) -> Result<(), MachineError> {
        match item {
            Item::Note(note) => {
                self.take_note(note)?;
                if let (Destination::Restore(_, replaced, _), Some((_, state))) =
                    (&mut self.destination, &self.state)
                {
                    replaced.meet(state);
                }
                Ok(())
            }
            Item::Version(key, seq, value) => {
                self.check(&key, seq, value.as_ref())
                    .map_err(|what| self.chunks.bad(what))?;
                match (&mut self.destination, &value) {
                    (Destination::Restore(restore, replaced, _), Some(value)) => {
                        let value = replaced.choose(&key, seq, value.clone()).await;
                        restore.add(&key, seq, Some(&value)).await?;
                    }
                    (Destination::Restore(restore, ..), None) => {
                        restore.add(&key, seq, None).await?
                    }
                    (Destination::Audit(hash), Some(value)) => {
                        let is_latest = self.last.as_ref().is_none_or(|(last, _)| *last != key);
                        if let Some(user_key) = mvcc::user_key(&key).ok().filter(|_| is_latest) {
                            let value = value.clone();
                            let found = VersionedValue { seq, value };
                            hash.add(&mvcc::decode_record(user_key, found)?);
                        }
                    }
                    (Destination::Audit(_), None) => {}
                    (Destination::Changes { applied, .. }, _) if seq <= *applied => {}
                    (Destination::Changes { batch, .. }, _) => {
                        batch.push((key.clone(), seq, value))
                    }
                }
                self.last = Some((key, seq));
                Ok(())
            }
            Item::Rest(key, seq) => {
                if (key, seq) != self.last.clone().unwrap_or_default() {
                    return Err(self.chunks.bad("the rest of something else"));
                }
                Ok(())
            }
            Item::End => Ok(()),
        }
    }

    fn take_note(&mut self, note: Bytes) -> Result<(), MachineError> {
        if self.state.is_some() {
            return Err(self.chunks.bad("a second note"));
        }
        let state = State::decode(note.clone()).map_err(|error| self.chunks.bad(error))?;
        if self.chunks.at().is_some_and(|at| at != state.applied) {
            return Err(self.chunks.bad("the note of another entry"));
        }
        if let Destination::Restore(.., db) = &self.destination {
            use_formats(db, state.version);
        }
        self.state = Some((note, state));
        Ok(())
    }

    /// Checks the next version: it is in order, of a revision of this state, and decodes.
    fn check(&self, key: &Bytes, seq: Seq, value: Option<&Bytes>) -> Result<(), DecodeError> {
        let wrong = |what| Err(DecodeError { what, offset: 0 });
        let Some((_, state)) = &self.state else {
            return wrong("a version before the note");
        };
        if !(FIRST_REVISION + 1..=state.revision).contains(&seq) {
            return wrong("a version of a revision that the state does not have");
        }
        let in_order = |(last, before): &(Bytes, Seq)| match (&self.destination, last.cmp(key)) {
            (Destination::Changes { .. }, _) => *before <= seq,
            (_, Ordering::Less) => true,
            (_, Ordering::Equal) => *before > seq,
            (_, Ordering::Greater) => false,
        };
        let is_new = match self.destination {
            Destination::Changes { since, .. } => seq > since,
            Destination::Restore(..) | Destination::Audit(_) => true,
        };
        if !is_new || !self.last.as_ref().is_none_or(in_order) {
            return wrong("versions out of order");
        }
        mvcc::check(key, seq, value)
    }
}
