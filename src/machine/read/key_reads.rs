//! Reads of several single keys at one revision, for front ends that execute commands by themselves.

use std::sync::Arc;

use bytes::Bytes;

use super::reader::View;
use crate::{
    ClusterSettings, Expiry, KeyValue, QueryError, Reader, Refusal, ShardSet, SlotMap,
    kv::{mvcc, scan_turns::Slices},
    lsm::ValuePart,
    read::attempts::ReadAttempts,
    types::Revision,
};

/// Some keys as they are at one revision.
pub struct KeysAtRevision {
    /// The revision.
    pub revision: Revision,
    /// The users as of that revision. The read has checked no permission.
    pub settings: Arc<ClusterSettings>,
    /// True if keys can have deadlines.
    pub has_deadlines: bool,
    /// The keys in the order of the request; `None` for one that does not exist.
    pub kvs: Vec<Option<KeyValue>>,
}

impl SlotMap {
    /// Returns the shards that [such a read](Reader::read_keys) needs.
    pub fn owners(&self, keys: &[(Bytes, bool)]) -> ShardSet {
        keys.iter().map(|(key, _)| self.shard_of(key)).collect()
    }
}

impl KeyValue {
    /// Returns true if the key has a deadline before a log time, in a store whose keys can have deadlines.
    #[doc(hidden)]
    pub fn is_overdue(&self, now_ms: u64) -> bool {
        matches!(Expiry::of(self.lease), Some(Expiry::At(ms)) if ms < now_ms)
    }
}

#[doc(hidden)]
impl Reader {
    /// Reads keys at the latest revision, whoever the caller is. A key with `false` gets an empty value. Errors: the values are larger
    /// than a reply may be.
    pub async fn read_keys(&self, keys: &[(Bytes, bool)]) -> Result<KeysAtRevision, QueryError> {
        self.read_keys_within(keys, &mut |_| true).await
    }

    /// Does the same. `admit` receives the size of the values so far, and returns false if that is too large.
    pub async fn read_keys_within(
        &self,
        keys: &[(Bytes, bool)],
        admit: &mut (dyn FnMut(usize) -> bool + Send),
    ) -> Result<KeysAtRevision, QueryError> {
        let mut attempts = ReadAttempts::new(self);
        loop {
            let view = attempts.view().await;
            let revision = view.revision;
            let view = self
                .gather_shards(view, |map| map.owners(keys), revision)
                .await;
            if let Some(gathered) = &view.gathered {
                let lookups = keys
                    .iter()
                    .map(|(key, it)| (key, revision, mvcc::part(*it)));
                gathered.expect(lookups);
                Box::pin(gathered.fetch_expected()).await;
            }
            let kvs = self.read_each(&view, keys, admit).await;
            if attempts.end(&view, revision) {
                return Ok(KeysAtRevision {
                    revision,
                    settings: view.settings,
                    has_deadlines: view.has_deadlines,
                    kvs: kvs?,
                });
            }
        }
    }

    async fn read_each(
        &self,
        view: &View,
        keys: &[(Bytes, bool)],
        admit: &mut (dyn FnMut(usize) -> bool + Send),
    ) -> Result<Vec<Option<KeyValue>>, QueryError> {
        let (mut kvs, mut bytes) = (Vec::with_capacity(keys.len()), 0);
        let (db, mut slices) = (view.keyspace(&self.db), Slices::default());
        for (key, wants_value) in keys {
            let part = if *wants_value {
                ValuePart::Whole
            } else {
                ValuePart::Head
            };
            let mut kv = mvcc::read(db, key, view.revision, part).await?;
            if let (Some(kv), false) = (&mut kv, wants_value) {
                kv.value = Bytes::new();
            }
            let value_bytes = kv.as_ref().map_or(0, |kv| kv.value.len());
            bytes += value_bytes;
            if bytes > self.bounds.reply_bytes_max && !kvs.is_empty() || !admit(bytes) {
                let bytes_max = self.bounds.reply_bytes_max as u64;
                return Err(QueryError::Refused(Refusal::ReplyTooLarge { bytes_max }));
            }
            kvs.push(kv.map(mvcc::detach));
            if slices.ends_with(value_bytes) {
                slices.next().await;
            }
        }
        Ok(kvs)
    }
}
