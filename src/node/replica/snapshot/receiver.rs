//! Receiving a snapshot in chunks (§7). The old state stays untouched until the last chunk has arrived and the
//! whole snapshot is verified. Then the storage engine replaces the state in one atomic step. Only after that is
//! Raft informed, and the log truncated: after a crash between the two steps the state machine is ahead of its
//! log, which the next start resolves (`replica/open`).
//!
//! A partial snapshot is kept when the sender falls silent, until another sender delivers the rest, another
//! snapshot begins, or the log has brought the state machine as far. It does not outlive the process: its tables
//! are in no manifest, and the next start removes them. The changes after a known revision are written into the state
//! machine itself, where they stay invisible until all have arrived.

use crate::{
    lsm::LsmError,
    machine::{Install, MachineError, ResumePoint},
    node::{
        data_dir::repair_marks::Doubt,
        replica::{applier::Applier, repair::consistency_check::InstalledState},
    },
    raft::is_same_history,
    rpc::{PeerBody, SnapshotAck, SnapshotChunk, SnapshotOffer, SnapshotWord},
    types::{NodeId, Term},
};

/// A snapshot that is being received. A replica receives one at a time: the one that was offered last.
pub(crate) struct IncomingSnapshot {
    from: NodeId,
    /// The leader's term and the number of the transfer.
    transfer: (Term, u64),
    /// The number of the next expected chunk.
    next: u32,
    /// The partial snapshot; `None` before the first chunk.
    install: Option<Install>,
}

/// The result of a chunk.
enum ChunkStep {
    /// The reply to the sender.
    Word(SnapshotWord),
    /// The snapshot is complete and installed.
    Installed(InstalledState),
}

impl Applier {
    /// Processes an offer. Replies with the end of the partial snapshot that is present.
    pub(crate) fn take_offer(&mut self, from: NodeId, offer: SnapshotOffer) {
        if offer.at.index <= self.machine.applied().index {
            return self.say(from, offer.transfer, SnapshotWord::Installed);
        }
        if self.log_base.is_some_and(|base| offer.at.index < base) {
            // Entries would be missing between this snapshot and the log. The leader will have a later one.
            return self.say(from, offer.transfer, SnapshotWord::Refused);
        }
        let transfer = (offer.term, offer.transfer);
        let before = self.incoming.take();
        let word = match before {
            // A duplicate offer, or one that a later offer has overtaken.
            Some(incoming) if incoming.from == from && incoming.transfer >= transfer => {
                let is_unanswered = incoming.transfer == transfer && incoming.next == 0;
                let word = is_unanswered.then(|| self.welcome(offer, incoming.resume_point()));
                self.incoming = Some(incoming);
                match word {
                    Some(word) => word,
                    None => return,
                }
            }
            before => {
                let incoming = IncomingSnapshot::offered(from, transfer, before);
                let resume_point = incoming.resume_point();
                self.incoming = Some(incoming);
                self.welcome(offer, resume_point)
            }
        };
        self.say(from, offer.transfer, word);
    }

    /// Processes a chunk and acknowledges it. The last chunk installs the snapshot; then returns the new state.
    pub(crate) async fn take_chunk(
        &mut self,
        from: NodeId,
        chunk: SnapshotChunk,
    ) -> Result<Option<InstalledState>, MachineError> {
        let transfer = chunk.transfer;
        let taken = match self.place_chunk(from, chunk).await {
            Err(error) if error.is_about_the_input() || error.is_full() => {
                tracing::warn!(
                    "{}: rejected a snapshot from {from}: {error}",
                    self.outbox.shard
                );
                ChunkStep::Word(SnapshotWord::Refused)
            }
            taken => taken?,
        };
        let (word, installed) = match taken {
            ChunkStep::Word(word) => (word, None),
            ChunkStep::Installed(state) => (SnapshotWord::Installed, Some(state)),
        };
        self.say(from, transfer, word);
        Ok(installed)
    }

    /// Discards a partial snapshot once the state machine has applied its last entry without it.
    pub(crate) fn forget_overtaken(&mut self) {
        let applied = self.machine.applied().index;
        let resume_point = self
            .incoming
            .as_ref()
            .and_then(IncomingSnapshot::resume_point);
        if resume_point.is_some_and(|resume_point| resume_point.at.index <= applied) {
            self.incoming = None;
        }
    }

    async fn place_chunk(
        &mut self,
        from: NodeId,
        chunk: SnapshotChunk,
    ) -> Result<ChunkStep, MachineError> {
        if chunk.at.index <= self.machine.applied().index {
            // Installed already, and only the last acknowledgement was lost. Or no longer needed.
            return Ok(ChunkStep::Word(SnapshotWord::Installed));
        }
        let transfer = (chunk.term, chunk.transfer);
        let is_ours = |incoming: &mut IncomingSnapshot| {
            (incoming.from, incoming.transfer) == (from, transfer)
        };
        // Removed from `self`, so that the snapshot is discarded after an error.
        let Some(mut incoming) = self.incoming.take_if(is_ours) else {
            // The transfer began in an earlier process. It must begin again.
            return Ok(ChunkStep::Word(SnapshotWord::Refused));
        };
        if chunk.sequence != incoming.next {
            let word = incoming.next_word(chunk.sequence > incoming.next);
            self.incoming = Some(incoming);
            return Ok(ChunkStep::Word(word));
        }
        match chunk.since {
            _ if chunk.sequence > 0 || chunk.resumed => {}
            0 => incoming.install = Some(self.machine.install().await?),
            since => incoming.install = Some(self.machine.install_changes(since)?),
        }
        let Some(install) = &mut incoming.install else {
            return Ok(ChunkStep::Word(SnapshotWord::Refused));
        };
        match self.machine.add_chunk(install, chunk.bytes).await {
            Err(error) if error.is_damage() => {
                tracing::warn!(
                    "{}: received a corrupt chunk from {from}: {error}",
                    self.outbox.shard
                );
                let word = incoming.next_word(true);
                self.incoming = Some(incoming);
                return Ok(ChunkStep::Word(word));
            }
            taken => taken?,
        }
        if let Some(install) = incoming.install.take_if(|_| chunk.last) {
            let marked = self.marks.set(Doubt::Unverified, true).await;
            marked.map_err(LsmError::from)?;
            let is_contradicted = self.mark_contradiction(from, &install).await?;
            let is_outvoted = is_contradicted && install.gives_way();
            self.machine.finish_install(install).await?;
            return Ok(ChunkStep::Installed(InstalledState {
                state: self.state_hash(),
                is_contradicted,
                is_outvoted,
            }));
        }
        incoming.next += 1;
        let word = incoming.next_word(false);
        self.incoming = Some(incoming);
        Ok(ChunkStep::Word(word))
    }

    /// Marks the replica as disputed if it has a value that differs from the snapshot's. Returns true then.
    async fn mark_contradiction(&self, from: NodeId, install: &Install) -> Result<bool, LsmError> {
        let Some((key, revision)) = install.contradiction() else {
            return Ok(false);
        };
        let (shard, key) = (self.outbox.shard, key.escape_ascii());
        tracing::error!(
            "{shard}: {from} has another value than this node at revision {revision} of the key \"{key}\""
        );
        self.marks.set(Doubt::Disputed, true).await?;
        if let Some(observer) = &self.outbox.observer {
            observer.disputes_snapshot(shard);
        }
        Ok(true)
    }

    fn welcome(&self, offer: SnapshotOffer, resume_point: Option<ResumePoint>) -> SnapshotWord {
        // Changes on top of writes that the others have lost would hide those for good.
        let is_common = is_same_history(self.machine.applied().term, offer.at.term);
        SnapshotWord::Welcome {
            resume_point,
            known: if is_common {
                self.machine.known_revision()
            } else {
                0
            },
        }
    }

    fn say(&self, to: NodeId, transfer: u64, word: SnapshotWord) {
        let ack = SnapshotAck { transfer, word };
        self.outbox.send(to, PeerBody::SnapshotAck(ack));
    }
}

impl IncomingSnapshot {
    /// Creates the state for an offered transfer, which continues the partial snapshot `before`.
    fn offered(from: NodeId, transfer: (Term, u64), before: Option<IncomingSnapshot>) -> Self {
        let mut install = before.and_then(|before| before.install);
        install = install.filter(|install| install.resume_point().is_some());
        // Chunks of the earlier transfer that are still in transit no longer count.
        install.iter_mut().for_each(Install::rewind);
        IncomingSnapshot {
            from,
            transfer,
            next: 0,
            install,
        }
    }

    /// Returns the end of the partial snapshot.
    fn resume_point(&self) -> Option<ResumePoint> {
        self.install.as_ref().and_then(Install::resume_point)
    }

    fn next_word(&self, missing: bool) -> SnapshotWord {
        let sequence = self.next;
        SnapshotWord::Next { sequence, missing }
    }
}
