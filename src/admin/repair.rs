//! The gRPC service for the repairs that need an operator.

use tonic::{Request, Response, Status};

use crate::{
    api::grpc::{Frontend, errors},
    gateway::{Gateway, PlacementCommand},
    proto::repair::{
        KeepReplicaRequest, KeepReplicaResponse, RebuildAfterRequest, RebuildAfterResponse,
        ReconcileRequest, ReconcileResponse, RecoverShardRequest, RecoverShardResponse,
        SystemVotersRequest, SystemVotersResponse, repair_server::Repair,
    },
    types::{NodeId, ShardId},
};

/// Implementation of the service for repairs.
pub(super) struct RepairService {
    pub frontend: Frontend,
    pub gateway: Gateway,
}

#[tonic::async_trait]
impl Repair for RepairService {
    async fn keep_replica(
        &self,
        request: Request<KeepReplicaRequest>,
    ) -> Result<Response<KeepReplicaResponse>, Status> {
        let context = self.frontend.admit("Repair/KeepReplica", &request).await?;
        let KeepReplicaRequest { shard, member_id } = *request.get_ref();
        let kept = (self.gateway).keep_replica(ShardId(shard), NodeId(member_id), &context);
        kept.await.map_err(errors::of_request)?;
        Ok(Response::new(KeepReplicaResponse {}))
    }

    async fn reconcile(
        &self,
        request: Request<ReconcileRequest>,
    ) -> Result<Response<ReconcileResponse>, Status> {
        let context = self.frontend.admit("Repair/Reconcile", &request).await?;
        let reconciled = self.gateway.reconcile(&context).await;
        let revision = reconciled.map_err(errors::of_request)?;
        Ok(Response::new(ReconcileResponse { revision }))
    }

    async fn recover_shard(
        &self,
        request: Request<RecoverShardRequest>,
    ) -> Result<Response<RecoverShardResponse>, Status> {
        let context = self.frontend.admit("Repair/RecoverShard", &request).await?;
        let asked = request.get_ref();
        let chosen = Some(NodeId(asked.member_id)).filter(|id| id.0 != 0);
        let recovery = (self.gateway).recover_shard(
            ShardId(asked.shard),
            chosen,
            asked.is_confirmed,
            &context,
        );
        let recovery = recovery.await.map_err(errors::of_request)?;
        Ok(Response::new(RecoverShardResponse {
            member_id: recovery.survivor.0,
            kept_revision: recovery.kept,
            assigned_revision: recovery.assigned,
            abandoned: recovery.abandoned.iter().map(|id| id.0).collect(),
            revision: recovery.continues_at.unwrap_or(0),
        }))
    }

    async fn rebuild_after(
        &self,
        request: Request<RebuildAfterRequest>,
    ) -> Result<Response<RebuildAfterResponse>, Status> {
        let context = self.frontend.admit("Repair/RebuildAfter", &request).await?;
        let command = (request.get_ref().seconds).map(PlacementCommand::RebuildAfter);
        let placement = self.gateway.placement_after(command, &context).await;
        let seconds = placement.map_err(errors::of_request)?.rebuild_after_s();
        Ok(Response::new(RebuildAfterResponse { seconds }))
    }

    async fn system_voters(
        &self,
        request: Request<SystemVotersRequest>,
    ) -> Result<Response<SystemVotersResponse>, Status> {
        let context = self.frontend.admit("Repair/SystemVoters", &request).await?;
        let command = request.get_ref().count.map(PlacementCommand::SystemVoters);
        let placement = self.gateway.placement_after(command, &context).await;
        let voters = placement.map_err(errors::of_request)?.system_voters();
        let count = voters.map_or(0, u32::from);
        Ok(Response::new(SystemVotersResponse { count }))
    }
}
