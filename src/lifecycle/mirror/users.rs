//! The users and roles of the source. Its API does not reveal the hashes of passwords, so they are read from a snapshot.

use tonic::Code;

use super::{
    Mirror,
    import::{TransferFailure, download},
    setback,
    source::{CallMode, SourceError, SourceMember},
};
use crate::{
    backup::SentSnapshot,
    gateway::GatewayResult,
    machine::{AuthStore, MirrorCommand, SnapshotAudit, SourceKind},
    migration::{ImportError, ScratchSpace, read_users},
    proto::etcdserverpb::{self as pb, auth_client::AuthClient},
};

impl Mirror {
    /// Gives the mirror the present users and roles of the source.
    pub(super) async fn copy_users(&self, member: &SourceMember<'_>) -> GatewayResult {
        let mut users = AuthStore::default();
        if member.has_users_or_roles().await? {
            let read = self.read_users(member).await;
            users = read.map_err(|error| setback(format!("cannot copy the users: {error}")))?;
        }
        self.commit(MirrorCommand::Users(users)).await.map(drop)
    }

    /// Copies the users if the source has begun to require logins. Until then the mirror shows its keys to everybody.
    pub(super) async fn require_logins_in_time(&self, member: &SourceMember<'_>) -> GatewayResult {
        if !self.gateway.settings().auth.is_enabled() && member.requires_logins().await? {
            self.copy_users(member).await?;
        }
        Ok(())
    }

    async fn read_users(&self, member: &SourceMember<'_>) -> Result<AuthStore, TransferFailure> {
        let mut snapshot = member.snapshot().await?;
        if member.kind() == SourceKind::Etcd {
            let (disk, reserve_bytes) = self.link.host.scratch_space();
            let first = snapshot.next().await?;
            let file = download(first, snapshot, &ScratchSpace::new(disk, reserve_bytes)).await?;
            return Ok(read_users(file).await?);
        }
        // In our format they precede the keys.
        let mut sent = SentSnapshot::default();
        let mut audit = SnapshotAudit::default();
        loop {
            sent.push(&snapshot.next().await?.ok_or(ImportError::NoChecksum)?);
            while let Some(piece) = sent.next_piece()? {
                audit.add_piece(&piece).await?;
                if let Some(users) = audit.users() {
                    return Ok(users);
                }
            }
        }
    }
}

impl SourceMember<'_> {
    async fn has_users_or_roles(&self) -> Result<bool, SourceError> {
        let send = |to, request| async { AuthClient::new(to).user_list(request).await };
        let users = (self.call(CallMode::Own, pb::AuthUserListRequest {}, send)).await?;
        let send = |to, request| async { AuthClient::new(to).role_list(request).await };
        let roles = (self.call(CallMode::Own, pb::AuthRoleListRequest {}, send)).await?;
        Ok(!users.users.is_empty() || !roles.roles.is_empty())
    }

    async fn requires_logins(&self) -> Result<bool, SourceError> {
        if self.kind() == SourceKind::Sisyphus {
            let send = |to, request| async { AuthClient::new(to).auth_status(request).await };
            let status = self.call(CallMode::Own, pb::AuthStatusRequest {}, send);
            return Ok(status.await?.enabled);
        }
        // etcd 3.4 lacks that call, and later releases pass it through their log. A login without a name costs nothing.
        let send = |to, request| async { AuthClient::new(to).authenticate(request).await };
        let nobody = pb::AuthenticateRequest::default();
        match self.call(CallMode::Own, nobody, send).await {
            Err(error) if error.code() == Some(Code::FailedPrecondition) => Ok(false),
            Err(error) if !error.is_refusal() => Err(error),
            _ => Ok(true),
        }
    }
}
