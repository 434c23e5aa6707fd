//! The gRPC service for the administration of shards.

use futures_util::future::join_all;
use tonic::{Request, Response, Status};

use crate::{
    api::grpc::{Frontend, errors},
    gateway::{Gateway, PlacementCommand, SHARD},
    machine::slots_of,
    node::ShardStatus,
    proto::shards::{
        ListRequest, Node, PlaceRequest, Shard, ShardMap, SplitRequest, place_request::Command,
        shards_server::Shards,
    },
    types::{NodeId, ShardId},
};

/// Implementation of the service for shards.
pub(super) struct ShardsService {
    pub frontend: Frontend,
    pub gateway: Gateway,
}

impl ShardsService {
    async fn map(&self) -> Response<ShardMap> {
        Response::new(shard_map(&self.gateway, false).await)
    }
}

/// Returns the shards as a node knows them. Unless the map `is_local`, it asks the leaders of those that it lacks.
async fn shard_map(gateway: &Gateway, is_local: bool) -> ShardMap {
    let (_, copied_bytes) = gateway.split_progress();
    // First: a split that ends meanwhile must show as running or as complete.
    let splitting_into = gateway.splitting_into().unwrap_or(0);
    let status = gateway.status_of_quorums();
    let replica = |shard| status.shards.iter().find(|it| it.shard == shard);
    let mut map = ShardMap {
        groups: replica(SHARD).map(describe).into_iter().collect(),
        shards: 1,
        member_id: status.node.0,
        copied_bytes,
        splitting_into,
        ..ShardMap::default()
    };
    let (Some((slot_map, placement)), Some(system)) = (gateway.placed_slots(), replica(SHARD))
    else {
        let all = slots_of(ShardId(1), 1).end;
        map.groups.iter_mut().for_each(|it| it.end_slot = all);
        return map;
    };
    (map.shards, map.replicas) = (
        placement.shards().count() as u32,
        placement.replicas().into(),
    );
    let leaders = placement.shards().map(async |(id, _)| match is_local {
        true => None,
        false => gateway.remote_leader(id).await,
    });
    for ((id, placed), leader) in placement.shards().zip(join_all(leaders).await) {
        let own = replica(id).filter(|_| placed.is_served_by(status.node));
        let mut shard = own.map(describe).unwrap_or_default();
        if let Some((node, state)) = leader {
            (shard.leader, shard.revision, shard.bytes) = (node.0, state.revision, state.bytes);
        }
        let slots = slot_map.slots(id);
        let members = &placed.report.membership;
        let moving_to = placed.place.nodes.iter().filter(|_| !placed.is_settled());
        map.groups.push(Shard {
            id: id.0,
            first_slot: slots.start,
            end_slot: slots.end,
            voters: ids(&members.voters),
            learners: ids(members.learners.keys()),
            moving_to: ids(moving_to),
            is_pinned: placed.place.is_pinned,
            ..shard
        });
    }
    map.nodes
        .extend(system.roster.members.iter().map(|member| Node {
            id: member.id.0,
            zone: placement.zone(member.id).unwrap_or_default().to_owned(),
            is_drained: placement.drained().contains(&member.id),
            is_leaving: placement.leaving().contains(&member.id),
        }));
    map
}

fn describe(status: &ShardStatus) -> Shard {
    let membership = &status.roster.membership;
    Shard {
        leader: status.raft.leader.map_or(0, |id| id.0),
        voters: ids(&membership.voters),
        learners: ids(membership.learners.keys()),
        revision: status.revision,
        bytes: status.lsm.bytes(),
        ..Shard::default()
    }
}

fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|id| id.0).collect()
}

#[tonic::async_trait]
impl Shards for ShardsService {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ShardMap>, Status> {
        self.frontend.admit("Shards/List", &request).await?;
        let is_local = request.get_ref().is_local;
        Ok(Response::new(shard_map(&self.gateway, is_local).await))
    }

    async fn split(&self, request: Request<SplitRequest>) -> Result<Response<ShardMap>, Status> {
        let context = self.frontend.admit("Shards/Split", &request).await?;
        let shards = request.get_ref().shards;
        let split = self.gateway.split(shards, &context).await;
        split.map_err(errors::of_request)?;
        Ok(self.map().await)
    }

    async fn place(&self, request: Request<PlaceRequest>) -> Result<Response<ShardMap>, Status> {
        let context = self.frontend.admit("Shards/Place", &request).await?;
        let command = match request.get_ref().command {
            Some(Command::Move(it)) => {
                PlacementCommand::Move(ShardId(it.shard), NodeId(it.from), NodeId(it.to))
            }
            Some(Command::Unpin(shard)) => PlacementCommand::Unpin(ShardId(shard)),
            Some(Command::Drain(node)) => PlacementCommand::Drain(NodeId(node), true),
            Some(Command::Undrain(node)) => PlacementCommand::Drain(NodeId(node), false),
            Some(Command::Replicas(count)) => PlacementCommand::Replicas(count),
            None => return Err(Status::invalid_argument("the request has no command")),
        };
        let placed = self.gateway.place(command, &context).await;
        placed.map_err(errors::of_request)?;
        Ok(self.map().await)
    }
}
