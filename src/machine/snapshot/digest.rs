//! The digest of a state: a hash of everything that a reader can find in it.
//!
//! Replicas compare it, so it must not depend on their files. It leaves out the versions that only compacted revisions show, which
//! each engine removes at its own time. It is no CRC, because the errors that it has to find have passed one.

use bytes::Bytes;

use crate::{
    Machine, MachineError,
    kv::{
        keyspace::{AllVersions, PinnedKeys},
        mvcc,
    },
    state::{mix, mix_bytes},
    types::{Index, Revision},
};

/// The work for one version beside its bytes, as the number of bytes that take as long.
const VERSION_COST: usize = 64;

/// The computation of a digest. It keeps the files and memtables that it reads, and the machine goes on meanwhile.
pub struct DigestScan {
    index: Index,
    /// Versions of later revisions came after that entry.
    revision: Revision,
    compacted: Revision,
    versions: AllVersions,
    /// The last key whose version at the compacted revision has been passed.
    passed: Bytes,
    digest: u64,
}

impl Machine {
    /// Begins to compute the digest of the present state.
    #[doc(hidden)]
    pub fn begin_digest(&self) -> DigestScan {
        let state = &self.state;
        let mut metadata = Vec::new();
        state.leases.encode(&mut metadata);
        state.settings.encode(&mut metadata);
        let revisions = mix(mix(state.hash, state.revision), state.compacted);
        // After a split each node drops the keys of the system group at its own time.
        let engine = state.role.has_keys().then(|| PinnedKeys {
            snapshot: self.db().pin(),
            slots: state.role.own_slots(),
        });
        DigestScan {
            index: state.applied.index,
            revision: state.revision,
            compacted: state.compacted,
            versions: AllVersions::of(engine.as_slice(), &[], state.compacted),
            passed: Bytes::new(),
            digest: mix_bytes(revisions, &metadata),
        }
    }
}

impl DigestScan {
    /// Returns the last entry whose effect is in the digest.
    pub fn index(&self) -> Index {
        self.index
    }

    /// Does about as much work as reading `bytes` is. Returns the digest once it is complete.
    pub async fn advance(&mut self, bytes: usize) -> Result<Option<u64>, MachineError> {
        let mut done = 0;
        while done < bytes {
            let Some((key, revision, value)) = self.versions.next().await? else {
                return Ok(Some(self.digest));
            };
            done += VERSION_COST + key.len() + value.as_ref().map_or(0, Bytes::len);
            if self.is_visible(&key, revision, value.is_some()) {
                let place = mix(mix_bytes(self.digest, &key), revision);
                self.digest = value.map_or(place, |value| mix_bytes(place, &value));
            }
        }
        Ok(None)
    }

    /// Returns true if a readable revision shows the next version. Those of a key come newest first.
    fn is_visible(&mut self, key: &Bytes, revision: Revision, has_value: bool) -> bool {
        if revision > self.compacted {
            return revision <= self.revision;
        }
        let is_newest = std::mem::replace(&mut self.passed, key.clone()) != key;
        is_newest && has_value && !mvcc::is_expired(key, revision, self.compacted)
    }
}
