//! etcd's Maintenance service.

use std::sync::Arc;

use tonic::{Request, Response, Status, codegen::tokio_stream::wrappers::ReceiverStream};

use super::{Frontend, backup, errors};
use crate::{
    cluster::AdminCommand,
    env::task::Semaphore,
    rpc::{
        etcd::{ETCD_VERSION, InvalidRequest, WALL_MS, not_done, signed, space_alarm},
        proto::etcdserverpb::{
            AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest,
            DefragmentResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
            MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse,
            StatusRequest, StatusResponse, alarm_request::AlarmAction,
            maintenance_server::Maintenance,
        },
    },
    types::{NodeId, Revision},
};

/// The number of backups in progress. Each keeps the files that it reads from being removed.
const BACKUPS_MAX: usize = 2;

/// Implementation of etcd's Maintenance service: alarms, status, leadership transfer, checksums and backups.
#[derive(Clone)]
pub struct MaintenanceService {
    frontend: Frontend,
    /// The backups that may be in progress.
    backups: Arc<Semaphore>,
}

impl MaintenanceService {
    /// Creates the service.
    pub fn new(frontend: Frontend) -> Self {
        MaintenanceService {
            frontend,
            backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
        }
    }

    /// Raises or ends an alarm by hand. Returns true if that changed anything.
    async fn set_alarm(
        &self,
        member: NodeId,
        is_active: bool,
        request: &Request<AlarmRequest>,
    ) -> Result<bool, Status> {
        let context = self.frontend.context(request).await?;
        let gateway = &self.frontend.gateway;
        let set = gateway.set_alarm(member, is_active, &context).await;
        Ok(set.map_err(errors::of_request)?.reply.succeeded)
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let AlarmRequest {
            action,
            member_id,
            alarm,
        } = *request.get_ref();
        let is_known = [AlarmType::None, AlarmType::Nospace]
            .map(i32::from)
            .contains(&alarm);
        let member = NodeId(member_id);
        let alarms: Vec<NodeId> = match AlarmAction::try_from(action) {
            Ok(AlarmAction::Activate) => {
                if !is_known {
                    let unsupported = InvalidRequest::Unsupported("this alarm");
                    return Err(errors::of_invalid_request(unsupported));
                }
                self.set_alarm(member, true, &request).await?;
                vec![member]
            }
            Ok(AlarmAction::Deactivate) => {
                let changed = self.set_alarm(member, false, &request).await?;
                // An alarm of the disk ends by itself when there is space.
                let gateway = &self.frontend.gateway;
                let is_low = gateway.space_alarms().contains(&member);
                [member]
                    .into_iter()
                    .filter(|_| is_known && (changed || is_low))
                    .collect()
            }
            _ => {
                let alarms = self.frontend.gateway.space_alarms().into_iter();
                alarms
                    .filter(|alarm| is_known && (member_id == 0 || member == *alarm))
                    .collect()
            }
        };
        let alarms = alarms.into_iter().map(|member| AlarmMember {
            member_id: member.0,
            alarm: AlarmType::Nospace.into(),
        });
        Ok(Response::new(AlarmResponse {
            header: self.frontend.local_header().encode(),
            alarms: alarms.collect(),
        }))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let context = self.frontend.cluster_admin_context(&request).await?;
        let target = Some(NodeId(request.get_ref().target_id)).filter(|id| id.0 != 0);
        let command = AdminCommand::Lead(target);
        let moved = self.frontend.gateway.admin(&command, &context).await;
        moved.map_err(errors::of_request)?;
        Ok(Response::new(MoveLeaderResponse {
            header: self.frontend.local_header().encode(),
        }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let status = self.frontend.gateway.status();
        let header = self.frontend.local_header().encode();
        let mut response = StatusResponse {
            header,
            version: ETCD_VERSION.to_owned(),
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            errors: status.failure.into_iter().collect(),
            ..StatusResponse::default()
        };
        if let Some(shard) = status.shards.first() {
            let bytes = signed(shard.lsm.bytes());
            (response.db_size, response.db_size_in_use) = (bytes, bytes);
            response.leader = shard.raft.leader.map_or(0, |leader| leader.0);
            response.raft_term = shard.raft.term;
            response.raft_index = shard.raft.commit;
            response.raft_applied_index = shard.raft.applied;
            let membership = &shard.roster.membership;
            response.is_learner = membership.learners.contains_key(&status.node);
            let alarms = shard.space_alarms().into_iter().map(space_alarm);
            response.errors.extend(alarms);
        }
        if response.leader == 0 {
            response.errors.push("etcdserver: no leader".to_owned());
        }
        let mut response = Response::new(response);
        let wall_ms = self.frontend.gateway.wall_ms();
        response.metadata_mut().insert(WALL_MS, wall_ms.into());
        Ok(response)
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        self.frontend.admin_context(&request).await?;
        // etcd sends no header either.
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    type SnapshotStream = ReceiverStream<Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let context = self.frontend.admin_context(&request).await?;
        let Ok(permit) = self.backups.clone().try_acquire_owned() else {
            let reason =
                format!("etcdserver: {BACKUPS_MAX} backups are in progress: wait for them");
            return Err(not_done(Status::resource_exhausted(reason)));
        };
        let backup = backup::send(&self.frontend, permit).await?;
        // The backup may contain users that this node did not know before.
        let checked = self.frontend.gateway.check_root(&context);
        checked.map_err(errors::of_request)?;
        Ok(Response::new(ReceiverStream::new(backup)))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        self.frontend.admin_context(&request).await?;
        let hashed = self.frontend.gateway.key_hash(0).await;
        let (hash, ..) = hashed.map_err(errors::of_request)?;
        Ok(Response::new(HashResponse {
            header: self.frontend.local_header().encode(),
            hash,
        }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        self.frontend.admin_context(&request).await?;
        let revision = u64::try_from(request.get_ref().revision).unwrap_or(0);
        let hashed = self.frontend.gateway.key_hash(revision).await;
        let (hash, revision, compacted) = hashed.map_err(errors::of_request)?;
        Ok(Response::new(HashKvResponse {
            header: self.frontend.local_header().encode(),
            hash,
            compact_revision: compact_revision(compacted),
            hash_revision: signed(revision),
        }))
    }
}

/// Returns the last revision that was compacted; -1 if there is none, as in etcd.
fn compact_revision(oldest: Revision) -> i64 {
    match oldest {
        0 | 1 => -1,
        oldest => signed(oldest),
    }
}
