//! Disasters: a cluster loses its majority or all of its disks, and an operator founds the next one.
//!
//! The world of the lost cluster ends, with its clients and faults. The operator's tools run ([`remedies`]), and another
//! world continues the plan ([`succession`]). It has the same trace and the same place of backups. Its oracles are fresh,
//! except that their reference store is the old one up to the restored entry.
//!
//! [`divergence`] and [`wrong_value`] are smaller disasters: the hash or the data of one replica is wrong. [`disputes`]
//! follows both.

mod disputes;
mod divergence;
mod former_members;
mod remedies;
mod succession;
mod wrong_value;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    gateway::{Consistency, SHARD},
    machine::{Caller, KeyRange, Query, ROOT},
    rpc::proto::etcdserverpb::{AuthUserListRequest, AuthenticateRequest, auth_server::Auth},
    types::{NodeId, Revision},
};
use tokio::{sync::Notify, time::sleep};
use tonic::Request;

pub(super) use self::{disputes::Falsifier, remedies::is_unfit_survivor};
use super::{World, WorldLink, backups::RestoreInput};
use crate::{
    api::{ApiOperation, ApiRequest, ApiResponse, Credential, ROOT_PASSWORD},
    draw::{Stream, draw},
    oracle::Violation,
    plan::{DisasterRemedy, FaultKind},
};

/// The member of an alarm for the whole cluster.
pub(crate) const WHOLE_CLUSTER: NodeId = NodeId(0);

/// The travel times of the operator's logins.
const LOGIN: Stream = Stream::new("operator login");

/// The time that a node has for a request of the operator.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(100);

/// The most logins before a disaster. An administrator may not have enabled them yet.
const LOGINS_MAX: usize = 30;

/// The pause between two such requests.
const PAUSE: Duration = Duration::from_millis(10);

/// The state of a world's disasters.
pub(crate) struct Disasters {
    world: WorldLink,
    /// The worlds of the lost clusters, the first one first.
    ancestors: Mutex<Vec<Arc<World>>>,
    /// The disaster that has struck, until the run handles it.
    struck: Mutex<Option<Disaster>>,
    /// Notified when one strikes.
    strikes: Notify,
    /// The number of events that the clients of lost clusters have recorded.
    earlier_events: Mutex<usize>,
}

/// A disaster that has struck.
pub(crate) struct Disaster {
    /// The index of the fault in the plan.
    fault: usize,
    remedy: DisasterRemedy,
    power_losses: u64,
    /// The data that the operator had fetched from the cluster.
    download: Option<RestoreInput>,
    /// A token that the cluster has issued for the root user.
    token: Option<String>,
}

impl Disasters {
    pub(in crate::world) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Disasters {
            world,
            ancestors: Mutex::default(),
            struck: Mutex::default(),
            strikes: Notify::new(),
            earlier_events: Mutex::default(),
        })
    }

    /// Lets the operator fetch what the remedy of the fault with this index needs, and then the disaster strike.
    pub(super) async fn prepare_disaster(self: Arc<Self>, fault: usize) {
        let world = &self.world.get();
        let FaultKind::Disaster {
            remedy,
            power_losses,
        } = world.plan.faults[fault].what
        else {
            return;
        };
        let (mut download, mut token) = (None, None);
        if let DisasterRemedy::Restore { restore, .. } = remedy {
            // The key of a JWT is part of the configuration, which the next cluster shares.
            if world.plan.users && !world.plan.api.jwt {
                token = self.insist_on_login(LOGINS_MAX).await;
            }
            if restore.source.needs_cluster() {
                let obtained = world
                    .backups
                    .obtain(restore.source, &world.operator_rng(fault))
                    .await;
                download = obtained.unwrap_or_else(|violation| {
                    world.report(violation);
                    None
                });
            }
        }
        if !world.nemesis.is_healed() && !world.has_failed() {
            self.struck.lock().get_or_insert(Disaster {
                fault,
                remedy,
                power_losses,
                download,
                token,
            });
            self.strikes.notify_one();
        }
    }

    /// Waits until a disaster strikes.
    pub(crate) async fn await_disaster(&self) -> Disaster {
        loop {
            if let Some(disaster) = self.struck.lock().take() {
                return disaster;
            }
            self.strikes.notified().await;
        }
    }

    /// Returns the first token that so many logins yield, during the faults.
    async fn insist_on_login(self: &Arc<Self>, attempts: usize) -> Option<String> {
        let world = &self.world.get();
        let attempt = |number, _| async move {
            let token = self.log_in().await;
            (token.is_some() || number + 1 >= attempts || world.nemesis.is_healed())
                .then_some(token)
        };
        world.at_each_node(attempt).await?
    }

    /// Returns a token of the root user, if clients have to log in and the leader issues one.
    async fn log_in(self: &Arc<Self>) -> Option<String> {
        let world = &self.world.get();
        let leader = world.group(SHARD, |group| group.leader())?;
        let operation = ApiOperation {
            credential: Credential::Missing,
            request: ApiRequest::Authenticate(AuthenticateRequest {
                name: ROOT.to_owned(),
                password: ROOT_PASSWORD.to_owned(),
            }),
            further: Vec::new(),
            requires_leader: false,
            identity: None,
            timeout_ms: None,
            cancel_ms: Some(REQUEST_TIMEOUT.as_millis() as u64),
        };
        let way = draw(world.seed.get(), LOGIN, world.now_us());
        match world.api.call(leader, &operation, None, way).await {
            Ok(ApiResponse::Authenticate(response)) => Some(response.token),
            _ => None,
        }
    }

    /// Checks that a restored founder shows no revision below `least`, from its first response on.
    async fn check_first_revision(self: Arc<Self>, node: NodeId, least: Revision) {
        let world = &self.world.get();
        while world.is_present(node) {
            let response = world.serve(node, true, |_, services| async move {
                let (gateway, key) = (&services.gateway, Bytes::from_static(b"any"));
                let context = gateway.context(REQUEST_TIMEOUT).for_caller(Caller::Cluster);
                let query = Query::of(KeyRange::single(key));
                gateway.query(query, Consistency::Stale(0), &context).await
            });
            if let Some(response) = response
                && let Ok(Ok(reply)) = response.await
            {
                if reply.revision < least {
                    let what = format!(
                        "after a restore {node} shows revision {}, but clients may have seen {}",
                        reply.revision,
                        least - 1
                    );
                    world.report(Violation::new("REST", what));
                }
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Checks that a token of the lost cluster is refused, once this one has issued its own.
    async fn check_old_token(self: Arc<Self>, token: String) {
        let world = &self.world.get();
        if self.insist_on_login(usize::MAX).await.is_none() {
            return;
        }
        for node in world.node_ids() {
            let mut request = Request::new(AuthUserListRequest {});
            let value = token.parse().expect("a token is text");
            request.metadata_mut().insert("token", value);
            let response = world.serve(node, true, |_, services| async move {
                let settings = || services.gateway.settings();
                let before = settings();
                let is_accepted = services.auth.user_list(request).await.is_ok();
                // Without authentication a token is not looked at.
                is_accepted && before.auth.is_enabled() && before.auth == settings().auth
            });
            if let Some(response) = response
                && response.await == Ok(true)
            {
                let what = format!("after a restore {node} accepts a token of the lost cluster");
                return world.report(Violation::new("REST", what));
            }
        }
        world.saw("a token of a lost cluster was refused");
    }
}
