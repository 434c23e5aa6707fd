//! The evaluation of transactions over several slots, on the leader of the system group, between `Reserve` and `Decide`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    Decision, Footprint, GatheredShards, ShardCommand, ShardSet, SlotMap,
    decision::DecisionBuilder, gather::range_read, single_slot,
};
use crate::{
    Bounds, Command, CommandTag, KeyRange, MachineError, Outcome, Reader, Refusal, Request, Txn,
    auth::check_txn,
    bounds::copied_bytes_max,
    command::is_txn,
    decision_bytes_max, encode_outcome,
    env::rare,
    kv::{
        batch_keys::{BatchKeys, StoredKey, StoredRangeRead},
        deletions::PlannedWrites,
        mvcc,
        scan_turns::Slices,
        txn::{Stop, TxnPlan, plan},
        txn_reads::{oldest_read, visit_reads},
    },
    lease::leases::Leases,
    read::reader::View,
    since,
    state::State,
    tag_of_command,
    types::{Revision, ShardId},
};

/// The most stored keys in the overlay of a batch.
const OVERLAY_KEYS_MAX: usize = 4_096;

/// The size of the ranges that a batch reads once for several transactions, in bytes.
const SHARED_BYTES_MAX: usize = 1 << 20;

/// The transaction of a client.
pub struct ClientTxn {
    /// Its command without the operations.
    header: Command,
    tag: Option<CommandTag>,
    txn: Txn,
    /// The keys that it may touch.
    pub footprint: Footprint,
    /// The size of its command in bytes.
    pub bytes: usize,
}

/// The state of the system group just before a batch of reservations.
pub struct ReservedBatch {
    view: View,
    bounds: Bounds,
    /// The leases of the batch that exist.
    leases: Leases,
    /// The log time of the reservation; `None` if keys cannot have deadlines.
    now_ms: Option<u64>,
    /// The last revision that was assigned to each shard, by id from 1.
    last: Vec<Revision>,
    /// The ranges that the decisions so far may have changed beside the overlay.
    changed: Vec<KeyRange>,
}

impl ClientTxn {
    /// Decodes a command; `None` unless it is a transaction.
    pub fn decode(data: &Bytes) -> Option<ClientTxn> {
        let mut header = is_txn(data).then(|| Command::decode(data.clone()))?.ok()?;
        let Request::Txn(txn) = &mut header.request else {
            return None;
        };
        let txn = std::mem::take(txn);
        Some(ClientTxn {
            header,
            tag: tag_of_command(data),
            footprint: Footprint::of(&txn),
            txn,
            bytes: data.len(),
        })
    }

    /// Encodes its command again.
    pub fn encode(&self) -> Bytes {
        let command = Command {
            request: Request::Txn(self.txn.clone()),
            ..self.header.clone()
        };
        command.encode_tagged(self.tag)
    }

    /// Returns the memory that it takes, in bytes. Small operations take many times their size in the command.
    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.footprint.element_bytes()
    }

    /// Returns true if it may store a value.
    pub fn may_put(&self) -> bool {
        self.txn.may_put()
    }

    /// Returns true if its data shard executes it alone.
    pub fn has_one_slot(&self) -> bool {
        single_slot(&self.txn).is_some()
    }

    /// Returns the encoded command that decides it at a revision.
    fn decision(&self, revision: Revision, writes: Decision, outcome: &Outcome) -> Bytes {
        let decision = ShardCommand::Decide {
            revision,
            writes,
            outcome: encode_outcome(outcome).into(),
            header: self.header.encode_tagged(self.tag),
        };
        decision.encode()
    }
}

impl ReservedBatch {
    /// Records what a batch that uses these leases needs of the state before it.
    pub(super) fn new(
        state: &State,
        bounds: Bounds,
        leases: &[i64],
        now_ms: Option<u64>,
    ) -> ReservedBatch {
        let order = state.role.order().expect("the cluster has shards");
        let shards = ShardSet::all(order.shards()).iter();
        ReservedBatch {
            view: View::of(state),
            bounds,
            leases: state.leases.select(leases),
            now_ms,
            last: shards.map(|shard| order.last(shard)).collect(),
            changed: Vec::new(),
        }
    }

    /// Returns the last revision before the batch.
    pub fn base(&self) -> Revision {
        self.view.revision
    }

    /// Returns the slots of the shards at that revision.
    pub fn map(&self) -> &SlotMap {
        self.view.map.as_ref().expect("the cluster has shards")
    }

    /// Returns the revision that a shard must have reached for the batch to be evaluated.
    pub fn need(&self, shard: ShardId) -> Revision {
        self.last[shard.0 as usize - 1]
    }

    /// Waits until this node's replicas of these shards have reached the batch.
    pub async fn gather(&mut self, system: &Reader, shards: ShardSet) {
        let needs = shards.iter().map(|shard| (shard, self.need(shard)));
        let gathered = GatheredShards::at(system, self.map().clone(), needs.collect()).await;
        self.view.gathered = Some(Arc::new(gathered));
    }

    /// Fetches the keys of the batch from all gathered shards on other nodes, in one round.
    pub async fn fetch(&mut self, system: &Reader, txns: &[ClientTxn]) {
        let gathered = self.view.gathered.as_deref();
        let gathered = gathered.expect("the shards are gathered");
        let repeated = repeated_ranges(txns);
        (repeated.iter()).for_each(|read| gathered.expect_range(read, self.base()));
        (txns.iter()).for_each(|request| gathered.expect_txn(&request.txn, &self.view, &repeated));
        gathered.fetch_expected().await;
        let mut room = rare::bound("the shared ranges of a batch", SHARED_BYTES_MAX, 64);
        let mut ranges = BTreeMap::new();
        for read in repeated {
            let Some(keys) = self.read_within(system, &read, &mut room).await else {
                break;
            };
            ranges.insert(read, keys.into());
        }
        *self.keys_mut() = BatchKeys::new(self.base(), ranges);
    }

    /// Reads a range before the batch, and takes its size from `room`. `None` if it does not fit or fails: each transaction then
    /// reads what it needs.
    async fn read_within(
        &self,
        system: &Reader,
        ([start, end], is_whole): &StoredRangeRead,
        room: &mut usize,
    ) -> Option<Vec<StoredKey>> {
        let engines = self.view.keyspace(&system.db);
        let mut range = engines.range([start, end], self.base(), mvcc::part(*is_whole));
        let mut keys = Vec::new();
        while let Some((key, found)) = range.next().await.ok()? {
            *room = room.checked_sub(size_of::<StoredKey>() + key.len() + found.value.len())?;
            keys.push((key, found));
        }
        Some(keys)
    }

    /// Returns true if a transaction needs a later batch: a decision of this one changes what it touches beside the overlay, or
    /// it names a revision of this batch, which the overlay does not tell apart.
    pub fn is_outdated_for(&self, request: &ClientTxn, place: usize) -> bool {
        let decided = self.base() + 1..=self.base() + place as Revision;
        let mut names_decided = false;
        visit_reads(&request.txn, &mut |_, revision, _| {
            names_decided |= decided.contains(&revision);
        });
        names_decided
            || self
                .changed
                .iter()
                .any(|keys| request.footprint.touches(keys))
    }

    /// Evaluates the transaction at a place of the batch, whose shards are gathered and which is not outdated for it. Returns its
    /// decision; `None` if a shard has been compacted, replaced or split meanwhile.
    ///
    /// A decision that is too large is replaced by a refusal. That releases the shards, and its session records it.
    pub async fn decide(
        &mut self,
        system: &Reader,
        place: usize,
        request: &ClientTxn,
    ) -> Result<Option<Bytes>, MachineError> {
        let revision = self.base() + 1 + place as Revision;
        let txn = request.txn.at_time(self.now_ms);
        let planned = (self.evaluate(system, revision, &request.header, &txn)).await;
        let gathered = self.view.gathered.as_ref();
        if !gathered.is_some_and(|shards| shards.is_valid(oldest_read(&txn, &self.view))) {
            return Ok(None);
        }
        let refuse = |refusal| request.decision(revision, Decision::default(), &Err(refusal));
        let mut planned = match planned {
            Ok(planned) => planned,
            Err(Stop::Refused(refusal)) => return Ok(Some(refuse(refusal))),
            Err(Stop::Failed(error)) => return Err(error),
        };
        planned.reply.revision = revision;
        let shares_deletions = self.view.version >= since::SHARED_DELETIONS;
        let parts = DecisionBuilder::of(&txn, &planned, self.map(), shares_deletions).await;
        let too_large = |bytes_max: usize| {
            rare::probe("a decision was too large for the log");
            let bytes_max = bytes_max as u64;
            Ok(Some(refuse(Refusal::ReplyTooLarge { bytes_max })))
        };
        // The parts share the bytes of the request until they are encoded, which could take gigabytes.
        if parts.content_bytes > request.bytes + copied_bytes_max() {
            return too_large(copied_bytes_max());
        }
        let writes = parts.finish().await;
        let decision = request.decision(revision, writes, &Ok(planned.reply));
        if decision.len() > decision_bytes_max() {
            return too_large(decision_bytes_max());
        }
        self.record(request, &planned.writes, revision);
        Ok(Some(decision))
    }

    /// Shows the writes of a transaction to the later ones. If the overlay cannot take them, those that touch them are outdated.
    fn record(&mut self, request: &ClientTxn, writes: &PlannedWrites, revision: Revision) {
        let keys_max = rare::bound("the keys of an overlay", OVERLAY_KEYS_MAX, 1);
        let has_overlay = self.view.version >= since::OVERLAYS;
        let keys = self.keys_mut();
        if has_overlay
            && writes.sliced.is_empty()
            && keys.changed() + writes.changes.len() <= keys_max
        {
            keys.add(&writes.changes, revision);
        } else if writes.count() > 0 {
            self.changed.extend(request.footprint.writes().cloned());
        }
    }

    fn keys_mut(&mut self) -> &mut BatchKeys {
        let gathered = self.view.gathered.as_mut().and_then(Arc::get_mut);
        &mut gathered
            .expect("the shards are gathered, and no evaluation runs")
            .batch
    }

    async fn evaluate(
        &self,
        system: &Reader,
        revision: Revision,
        header: &Command,
        txn: &Txn,
    ) -> Result<TxnPlan, Stop> {
        // The overlay has all that the earlier revisions of the batch have changed for this transaction.
        let view = View {
            revision: revision - 1,
            ..self.view.clone()
        };
        let keys = self.view.keyspace(&system.db);
        check_txn(keys, &view, &header.caller, txn).await?;
        if !view.settings.alarms.is_empty() && txn.may_put() {
            return Err(Refusal::NoSpace.into());
        }
        let (bounds, leases, slices) = (&self.bounds, &self.leases, Slices::default());
        plan(keys, None, view, bounds, leases, txn, slices).await
    }
}

/// Returns the ranges that several transactions read at the latest revision, as the waiters of one lock do.
fn repeated_ranges(txns: &[ClientTxn]) -> Vec<StoredRangeRead> {
    let mut readers = BTreeMap::<StoredRangeRead, usize>::new();
    for request in txns {
        let mut own = BTreeSet::new();
        visit_reads(&request.txn, &mut |keys, revision, part| {
            own.extend(range_read(keys, part).filter(|_| revision == 0));
        });
        for read in own {
            *readers.entry(read).or_default() += 1;
        }
    }
    readers.retain(|_, count| *count > 1);
    readers.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Op;

    #[test]
    fn small_operations_count_with_their_decoded_size() {
        let put = |number: u16| Op::put(number.to_be_bytes().to_vec().into(), Bytes::new());
        let txn = Txn {
            success: (0..1_000).map(put).collect(),
            ..Txn::default()
        };
        let txn = ClientTxn::decode(&Command::anonymous(Request::Txn(txn)).encode()).unwrap();
        let decoded_bytes = txn.txn.success.capacity() * size_of::<Op>();
        assert!(decoded_bytes > 5 * txn.bytes);
        assert!(txn.memory_bytes() > txn.bytes + decoded_bytes);
    }
}
