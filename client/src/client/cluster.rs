//! Administrative commands: membership, leadership and shards. A command of unknown outcome is not retried; the
//! list of members shows whether it was executed.

use tonic::transport::Channel;

use super::{Client, ClientError, call::AttemptMetadata, discovery};
use crate::{
    rpc::proto::etcdserverpb::{
        AlarmMember, AlarmRequest, Member, MemberAddRequest, MemberListRequest, MemberListResponse,
        MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest,
        alarm_request::AlarmAction, cluster_client::ClusterClient,
        maintenance_client::MaintenanceClient,
    },
    rpc::proto::repair::{
        KeepReplicaRequest, RebuildAfterRequest, ReconcileRequest, RecoverShardRequest,
        RecoverShardResponse, SystemVotersRequest, repair_client::RepairClient,
    },
    rpc::proto::shards::{
        ListRequest, PlaceRequest, ShardMap, SplitRequest, place_request,
        shards_client::ShardsClient,
    },
    types::NodeId,
};

impl Client {
    /// Returns the current members.
    pub async fn members(&mut self) -> Result<MemberListResponse, ClientError> {
        self.list(true).await
    }

    /// Returns the members as the endpoint knows them. The list may be stale; it is available without a leader.
    pub async fn known_members(&mut self) -> Result<MemberListResponse, ClientError> {
        self.list(false).await
    }

    async fn list(&mut self, linearizable: bool) -> Result<MemberListResponse, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = move || metadata.clone().request(MemberListRequest { linearizable });
            discovery::members(channel, request)
        };
        self.read(send).await
    }

    /// Adds a node, or replaces a member by it. Returns the new member, unless it was removed in the meantime,
    /// and all members.
    pub async fn add_member(
        &mut self,
        request: &MemberAddRequest,
    ) -> Result<(Option<Member>, Vec<Member>), ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(request.clone());
            async move { ClusterClient::new(channel).member_add(request).await }
        };
        let added = self.admin(send).await?;
        Ok((added.member, added.members))
    }

    /// Removes a member. Returns the remaining ones.
    pub async fn remove_member(&mut self, id: NodeId) -> Result<Vec<Member>, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(MemberRemoveRequest { id: id.0 });
            async move { ClusterClient::new(channel).member_remove(request).await }
        };
        Ok(self.admin(send).await?.members)
    }

    /// Updates the addresses of a member. Returns all members.
    pub async fn update_member(
        &mut self,
        request: &MemberUpdateRequest,
    ) -> Result<Vec<Member>, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(request.clone());
            async move { ClusterClient::new(channel).member_update(request).await }
        };
        Ok(self.admin(send).await?.members)
    }

    /// Promotes a learner to voter. Returns all members.
    pub async fn promote_member(&mut self, id: NodeId) -> Result<Vec<Member>, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(MemberPromoteRequest { id: id.0 });
            async move { ClusterClient::new(channel).member_promote(request).await }
        };
        Ok(self.admin(send).await?.members)
    }

    /// Returns the shards as one endpoint knows them.
    pub async fn shards(&mut self) -> Result<ShardMap, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(ListRequest::default());
            async move { ShardsClient::new(channel).list(request).await }
        };
        self.read(send).await
    }

    /// Begins to split a cluster with one shard into so many, which cannot be undone once [`Self::shards`] shows them. With 1 it
    /// cancels a split that is not that far.
    pub async fn split(&mut self, shards: u32) -> Result<ShardMap, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(SplitRequest { shards });
            async move { ShardsClient::new(channel).split(request).await }
        };
        // It may be repeated like a read.
        self.read(send).await
    }

    /// Changes the members that store the shards. [`Self::shards`] shows when the replicas have moved.
    pub async fn place(
        &mut self,
        command: place_request::Command,
    ) -> Result<ShardMap, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let command = Some(command);
            let request = metadata.request(PlaceRequest { command });
            async move { ShardsClient::new(channel).place(request).await }
        };
        // It may be repeated like a read.
        self.read(send).await
    }

    /// Ends the dispute about a shard: the replicas that differ from that of `member` are replaced. That member must be among the
    /// endpoints.
    pub async fn keep_replica(&mut self, shard: u32, member: NodeId) -> Result<(), ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let member_id = member.0;
            let request = metadata.request(KeepReplicaRequest { shard, member_id });
            async move { RepairClient::new(channel).keep_replica(request).await }
        };
        // It may be repeated like a read.
        self.read(send).await.map(drop)
    }

    /// Has all shards take the leases and users of shard 0, after one of them has lost committed entries. Compacts all history, and
    /// returns the revision at which the shards continue.
    pub async fn reconcile_shards(&mut self) -> Result<u64, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(ReconcileRequest {});
            async move { RepairClient::new(channel).reconcile(request).await }
        };
        // It may be repeated like a read.
        Ok(self.read(send).await?.revision)
    }

    /// Has a shard that has lost its majority for good continue from the replica of a member; with 0, from the most recent one. Unless
    /// that `is_confirmed`, it only returns what may be lost.
    pub async fn recover_shard(
        &mut self,
        shard: u32,
        member_id: u64,
        is_confirmed: bool,
    ) -> Result<RecoverShardResponse, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(RecoverShardRequest {
                shard,
                member_id,
                is_confirmed,
            });
            async move { RepairClient::new(channel).recover_shard(request).await }
        };
        match is_confirmed {
            true => self.admin(send).await,
            false => self.read(send).await,
        }
    }

    /// Sets the time after which the replicas of a member that is down are rebuilt on others, if one is given. Returns the time in
    /// force. Both are in seconds, and 0 stands for never.
    pub async fn rebuild_after(&mut self, seconds: Option<u64>) -> Result<u64, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(RebuildAfterRequest { seconds });
            async move { RepairClient::new(channel).rebuild_after(request).await }
        };
        // It may be repeated like a read.
        Ok(self.read(send).await?.seconds)
    }

    /// Sets the number of members that vote in shard 0, if one is given. Returns the number in force. In both, 0 stands for all.
    pub async fn system_voters(&mut self, count: Option<u32>) -> Result<u32, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(SystemVotersRequest { count });
            async move { RepairClient::new(channel).system_voters(request).await }
        };
        // It may be repeated like a read.
        Ok(self.read(send).await?.count)
    }

    /// Returns the active alarms as the endpoint knows them.
    #[doc(hidden)]
    pub async fn alarms(&mut self) -> Result<Vec<AlarmMember>, ClientError> {
        self.alarm(AlarmRequest::default()).await
    }

    /// Ends an alarm, unless its cause lasts.
    #[doc(hidden)]
    pub async fn disarm(&mut self, alarm: &AlarmMember) -> Result<(), ClientError> {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        self.alarm(request).await.map(drop)
    }

    async fn alarm(&mut self, request: AlarmRequest) -> Result<Vec<AlarmMember>, ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(request);
            async move { MaintenanceClient::new(channel).alarm(request).await }
        };
        // It may be repeated like a read.
        Ok(self.read(send).await?.alarms)
    }

    /// Transfers leadership to `to`, or to the most up-to-date voter if it is `None`. Waits until the new leader
    /// is elected.
    pub async fn move_leader(&mut self, to: Option<NodeId>) -> Result<(), ClientError> {
        let send = |channel: Channel, metadata: AttemptMetadata| {
            let request = metadata.request(MoveLeaderRequest {
                target_id: to.map_or(0, |to| to.0),
            });
            async move { MaintenanceClient::new(channel).move_leader(request).await }
        };
        self.admin(send).await.map(drop)
    }
}
