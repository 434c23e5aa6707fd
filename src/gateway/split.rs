//! The requests that begin and cancel a split.

use std::time::Duration;

use super::{Gateway, RequestContext, SHARD};
use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    machine::{Caller, SHARDS_MAX, ShardCommand, ShardOrder, ShardPhase, since},
};

/// The timeout of one attempt to begin a split, and the pause after it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(100);

/// The interval at which a node compares its size with that at which the cluster is to split.
const SIZE_INTERVAL: Duration = Duration::from_secs(1);

/// The numbers of shards that a cluster has, and that it is preparing.
#[derive(Clone, Copy)]
struct ShardCounts {
    present: u32,
    next: Option<u32>,
}

impl ShardCounts {
    /// Returns true if a command is needed to come to so many shards, from at most `present_max`. Errors: the reason why there is
    /// no way.
    fn needs_split(self, shards: u32, present_max: u32) -> Result<bool, Reason> {
        let present = self.present;
        match self.next {
            _ if shards == present || self.next == Some(shards) => Ok(false),
            Some(other) => Err(Reason::SplitRunning(other)),
            None if shards < present => Err(format!(
                "the cluster has {present} shards, which cannot be merged: restore a backup into a new cluster with \
                 `--shards {shards}`"
            )
            .into()),
            None if present > present_max => Err(format!(
                "the cluster has {present} shards: raise their number with `sicli shard split {shards}`"
            )
            .into()),
            None => Ok(true),
        }
    }
}

#[doc(hidden)]
impl Gateway {
    /// Returns the role of the system group as far as this node knows, and the size of what a split has copied here in bytes.
    pub fn split_progress(&self) -> (ShardPhase, u64) {
        (self.host.phase(), self.host.sharding().copied_bytes())
    }

    /// Returns the number of shards for which the nodes are copying keys; `None` if they are not.
    pub fn splitting_into(&self) -> Option<u32> {
        self.host.sharding().splitting_into()
    }

    /// Has a cluster with one shard split into so many as soon as it can be, once this node stores `from_bytes`.
    pub async fn split_from_size(self, shards: u32, from_bytes: u64) {
        let stored = || (self.status().shards.iter().map(|it| it.lsm.bytes())).sum::<u64>();
        while self.host.data_shards().is_none() && stored() < from_bytes {
            self.clock.sleep(SIZE_INTERVAL).await;
        }
        loop {
            let context = self.context(ATTEMPT_TIMEOUT).for_caller(Caller::Cluster);
            match self.split_from(1, shards, &context).await {
                Ok(()) | Err(GatewayError::Failed(_)) => return,
                Err(GatewayError::Invalid(reason)) => {
                    return tracing::error!("`--shards {shards}` has no effect: {reason}");
                }
                Err(_) => self.clock.sleep(ATTEMPT_PAUSE).await,
            }
        }
    }

    /// Begins to split the cluster into so many shards, unless it has them or is preparing them. With 1 it cancels a split that is
    /// being prepared. Errors: the cluster has more shards, or prepares others.
    pub async fn split(&self, shards: u32, context: &RequestContext) -> GatewayResult {
        self.split_from(SHARDS_MAX, shards, context).await
    }
}

impl Gateway {
    /// Does the same if the cluster has at most `present_max` shards.
    async fn split_from(
        &self,
        present_max: u32,
        shards: u32,
        context: &RequestContext,
    ) -> GatewayResult {
        if !(1..=SHARDS_MAX).contains(&shards) {
            let reason = format!("a cluster has 1 to {SHARDS_MAX} shards, not {shards}");
            return Err(GatewayError::Invalid(reason.into()));
        }
        if !self.await_leader(context).await {
            let reason = "there is no leader: start a majority of the nodes";
            return Err(GatewayError::Unavailable(reason.into()));
        }
        if shards == 1 {
            return self.cancel_split(context).await;
        }
        loop {
            let counts = self.shard_counts(context).await?;
            let is_needed = counts.needs_split(shards, present_max);
            if !is_needed.map_err(GatewayError::Invalid)? {
                return Ok(());
            }
            self.host.sharding().check_room_to_split()?;
            let system = self.host.stale(SHARD)?;
            if system.with_order(ShardOrder::has_founded_shards) != Some(false) {
                self.try_split(counts, shards, context).await?;
            } else if !self.pause(context).await {
                let reason = "the last split is not complete: see `sicli shard list`";
                return Err(GatewayError::Unavailable(reason.into()));
            }
        }
    }

    /// Cancels the split that is being prepared. Errors: the last one is complete, or completes meanwhile.
    async fn cancel_split(&self, context: &RequestContext) -> GatewayResult {
        let mut counts = self.shard_counts(context).await?;
        let without_split = counts.next.map_or(1, |_| counts.present);
        while counts.next.is_some() {
            self.try_split(counts, 1, context).await?;
            counts = self.shard_counts(context).await?;
        }
        match counts.present {
            present if present == without_split => Ok(()),
            present => Err(GatewayError::Invalid(
                format!("the split into {present} shards is complete, and cannot be cancelled")
                    .into(),
            )),
        }
    }

    /// Returns the present numbers to an administrator.
    async fn shard_counts(&self, context: &RequestContext) -> GatewayResult<ShardCounts> {
        let reader = self.linearizable_reader(context).await?;
        self.check_root(context)?;
        if reader.mirror().source.is_some() {
            let reason = "a mirror has one shard: split it after `sicli mirror promote`";
            return Err(GatewayError::Invalid(Reason::ReadOnly(reason.to_owned())));
        }
        Ok(ShardCounts {
            // First: a split that ends meanwhile must show as running or as complete.
            next: self.host.sharding().splitting_into(),
            present: reader.data_shards().unwrap_or(1),
        })
    }

    /// Tries once to commit the command for so many shards.
    async fn try_split(
        &self,
        counts: ShardCounts,
        shards: u32,
        context: &RequestContext,
    ) -> GatewayResult {
        let version = match counts.present {
            1 => since::SHARDS,
            _ => since::FURTHER_SPLITS,
        };
        let tried = self.try_command(ShardCommand::Split(shards), version, context);
        if tried.await?.is_some() {
            let user = context.caller.name();
            tracing::info!(target: "audit", user, "asked for {shards} shards");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_splits_a_cluster_with_shards_further() {
        let counts = ShardCounts {
            present: 4,
            next: None,
        };
        assert_eq!(counts.needs_split(8, SHARDS_MAX), Ok(true));
        assert_eq!(counts.needs_split(4, 1), Ok(false));
        let refusal = counts.needs_split(8, 1).unwrap_err().to_string();
        assert!(refusal.contains("sicli shard split 8"), "{refusal}");
    }
}
