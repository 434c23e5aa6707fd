//! The last applied entry of each shard, as it is recorded with the durable end of the log.
//!
//! A state machine is durable only up to its last flush. With this record a restarted replica also knows that later entries were
//! committed. It applies them at once, so that it notices a leader that replaces them (`raft/conflict.rs`), and a snapshot that
//! contradicts their values. The record may be late or missing.
//!
//! ```text
//! for each shard:   shard u32 · term u64 · index u64        little-endian
//! ```

use bytes::Bytes;

use super::LogStore;
use crate::{
    codec::{DecodeError, Decoder},
    types::{LogPosition, ShardId},
    wal::WalError,
};

impl LogStore {
    /// Records the durable end with these positions; durably if it `syncs`. An error does not affect the logs.
    pub(super) async fn record_end(
        &mut self,
        applied: impl Iterator<Item = (ShardId, LogPosition)>,
        syncs: bool,
    ) -> Result<(), WalError> {
        let mut note = Vec::new();
        for (shard, at) in applied {
            note.extend_from_slice(&shard.0.to_le_bytes());
            note.extend_from_slice(&at.term.to_le_bytes());
            note.extend_from_slice(&at.index.to_le_bytes());
        }
        self.wal.record_end(note.into(), syncs).await
    }

    /// Returns an entry of a shard that had been applied before this opening, if one is recorded.
    pub(crate) fn recorded_applied(&self, shard: ShardId) -> Option<LogPosition> {
        let mut input = Decoder::new(Bytes::clone(self.wal.recorded_note()));
        let mut all = std::iter::from_fn(|| decode(&mut input).ok());
        all.find_map(|(id, at)| (id == shard).then_some(at))
    }
}

fn decode(input: &mut Decoder) -> Result<(ShardId, LogPosition), DecodeError> {
    let shard = ShardId(input.u32("a shard")?);
    let term = input.u64("a term")?;
    let index = input.u64("an index")?;
    Ok((shard, LogPosition { term, index }))
}
