//! The entries of a data shard. Each has its revision from the system group.

use bytes::Bytes;

use super::{
    DirectiveBody, EntryOutcome, OrderedBody, ShardRole, SlotMap, decision::ShardWrites,
    reconciliation::CommonState, session_index, single_slot, slot_of,
};
use crate::{
    Bounds, Command, Machine, MachineError, OpResult, Outcome, Request, SESSIONS_MAX, Txn,
    codec::Decoder,
    command::revisions_of_command,
    encode_outcome,
    env::rare,
    kv::txn::Stop,
    types::{Index, LogPosition, Revision},
};

/// The number of sessions that a shard keeps however many shards there are.
const SESSIONS_MIN: usize = 16_384;

impl Bounds {
    /// Returns the bounds of one of so many shards, which divide the sessions of a node among them.
    pub(super) fn of_shard(self, shards: u32) -> Bounds {
        let share = (SESSIONS_MAX / shards as usize).max(SESSIONS_MIN);
        Bounds {
            sessions_max: self.sessions_max.min(share),
            ..self
        }
    }
}

impl Machine {
    /// Applies the entry at `at`, which brings the shard to `revision` unless it is out of order. A sequence begins there.
    pub(super) async fn apply_ordered(
        &mut self,
        at: LogPosition,
        revision: Revision,
        after: Revision,
        body: OrderedBody,
    ) -> Result<EntryOutcome, MachineError> {
        let Some(directive) = self.state.role.data().map(|own| own.directive) else {
            return Ok(Err("this group is no data shard"));
        };
        let replaces_directives =
            matches!(body, OrderedBody::Directive(DirectiveBody::Reconcile(_)));
        if revision <= self.state.revision || after != directive && !replaces_directives {
            return Ok(Err("the entry is out of order"));
        }
        let is_directive = matches!(body, OrderedBody::Directive(_));
        let last = match &body {
            OrderedBody::Request { command, .. } => {
                revision + Revision::from(revisions_of_command(command)) - 1
            }
            _ => revision,
        };
        // No revision in between has changed this shard.
        let before = std::mem::replace(&mut self.state.revision, revision - 1);
        let outcome = match body {
            OrderedBody::Close => {
                rare::probe("a shard closed abandoned revisions");
                Ok(Ok(Ok(self.nothing_done())))
            }
            OrderedBody::Request { used, command } => {
                self.apply_request(at, used, last, command).await
            }
            OrderedBody::Directive(body) => match Box::pin(self.apply_directive(at, body)).await {
                Ok(true) => Ok(Ok(Ok(self.nothing_done()))),
                Ok(false) => Ok(Err("the shard disagrees with shard 0")),
                Err(error) => Err(error),
            },
        };
        let has_used_revision = match &outcome {
            Ok(Ok(_)) => true,
            // A declined request has used its revision, unlike a declined directive.
            Ok(Err(_)) => !is_directive,
            Err(_) => false,
        };
        if !has_used_revision {
            self.state.revision = before;
            return outcome;
        }
        if let (true, ShardRole::Data(own)) = (is_directive, &mut self.state.role) {
            own.directive = revision;
        }
        if std::mem::replace(&mut self.state.revision, last) < last {
            self.publisher.update(|view| view.revision = last);
        }
        outcome
    }

    /// Applies the command of a client at the next revisions up to this one, unless it was applied before.
    async fn apply_request(
        &mut self,
        at: LogPosition,
        used: Index,
        revision: Revision,
        data: Bytes,
    ) -> Result<EntryOutcome, MachineError> {
        let command = Command::decode(data).map_err(|error| MachineError::Command { at, error })?;
        let (ShardRole::Data(own), Request::Txn(txn) | Request::Sequence(txn)) =
            (&self.state.role, &command.request)
        else {
            return Ok(Err("the command is no transaction"));
        };
        let is_sequence = matches!(command.request, Request::Sequence(_));
        let slots = own.map.slots(own.shard);
        let shards = own.map.shards();
        let is_foreign = |slot: u16| !slots.contains(&slot.into());
        // The first key of a sequence selects the shard whose session its retries meet.
        let is_misdirected = match is_sequence {
            true => (txn.keys_of_sequence().next()).is_some_and(|key| is_foreign(slot_of(key))),
            false => single_slot(txn).is_none_or(is_foreign),
        };
        if is_misdirected {
            return Ok(Err("another shard has the slot"));
        }
        let start = session_index(command.session_start, u16::MAX);
        if let Some(known) = self.repeated_outcome(&command, [start, used]).await? {
            rare::probe("a shard answered a request from its session");
            return Ok(Ok(known));
        }
        let mut outcome: Outcome = match self.authoriser().authorise(&command).await {
            Ok(()) if !is_sequence => self.txn(txn).await?,
            // It was formed before a split. The session has told that it was not applied then.
            Ok(()) if txn.keys_of_sequence().any(|key| is_foreign(slot_of(key))) => {
                Ok(self.conditions_failed())
            }
            Ok(()) => Box::pin(self.sequence(txn)).await?,
            Err(Stop::Refused(refusal)) => Err(refusal),
            Err(Stop::Failed(error)) => return Err(error),
        };
        if let Ok(reply) = &mut outcome {
            reply.revision = revision;
        }
        if let Some(id) = command.id {
            let bounds = self.rules.bounds().of_shard(shards);
            let encoded = encode_outcome(&outcome);
            (self.state.sessions).record(&bounds, id, used, &encoded, revision);
        }
        Ok(Ok(outcome))
    }

    /// Applies a directive at the next revision; false if it is refused. The system group has accepted it on the same state, so one
    /// of the two groups has lost entries then.
    async fn apply_directive(
        &mut self,
        at: LogPosition,
        body: DirectiveBody,
    ) -> Result<bool, MachineError> {
        let undecodable = |error| MachineError::Command { at, error };
        let writes = match body {
            DirectiveBody::Command(data) | DirectiveBody::Writes(data) if data.is_empty() => {
                return Ok(true);
            }
            DirectiveBody::Command(data) => {
                let command = Command::decode(data).map_err(undecodable)?;
                return Ok(self.execute(command.request).await?.is_ok());
            }
            DirectiveBody::Reconcile(data) => {
                let common = CommonState::decode(data).map_err(undecodable)?;
                return self.reconcile(common).await;
            }
            DirectiveBody::Map(data) => {
                let map = SlotMap::decode(&mut Decoder::new(data)).map_err(undecodable)?;
                self.take_map(map, self.state.revision + 1);
                return Ok(true);
            }
            DirectiveBody::Writes(data) => ShardWrites::decode(data, false),
            DirectiveBody::WritesAndDeletions(data) => ShardWrites::decode(data, true),
        };
        match self.write_part(writes.map_err(undecodable)?).await {
            Ok(()) => Ok(true),
            Err(Stop::Refused(_)) => Ok(false),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Writes this shard's part of a transaction. The changes of each operation begin at its place in the whole one.
    async fn write_part(&mut self, ShardWrites { places, ops }: ShardWrites) -> Result<(), Stop> {
        let txn = Txn {
            success: ops,
            ..Txn::default()
        };
        self.leave_partial_snapshot().await?;
        // The decision stands, even if an earlier cluster version has made it.
        let mut bounds = *self.rules.bounds();
        bounds.kept_bytes_max = usize::MAX;
        let mut planned = self.plan(&bounds, &txn).await?;
        // The place of each operation's first change here, and in the whole transaction.
        let (mut firsts, mut count) = (Vec::new(), 0);
        for (result, place) in planned.reply.results.iter().zip(places) {
            firsts.push((count, place as u32));
            count += match result {
                OpResult::Delete { deleted, .. } => *deleted as u32,
                _ => 1,
            };
        }
        for operation in planned.writes.places_mut() {
            let begun = firsts.partition_point(|(own, _)| own <= operation);
            if let Some((own, place)) = firsts[..begun].last() {
                *operation = *operation - own + place;
            }
        }
        Ok(self.write(planned.writes, planned.reply.revision).await?)
    }
}
