//! The calls of the service for repairs, for the tests of access.

use sisyphus::rpc::proto::repair::{
    KeepReplicaRequest, RebuildAfterRequest, ReconcileRequest, RecoverShardRequest,
    SystemVotersRequest, repair_client::RepairClient,
};
use tonic::{Status, transport::Channel};

use super::{Caller, access::as_caller};

/// Makes each call, and returns its refusal.
pub(super) async fn refusals(channel: Channel, caller: &Caller) -> Vec<Status> {
    let mut repair = RepairClient::new(channel);
    let keep = as_caller(caller, KeepReplicaRequest::default());
    let kept = repair.keep_replica(keep).await.unwrap_err();
    let reconcile = as_caller(caller, ReconcileRequest {});
    let reconciled = repair.reconcile(reconcile).await.unwrap_err();
    let rebuild = as_caller(caller, RebuildAfterRequest::default());
    let rebuilt = repair.rebuild_after(rebuild).await.unwrap_err();
    let voters = as_caller(caller, SystemVotersRequest::default());
    let limited = repair.system_voters(voters).await.unwrap_err();
    let recover = as_caller(caller, RecoverShardRequest::default());
    let recovered = repair.recover_shard(recover).await.unwrap_err();
    vec![kept, reconciled, rebuilt, limited, recovered]
}
