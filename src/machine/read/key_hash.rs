//! A checksum of all keys at a revision, by which operators compare replicas.

use crate::{
    KeyRange, KeyValue, MachineError, QueryError, Reader,
    codec::checksum_append,
    kv::{
        cursor::{Cursor, TxnOverlay},
        keyspace::Keyspace,
        scan_turns::Slices,
        txn::readable,
    },
    lsm::ValuePart,
    read::attempts::ReadAttempts,
    types::Revision,
};

/// The checksum of keys that are added in ascending order, and their number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyHash {
    pub checksum: u32,
    pub keys: u64,
}

impl KeyHash {
    /// Adds a key with its value and revisions.
    pub fn add(&mut self, kv: &KeyValue) {
        let numbers = [
            kv.create_revision,
            kv.mod_revision,
            kv.version,
            kv.lease as u64,
            kv.key.len() as u64,
        ];
        for number in numbers {
            self.checksum = checksum_append(self.checksum, &number.to_le_bytes());
        }
        self.checksum = checksum_append(checksum_append(self.checksum, &kv.key), &kv.value);
        self.keys += 1;
    }
}

impl Reader {
    /// Returns the checksum of all keys with their values and revisions, and the revision to which it belongs. `asked` 0
    /// stands for the latest one.
    pub async fn hash(&self, asked: Revision) -> Result<(u32, Revision), QueryError> {
        let mut attempts = ReadAttempts::new(self);
        loop {
            let view = attempts.view().await;
            let at = readable(asked, view.compacted, view.revision).map_err(QueryError::Refused)?;
            let view = self.gather(view, &KeyRange::all(), at).await;
            let hash = self.hash_at(view.keyspace(&self.db), at).await;
            if attempts.end(&view, at) {
                return Ok((hash?, at));
            }
        }
    }

    /// Returns the checksum of all keys at a revision, which must be readable until the end.
    pub(crate) async fn hash_at(
        &self,
        db: Keyspace<'_>,
        at: Revision,
    ) -> Result<u32, MachineError> {
        let (nothing, all) = (TxnOverlay::new(), KeyRange::all());
        let mut cursor = Cursor::new(db, &nothing, &all, at, ValuePart::Whole);
        let mut hash = KeyHash::default();
        let mut slices = Slices::taking(&self.turns);
        while let Some(hit) = cursor.next().await? {
            let kv = hit.decode()?;
            hash.add(&kv);
            if slices.ends_with(kv.value.len()) {
                slices.next_holding(0).await;
            }
        }
        Ok(hash.checksum)
    }
}
