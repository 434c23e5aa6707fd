//! Leases: keys are deleted when the lease that they are attached to ends.
//!
//! The state machine knows which leases exist, and for how long they were granted. It does not know when they end:
//! the leader does, by its clock, and revokes a lease that has expired by an entry of the log (`replica/system/leases`).
//! So the replicas agree without comparing clocks.
//!
//! ```text
//! leases    granted varint | count varint | lease*
//! lease     id u64 | seconds varint | remaining seconds varint (0: all of them)      ascending by id
//! ```
//!
//! The keys of a lease are in a keyspace of their own (`mvcc`), whose versions change with those of the keys.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use super::deadlines::RESERVED_LEASES;
use crate::{
    Reader, Refusal,
    codec::{DecodeError, Decoder, put_varint},
    env::rare,
    since,
};

/// Returns the most leases that exist at a time in a cluster of this version. All replicas must agree on it. All of them fit into the
/// entry that reconciles a shard.
fn leases_max(version: u32) -> usize {
    let usual = match version {
        since::MANY_LEASES.. => 1 << 21,
        _ => 1 << 18,
    };
    rare::bound("leases", usual, 2)
}

/// A lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantedLease {
    /// The time for which it was granted, in seconds.
    pub ttl_s: u64,
    /// The time that a new leader must allow, in seconds, if less than all of it; otherwise 0. The leader records it
    /// from time to time, so that a lease ends even if leaders change often.
    pub remaining_s: u64,
}

/// A change of the leases that exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// The lease is new, or its remaining time was recorded.
    Set(i64, GrantedLease),
    /// The lease has ended.
    Ended(i64),
    /// A snapshot has replaced the state; the leases in it follow.
    Replaced,
}

/// The leases that exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases {
    by_id: BTreeMap<i64, GrantedLease>,
    /// The number of leases that were ever granted.
    granted: u64,
    /// True once keys can have `deadlines`. The format of the metadata records it.
    pub(crate) has_deadlines: bool,
}

impl Leases {
    /// Returns a set without leases.
    pub fn none() -> &'static Leases {
        static NONE: Leases = Leases {
            by_id: BTreeMap::new(),
            granted: 0,
            has_deadlines: false,
        };
        &NONE
    }

    /// Returns true if a key may ever have had a lease or a deadline.
    pub fn were_used(&self) -> bool {
        self.granted > 0 || self.has_deadlines
    }

    /// Returns the number of leases.
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Returns true if the lease exists.
    pub fn contains(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Returns true once keys can have deadlines.
    pub fn has_deadlines(&self) -> bool {
        self.has_deadlines
    }

    /// Returns true if a key can have this id as its lease: 0, that of a lease, or a deadline.
    pub fn can_have_keys(&self, id: i64) -> bool {
        id == 0 || self.contains(id) || self.is_reserved(id)
    }

    fn is_reserved(&self, id: i64) -> bool {
        self.has_deadlines && RESERVED_LEASES.contains(&id)
    }

    /// Returns the ids of all leases, ascending.
    pub fn ids(&self) -> impl Iterator<Item = i64> {
        self.by_id.keys().copied()
    }

    /// Returns all leases as changes.
    pub fn all(&self) -> impl Iterator<Item = LeaseChange> {
        let leases = self.by_id.iter();
        leases.map(|(id, lease)| LeaseChange::Set(*id, *lease))
    }

    /// Returns those of these leases that exist.
    pub fn select(&self, ids: &[i64]) -> Leases {
        let existing = ids
            .iter()
            .filter_map(|id| Some((*id, *self.by_id.get(id)?)));
        Leases {
            by_id: existing.collect(),
            ..*self
        }
    }

    fn grant(&mut self, id: i64, ttl_s: u64, version: u32) -> Result<GrantedLease, Refusal> {
        if self.contains(id) || self.is_reserved(id) {
            return Err(Refusal::LeaseExists(id));
        }
        let leases_max = leases_max(version);
        if self.by_id.len() >= leases_max {
            return Err(Refusal::TooManyLeases {
                leases_max: leases_max as u64,
            });
        }
        let remaining_s = 0;
        let lease = GrantedLease { ttl_s, remaining_s };
        self.by_id.insert(id, lease);
        self.granted += 1;
        Ok(lease)
    }

    /// Lets keys have deadlines. Errors: a lease has one of their ids.
    pub fn enable_deadlines(&mut self) -> Result<(), Refusal> {
        if let Some((id, _)) = self.by_id.range(RESERVED_LEASES).next() {
            return Err(Refusal::LeaseExists(*id));
        }
        self.has_deadlines = true;
        Ok(())
    }

    /// Adds a lease that another store has granted.
    pub fn import(&mut self, id: i64, lease: GrantedLease) -> Result<(), Refusal> {
        // An import begins at the first cluster version.
        self.grant(id, lease.ttl_s, 1)?;
        self.by_id.insert(id, lease);
        Ok(())
    }

    /// Adds a lease of a mirror's source, or corrects its duration.
    pub fn adopt(&mut self, id: i64, ttl_s: u64) {
        let remaining_s = 0;
        let before = self.by_id.insert(id, GrantedLease { ttl_s, remaining_s });
        self.granted += u64::from(before.is_none());
    }

    /// Removes a lease that has no keys.
    pub fn forget(&mut self, id: i64) {
        self.by_id.remove(&id);
    }

    /// Gives each lease its whole duration again.
    pub fn forget_remaining_times(&mut self) {
        self.by_id.values_mut().for_each(|it| it.remaining_s = 0);
    }

    /// Returns the duration of each lease in seconds.
    pub fn durations(&self) -> BTreeMap<i64, u64> {
        self.by_id.iter().map(|(id, it)| (*id, it.ttl_s)).collect()
    }

    /// Appends the leases to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.granted);
        put_varint(out, self.by_id.len() as u64);
        for (id, lease) in &self.by_id {
            out.extend_from_slice(&id.to_le_bytes());
            put_varint(out, lease.ttl_s);
            put_varint(out, lease.remaining_s);
        }
    }

    /// Decodes leases. Errors: they are out of order, or more than were granted.
    pub fn decode(input: &mut Decoder) -> Result<Leases, DecodeError> {
        let mut leases = Leases {
            granted: input.varint("a number of granted leases")?,
            ..Leases::default()
        };
        let count = input.varint("a number of leases")?;
        if count > leases.granted {
            return Err(input.error("more leases than were granted"));
        }
        for _ in 0..count {
            let id = input.u64("a lease")? as i64;
            let lease = GrantedLease {
                ttl_s: input.varint("the duration of a lease")?,
                remaining_s: input.varint("the rest of a lease")?,
            };
            let last = leases.by_id.last_key_value();
            if last.is_some_and(|(last, _)| *last >= id) {
                return Err(input.error("leases out of order"));
            }
            leases.by_id.insert(id, lease);
        }
        Ok(leases)
    }
}

/// Grants, records and ends the leases of a state, and keeps these changes for the timers of its node.
pub(crate) struct Lessor {
    /// The changes of leases that were not taken yet.
    changes: Vec<LeaseChange>,
}

impl Lessor {
    /// Begins with the leases of a state that was opened. They are the first changes.
    pub fn new(leases: &Leases) -> Self {
        Lessor {
            changes: leases.all().collect(),
        }
    }

    /// Continues with the leases of a snapshot.
    pub fn replace(&mut self, leases: &Leases) {
        self.changes = vec![LeaseChange::Replaced];
        self.changes.extend(leases.all());
    }

    /// Takes the changes since the last call.
    pub fn take_changes(&mut self) -> Vec<LeaseChange> {
        std::mem::take(&mut self.changes)
    }

    /// Creates a lease in a cluster of this version. Errors: the id is taken, or there are too many leases.
    pub fn grant(
        &mut self,
        leases: &mut Leases,
        id: i64,
        ttl_s: u64,
        version: u32,
    ) -> Result<(), Refusal> {
        let lease = leases.grant(id, ttl_s, version)?;
        self.changes.push(LeaseChange::Set(id, lease));
        Ok(())
    }

    /// Ends a lease whose keys were deleted.
    pub fn end(&mut self, leases: &mut Leases, id: i64) {
        leases.by_id.remove(&id);
        self.changes.push(LeaseChange::Ended(id));
    }

    /// Records the remaining times of leases, in seconds; 0 for all of it. Leases that have ended are left out.
    pub fn checkpoint(&mut self, leases: &mut Leases, remaining: &[(i64, u64)]) {
        for (id, remaining_s) in remaining {
            if let Some(lease) = leases.by_id.get_mut(id) {
                lease.remaining_s = (*remaining_s).min(lease.ttl_s);
                self.changes.push(LeaseChange::Set(*id, *lease));
            }
        }
    }
}

#[doc(hidden)]
impl Reader {
    /// Returns the number of leases, and the most that the cluster version permits.
    pub fn lease_count(&self) -> (usize, usize) {
        let version = self.view.borrow().version;
        (
            self.caches.leases.load(Ordering::Relaxed),
            leases_max(version),
        )
    }
}
