//! One state from the surviving replicas of a cluster that is lost, for a backup.
//!
//! The replicas end at different revisions, and no group can commit anything. So the protocol continues here, in memory: each shard
//! applies the directives that it lacks, as far as the system group still has them, and then a `reconciliation`.
//!
//! A new shard may have no replica yet, if the cluster was lost during a split. Its parent still has all its keys then. So a second
//! machine on the files of the parent takes its place, and shows only its slots.

use std::collections::BTreeMap;

use super::{OrderedBody, ShardCommand, ShardOrder, ShardReport, ShardRole, parent::key_filter};
use crate::{
    Machine, MachineError, Snapshot,
    kv::keyspace::PinnedKeys,
    state::{State, metadata::bad_metadata},
    types::{LogPosition, Revision, ShardId},
};

impl Machine {
    /// Returns a snapshot of this system group with the keys of its data shards, all of which must be given. `None` if they do not
    /// fit together, because some are from before a split. The machines are of no other use afterwards.
    #[doc(hidden)]
    pub async fn merge_survivors(
        &mut self,
        shards: &mut BTreeMap<ShardId, Machine>,
    ) -> Result<Option<Snapshot>, MachineError> {
        self.release_directives().await?;
        self.pass_directives(shards).await?;
        let is_reconciled = self.begin_reconciliation().is_ok();
        self.pass_directives(shards).await?;
        if !is_reconciled || shards.values().any(|it| it.revision() != self.revision()) {
            return Ok(None);
        }
        let pinned = shards.iter().map(|(shard, machine)| PinnedKeys {
            snapshot: machine.db().pin(),
            slots: Some(self.order().map().slots(*shard)),
        });
        let state = self.state.clone();
        Ok(Some(Snapshot::merged(state, pinned.collect(), Vec::new())))
    }

    /// Turns a further machine of the parent of a new shard into that shard. `None` if the parent does not have its keys.
    #[doc(hidden)]
    pub async fn stand_in(
        &mut self,
        shard: ShardId,
        mut parent: Machine,
    ) -> Result<Option<Machine>, MachineError> {
        self.release_directives().await?;
        let order = self.order();
        let map = order.map();
        let mut proposed = parent.revision();
        while parent.state.role.slot_map() != Some(map) {
            match self
                .pass_directive(map.parent(shard), &mut parent, proposed)
                .await?
            {
                Some(revision) => proposed = revision,
                None => return Ok(None),
            }
        }
        let Some(seed) = parent.state.role.seed() else {
            return Ok(None);
        };
        let seed = State::decode(seed.clone()).map_err(bad_metadata)?;
        let mut state = seed.of_shard(shard, map, seed.membership.clone());
        state.applied = parent.applied();
        if parent.state.role.has_keys() {
            // The engine takes no revision below the parent's own later writes.
            state.revision = parent.revision();
        }
        if let ShardRole::Data(own) = &mut state.role {
            own.directive = order.directive_before(shard, state.revision + 1);
        }
        parent.become_installed(state);
        parent.db().show_only(key_filter(map.slots(shard)));
        Ok(Some(parent))
    }

    /// Lets the shards get to all their directives: aborts the reservations, and ends the holds of full backlogs.
    async fn release_directives(&mut self) -> Result<(), MachineError> {
        let abort = ShardCommand::Reserve {
            written: Vec::new(),
            leases: Vec::new(),
        };
        self.apply_unlogged(abort).await?;
        self.change_directives(ShardOrder::end_holds);
        Ok(())
    }

    /// Has the machine of a shard apply its first directive after a revision. Returns the revision of that; `None` if there is none.
    async fn pass_directive(
        &self,
        shard: ShardId,
        machine: &mut Machine,
        proposed: Revision,
    ) -> Result<Option<Revision>, MachineError> {
        let Some((revision, Some(body))) = self.order().directive_after(shard, proposed) else {
            return Ok(None);
        };
        let entry = ShardCommand::Ordered {
            revision,
            after: self.order().directive_before(shard, revision),
            body: OrderedBody::Directive(body),
        };
        machine.apply_unlogged(entry).await?;
        Ok(Some(revision))
    }

    /// Has each shard apply its directives, and report that.
    async fn pass_directives(
        &mut self,
        shards: &mut BTreeMap<ShardId, Machine>,
    ) -> Result<(), MachineError> {
        for (&shard, machine) in shards {
            let mut proposed = machine.revision();
            while let Some(revision) = self.pass_directive(shard, machine, proposed).await? {
                proposed = revision;
            }
            let report = ShardReport {
                revision: machine.revision(),
                ..self.order().placement().shard(shard).report.clone()
            };
            self.apply_unlogged(ShardCommand::Report(shard, report))
                .await?;
        }
        Ok(())
    }

    fn order(&self) -> &ShardOrder {
        self.state.role.order().expect("the cluster has shards")
    }

    /// Applies a command as if it were the next entry.
    async fn apply_unlogged(&mut self, command: ShardCommand) -> Result<(), MachineError> {
        let at = LogPosition {
            index: self.applied().index + 1,
            ..self.applied()
        };
        let log_time_ms = self.log_time_ms();
        let data = command.encode();
        drop(self.apply_shard_command(at, log_time_ms, &data).await?);
        self.settle().await
    }
}
