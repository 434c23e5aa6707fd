//! What the gateway and the services need of a node beside its public interface.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use crate::{
    cluster::{ClusterOrigin, Members, Reason},
    env::{Disk, DiskResult},
    machine::{ChangeCounts, CommandTag, MachineResources, Reader, ShardPhase, ShardSet, SlotMap},
    node::{
        Node, RequestError, Sharding, Status,
        data_dir::{removal, repair_marks},
        error::stopping,
        replica::{inputs::LocalRequest, log_truncation},
        shard::SYSTEM,
    },
    raft::Aim,
    types::{NodeId, Revision, ShardId},
};

#[doc(hidden)]
impl Node {
    /// Returns the data shards.
    pub fn sharding(&self) -> &Arc<Sharding> {
        &self.inner.sharding
    }

    /// Returns the status, in which the standbys of the system group are the learners that they are for its quorum.
    pub fn status_of_quorums(&self) -> Status {
        let mut status = self.status();
        let standbys =
            (self.system().reader).with_order(|order| order.placement().standbys().clone());
        if let Some(system) = status.shards.first_mut() {
            let membership = &mut system.roster.membership;
            for id in standbys.unwrap_or_default() {
                if membership.voters.remove(&id) {
                    membership.learners.insert(id, Aim::STANDBY);
                }
            }
        }
        status
    }

    /// Returns true if the replica of the system group has had every acknowledged write at some time since its start.
    pub fn has_caught_up(&self) -> bool {
        self.system().has_caught_up.load(Ordering::Acquire)
    }

    /// Returns a reader of that replica if so.
    pub fn caught_up_reader(&self) -> Option<Reader> {
        let system = self.system();
        (system.has_caught_up.load(Ordering::Acquire)).then(|| system.reader.clone())
    }

    /// Records the revision of a reply.
    pub fn has_replied(&self, revision: Revision) {
        self.system().replied.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the greatest such revision since the start of that replica.
    pub fn last_replied(&self) -> Revision {
        self.system().replied.load(Ordering::Relaxed)
    }

    /// Returns a future that waits until a repair has replaced that replica.
    pub fn system_replaced(&self) -> impl Future<Output = ()> + use<> {
        self.inner.node.system.replaced()
    }

    /// Returns this node's estimate of the log time, in milliseconds.
    pub fn log_time_ms(&self) -> u64 {
        self.system().log_time_ms()
    }

    /// Returns a tag that no other command has.
    pub fn new_tag(&self) -> CommandTag {
        let (origin, count) = &self.inner.tags;
        CommandTag {
            origin: *origin,
            number: count.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Returns the role of the system group as this node knows it.
    pub fn phase(&self) -> ShardPhase {
        self.system().reader.phase()
    }

    /// Returns the number of data shards as this node knows it; `None` if the system group has the keys.
    pub fn data_shards(&self) -> Option<u32> {
        self.system().reader.data_shards()
    }

    /// Looks a data shard up in the map that this node knows. Without one, the system group has all keys.
    pub fn shard_in_map(&self, find: impl FnOnce(&SlotMap) -> ShardId) -> ShardId {
        self.system().reader.with_map(find).unwrap_or(SYSTEM)
    }

    /// Returns the memory of the replicas, in bytes. The logs and the caches of events count as full.
    pub fn replica_bytes(&self) -> u64 {
        let mut memtable_bytes = 0;
        let mut cache_bytes = 0;
        for shard in self.inner.sharding.replicas() {
            let engine = shard.reader.stats();
            memtable_bytes += engine.memtable_bytes;
            // Each engine reports the cache that all of them share.
            cache_bytes = engine.cache_bytes;
        }
        let limits = &self.inner.node.config.limits;
        let events_bytes = MachineResources::caches_bytes_max(limits) as u64;
        let log_bytes = log_truncation::full_bytes(limits);
        memtable_bytes + cache_bytes + log_bytes + events_bytes
    }

    /// Returns the changes that the state machines on this node have applied.
    pub fn change_counts(&self) -> &ChangeCounts {
        self.inner.node.machines.changes()
    }

    /// Returns the number of state machines on this node.
    pub fn machine_count(&self) -> usize {
        self.inner.node.machines.machines()
    }

    /// Shrinks the cache of blocks, or restores its size.
    pub fn set_cache_small(&self, is_small: bool) {
        self.inner.node.machines.set_cache_small(is_small);
    }

    /// Returns the shortest time after which a follower begins an election.
    pub fn election_timeout(&self) -> Duration {
        self.inner.node.config.limits.election_timeout()
    }

    /// Returns the time for which this node has known no leader; `None` if it knows one. Of a shard on other nodes it knows only
    /// for how long its events are overdue.
    pub fn leaderless_for(&self, shard: ShardId) -> Option<Duration> {
        let system = &self.system().reader;
        if shard != SYSTEM && system.is_remote(shard) {
            let tick = Duration::from_millis(self.inner.node.config.limits.tick_ms);
            return Some(tick * self.inner.sharding.awaits_events(shard)?);
        }
        let since_us = self.shard(shard).ok()?.board.leaderless_since_us()?;
        let now_us = self.inner.node.clock.now_us();
        Some(Duration::from_micros(now_us.saturating_sub(since_us)))
    }

    /// Returns the data with which the cluster began, as far as the data directory told at the start.
    pub fn origin(&self, shard: ShardId) -> ClusterOrigin {
        let shard = self.shard(shard);
        shard.map(|shard| shard.board.origin).unwrap_or_default()
    }

    /// Returns the data directory, for a [`SCRATCH_FILE`](super::SCRATCH_FILE), and the free bytes that this file must leave.
    pub fn scratch_space(&self) -> (Arc<dyn Disk>, u64) {
        let reserve_bytes = self.inner.node.space.borrow().reserve_bytes;
        (self.inner.node.disk.clone(), reserve_bytes)
    }

    /// Ends the node's service because its cluster was replaced. It does not start on this data again.
    pub async fn dismiss_for_good(&self, reason: &str) {
        if self.inner.node.config.returns {
            return self.dismiss(reason).await;
        }
        let marked = removal::mark_replaced(&self.inner.node.disk, reason).await;
        let reason = marked.unwrap_or_else(|error| format!("{reason}; {error}"));
        self.dismiss(&reason).await;
    }

    /// Returns the newest cluster version that the processes of all these members are known to support.
    pub fn running_version(&self, members: &Members) -> u32 {
        let versions = self.inner.node.findings.versions.lock();
        let others = members.iter().filter(|member| member.id != self.id());
        let reported = others.map(|member| versions.get(&member.id).copied().unwrap_or(0));
        reported.fold(self.supported_version(), u32::min)
    }

    /// Waits until the data directory has the marker that keeps etcd out, or the node has stopped.
    pub async fn marked(&self) {
        let _ = self.inner.is_marked.clone().wait_for(|it| *it).await;
    }

    /// Waits until a comparison shows that replicas differ, and that no majority agrees, or that a shard disagrees
    /// with the system group. One waiter at a time.
    pub async fn replicas_disagree(&self) {
        self.inner.node.findings.disagreement.notified().await;
    }

    /// Returns the reason why a linearizable read cannot rely on this node's replicas of the system group, and of the data shards
    /// that are `needed`.
    pub fn read_refusal(&self, needed: impl Fn() -> ShardSet) -> Option<Reason> {
        (self.inner.node.findings).read_refusal(&self.system().reader, needed)
    }

    /// Returns true if this node's replica of one shard is disputed.
    pub fn is_disputed(&self, shard: ShardId) -> bool {
        self.inner.node.findings.disputed.has(shard)
    }

    /// Returns the time since the last of the reports that each member sends twice a second; `None` if this process has had none.
    /// The time in which this process was paused does not count.
    pub fn heard_from(&self, member: NodeId) -> Option<Duration> {
        self.inner.sharding.relay()?.silence_of(member)
    }

    /// Returns true while the state of the system group has come in a snapshot, and is about to be compared with the others.
    pub fn is_verifying(&self) -> bool {
        self.inner.node.findings.verifying.has(SYSTEM)
    }

    /// Ends the dispute about a shard: the replicas that differ from this node's are replaced.
    pub async fn keep_replica(&self, shard: ShardId) -> Result<(), RequestError> {
        let Some(replica) = self.replica(shard) else {
            let reason = format!("{} has no replica of shard {}", self.id(), shard.0);
            return Err(RequestError::Invalid(reason));
        };
        let kept = replica
            .ask(|waiter| LocalRequest::Keep { waiter }, stopping)
            .await?;
        kept.map_err(RequestError::Invalid)
    }

    /// Waits until a replica has recorded a loss of writes, or set a wrong state aside. One waiter at a time.
    pub async fn loss_recorded(&self) {
        self.inner.node.findings.loss.notified().await;
    }

    /// Returns true if this node has set a wrong state aside or recorded a loss, and has not raised an alarm for it.
    pub async fn has_unreported_quarantine(&self) -> DiskResult<bool> {
        repair_marks::is_unreported(&self.inner.node.disk).await
    }

    /// Records that the alarm was raised, so that it does not return after an operator has ended it.
    pub async fn quarantine_reported(&self) -> DiskResult<()> {
        repair_marks::reported(&self.inner.node.disk).await
    }
}
