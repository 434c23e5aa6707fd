//! Keys that expire on their own, to the millisecond.
//!
//! A *deadline* is a log time after which a key may be deleted. It is stored as the id of a lease that nobody has granted. So records,
//! snapshots, splits and backups carry it without a format of their own, and the keys of leases are an index in the order of deadlines.
//!
//! ```text
//! lease id   0xdead u16 | log time in milliseconds, 48 bits     a deadline
//!            0xdeae u16 | milliseconds, 48 bits                 a duration; in requests alone
//! ```
//!
//! An entry turns each duration into a deadline by its own log time, in puts and in comparisons. A key expires only by a transaction
//! that compares its deadline with the duration 0 ([`expiry_of`]). Log time never runs ahead of real time, so no key expires early,
//! whichever node has asked. Data shards take the log time of the system group.
//!
//! These ids are ordinary ones until [`Request::EnableDeadlines`](crate::Request) is applied, which the first use of a deadline causes.
//! From then on none of them can be granted.
//!
//! etcd has no deadlines, so an export gives such keys leases. Their ids repeat their durations, by which an import recognises them
//! and makes deadlines of them again ([`ExportedLeases`]). The prefix alone would not do: etcd takes it from the id of a member.
//!
//! ```text
//! lease id   0x7ead u16 | any number, 24 bits | the duration in seconds, its last 24 bits
//! ```

use std::{
    borrow::Cow,
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
};

use bytes::Bytes;

use crate::{
    Compare, GrantedLease, KeyRange, MachineError, Op, QueryError, Reader, Relation, Target, Txn,
    kv::{keyspace::Keyspace, mvcc, scan_turns::Slices},
    lsm::ValuePart,
    read::attempts::ReadAttempts,
    types::Revision,
};

/// The greatest deadline and the longest duration, in milliseconds.
const TIME_MAX: u64 = (1 << 48) - 1;

/// The ids of deadline 0 and of duration 0.
const DEADLINES: i64 = 0xdead << 48;
const DURATIONS: i64 = 0xdeae << 48;

/// The ids of both kinds.
pub(super) const RESERVED_LEASES: RangeInclusive<i64> = DEADLINES..=DURATIONS + TIME_MAX as i64;

/// The id before those of the leases that stand for deadlines in an export.
const EXPORTED: i64 = 0x7ead << 48;

/// The number of bits of such an id that repeat the duration.
const DURATION_BITS: u32 = 24;

/// The meaning of a reserved lease id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The key expires after this log time, in milliseconds.
    At(u64),
    /// It expires so many milliseconds after the entry that writes it.
    After(u64),
}

/// The leases of another store that stand for deadlines, with the milliseconds that each has left.
#[derive(Default)]
pub struct ExportedLeases(BTreeMap<i64, u64>);

/// The time of a machine and its first deadline, for the other tasks of its node.
#[derive(Default)]
pub(crate) struct DeadlineBoard {
    /// The log time of the entry that is being applied, or of the last one.
    now_ms: AtomicU64,
    /// A time before which no key had its deadline at the last search; `u64::MAX` if none had one.
    searched_ms: AtomicU64,
    /// The same for the keys that were written since that search began.
    written_ms: AtomicU64,
}

impl Expiry {
    /// Returns the meaning of a lease id; `None` if it is not reserved.
    pub fn of(lease: i64) -> Option<Expiry> {
        let ms = lease as u64 & TIME_MAX;
        match lease - ms as i64 {
            DEADLINES => Some(Expiry::At(ms)),
            DURATIONS => Some(Expiry::After(ms)),
            _ => None,
        }
    }

    /// Returns the lease id. Times beyond 8,900 years count as that.
    pub fn lease(self) -> i64 {
        match self {
            Expiry::At(ms) => DEADLINES + ms.min(TIME_MAX) as i64,
            Expiry::After(ms) => DURATIONS + ms.min(TIME_MAX) as i64,
        }
    }

    /// Returns the milliseconds that are left at a log time.
    pub fn remaining_ms(self, now_ms: u64) -> u64 {
        match self {
            Expiry::At(ms) => ms.saturating_sub(now_ms),
            Expiry::After(ms) => ms,
        }
    }

    /// Returns the seconds of a lease for another store, which lasts at least as long. They are rounded up by less than a second or
    /// 1 %, so that there are few leases.
    pub(crate) fn exported_ttl_s(self, now_ms: u64) -> u64 {
        let seconds = self.remaining_ms(now_ms).div_ceil(1_000);
        // No store has longer leases than etcd.
        let seconds = seconds.clamp(1, 1 << 33);
        seconds.next_multiple_of(1 << seconds.ilog2().saturating_sub(7))
    }
}

/// Returns a free id for a lease of this duration that stands for a deadline. The search begins behind `skipped` of them.
pub fn exported_lease_id(ttl_s: u64, skipped: usize, is_taken: impl Fn(i64) -> bool) -> i64 {
    let id =
        |number: u64| EXPORTED + (ttl_s.wrapping_add(number << DURATION_BITS) & TIME_MAX) as i64;
    let mut number = skipped as u64;
    while is_taken(id(number)) {
        number += 1;
    }
    id(number)
}

impl ExportedLeases {
    /// Removes them from the leases of a store. They all stay leases if another one has the id of a deadline.
    pub fn take_from(leases: &mut Vec<(i64, GrantedLease)>) -> ExportedLeases {
        let has_room = !leases.iter().any(|(id, _)| RESERVED_LEASES.contains(id));
        let is_exported = |(id, lease): &mut (i64, GrantedLease)| {
            let has_duration = (*id as u64 ^ lease.ttl_s).trailing_zeros() >= DURATION_BITS;
            has_room && *id & !(TIME_MAX as i64) == EXPORTED && has_duration
        };
        let left_ms = |lease: GrantedLease| match lease.remaining_s {
            0 => lease.ttl_s.saturating_mul(1_000),
            remaining_s => remaining_s.saturating_mul(1_000),
        };
        let exported = leases.extract_if(.., is_exported);
        ExportedLeases(exported.map(|(id, lease)| (id, left_ms(lease))).collect())
    }

    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the lease id of a key after an import, whose log time begins at 0. `remaining_ms` is the exact time that the key had
    /// left, if the export has recorded it.
    pub fn imported(&self, lease: i64, remaining_ms: Option<u64>) -> i64 {
        let Some(&left_ms) = self.0.get(&lease) else {
            return lease;
        };
        Expiry::At(remaining_ms.map_or(left_ms, |exact_ms| exact_ms.min(left_ms))).lease()
    }
}

/// Returns the transaction that deletes a key if it has the deadline of this lease id, and that has passed.
pub fn expiry_of(key: &Bytes, lease: i64) -> Txn {
    let compare = |relation, lease| Compare::of(key.clone(), relation, Target::Lease(lease));
    Txn {
        compares: vec![
            compare(Relation::Equal, lease),
            compare(Relation::Less, Expiry::After(0).lease()),
        ],
        ..Txn::of(Op::delete(KeyRange::single(key.clone())))
    }
}

impl Txn {
    /// Returns true if a put or a comparison has a duration.
    #[doc(hidden)]
    pub fn has_durations(&self) -> bool {
        let is_duration = |lease: &i64| matches!(Expiry::of(*lease), Some(Expiry::After(_)));
        let mut ops = self.success.iter().chain(&self.failure);
        let mut targets = self.compares.iter().map(|compare| &compare.target);
        targets.any(|target| matches!(target, Target::Lease(lease) if is_duration(lease)))
            || ops.any(|op| match op {
                Op::PutLeased { lease, .. } => lease.as_ref().is_some_and(is_duration),
                Op::Txn(txn) => txn.has_durations(),
                _ => false,
            })
    }

    /// Returns the transaction with deadlines for its durations, at the log time of its entry. `None` stands for a store without
    /// deadlines.
    pub(crate) fn at_time(&self, now_ms: Option<u64>) -> Cow<'_, Txn> {
        let mut txn = Cow::Borrowed(self);
        if let Some(now_ms) = now_ms.filter(|_| self.has_durations()) {
            txn.to_mut().replace_durations(now_ms);
        }
        txn
    }

    fn replace_durations(&mut self, now_ms: u64) {
        let replace = |lease: &mut i64| {
            if let Some(Expiry::After(ms)) = Expiry::of(*lease) {
                *lease = Expiry::At(now_ms.saturating_add(ms)).lease();
            }
        };
        for compare in &mut self.compares {
            if let Target::Lease(lease) = &mut compare.target {
                replace(lease);
            }
        }
        for op in self.success.iter_mut().chain(&mut self.failure) {
            match op {
                Op::PutLeased { lease, .. } => lease.iter_mut().for_each(replace),
                Op::Txn(txn) => txn.replace_durations(now_ms),
                _ => {}
            }
        }
    }
}

impl DeadlineBoard {
    /// Begins with another state, whose deadlines are unknown.
    pub fn reset(&self, log_time_ms: u64) {
        self.now_ms.store(log_time_ms, SeqCst);
        self.written_ms.store(0, SeqCst);
    }

    /// Sets the log time of the entry that is about to be applied.
    pub fn set_now_ms(&self, now_ms: u64) {
        self.now_ms.store(now_ms, SeqCst);
    }

    /// Returns the log time of the entry that is being applied, or of the last one.
    pub fn now_ms(&self) -> u64 {
        self.now_ms.load(SeqCst)
    }

    /// Records the lease of a key that readers can see.
    pub fn record(&self, lease: i64) {
        if let Some(Expiry::At(ms)) = Expiry::of(lease) {
            self.written_ms.fetch_min(ms, SeqCst);
        }
    }

    /// Returns a time before which no key has its deadline; `u64::MAX` if none has one.
    fn earliest_ms(&self) -> u64 {
        (self.written_ms.load(SeqCst)).min(self.searched_ms.load(SeqCst))
    }

    /// Returns the same, and collects the deadlines of further writes apart from the result of the search that follows.
    fn begin_search(&self) -> u64 {
        let written_ms = self.written_ms.swap(u64::MAX, SeqCst);
        written_ms.min(self.searched_ms.fetch_min(written_ms, SeqCst))
    }
}

#[doc(hidden)]
impl Reader {
    /// Returns true if keys can have deadlines.
    pub fn has_deadlines(&self) -> bool {
        self.view.borrow().has_deadlines
    }

    /// Returns the log time of a committed entry that is at least as late as all that this reader sees.
    pub fn log_time_ms(&self) -> u64 {
        self.caches.deadlines.now_ms()
    }

    /// Returns true unless it is known that no key of this machine has a deadline.
    pub fn may_expire_keys(&self) -> bool {
        self.caches.deadlines.earliest_ms() < u64::MAX
    }

    /// Visits the keys of all shards whose deadlines are before a log time, each with its deadline, whoever the caller is. Returns the
    /// revision at which they were read, which was the latest, and the summary that `visit` has built.
    pub async fn visit_deadlines<T: Default>(
        &self,
        before_ms: u64,
        visit: impl Fn(&mut T, &[u8], u64),
    ) -> Result<(Revision, T), QueryError> {
        let mut attempts = ReadAttempts::new(self);
        loop {
            let view = attempts.view().await;
            let revision = view.revision;
            let mut summary = T::default();
            if !view.has_deadlines {
                return Ok((revision, summary));
            }
            let view = self.gather(view, &KeyRange::all(), revision).await;
            let visit = |key: Bytes, deadline_ms| {
                let is_wanted = deadline_ms < before_ms;
                if is_wanted {
                    visit(&mut summary, &key, deadline_ms);
                }
                is_wanted
            };
            let slices = Slices::taking(&self.turns);
            let scanned = scan_deadlines(view.keyspace(&self.db), revision, 0, slices, visit).await;
            if attempts.end(&view, revision) {
                scanned?;
                return Ok((revision, summary));
            }
        }
    }

    /// Returns at most so many keys of this machine whose deadlines are before a log time, each with its lease id. Only one task may call
    /// this.
    pub async fn overdue_keys(
        &self,
        now_ms: u64,
        keys_max: usize,
    ) -> Result<Vec<(Bytes, i64)>, MachineError> {
        let board = &self.caches.deadlines;
        if board.earliest_ms() >= now_ms {
            return Ok(Vec::new());
        }
        let bounds = [board.begin_search(), now_ms];
        let view = self.steady().await;
        let mut keys = first_deadlines((&self.db).into(), view.revision, bounds, keys_max).await?;
        if !self.is_valid(&view, view.revision) {
            return Ok(Vec::new());
        }
        let first_ms = keys.first().map_or(u64::MAX, |(_, ms)| *ms);
        board.searched_ms.store(first_ms, SeqCst);
        keys.retain(|(_, ms)| *ms < now_ms);
        let with_lease = |(key, ms)| (key, Expiry::At(ms).lease());
        Ok(keys.into_iter().map(with_lease).collect())
    }

    /// Returns true if a stored key has an earlier deadline than the board admits, so that it would not expire in time.
    pub(crate) async fn has_unknown_deadline(&self) -> bool {
        let view = self.steady().await;
        let earliest_ms = self.caches.deadlines.earliest_ms();
        let found = first_deadlines((&self.db).into(), view.revision, [0, 0], 1).await;
        let is_earlier = found.is_ok_and(|keys| keys.iter().any(|(_, ms)| *ms < earliest_ms));
        is_earlier && view.has_deadlines && self.is_valid(&view, view.revision)
    }
}

/// Returns at most so many keys with their deadlines, from the first time on, up to the first one that is not before the second.
async fn first_deadlines(
    db: Keyspace<'_>,
    at: u64,
    [from_ms, now_ms]: [u64; 2],
    keys_max: usize,
) -> Result<Vec<(Bytes, u64)>, MachineError> {
    let mut keys = Vec::new();
    let visit = |key, deadline_ms| {
        keys.push((key, deadline_ms));
        keys.len() < keys_max && deadline_ms < now_ms
    };
    scan_deadlines(db, at, from_ms, Slices::default(), visit).await?;
    Ok(keys)
}

/// Visits the keys with deadlines from a log time on, in the order of their deadlines, for as long as `visit` returns true.
async fn scan_deadlines(
    db: Keyspace<'_>,
    at: Revision,
    from_ms: u64,
    mut slices: Slices<'_>,
    mut visit: impl FnMut(Bytes, u64) -> bool,
) -> Result<(), MachineError> {
    let [start, end] =
        [Expiry::At(from_ms).lease(), DURATIONS].map(|it| mvcc::attached_key(it, &[]));
    let mut range = db.range([&start, &end], at, ValuePart::Whole);
    while let Some((stored, _)) = range.next().await?
        && let Some((lease, key)) = mvcc::attachment(&stored)
        && let Some(Expiry::At(deadline_ms)) = Expiry::of(lease)
        && visit(key, deadline_ms)
    {
        if slices.ends_with(stored.len()) {
            slices.next_holding(0).await;
        }
    }
    Ok(())
}
