//! The administration of shards: the gRPC service, and the split that a node's settings ask for.

use std::time::Duration;

use tonic::{Request, Response, Status};

use super::grpc::{Frontend, errors};
use crate::{
    env::task::sleep,
    gateway::{Gateway, SHARD},
    machine::{Caller, ShardPhase, slots_of},
    node::{RequestError, ShardStatus},
    rpc::proto::shards::{ListRequest, Shard, ShardMap, SplitRequest, shards_server::Shards},
    types::ShardId,
};

/// The timeout of one attempt to begin a split, and the pause after it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(100);

/// Implementation of the service for shards.
pub(super) struct ShardsService {
    pub frontend: Frontend,
    pub gateway: Gateway,
    /// True if this node archives the log, which a split would end.
    pub archives_log: bool,
}

/// Has the cluster split into so many shards as soon as it can be.
pub(super) async fn ask_for_shards(gateway: Gateway, shards: u32) {
    loop {
        let context = gateway.context(ATTEMPT_TIMEOUT).for_caller(Caller::Cluster);
        match gateway.split(shards, &context).await {
            Ok(()) | Err(RequestError::Failed(_)) => return,
            Err(RequestError::Invalid(reason)) => {
                return tracing::error!("`--shards {shards}` has no effect: {reason}");
            }
            Err(_) => sleep(ATTEMPT_PAUSE).await,
        }
    }
}

impl ShardsService {
    fn map(&self) -> Response<ShardMap> {
        let (phase, copied_bytes) = self.gateway.split_progress();
        let (shards, splitting_into) = match phase {
            ShardPhase::Sharded(shards) => (shards, 0),
            ShardPhase::Splitting(into) => (1, into),
            ShardPhase::Whole | ShardPhase::Part => (1, 0),
        };
        let groups = self.gateway.status().shards;
        Response::new(ShardMap {
            groups: groups.iter().map(|it| describe(it, shards)).collect(),
            shards,
            splitting_into,
            copied_bytes,
        })
    }
}

/// Describes a replica in a cluster with so many shards.
fn describe(status: &ShardStatus, shards: u32) -> Shard {
    let slots = match (status.shard, shards) {
        (SHARD, 1) => slots_of(ShardId(1), 1),
        (SHARD, _) | (_, 1) => 0..0,
        (shard, _) => slots_of(shard, shards),
    };
    let membership = &status.roster.membership;
    Shard {
        id: status.shard.0,
        first_slot: slots.start,
        end_slot: slots.end,
        leader: status.raft.leader.map_or(0, |id| id.0),
        voters: membership.voters.iter().map(|id| id.0).collect(),
        learners: membership.learners.keys().map(|id| id.0).collect(),
        revision: status.revision,
        bytes: status.lsm.bytes(),
    }
}

#[tonic::async_trait]
impl Shards for ShardsService {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ShardMap>, Status> {
        self.frontend.admit("Shards/List", &request).await?;
        Ok(self.map())
    }

    async fn split(&self, request: Request<SplitRequest>) -> Result<Response<ShardMap>, Status> {
        let context = self.frontend.admit("Shards/Split", &request).await?;
        let shards = request.get_ref().shards;
        let split = match self.archives_log && shards > 1 {
            true => Err(RequestError::Invalid(
                "the log of a cluster with several shards cannot be archived: set `backup.archive_log` to false on all \
                 nodes first, which ends restores to a point in time"
                    .to_owned(),
            )),
            false => self.gateway.split(shards, &context).await,
        };
        split.map_err(errors::of_request)?;
        Ok(self.map())
    }
}
