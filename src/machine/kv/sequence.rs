//! Sequences: many writes in one entry, under common conditions, each at a revision of its own.
//!
//! A front end that executes commands by itself replicates their effects in this way. Its commands share a commit even if they write
//! the same key, and watches still see each of them.
//!
//! A sequence has the form of a transaction without a failure branch. Each operation is a *step*: a put, the deletion of
//! one key, or an unconditional transaction of such writes.

use std::{collections::BTreeMap, slice};

use bytes::Bytes;

use super::{
    cursor::{Change, TxnOverlay},
    kept_values::KeptBytes,
    mvcc,
    txn::Stop,
    write_batch::KeyWriter,
};
use crate::{
    Bounds, KeyValue, Op, RangeEnd, Refusal, Txn, env::rare, lsm::Db, state::State, types::Revision,
};

/// The most writes of a sequence. They are applied without a pause. All replicas must agree on it.
pub const SEQUENCE_WRITES_MAX: usize = 1_024;

/// Returns the most writes of a sequence.
pub fn sequence_writes_max() -> usize {
    rare::bound("the writes of a sequence", SEQUENCE_WRITES_MAX, 8)
}

/// A key, and its value and lease unless it is deleted. Without a value it keeps the present one.
type KeyWrite<'a> = (&'a Bytes, Option<(Option<&'a Bytes>, i64)>);

/// Returns the writes of a step.
fn writes_of(step: &Op) -> &[Op] {
    match step {
        Op::Txn(txn) if txn.compares.is_empty() && txn.failure.is_empty() => &txn.success,
        write => slice::from_ref(write),
    }
}

/// Returns the effect of an operation; `None` if a sequence cannot have it.
fn effect_of(op: &Op) -> Option<KeyWrite<'_>> {
    match op {
        Op::Put { key, value, .. } => Some((key, Some((Some(value), 0)))),
        Op::PutLeased {
            key, value, lease, ..
        } => Some((key, Some((value.as_ref(), (*lease)?)))),
        Op::Delete { keys, .. } if keys.end == RangeEnd::Single => Some((&keys.start, None)),
        _ => None,
    }
}

impl Txn {
    /// Returns true if the transaction has the form and the size of a sequence.
    #[doc(hidden)]
    pub fn is_sequence(&self) -> bool {
        let writes = || self.success.iter().flat_map(writes_of);
        self.failure.is_empty()
            && (self.compares.iter()).all(|compare| compare.end == RangeEnd::Single)
            && (1..=writes().count()).contains(&self.success.len())
            && writes().count() <= sequence_writes_max()
            && writes().all(|op| effect_of(op).is_some())
    }

    /// Returns true if a put of a sequence keeps its value.
    pub(crate) fn keeps_values(&self) -> bool {
        let mut writes = self.success.iter().flat_map(writes_of);
        writes.any(|op| matches!(op, Op::PutLeased { value: None, .. }))
    }

    /// Returns the keys that a sequence writes or compares, in this order.
    #[doc(hidden)]
    pub fn keys_of_sequence(&self) -> impl Iterator<Item = &Bytes> {
        let writes = self.success.iter().flat_map(writes_of);
        let written = writes.filter_map(effect_of).map(|(key, _)| key);
        written.chain(self.compares.iter().map(|compare| &compare.key))
    }
}

impl KeyWriter {
    /// Returns the changes of the steps that have some; `None` if a condition fails.
    pub async fn plan_steps(
        &self,
        db: &Db,
        state: &State,
        bounds: &Bounds,
        txn: &Txn,
    ) -> Result<Option<Vec<TxnOverlay>>, Stop> {
        let conditions = Txn {
            compares: txn.compares.clone(),
            ..Txn::default()
        };
        let checked = self.plan(db, state, bounds, &conditions).await?;
        if !checked.reply.succeeded {
            return Ok(None);
        }
        let (mut keys, mut steps) = (BTreeMap::<&Bytes, Option<KeyValue>>::new(), Vec::new());
        let mut kept = KeptBytes::default();
        for step in &txn.success {
            let revision = state.revision + 1 + steps.len() as Revision;
            let mut changes = TxnOverlay::new();
            for (key, content) in writes_of(step).iter().filter_map(effect_of) {
                let keeps_value = matches!(content, Some((None, _)));
                let latest = || self.latest(key).filter(|_| !keeps_value).map(Some);
                let earlier = keys.remove(key);
                let is_rewritten = earlier.is_some();
                let before = match earlier.or_else(latest) {
                    Some(known) => known,
                    None => {
                        mvcc::read(db.into(), key, state.revision, mvcc::part(keeps_value)).await?
                    }
                };
                if keeps_value && before.is_none() {
                    return Err(Refusal::KeyNotFound(key.clone()).into());
                }
                if let Some((_, id)) = content.filter(|(_, id)| !state.leases.can_have_keys(*id)) {
                    return Err(Refusal::LeaseNotFound(id).into());
                }
                let to = match content {
                    Some((value, lease)) => {
                        let before = before.as_ref();
                        // The value of an earlier step is shared, and takes no further memory.
                        let shared = before.filter(|_| is_rewritten).map(|kv| &kv.value);
                        let value = kept.value_of_put(value.or(shared), before, bounds)?;
                        Some(mvcc::next_version(key, before, revision, lease, value))
                    }
                    None => None,
                };
                keys.insert(key, to.clone());
                let change = Change {
                    operation: changes.len() as u32,
                    lease_before: before.as_ref().map_or(0, |kv| kv.lease),
                    to,
                };
                let has_effect = before.is_some() || change.to.is_some();
                if has_effect && changes.insert(key.clone(), change).is_some() {
                    return Err(Refusal::DuplicateKey(key.clone()).into());
                }
            }
            steps.extend(Some(changes).filter(|changes| !changes.is_empty()));
        }
        Ok(Some(steps))
    }
}
