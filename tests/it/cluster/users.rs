//! A restarted node, whose last flush is older than the users.

use sisyphus::{
    config::Limits,
    machine::{AuthChange, AuthError, Caller, ROOT, Refusal},
    node::RequestError,
    types::NodeId,
};

use crate::cluster::harness::{Cluster, PATIENCE, put};

/// Returns a cluster with users and lease 1, of which node 1 knows nothing at the moment.
async fn restarted() -> Cluster {
    let mut cluster = Cluster::new(3, Limits::default()).await;
    let gateway = cluster.at(1);
    let context = gateway.context(PATIENCE);
    gateway.grant_lease(1, 600, &context).await.unwrap();
    for change in [
        AuthChange::AddUser {
            name: ROOT.to_owned(),
            password: None,
        },
        AuthChange::GrantRole {
            user: ROOT.to_owned(),
            role: ROOT.to_owned(),
        },
        AuthChange::Enable { secret: "s".into() },
    ] {
        gateway.change_users(change, &context).await.unwrap();
    }
    cluster.power_loss(NodeId(1));
    cluster.start(NodeId(1)).await;
    assert!(!cluster.at(1).settings().auth.is_enabled());
    cluster
}

const NO_USER: RequestError = RequestError::Refused(Refusal::Auth(AuthError::UserEmpty));

#[tokio::test]
async fn a_stranger_is_not_an_administrator() {
    let cluster = restarted().await;
    let context = cluster.at(1).context(PATIENCE);
    assert_eq!(cluster.at(1).confirm_root(&context).await, Err(NO_USER));
}

#[tokio::test]
async fn a_stranger_does_not_renew_a_lease() {
    let cluster = restarted().await;
    let context = cluster.at(1).context(PATIENCE);
    assert_eq!(cluster.at(1).keep_alive(1, &context).await, Err(NO_USER));
}

#[tokio::test]
async fn a_permitted_write_is_not_refused() {
    let cluster = restarted().await;
    let context = cluster.at(1).context(PATIENCE).for_caller(Caller::Cluster);
    assert_ne!(
        cluster.at(1).write(put("k", "v"), &context).await,
        Err(NO_USER)
    );
}
