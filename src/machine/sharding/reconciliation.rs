//! The reconciliation of the data shards with the system group, after one of them has lost committed entries.
//!
//! Such a shard lacks directives that the system group has dropped, or has some that the system group has lost. So an operator's
//! command replaces them by their result: the *common state*, of which each shard has a copy. All shards take it at one revision
//! above every earlier one, and delete the keys of the leases that it lacks. For a shard that agrees, nothing changes.
//!
//! The history before that revision is compacted. It may lack writes that clients have seen, so their watches must end. A
//! transaction that one shard has lost stays in the others.
//!
//! A parent that disagrees cannot found the shards of a further split. It then gets their map with the common state, and they begin
//! just below the reconciliation, which each applies to its own keys.
//!
//! ```text
//! common state   cluster version varint | has deadlines u8 | leases | settings | slot map | 1 u8, only while a split hands over
//! ```

use std::sync::Arc;

use bytes::Bytes;

use super::{ShardOrder, ShardRole, SlotMap, command::flag, system::IS_BEING_SPLIT};
use crate::{
    ClusterSettings, Machine, MachineError,
    codec::{DecodeError, Decoder, put_varint},
    lease::leases::Leases,
    since,
    state::State,
    types::{NodeId, ShardId},
};

/// The part of the system group's state that directives copy to the shards.
pub(super) struct CommonState {
    version: u32,
    leases: Leases,
    settings: ClusterSettings,
    map: SlotMap,
    /// True if the shards of the last split still depend on their parents.
    is_handing_over: bool,
}

impl CommonState {
    fn encode(state: &State, order: &ShardOrder) -> Bytes {
        let mut out = Vec::new();
        put_varint(&mut out, state.version.into());
        out.push(state.leases.has_deadlines.into());
        state.leases.encode(&mut out);
        state.settings.encode(&mut out);
        order.map().encode(&mut out);
        out.extend(order.is_handing_over().then_some(1));
        out.into()
    }

    /// Decodes the content of a directive.
    pub fn decode(data: Bytes) -> Result<CommonState, DecodeError> {
        let mut decoder = Decoder::new(data);
        let input = &mut decoder;
        let version = input.varint("a cluster version")?.try_into();
        let version = version.map_err(|_| input.error("a cluster version that cannot be"))?;
        let has_deadlines = flag(input)?;
        let mut leases = Leases::decode(input)?;
        leases.has_deadlines = has_deadlines;
        let settings = ClusterSettings::decode(input)?;
        let map = SlotMap::decode(input)?;
        let is_handing_over = input.remaining() > 0 && flag(input)?;
        decoder.finish()?;
        Ok(CommonState {
            version,
            leases,
            settings,
            map,
            is_handing_over,
        })
    }
}

impl Machine {
    /// Queues the directive in the system group. Errors: the reason why that is not possible now.
    pub(super) fn begin_reconciliation(&mut self) -> Result<(), &'static str> {
        let order = self.state.role.order().ok_or("the cluster has one shard")?;
        let may_found = order.is_handing_over() && self.state.version >= since::RECONCILED_SPLITS;
        if !order.has_founded_shards() && !may_found {
            return Err(IS_BEING_SPLIT);
        }
        self.queue_reconciliation();
        Ok(())
    }

    fn queue_reconciliation(&mut self) {
        let order = self.state.role.order().expect("the cluster has shards");
        let common = CommonState::encode(&self.state, order);
        self.change_directives(|order| order.reconcile(common.clone()));
        self.compact_all();
    }

    /// Reconciles, and has a shard that exists continue from the replica of one member. Raises the alarm for the whole cluster.
    pub(super) fn begin_recovery(
        &mut self,
        shard: ShardId,
        survivor: NodeId,
        epoch: u32,
    ) -> Result<(), &'static str> {
        let order = self.state.role.order().expect("the shard exists");
        if !order.has_founded_shards() {
            return Err(IS_BEING_SPLIT);
        }
        let placement = order.placement();
        if epoch != placement.shard(shard).epoch_number() + 1
            || !placement.membership().contains(survivor)
        {
            return Err("the placement has changed meanwhile");
        }
        self.queue_reconciliation();
        self.change_directives(|order| order.begin_epoch(shard, survivor));
        self.shards.announce_placement();
        self.set_corruption_alarm(NodeId(0), true);
        Ok(())
    }

    /// Applies the directive in a data shard, at the next revision. False if the system group has lost a split: the
    /// keys of the children cannot return.
    pub(super) async fn reconcile(
        &mut self,
        mut common: CommonState,
    ) -> Result<bool, MachineError> {
        let own = self.state.role.slot_map().expect("a data shard has slots");
        if !common.map.history().any(|map| map == own) {
            return Ok(false);
        }
        let has_map = *own == common.map;
        let state_before = self.encode_state_before();
        self.raise_version(common.version)?;
        if !common.is_handing_over {
            self.end_split(common.map);
        } else if !has_map {
            self.make_up_split(common.map);
        }
        self.leave_partial_snapshot().await?;
        let before = self.state.revision;
        let known = self.state.leases.ids();
        let ended = Vec::from_iter(known.filter(|id| !common.leases.contains(*id)));
        let mut writes = self.plan_lease_ends(&ended).await?;
        writes.state_before = state_before;
        // The keys that have deadlines here keep them.
        common.leases.has_deadlines |= self.state.leases.has_deadlines;
        // The merged events of a node lack the earlier revisions then, so its watches read the history, and find it compacted.
        self.publisher.recent().reset(before);
        self.write(writes, before + 1).await?;
        self.state.revision = before + 1;
        self.state.leases = common.leases;
        self.lessor.replace(&self.state.leases);
        self.state.settings = Arc::new(common.settings);
        self.publisher.show_settings(&self.state);
        self.compact_all();
        Ok(true)
    }

    /// Takes the map of a complete split. All shards are founded, although this one may have missed that.
    fn end_split(&mut self, map: SlotMap) {
        if map.previous().is_some() {
            self.take_map(map, self.state.revision + 1);
        }
        if let ShardRole::Data(own) = &mut self.state.role {
            own.seed = Bytes::new();
        }
    }

    /// Takes the map of a split that waits for this shard, as if its directive had come at the present revision. The children begin
    /// without a history, since the reconciliation may remove it while they are copied.
    fn make_up_split(&mut self, map: SlotMap) {
        self.state.compacted = self.state.revision;
        self.take_map(map, self.state.revision);
    }

    /// Compacts the history before the present revision, and shows that revision to readers.
    fn compact_all(&mut self) {
        let revision = self.state.revision;
        let has_deadlines = self.state.leases.has_deadlines;
        let compacted = self.state.compact(revision);
        compacted.expect("a reconciliation has a revision above all earlier ones");
        self.publisher.update(|view| {
            (view.revision, view.compacted) = (revision, revision);
            view.has_deadlines = has_deadlines;
        });
    }
}
