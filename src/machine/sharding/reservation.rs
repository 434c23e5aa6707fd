//! The evaluation of transactions over several slots, on the leader of the system group, between `Reserve` and `Decide`.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Decision, Footprint, GatheredShards, ShardCommand, ShardSet, SlotMap,
    decision::DecisionBuilder, single_slot,
};
use crate::{
    Bounds, Command, CommandTag, KeyRange, MachineError, Outcome, Reader, Refusal, Request, Txn,
    auth::check_txn,
    bounds::copied_bytes_max,
    command::is_txn,
    decision_bytes_max, encode_outcome,
    env::rare,
    kv::{
        scan_turns::Slices,
        txn::{Stop, TxnPlan, plan},
        txn_reads::oldest_read,
    },
    lease::leases::Leases,
    read::reader::View,
    since,
    state::State,
    tag_of_command,
    types::{Revision, ShardId},
};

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
    /// The ranges that the decisions so far may have changed.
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
    pub async fn fetch(&self, txns: &[ClientTxn]) {
        if let Some(gathered) = &self.view.gathered {
            (txns.iter()).for_each(|request| gathered.expect_txn(&request.txn, &self.view));
            gathered.fetch_expected().await;
        }
    }

    /// Returns true if a transaction needs a later batch, because a decision of this one changes what it touches.
    pub fn is_outdated_for(&self, request: &ClientTxn) -> bool {
        let footprint = &request.footprint;
        self.changed.iter().any(|keys| footprint.touches(keys))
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
        if writes != Decision::default() {
            self.changed.extend(request.footprint.writes().cloned());
        }
        let decision = request.decision(revision, writes, &Ok(planned.reply));
        if decision.len() > decision_bytes_max() {
            return too_large(decision_bytes_max());
        }
        Ok(Some(decision))
    }

    async fn evaluate(
        &self,
        system: &Reader,
        revision: Revision,
        header: &Command,
        txn: &Txn,
    ) -> Result<TxnPlan, Stop> {
        // The earlier revisions of the batch have not changed what this transaction touches.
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
