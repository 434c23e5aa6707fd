//! The entries of the system group that concern data shards.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    Decision, EntryOutcome, PlacementChange, ShardCommand, ShardOrder, ShardPhase, ShardPlacement,
    ShardRole, ShardSet, order::is_prepared, reservation::ReservedBatch,
};
use crate::{
    Command, Machine, MachineError, Outcome, Refusal, Reply, Request,
    command::{adds_directive, is_cancellable, is_compaction, is_txn},
    decode_outcome, encode_outcome,
    env::rare,
    mirror::FENCED,
    raft::Membership,
    since,
    types::{LogPosition, NodeId, RequestId, Revision, ShardId},
};

pub(super) const IS_BEING_SPLIT: &str = "the cluster is being split";
pub(super) const QUEUE_IS_FULL: &str = "a shard is behind: too many requests wait for it";

impl Machine {
    /// Returns the reason why an ordinary command is not applied in this role; `None` if it is.
    pub(crate) fn declines(&self, data: &[u8]) -> Option<&'static str> {
        match &self.state.role {
            ShardRole::Whole | ShardRole::Splitting { .. } => None,
            ShardRole::Data(_) => Some("the command has no revision"),
            ShardRole::System(_) if is_txn(data) => Some("the cluster has just been split"),
            ShardRole::System(order) if is_compaction(data) && !order.has_founded_shards() => {
                Some(IS_BEING_SPLIT)
            }
            ShardRole::System(order) if order.has_backlogs() && is_cancellable(data) => None,
            ShardRole::System(order) => {
                (adds_directive(data) && order.is_full()).then_some(QUEUE_IS_FULL)
            }
        }
    }

    /// Applies a command of the protocol, in any role.
    pub(crate) async fn apply_shard_command(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &Bytes,
    ) -> Result<EntryOutcome, MachineError> {
        self.state.assert_next(at);
        self.rules
            .check_version(self.state.version.max(since::SHARDS))?;
        self.begin_entry(log_time_ms);
        let command = ShardCommand::decode(data.clone());
        let outcome = match command.map_err(|error| MachineError::Command { at, error })? {
            ShardCommand::Ordered {
                revision,
                after,
                body,
            } => self.apply_ordered(at, revision, after, body).await?,
            ShardCommand::Decide {
                revision,
                writes,
                outcome,
                header,
            } => Box::pin(self.decide(at, revision, &writes, outcome, header)).await?,
            command => self.control(command).map(Ok),
        };
        let encoded = outcome.as_ref().map(encode_outcome).unwrap_or_default();
        self.state.advance(at, log_time_ms, data, &encoded);
        let (time_ms, revision) = (self.state.log_time_ms, self.state.revision);
        self.state.revision_times.record(time_ms, revision);
        Ok(outcome)
    }

    /// Applies a command that has no client.
    fn control(&mut self, command: ShardCommand) -> Result<Reply, &'static str> {
        let exists = |shard: ShardId, shards| shard.0 <= shards;
        let mirror = &self.state.mirror;
        match (command, self.state.role.phase()) {
            (ShardCommand::Split(_), _) if mirror.is_read_only() => {
                return Err("a mirror or a fenced cluster cannot be split");
            }
            (ShardCommand::Allocate(_), _) if mirror.is_fenced() => return Err(FENCED),
            (ShardCommand::Split(shards), ShardPhase::Whole | ShardPhase::Splitting(_)) => {
                self.begin_split(shards);
            }
            (ShardCommand::Split(shards), _) if self.state.version >= since::FURTHER_SPLITS => {
                self.change_order(|order| order.begin_split(shards));
                self.shards.announce_placement();
            }
            // The sender reads from the state what became of these.
            (ShardCommand::Split(_), _) => {}
            (
                ShardCommand::Prepared {
                    shards,
                    node,
                    is_impatient,
                },
                ShardPhase::Sharded(_),
            ) => {
                self.change_directives(|order| order.count_prepared(shards, node, is_impatient));
                self.shards.announce_placement();
            }
            (
                ShardCommand::Prepared {
                    shards,
                    node,
                    is_impatient,
                },
                _,
            ) => self.count_prepared(shards, node, is_impatient),
            (ShardCommand::Allocate(requests), ShardPhase::Sharded(shards))
                if requests.iter().all(|it| exists(it.shard, shards)) =>
            {
                let order = self.state.role.order().expect("the cluster has shards");
                if !requests.iter().all(|it| order.may_allocate(it.shard)) {
                    return Err(QUEUE_IS_FULL);
                }
                let may_hand_over = order.is_handing_over();
                self.change_order(|order| order.allocate(&requests));
                if may_hand_over {
                    self.shards.announce_directives();
                }
            }
            (ShardCommand::Report(shard, report), ShardPhase::Sharded(shards))
                if exists(shard, shards) =>
            {
                // It may end a hold.
                self.change_directives(|order| order.report(shard, &report));
                self.shards.announce_placement();
            }
            (ShardCommand::Reserve { written, leases }, ShardPhase::Sharded(_)) => {
                self.reserve(&written, &leases)?;
            }
            (ShardCommand::Placement(change), ShardPhase::Sharded(_)) => {
                self.change_placement(&change)?
            }
            (ShardCommand::Reconcile, _) => {
                // A shard that refuses its directives fills the queue, so the first reconciliation must pass.
                if (self.state.role.order()).is_some_and(|it| it.is_full() && it.is_reconciling()) {
                    return Err(QUEUE_IS_FULL);
                }
                self.begin_reconciliation()?;
            }
            (
                ShardCommand::Recover {
                    shard,
                    survivor,
                    epoch,
                },
                ShardPhase::Sharded(shards),
            ) if exists(shard, shards) => {
                self.begin_recovery(shard, survivor, epoch)?;
            }
            _ => return Err("there is no such shard"),
        }
        Ok(self.nothing_done())
    }

    fn begin_split(&mut self, shards: u32) {
        let prepared = BTreeSet::new();
        self.set_role(match (shards, &self.state.role) {
            (1, _) => ShardRole::Whole,
            (_, ShardRole::Whole) => ShardRole::Splitting { shards, prepared },
            // The first split stands, until it is cancelled.
            _ => return,
        });
    }

    /// Records that a node has its copies, and splits when enough voters have.
    fn count_prepared(&mut self, copied: u32, node: NodeId, is_impatient: bool) {
        if self.state.membership.is_empty() {
            // A node that has joined was not told the founders. No entry has changed them, so they are the listed members.
            self.state.membership =
                Membership::of_voters(self.state.members.iter().map(|it| it.id));
        }
        let (state, membership) = (&mut self.state.role, &self.state.membership);
        let ShardRole::Splitting { shards, prepared } = state else {
            return;
        };
        if *shards != copied {
            return;
        }
        prepared.insert(node);
        if is_prepared(&membership.voters, prepared, is_impatient) && !membership.is_joint() {
            self.state.role = ShardRole::Whole;
            let (state, seed) = (&self.state, self.state.encode());
            let placement = ShardPlacement::new(copied, state.revision, state.membership.clone());
            let order = ShardOrder::new(placement, state.revision, state.version, seed);
            self.set_role(ShardRole::System(Box::new(order)));
        }
    }

    fn set_role(&mut self, role: ShardRole) {
        let whole_until = self.state.revision;
        self.state.revision = role.order().map_or(whole_until, ShardOrder::revision);
        self.state.role = role;
        // The shards have no changes before the split.
        self.shards.replace(&self.state.role, 0, whole_until);
        self.show_role();
    }

    /// Shows readers the role and the revision together.
    fn show_role(&self) {
        self.publisher.update(|view| {
            view.revision = self.state.revision;
            if view.phase != self.state.role.phase() {
                view.phase = self.state.role.phase();
                view.map = self.state.role.slot_map().cloned();
            }
        });
    }

    /// Changes the order in the state and in the copy that other tasks read, and shows its revision to readers.
    pub(super) fn change_order(&mut self, change: impl Fn(&mut ShardOrder)) {
        let ShardRole::System(order) = &mut self.state.role else {
            return;
        };
        change(order);
        self.shards.change_order(change);
        let revision = order.revision();
        // The entry that is being applied. Only a change of members has advanced the state before, and it assigns no revision.
        (self.shards.marks.lock()).record(self.state.applied.index + 1, revision);
        self.state.revision = revision;
        self.show_role();
    }

    /// Does the same for a change that the leaders of shards act on.
    pub(super) fn change_directives(&mut self, change: impl Fn(&mut ShardOrder)) {
        self.change_order(change);
        self.shards.announce_directives();
    }

    /// Returns the directive that follows if a request succeeds; `None` if the shards need none.
    pub(crate) fn directive_of(&self, request: &Request) -> Option<Request> {
        self.state.role.order()?;
        let concerns_shards = matches!(
            request,
            Request::Compact(_)
                | Request::ClusterVersion(_)
                | Request::LeaseGrant { .. }
                | Request::LeaseRevoke(_)
                | Request::EnableDeadlines
                | Request::Auth(_)
                | Request::Alarm { .. }
        );
        concerns_shards.then(|| request.clone())
    }

    /// Has all shards apply a request at the next revision, if there are shards. Returns the revision of the store.
    pub(crate) fn direct(&mut self, request: Request) -> Revision {
        if self.state.role.order().is_some() {
            let request = match request {
                // The members may not have permitted the one that was asked for.
                Request::ClusterVersion(_) => {
                    let version = self.state.version;
                    self.change_order(|order| order.raise_version(version));
                    Request::ClusterVersion(version)
                }
                request => request,
            };
            let command = Command::anonymous(request).encode();
            self.change_directives(|order| order.direct(command.clone()));
        }
        self.state.revision
    }

    /// Has the shards of a restored cluster continue at the revision of the state, and compact all before it.
    pub(crate) fn skip_shards(&mut self) {
        let revision = self.state.revision;
        self.change_order(|order| order.skip_to(revision));
        self.direct(Request::Compact(revision));
    }

    /// Tells the placement the present membership.
    pub(crate) fn follow_members(&mut self) {
        let membership = self.state.membership.clone();
        self.change_order(|order| order.follow(&membership));
        self.shards.announce_placement();
    }

    fn change_placement(&mut self, change: &PlacementChange) -> Result<(), &'static str> {
        let order = self.state.role.order().expect("the cluster has shards");
        if matches!(change, PlacementChange::Place(..)) && order.is_handing_over() {
            return Err(IS_BEING_SPLIT);
        }
        if !order.placement().admits(change) {
            rare::probe("places were planned for an earlier state");
            return Err("the placement has changed meanwhile");
        }
        self.change_directives(|order| order.change_placement(change));
        self.shards.announce_placement();
        Ok(())
    }

    fn reserve(&mut self, written: &[ShardSet], leases: &[i64]) -> Result<(), &'static str> {
        let order = self.state.role.order().expect("the cluster has shards");
        if order.has_undecided() {
            rare::probe("a reservation was aborted");
            self.change_directives(ShardOrder::abort);
        }
        if self.state.mirror.is_fenced() {
            return Err(FENCED);
        }
        let shards = written.iter().flat_map(|shards| shards.iter()).collect();
        if (self.state.role.order()).is_some_and(|order| order.is_full_for(shards)) {
            return Err(QUEUE_IS_FULL);
        }
        let batch = ReservedBatch::new(
            &self.state,
            *self.rules.bounds(),
            leases,
            self.deadline_time(),
        );
        self.shards.offer_reserved(batch);
        self.change_directives(|order| written.iter().for_each(|shards| order.reserve(*shards)));
        Ok(())
    }

    /// Applies the decision about a reservation, unless its request was applied before.
    async fn decide(
        &mut self,
        at: LogPosition,
        revision: Revision,
        writes: &Decision,
        encoded: Bytes,
        header: Bytes,
    ) -> Result<EntryOutcome, MachineError> {
        let undecodable = |error| MachineError::Command { at, error };
        let command = Command::decode(header).map_err(undecodable)?;
        let outcome = decode_outcome(encoded.clone()).map_err(undecodable)?;
        if !(self.state.role.order()).is_some_and(|order| order.is_undecided(revision)) {
            return Ok(Err("the transaction was aborted"));
        }
        let session = [command.session_start, at.index];
        if let Some(known) = self.repeated_outcome(&command, session).await? {
            rare::probe("a repeated transaction over several slots was answered from its session");
            self.change_directives(|order| order.decide(revision, Decision::default()));
            if self.state.version >= since::OVERLAYS && *writes != Decision::default() {
                // The later transactions of the batch may have read these writes.
                self.change_directives(ShardOrder::abort);
            }
            return Ok(Ok(withheld(known, &outcome, command.id)));
        }
        self.change_directives(|order| order.decide(revision, writes.clone()));
        if let Some(id) = command.id {
            (self.state.sessions).record(self.rules.bounds(), id, at.index, &encoded, revision);
        }
        Ok(Ok(outcome))
    }

    /// Removes the keys from before the split, once the shards have them.
    pub(crate) async fn drop_handed_over(&mut self) -> Result<(), MachineError> {
        let stats = self.db().stats();
        if stats.num_sstables + stats.frozen + stats.memtable_bytes > 0 {
            let restore = self.db().restore().await;
            self.publisher.update(|view| view.installs += 1);
            let finished = restore.finish(self.state.encode()).await;
            self.publisher.update(|view| view.installs += 1);
            finished?;
            self.storage.record_frozen(&self.state);
            self.writer.forget_keys();
        }
        self.storage.record_empty();
        Ok(())
    }
}

/// Returns the first outcome of a repeated request, without its reply if the caller may not make the request now.
fn withheld(known: Outcome, repeated: &Outcome, id: Option<RequestId>) -> Outcome {
    match (known, repeated, id) {
        (Ok(Reply { revision, .. }), Err(Refusal::Auth(_)), Some(request)) => {
            Err(Refusal::ReplyNotKept { request, revision })
        }
        (known, ..) => known,
    }
}
