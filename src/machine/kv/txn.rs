//! Evaluation of a transaction. Nothing is written yet.

use bytes::Bytes;

use super::{
    compare::holds,
    cursor::{Change, Cursor, TxnOverlay},
    deletions::{DeletionScope, PlannedWrites},
    kept_values::KeptBytes,
    keyspace::Keyspace,
    latest_keys::LatestKeys,
    mvcc,
    page::{self, answer_bytes},
    scan_turns::Slices,
    txn_reads::part_of,
    written_once::written_once,
};
use crate::{
    AuthError, Bounds, Compare, KeyRange, KeyValue, MachineError, Op, OpResult, Query, RangeEnd,
    Refusal, Reply, Selection, Selector, Target, Txn,
    env::task::yield_now,
    lease::leases::Leases,
    lsm::{LsmError, ValuePart},
    read::reader::View,
    types::Revision,
};

/// The result of a transaction before it is written.
pub(crate) struct TxnPlan {
    /// The keys that change, all at the reply's revision. None: the revision stays as it was.
    pub writes: PlannedWrites,
    /// The answer.
    pub reply: Reply,
}

/// The reason why there is no plan.
pub(crate) enum Stop {
    /// It is refused: the outcome on every replica.
    Refused(Refusal),
    /// The store failed: there is no outcome.
    Failed(MachineError),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Stop::Refused(refusal)
    }
}

impl From<AuthError> for Stop {
    fn from(error: AuthError) -> Self {
        Stop::Refused(Refusal::Auth(error))
    }
}

impl From<MachineError> for Stop {
    fn from(error: MachineError) -> Self {
        Stop::Failed(error)
    }
}

impl From<LsmError> for Stop {
    fn from(error: LsmError) -> Self {
        Stop::Failed(error.into())
    }
}

/// Works out what `txn` comes to on top of the latest revision of `view`. `latest` has keys as of that revision.
pub(crate) async fn plan(
    db: Keyspace<'_>,
    latest: Option<&LatestKeys>,
    view: View,
    bounds: &Bounds,
    leases: &Leases,
    txn: &Txn,
    slices: Slices<'_>,
) -> Result<TxnPlan, Stop> {
    written_once(&txn.success)?;
    written_once(&txn.failure)?;
    let mut run = TxnRun {
        db,
        latest,
        view,
        bounds,
        leases,
        writes: PlannedWrites::new(0, bounds.deletion_bytes_max),
        puts: 0,
        reply_bytes: 0,
        kept: KeptBytes::default(),
        reads: 0,
        steps: 0,
        slices,
    };
    let (succeeded, results) = run.branch(txn).await?;
    let reply = Reply {
        revision: run.revision_after(),
        succeeded,
        results,
    };
    Ok(TxnPlan {
        writes: run.writes,
        reply,
    })
}

/// The size of results from which even reads of single keys take turns, in bytes. So few large replies are built at a time.
const SMALL_REPLY_BYTES: usize = 256 << 10;

/// The number of conditions and operations after which other tasks run.
const SLICE_STEPS: usize = 512;

/// The number of changes that the revision index can tell apart within a revision.
const PLACES_MAX: u64 = u32::MAX as u64;

/// A transaction under way.
struct TxnRun<'a> {
    db: Keyspace<'a>,
    latest: Option<&'a LatestKeys>,
    view: View,
    bounds: &'a Bounds,
    leases: &'a Leases,
    writes: PlannedWrites,
    /// The number of puts so far.
    puts: u64,
    /// The size of the results so far, in bytes.
    reply_bytes: usize,
    kept: KeptBytes,
    /// The number of stored keys that ranges and deletions have read.
    reads: u64,
    /// The number of conditions and operations so far.
    steps: usize,
    slices: Slices<'a>,
}

impl TxnRun<'_> {
    /// The revision at which this transaction writes, if it does.
    fn revision_next(&self) -> Revision {
        self.view.revision + 1
    }

    /// The store's revision if the transaction ended here.
    fn revision_after(&self) -> Revision {
        self.view.revision + u64::from(self.writes.count() > 0)
    }

    /// The key as the last entry left it.
    async fn stored(&self, key: &Bytes) -> Result<Option<KeyValue>, Stop> {
        Ok(mvcc::read(self.db, key, self.view.revision, ValuePart::Whole).await?)
    }

    /// The key as the last entry left it. Its value may be missing.
    async fn stored_without_value(&self, key: &Bytes) -> Result<Option<KeyValue>, Stop> {
        match self.latest.and_then(|latest| latest.get(key)) {
            Some(kv) => Ok(Some(kv)),
            None => Ok(mvcc::read(self.db, key, self.view.revision, ValuePart::Head).await?),
        }
    }

    /// Executes the branch of a transaction that its comparisons select. Returns whether they hold, and the results.
    async fn branch(&mut self, txn: &Txn) -> Result<(bool, Vec<OpResult>), Stop> {
        let succeeded = self.all_hold(&txn.compares).await?;
        let ops = if succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        let mut results = Vec::with_capacity(ops.len());
        for op in ops {
            self.step().await;
            let before = self.reply_bytes;
            results.push(self.op(op).await?);
            let is_large = self.reply_bytes > SMALL_REPLY_BYTES;
            if is_large && self.slices.ends_with(self.reply_bytes - before) {
                self.slices.next().await;
            }
        }
        Ok((succeeded, results))
    }

    /// Begins a condition or an operation.
    async fn step(&mut self) {
        self.steps += 1;
        if self.steps.is_multiple_of(SLICE_STEPS) {
            yield_now().await;
        }
    }

    async fn all_hold(&mut self, compares: &[Compare]) -> Result<bool, Stop> {
        for compare in compares {
            self.step().await;
            let holds = match (&compare.end, &compare.target) {
                (RangeEnd::Single, Target::Value(_)) => {
                    holds(compare, self.stored(&compare.key).await?.as_ref())
                }
                (RangeEnd::Single, _) => {
                    let stored = self.stored_without_value(&compare.key).await?;
                    holds(compare, stored.as_ref())
                }
                _ => self.holds_in_range(compare).await?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Evaluates a comparison for each key of its range, as they were before the transaction.
    async fn holds_in_range(&mut self, compare: &Compare) -> Result<bool, Stop> {
        let (nothing, keys) = (
            TxnOverlay::new(),
            KeyRange {
                start: compare.key.clone(),
                end: compare.end.clone(),
            },
        );
        let part = mvcc::part(matches!(compare.target, Target::Value(_)));
        let mut cursor = Cursor::new(self.db, &nothing, &keys, self.view.revision, part);
        let mut found = false;
        let mut all = true;
        while all && let Some(hit) = cursor.next().await? {
            let kv = hit.decode()?;
            all = holds(compare, Some(&kv));
            found = true;
            if self.slices.ends_with(kv.value.len()) {
                self.slices.next().await;
            }
        }
        let reads = cursor.reads();
        self.read(reads)?;
        Ok(all && (found || holds(compare, None)))
    }

    async fn op(&mut self, op: &Op) -> Result<OpResult, Stop> {
        match op {
            Op::Put {
                key,
                value,
                want_previous,
            } => self.put(key, Some(value), Some(0), *want_previous).await,
            Op::PutLeased {
                key,
                value,
                lease,
                want_previous,
            } => self.put(key, value.as_ref(), *lease, *want_previous).await,
            Op::Txn(txn) => {
                let (succeeded, results) = Box::pin(self.branch(txn)).await?;
                Ok(OpResult::Txn { succeeded, results })
            }
            Op::Delete {
                keys,
                want_previous,
            } => self.delete(keys, *want_previous).await,
            Op::Range(query) => self.range(query, None).await,
            Op::Select(query, selection) => self.range(query, Some(selection)).await,
        }
    }

    /// Writes a key. `None` keeps the present value or lease.
    async fn put(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        lease: Option<i64>,
        want_previous: bool,
    ) -> Result<OpResult, Stop> {
        // What is stored is what is there: no operation before this one wrote the key.
        let previous = match value.is_none() || want_previous {
            true => self.stored(key).await?,
            false => self.stored_without_value(key).await?,
        };
        if previous.is_none() && (value.is_none() || lease.is_none()) {
            return Err(Refusal::KeyNotFound(key.clone()).into());
        }
        if let Some(id) = lease.filter(|id| !self.leases.can_have_keys(*id)) {
            return Err(Refusal::LeaseNotFound(id).into());
        }
        let lease_before = previous.as_ref().map_or(0, |kv| kv.lease);
        let lease = lease.unwrap_or(lease_before);
        let value = self
            .kept
            .value_of_put(value, previous.as_ref(), self.bounds)?;
        let kv = mvcc::next_version(key, previous.as_ref(), self.revision_next(), lease, value);
        self.puts += 1;
        self.check_changes(1)?;
        self.writes.add(key.clone(), |operation| Change {
            operation,
            to: Some(kv),
            lease_before,
        });
        let previous = previous.filter(|_| want_previous);
        previous.iter().try_for_each(|kv| self.answer(kv))?;
        Ok(OpResult::Put(previous))
    }

    async fn delete(&mut self, keys: &KeyRange, want_previous: bool) -> Result<OpResult, Stop> {
        let deleted_keys = DeletionScope::Range(keys.clone());
        let map = match self.db {
            Keyspace::Own(_) => None,
            Keyspace::Shards(_) => self.view.map.as_ref(),
        };
        let mut deletion = self.writes.begin_deletion(&deleted_keys, map);
        let (overlay, part) = (&self.writes.changes, mvcc::part(want_previous));
        let cursor = Cursor::new(self.db, overlay, keys, self.view.revision, part);
        let mut cursor = cursor.without(&self.writes.deleted);
        let mut previous = Vec::new();
        let mut reply_bytes = self.reply_bytes;
        while let Some(hit) = cursor.next().await? {
            self.check_changes(deletion.count + 1)?;
            let kv = hit.decode()?;
            deletion.add(&kv.key, kv.lease);
            if self.slices.ends_with(kv.value.len()) {
                self.slices.next().await;
            }
            if want_previous {
                reply_bytes += answer_bytes(&kv);
                self.fits(reply_bytes)?;
                previous.push(mvcc::detach(kv));
            }
        }
        let deleted = deletion.count;
        let reads = match self.bounds.has_unlimited_deletions {
            true => cursor.reads() - deleted,
            false => cursor.reads(),
        };
        self.writes.end_deletion(deleted_keys, deletion);
        self.reply_bytes = reply_bytes;
        self.read(reads)?;
        Ok(OpResult::Delete { deleted, previous })
    }

    async fn range(
        &mut self,
        query: &Query,
        selection: Option<&Selection>,
    ) -> Result<OpResult, Stop> {
        let nothing = PlannedWrites::default();
        let (writes, at) = match query.revision {
            0 => (&self.writes, self.view.revision),
            // A revision of the past does not know what is being written.
            asked => (
                &nothing,
                readable(asked, self.view.compacted, self.view.revision)?,
            ),
        };
        let part = part_of(query, selection);
        let cursor = Cursor::new(self.db, &writes.changes, &query.keys, at, part);
        let mut cursor = cursor.without(&writes.deleted);
        let slices = &mut self.slices;
        let (bytes_max, reads_max) = (
            self.bounds.reply_bytes_max,
            self.bounds.reads_max - self.reads,
        );
        let page = match selection.filter(|_| !query.count_only) {
            Some(selection) => {
                let selector = Selector::new(selection, query, bytes_max);
                Box::pin(selector.scan(&mut cursor, reads_max, slices)).await?
            }
            None => {
                let mut page =
                    page::collect(&mut cursor, query, &self.bounds.of_txn_range(), slices).await?;
                if self.bounds.has_whole_ranges && page.is_cut_short(query) {
                    let bytes_max = bytes_max as u64;
                    return Err(Refusal::ReplyTooLarge { bytes_max }.into());
                }
                if page::needs_count(query, &page) {
                    page.count = page::count(&mut cursor, &page, reads_max, slices).await?;
                }
                page
            }
        };
        let reads = cursor.reads();
        self.read(reads)?;
        page.kvs.iter().try_for_each(|kv| self.answer(kv))?;
        Ok(OpResult::Range(page))
    }

    /// Counts stored keys that were read.
    fn read(&mut self, keys: u64) -> Result<(), Refusal> {
        self.reads += keys;
        let keys_max = self.bounds.reads_max;
        match self.reads <= keys_max {
            true => Ok(()),
            false => Err(Refusal::TooManyReads { keys_max }),
        }
    }

    /// Errors: the transaction may not change so many further keys.
    fn check_changes(&self, further: u64) -> Result<(), Refusal> {
        let all = self.writes.count() + further;
        let counted = match self.bounds.has_unlimited_deletions {
            true => self.puts,
            false => all,
        };
        let keys_max = match self.bounds.changes_max as u64 {
            keys_max if counted > keys_max => keys_max,
            _ if all > PLACES_MAX => PLACES_MAX,
            _ => return Ok(()),
        };
        Err(Refusal::TooManyChanges { keys_max })
    }

    /// Makes room for `kv` in the answer.
    fn answer(&mut self, kv: &KeyValue) -> Result<(), Refusal> {
        self.reply_bytes += answer_bytes(kv);
        self.fits(self.reply_bytes)
    }

    fn fits(&self, reply_bytes: usize) -> Result<(), Refusal> {
        let bytes_max = self.bounds.reply_bytes_max;
        if reply_bytes <= bytes_max {
            return Ok(());
        }
        Err(Refusal::ReplyTooLarge {
            bytes_max: bytes_max as u64,
        })
    }
}

/// The revision to read at for one that was `asked` for; 0 is the latest.
pub(crate) fn readable(
    asked: Revision,
    compacted: Revision,
    latest: Revision,
) -> Result<Revision, Refusal> {
    match asked {
        0 => Ok(latest),
        _ if (compacted..=latest).contains(&asked) => Ok(asked),
        _ => Err(Refusal::BadRevision {
            asked,
            compacted,
            latest,
        }),
    }
}
