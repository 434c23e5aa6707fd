//! One state from the surviving replicas of a cluster that is lost, for a backup.
//!
//! The replicas end at different revisions, and no group can commit anything. So the protocol continues here, in memory: each shard
//! applies the directives that it lacks, as far as the system group still has them, and then a `reconciliation`.

use std::collections::BTreeMap;

use super::{OrderedBody, ShardCommand, ShardOrder, ShardReport};
use crate::{
    Machine, MachineError, Snapshot,
    kv::keyspace::PinnedKeys,
    types::{LogPosition, ShardId},
};

impl Machine {
    /// Returns a snapshot of this system group with the keys of its data shards, all of which must be given. `None` if they do not
    /// fit together, because some are from before a split. The machines are of no other use afterwards.
    #[doc(hidden)]
    pub async fn merge_survivors(
        &mut self,
        shards: &mut BTreeMap<ShardId, Machine>,
    ) -> Result<Option<Snapshot>, MachineError> {
        let abort = ShardCommand::Reserve {
            written: Vec::new(),
            leases: Vec::new(),
        };
        self.apply_unlogged(abort).await?;
        self.pass_directives(shards).await?;
        let is_reconciled = self.begin_reconciliation().is_ok();
        self.pass_directives(shards).await?;
        if !is_reconciled || shards.values().any(|it| it.revision() != self.revision()) {
            return Ok(None);
        }
        let pinned = shards.values().map(|machine| PinnedKeys {
            snapshot: machine.db().pin(),
            slots: machine.state.role.own_slots(),
        });
        let state = self.state.clone();
        Ok(Some(Snapshot::merged(state, pinned.collect(), Vec::new())))
    }

    /// Has each shard apply its directives, and report that.
    async fn pass_directives(
        &mut self,
        shards: &mut BTreeMap<ShardId, Machine>,
    ) -> Result<(), MachineError> {
        for (&shard, machine) in shards {
            let mut proposed = machine.revision();
            while let Some((revision, Some(body))) = self.order().directive_after(shard, proposed) {
                let after = self.order().directive_before(shard, revision);
                let body = OrderedBody::Directive(body);
                (machine.apply_unlogged(ShardCommand::Ordered {
                    revision,
                    after,
                    body,
                }))
                .await?;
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
