//! A client's requests as a user who may write two keys. Each of them touches another key, or a lease that has one.

use std::sync::Arc;

use bytes::Bytes;
use sisyphus::{
    machine::{
        Access, AuthChange, AuthError, AuthenticatedUser, Caller, KeyRange, Op, Permission, ROOT,
        Refusal, Reply, Request, Txn,
    },
    node::RequestError,
    types::WriteIdentity,
};
use tokio::time::sleep;

use super::{ClientTask, LEASE_TTL_S, PAUSE, send};
use crate::{deployment::shards::history::violation, oracle::OracleResult};

/// The user, and its role.
pub(in crate::deployment) const GUEST: &str = "guest";

/// The lease with a key that no other client writes.
const LEASE: i64 = 7;
const LEASED_KEY: &str = "0";

/// Returns the changes after which the user may write `a` and `b`, and clients must log in. `hash` is that of its password.
pub(in crate::deployment) fn guest_setup(hash: Option<Bytes>) -> Vec<AuthChange> {
    let account = |name: &str| {
        let (user, role) = (name.to_owned(), name.to_owned());
        let (name, password) = (user.clone(), hash.clone());
        [
            AuthChange::AddUser { name, password },
            AuthChange::AddRole(role.clone()),
            AuthChange::GrantRole { user, role },
        ]
    };
    let (role, secret) = (GUEST.to_owned(), Bytes::from_static(&[1; 32]));
    let permission = Permission {
        key: "a".into(),
        range_end: "c".into(),
        access: Access::ReadWrite,
    };
    let last = [
        AuthChange::GrantPermission { role, permission },
        AuthChange::Enable { secret },
    ];
    [&account(ROOT)[..], &account(GUEST), &last].concat()
}

fn put(key: &'static str, lease: i64) -> Op {
    Op::PutLeased {
        key: key.into(),
        value: Some("of a user".into()),
        lease: Some(lease),
        want_previous: false,
    }
}

impl ClientTask {
    /// Checks that the requests are refused, if all nodes know of the shards. The history shows whether one had an effect.
    pub(super) async fn trespass(&mut self) -> OracleResult {
        if (self.site.nodes()).any(|node| node.host.data_shards().is_none()) {
            return Ok(());
        }
        let (id, ttl_s, floor) = (LEASE, LEASE_TTL_S, self.history.lock().shown);
        let leased = Request::Txn(Txn::of(put(LEASED_KEY, LEASE)));
        // Some runs have tiny bounds, and a second errand finds the lease and the users.
        let _ = (self.insist(Request::LeaseGrant { id, ttl_s }, Caller::Cluster)).await;
        let Ok(reply) = self.insist(leased.clone(), Caller::Cluster).await else {
            return Ok(());
        };
        self.applied(leased, reply.revision, Some(reply), floor)?;
        for change in guest_setup(None) {
            if let Err(Refusal::Auth(AuthError::TooMany)) =
                self.insist(Request::Auth(change), Caller::Cluster).await
            {
                return Ok(());
            }
        }
        let guest = Caller::User(Arc::new(AuthenticatedUser {
            name: GUEST.to_owned(),
            as_of: AuthenticatedUser::BY_CERTIFICATE,
        }));
        let txn = |success| {
            Request::Txn(Txn {
                success,
                ..Txn::default()
            })
        };
        for request in [
            Request::LeaseRevoke(LEASE),
            txn(vec![put("a", LEASE)]),
            txn(vec![put("f", 0)]),
            txn(vec![put("b", 0), put("f", 0)]),
            txn(vec![Op::delete(KeyRange::all())]),
        ] {
            let outcome = self.insist(request.clone(), guest.clone()).await;
            if outcome != Err(Refusal::Auth(AuthError::PermissionDenied)) {
                return Err(violation(format!("{request:?} of a user has {outcome:?}")));
            }
        }
        let _ = (self.insist(Request::Auth(AuthChange::Disable), Caller::Cluster)).await;
        Ok(())
    }

    /// Sends a request of a caller until it has an outcome.
    async fn insist(&mut self, request: Request, caller: Caller) -> Result<Reply, Refusal> {
        self.last.sequence += 1;
        let (id, session_start) = (self.last, 0);
        let identity = Some(WriteIdentity { id, session_start });
        loop {
            let (request, caller) = (request.clone(), caller.clone());
            let result = self.ask(move |gateway, context| {
                send(
                    gateway,
                    request,
                    context.identified_by(identity).for_caller(caller),
                )
            });
            match result.await {
                Some(Ok(written)) => return Ok(written.reply),
                Some(Err(RequestError::Refused(refusal))) => return Err(refusal),
                _ => sleep(PAUSE).await,
            }
        }
    }
}
