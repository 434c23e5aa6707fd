//! The state of a node in etcd's form.

use tonic::Response;

use super::Frontend;
use crate::{
    api::etcd::{ETCD_VERSION, WALL_MS, corruption_alarm, signed, space_alarm},
    cluster::Roster,
    machine::FenceId,
    node::SpaceStatus,
    proto::etcdserverpb::StatusResponse,
    types::NodeId,
};

/// The size of an empty store in bytes: the block of its manifest. etcd's tools divide by the size.
const STORE_BYTES_MIN: u64 = 4 << 10;

/// Returns the quota of a store of this size: the `configured` one, or else the size at which puts are refused. `None` if the free space
/// is unknown.
pub fn quota_bytes(configured: Option<u64>, store_bytes: u64, disk: &SpaceStatus) -> Option<u64> {
    let room_bytes = disk
        .free_bytes
        .map(|free| free.saturating_sub(disk.reserve_bytes));
    configured.or(room_bytes.map(|room| store_bytes + room))
}

impl Frontend {
    /// Returns the response to a request for the status.
    pub(super) fn status(&self) -> Response<StatusResponse> {
        let status = self.gateway.status();
        let bytes: u64 = status.shards.iter().map(|shard| shard.lsm.bytes()).sum();
        let bytes = signed(bytes.max(STORE_BYTES_MIN));
        let mut response = StatusResponse {
            header: self.local_header().encode(),
            version: ETCD_VERSION.to_owned(),
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            errors: status.failure.into_iter().collect(),
            db_size: bytes,
            db_size_in_use: bytes,
            ..StatusResponse::default()
        };
        if let Some(shard) = status.shards.first() {
            response.leader = shard.raft.leader.map_or(0, |leader| leader.0);
            response.raft_term = shard.raft.term;
            response.raft_index = shard.raft.commit;
            response.raft_applied_index = shard.raft.applied;
            response.is_learner = shard.roster.membership.learners.contains_key(&status.node)
                && !self.passes_for_voter(status.node, &shard.roster);
            let alarms = shard.space_alarms().into_iter().map(space_alarm);
            response.errors.extend(alarms);
        }
        let corrupt = self.corrupt_members();
        response.errors.extend(corrupt.map(corruption_alarm));
        if response.leader == 0 {
            response.errors.push("etcdserver: no leader".to_owned());
        }
        let mut response = Response::new(response);
        let wall_ms = self.gateway.wall_ms();
        response.metadata_mut().insert(WALL_MS, wall_ms.into());
        response
    }

    /// Returns the member ids of the alarms `CORRUPT`. As in etcd, a fence is one of them.
    pub(super) fn corrupt_members(&self) -> impl Iterator<Item = NodeId> {
        let fences = self.gateway.mirror().state().fences.into_iter();
        (self.gateway.corruption_alarms().into_iter()).chain(fences.map(FenceId::member))
    }

    /// Returns true if a learner is shown as the voter that it was added as, although it is still catching up.
    ///
    /// A member that has a name before its start was not added by etcd's tools. It may be a node of release 0.4 that is joining,
    /// and that tells from its role whether it is a founder.
    pub(super) fn passes_for_voter(&self, id: NodeId, roster: &Roster) -> bool {
        let member = roster.members.get(id);
        self.answers_as_etcd
            && roster.awaits_promotion(id)
            && member.is_some_and(|member| member.started || member.name.is_empty())
    }
}
