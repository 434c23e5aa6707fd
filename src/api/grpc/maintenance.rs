//! etcd's Maintenance service.

use std::sync::Arc;

use tonic::{Request, Response, Status, codegen::tokio_stream::wrappers::ReceiverStream};

use super::{
    Frontend,
    backup::{BackupFormat, refused_for_good},
    errors,
};
use crate::{
    api::etcd::{EMPTY_HASH, InvalidRequest, not_done, signed},
    cluster::AdminCommand,
    env::{rare, task::Semaphore},
    gateway::RequestContext,
    machine::FenceId,
    proto::etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
        HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest,
        MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
        alarm_request::AlarmAction, maintenance_server::Maintenance,
    },
    types::{NodeId, Revision},
};

/// The number of backups in progress. Each keeps the files that it reads from being removed.
const BACKUPS_MAX: usize = 2;

fn backups_max() -> usize {
    rare::bound("backups in progress", BACKUPS_MAX, 1)
}

/// Implementation of etcd's Maintenance service: alarms, status, leadership transfer, checksums and backups.
#[derive(Clone)]
pub struct MaintenanceService {
    frontend: Frontend,
    /// The backups that may be in progress.
    backups: Arc<Semaphore>,
    pub(super) format: BackupFormat,
}

impl MaintenanceService {
    /// Creates the service.
    pub fn new(frontend: Frontend) -> Self {
        MaintenanceService {
            frontend,
            backups: Arc::new(Semaphore::new(backups_max())),
            format: BackupFormat::default(),
        }
    }

    /// Returns the checksum of the keys as clients get it. etcd's is never absent.
    fn shown_hash(&self, hash: u32) -> u32 {
        match hash {
            0 if self.frontend.answers_as_etcd => EMPTY_HASH,
            _ => hash,
        }
    }

    /// Returns the active alarms.
    fn alarms(&self) -> Vec<(NodeId, AlarmType)> {
        let gateway = &self.frontend.gateway;
        let space = gateway
            .space_alarms()
            .into_iter()
            .map(|member| (member, AlarmType::Nospace));
        let corruption = self.frontend.corrupt_members();
        space
            .chain(corruption.map(|member| (member, AlarmType::Corrupt)))
            .collect()
    }

    /// Raises or ends an alarm by hand. Returns it, unless one is ended that was not active.
    async fn set_alarm(
        &self,
        (member, kind): (NodeId, AlarmType),
        is_active: bool,
        context: &RequestContext,
    ) -> Result<Option<(NodeId, AlarmType)>, Status> {
        let gateway = &self.frontend.gateway;
        if let Some(fence) = FenceId::of(member).filter(|_| kind == AlarmType::Corrupt) {
            let set = gateway.mirror().set_fence(fence, is_active, context).await;
            let has_changed = set.map_err(errors::of_request)?;
            return Ok((is_active || has_changed).then_some((member, kind)));
        }
        let (kind, set) = match kind {
            AlarmType::None if is_active => {
                return Err(errors::invalid(
                    "the alarm has no type: name NOSPACE to stop puts",
                ));
            }
            AlarmType::Corrupt if is_active => {
                return Err(errors::of_invalid_request(InvalidRequest::Unsupported(
                    "this alarm",
                )));
            }
            AlarmType::Corrupt => (
                kind,
                gateway
                    .change_corruption_alarm(member, false, context)
                    .await,
            ),
            AlarmType::None | AlarmType::Nospace => (
                AlarmType::Nospace,
                gateway.change_space_alarm(member, is_active, context).await,
            ),
        };
        let has_changed = set.map_err(errors::of_request)?.reply.succeeded;
        // An alarm of the disk ends by itself when there is space.
        let is_there = is_active || has_changed || self.alarms().contains(&(member, kind));
        Ok(is_there.then_some((member, kind)))
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let context = self.frontend.admit("Maintenance/Alarm", &request).await?;
        let AlarmRequest {
            action,
            member_id,
            alarm,
        } = request.into_inner();
        let action =
            AlarmAction::try_from(action).map_err(|_| errors::invalid("invalid action"))?;
        let kind = AlarmType::try_from(alarm).map_err(|_| errors::invalid("invalid alarm"))?;
        let member = NodeId(member_id);
        let alarms = match action {
            AlarmAction::Get => {
                let mut alarms = self.alarms();
                alarms.retain(|(of, _)| member_id == 0 || *of == member);
                alarms.retain(|(_, of)| kind == AlarmType::None || *of == kind);
                alarms
            }
            _ => {
                let is_active = action == AlarmAction::Activate;
                Vec::from_iter(self.set_alarm((member, kind), is_active, &context).await?)
            }
        };
        let alarms = alarms.into_iter().map(|(member, kind)| AlarmMember {
            member_id: member.0,
            alarm: kind.into(),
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
        let context = self
            .frontend
            .admit("Maintenance/MoveLeader", &request)
            .await?;
        let target = Some(NodeId(request.get_ref().target_id)).filter(|id| id.0 != 0);
        let command = AdminCommand::Lead(target);
        let moved = self.frontend.gateway.admin(&command, &context).await;
        moved.map_err(errors::of_request)?;
        Ok(Response::new(MoveLeaderResponse {
            header: self.frontend.local_header().encode(),
        }))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        self.frontend.admit("Maintenance/Status", &request).await?;
        Ok(self.frontend.status())
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        self.frontend
            .admit("Maintenance/Defragment", &request)
            .await?;
        // etcd sends no header either.
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    type SnapshotStream = ReceiverStream<Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let admitted = self.frontend.admit("Maintenance/Snapshot", &request).await;
        let context = admitted.map_err(|status| refused_for_good(status, request.metadata()))?;
        let Ok(permit) = self.backups.clone().try_acquire_owned() else {
            let reason = format!(
                "etcdserver: {} backups are in progress: wait for them",
                backups_max()
            );
            return Err(not_done(Status::resource_exhausted(reason)));
        };
        let backup = self.format.send(&self.frontend, request.metadata(), permit);
        let backup = backup.await?;
        // The backup may contain users that this node did not know before.
        let checked = self.frontend.gateway.check_root(&context);
        checked.map_err(errors::of_request)?;
        Ok(Response::new(ReceiverStream::new(backup)))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        self.frontend.admit("Maintenance/Hash", &request).await?;
        let hashed = self.frontend.gateway.hash_keys(0).await;
        let (hash, ..) = hashed.map_err(errors::of_request)?;
        Ok(Response::new(HashResponse {
            header: self.frontend.local_header().encode(),
            hash: self.shown_hash(hash),
        }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        self.frontend.admit("Maintenance/HashKV", &request).await?;
        let revision = u64::try_from(request.get_ref().revision).unwrap_or(0);
        let hashed = self.frontend.gateway.hash_keys(revision).await;
        let (hash, revision, compacted) = hashed.map_err(errors::of_request)?;
        Ok(Response::new(HashKvResponse {
            header: self.frontend.local_header().encode(),
            hash: self.shown_hash(hash),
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
