//! The permission that each gRPC method and each HTTP route needs once clients must authenticate.
//!
//! A request gets its caller only by naming its row here. Whatever has no row is refused.
//!
//! A node that has just started may not know the current users. So it authorises no request from its own state until it has caught
//! up. The leader checks the caller of every change of members or leadership again.

use super::auth::{Authenticator, Credentials};
use crate::{
    gateway::{Gateway, RequestContext, admission::WorkClass},
    machine::{AuthStore, Caller},
    node::RequestError,
};

/// The callers that may send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Everybody: probes, the login, and what nodes ask before there is a leader who could check one.
    Nothing,
    /// Users. The state machine checks their keys and leases, as of the state that it reads or changes.
    Keys,
    /// As for `Keys`, but for each message of a stream. The stream itself is not refused, as in etcd.
    Messages,
    /// All users. A node that has found no leader since its start judges by those that it knows, so that it can be inspected.
    KnownLogin,
    /// All users.
    Login,
    /// Administrators.
    Root,
}

/// The rows, by the service and the name of a method, or by the path of a route. The most frequent ones are first.
const TABLE: &[(&str, Need)] = &[
    ("KV/Range", Need::Keys),
    ("KV/Put", Need::Keys),
    ("KV/Txn", Need::Keys),
    ("KV/DeleteRange", Need::Keys),
    ("KV/RangeStream", Need::Keys),
    ("KV/Compact", Need::Root),
    ("/v1/kv/{*key}", Need::Keys),
    ("/v1/kv", Need::Keys),
    ("/put", Need::Keys),
    ("/get", Need::Keys),
    ("/delete", Need::Keys),
    ("/v1/config", Need::Root),
    ("/v1/prefixes", Need::Root),
    ("/v1/members/{id}/config", Need::Root),
    ("/v1/members/{id}/traffic", Need::Root),
    ("/v1/members/{id}/clients", Need::Root),
    // The row of the gRPC method applies.
    ("/v3/{*method}", Need::Nothing),
    ("Watch/Watch", Need::Messages),
    ("Lease/LeaseGrant", Need::Keys),
    ("Lease/LeaseRevoke", Need::Keys),
    ("Lease/LeaseKeepAlive", Need::Messages),
    ("Lease/LeaseTimeToLive", Need::Login),
    ("Lease/LeaseLeases", Need::Login),
    ("Lock/Lock", Need::Keys),
    ("Lock/Unlock", Need::Keys),
    ("Election/Campaign", Need::Keys),
    ("Election/Proclaim", Need::Keys),
    ("Election/Leader", Need::Keys),
    ("Election/Observe", Need::Keys),
    ("Election/Resign", Need::Keys),
    ("Cluster/MemberList", Need::KnownLogin),
    ("Cluster/MemberAdd", Need::Root),
    ("Cluster/MemberRemove", Need::Root),
    ("Cluster/MemberUpdate", Need::Root),
    ("Cluster/MemberPromote", Need::Root),
    ("Maintenance/Status", Need::KnownLogin),
    // The state machine lets only administrators change one.
    ("Maintenance/Alarm", Need::Login),
    ("Maintenance/Defragment", Need::Root),
    ("Maintenance/Hash", Need::Root),
    ("Maintenance/HashKV", Need::Root),
    ("Maintenance/Snapshot", Need::Root),
    ("Maintenance/MoveLeader", Need::Root),
    ("Maintenance/Downgrade", Need::Root),
    // They show no more than `/v1/status`.
    ("Discovery/Members", Need::Nothing),
    ("Discovery/Status", Need::Nothing),
    ("Shards/List", Need::Login),
    ("Shards/Place", Need::Root),
    ("Shards/Split", Need::Root),
    ("Repair/KeepReplica", Need::Root),
    ("Repair/Reconcile", Need::Root),
    ("Repair/RecoverShard", Need::Root),
    ("Repair/RebuildAfter", Need::Root),
    ("Repair/SystemVoters", Need::Root),
    ("Mirror/Verify", Need::Root),
    ("Mirror/Promote", Need::Root),
    ("Mirror/CancelPromotion", Need::Root),
    ("Auth/Authenticate", Need::Nothing),
    ("Auth/AuthStatus", Need::Root),
    // Users read only themselves and their own roles.
    ("Auth/UserGet", Need::Login),
    ("Auth/RoleGet", Need::Login),
    ("Auth/AuthEnable", Need::Root),
    ("Auth/AuthDisable", Need::Root),
    ("Auth/UserAdd", Need::Root),
    ("Auth/UserList", Need::Root),
    ("Auth/UserDelete", Need::Root),
    ("Auth/UserChangePassword", Need::Root),
    ("Auth/UserGrantRole", Need::Root),
    ("Auth/UserRevokeRole", Need::Root),
    ("Auth/RoleAdd", Need::Root),
    ("Auth/RoleList", Need::Root),
    ("Auth/RoleDelete", Need::Root),
    ("Auth/RoleGrantPermission", Need::Root),
    ("Auth/RoleRevokePermission", Need::Root),
    // The standard services for health and reflection ask nobody.
    ("ServerReflection/ServerReflectionInfo", Need::Nothing),
    ("Health/Check", Need::Nothing),
    ("Health/Watch", Need::Nothing),
    ("/livez", Need::Nothing),
    ("/readyz", Need::Nothing),
    ("/livez/{check}", Need::Nothing),
    ("/readyz/{check}", Need::Nothing),
    ("/startupz", Need::Nothing),
    ("/health", Need::Nothing),
    ("/version", Need::Nothing),
    ("/metrics", Need::Nothing),
    ("/v1/status", Need::Nothing),
    ("/v1/members/{id}/status", Need::Nothing),
    ("/v1/health", Need::Nothing),
    ("/v1/events", Need::Nothing),
    ("/v1/members/{id}/health", Need::Nothing),
    ("/v1/members/{id}/events", Need::Nothing),
    ("/v1/members/{id}/charts", Need::Nothing),
    ("/v1/members/{id}/metrics", Need::Nothing),
    ("/ui", Need::Nothing),
    ("/ui/", Need::Nothing),
];

/// The methods beside those of administrators and probes that keep a client's state alive, or free space.
const URGENT: [&str; 4] = [
    "Lease/LeaseKeepAlive",
    "Lease/LeaseRevoke",
    "KV/DeleteRange",
    "Lock/Unlock",
];

/// The way in which a call lasts as long as its client wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastingCall {
    /// Its messages may begin at any time.
    Stream,
    /// It waits for a lock, and ends by its own rules.
    Queued,
    /// It has one request, and responses at any time.
    Subscription,
}

impl LastingCall {
    /// Returns the kind of a call with this path; `None` if it ends with its one response.
    pub fn of(path: &str) -> Option<LastingCall> {
        match row_of(path) {
            "Watch/Watch"
            | "Lease/LeaseKeepAlive"
            | "Health/Watch"
            | "ServerReflection/ServerReflectionInfo" => Some(LastingCall::Stream),
            "Lock/Lock" | "Election/Campaign" => Some(LastingCall::Queued),
            "Election/Observe" => Some(LastingCall::Subscription),
            _ => None,
        }
    }
}

/// Returns the name of the row of a path.
fn row_of(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |(_, method)| method)
}

/// Returns the class of a call or a request with this path.
pub fn class_of(path: &str) -> WorkClass {
    let method = row_of(path);
    match Need::of(method) {
        Ok(Need::Root | Need::KnownLogin | Need::Nothing) => WorkClass::Urgent,
        _ if URGENT.contains(&method) => WorkClass::Urgent,
        _ => WorkClass::Usual,
    }
}

impl Need {
    /// Returns the row of a method or route. Errors: it has none.
    pub fn of(name: &str) -> Result<Need, RequestError> {
        let row = TABLE.iter().find(|(known, _)| *known == name);
        let missing = || RequestError::Invalid(format!("no permission is defined for {name}"));
        row.map(|(_, need)| *need).ok_or_else(missing)
    }

    /// Returns the context of a request with the caller that its credentials prove. Errors: that caller may not send it.
    pub async fn admit(
        self,
        (gateway, auth): (&Gateway, &Authenticator),
        credentials: &Credentials,
        context: RequestContext,
    ) -> Result<RequestContext, RequestError> {
        if self == Need::Nothing {
            return Ok(context);
        }
        let caller = auth.current_caller(credentials, &context).await?;
        let context = context.for_caller(caller);
        self.check(gateway, &context).await?;
        Ok(context)
    }

    /// Errors: the caller of a request may not send it.
    pub async fn check(
        self,
        gateway: &Gateway,
        context: &RequestContext,
    ) -> Result<(), RequestError> {
        if self == Need::KnownLogin
            && !gateway.has_caught_up()
            && gateway.await_leader(context).await
        {
            // A node that cannot catch up is to be inspected too.
            let _ = Box::pin(gateway.recent_settings(context)).await;
        }
        let settings = match self.is_decided_here() {
            true => gateway.recent_settings(context).await?,
            false => gateway.settings(),
        };
        if self.permits(&settings.auth, &context.caller) {
            return Ok(());
        }
        if gateway.await_leader(context).await {
            // This node may not know yet that the permission was granted. Without an answer, what it knows counts.
            let _ = Box::pin(gateway.latest_settings(context)).await;
        }
        match self {
            Need::Root => gateway.check_root(context),
            _ => gateway.check_user(context),
        }
    }

    /// Returns true if no later check may follow. Then the users of a node that has just started must not decide.
    fn is_decided_here(self) -> bool {
        matches!(self, Need::Login | Need::Root)
    }

    fn permits(self, auth: &AuthStore, caller: &Caller) -> bool {
        match self {
            Need::Nothing | Need::Messages => true,
            // Strangers do not even reach the log.
            Need::Keys => *caller != Caller::Anonymous || !auth.is_enabled(),
            Need::KnownLogin | Need::Login => auth.check_user(caller).is_ok(),
            Need::Root => auth.check_root(caller).is_ok(),
        }
    }
}
