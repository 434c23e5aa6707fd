//! The origin of a cluster: the data with which it began.
//!
//! Founders import or restore separately. If their data differ, equal logs lead to different states. So the state keeps a
//! digest of its beginning, which members compare before they exchange a message.
//!
//! The digest also tells whether the data came from an etcd. It is the only part of the state that the import writes, that every member
//! receives, and that earlier releases accept with any value.
//!
//! A restored cluster must continue above all revisions that clients have seen, also in earlier restores of the same
//! backup. Only a clock can tell such a revision, and the founders' clocks differ. So their state is *sealed*: it serves
//! nothing until the first leader has committed the revision, which follows from its clock.

use super::State;
use crate::{
    Reader,
    codec::{DecodeError, Decoder},
    types::Revision,
};

/// The number of revisions that are skipped if the clock is behind the restored revision.
const REVISIONS_AHEAD: Revision = 1_000_000_000;

/// The beginning of the year 2020, in milliseconds since 1970.
const REVISION_EPOCH_MS: u64 = 1_577_836_800_000;

/// The revisions that a restore skips for each millisecond since then.
const REVISIONS_PER_MS: u64 = 100;

/// The upper half of the digest of data that came from an etcd.
const ETCD_MARK: u64 = (u32::from_be_bytes(*b"etcd") as u64) << 32;

/// The bits of that half.
const MARK_BITS: u64 = u64::MAX << 32;

/// The beginning of a cluster. The default is an empty store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The digest of the imported or restored state; 0 if there was none.
    pub digest: u64,
    /// True until the first leader has chosen the revision.
    pub is_sealed: bool,
}

impl Origin {
    /// The origin of a state that is being imported from an etcd.
    pub const ETCD: Origin = Origin {
        digest: ETCD_MARK,
        is_sealed: false,
    };

    /// Returns true if the data came from an etcd, directly or through backups.
    fn is_etcd(self) -> bool {
        self.digest & MARK_BITS == ETCD_MARK
    }

    /// Appends the origin to `out`: digest u64 | sealed u8.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.digest.to_le_bytes());
        out.push(self.is_sealed.into());
    }

    /// Decodes an origin.
    pub fn decode(input: &mut Decoder) -> Result<Origin, DecodeError> {
        let digest = input.u64("the digest of an origin")?;
        let is_sealed = match input.u8("a seal")? {
            0 => false,
            1 => true,
            _ => return Err(input.error("a seal that is neither 0 nor 1")),
        };
        Ok(Origin { digest, is_sealed })
    }
}

impl State {
    /// Makes this state the beginning of a cluster.
    pub fn begin_cluster(&mut self, is_sealed: bool) {
        let digest = self.hash ^ u64::from(is_sealed);
        let digest = match self.origin.is_etcd() {
            true => ETCD_MARK | digest & !MARK_BITS,
            false => digest.max(1),
        };
        self.origin = Origin { digest, is_sealed };
    }

    /// Removes the seal, and continues at `revision`, or far ahead if the state is there already.
    pub fn unseal(&mut self, revision: Revision) {
        self.leap_to(revision);
        self.origin.is_sealed = false;
    }

    /// Continues at `revision`, or far ahead if the state is there already. Older revisions are compacted.
    pub fn leap_to(&mut self, revision: Revision) {
        self.skip_revisions(match revision > self.revision {
            true => revision,
            false => self.revision + REVISIONS_AHEAD,
        });
    }
}

/// Returns the first revision of a cluster that is restored at this time. It rises faster than a cluster writes on average. Until
/// 2051 it has at most 14 digits, which is as many as Lua's `cjson` writes exactly.
pub fn first_revision(wall_ms: u64) -> Revision {
    let elapsed_ms = wall_ms.saturating_sub(REVISION_EPOCH_MS);
    elapsed_ms.saturating_mul(REVISIONS_PER_MS)
}

impl Reader {
    /// Returns the digest of the imported or restored data with which the cluster began; `None` if it began empty.
    pub fn origin(&self) -> Option<u64> {
        Some(self.view.borrow().origin.digest).filter(|digest| *digest != 0)
    }

    /// Returns true if the cluster began with the data of an etcd. Release 0.4 and earlier ones did not record that.
    #[doc(hidden)]
    pub fn began_in_etcd(&self) -> bool {
        self.view.borrow().origin.is_etcd()
    }

    /// Returns true while a restored state waits for the first leader to choose its revision.
    pub fn is_sealed(&self) -> bool {
        self.view.borrow().origin.is_sealed
    }
}
