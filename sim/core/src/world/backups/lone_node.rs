//! A cluster of one node without faults, beside the world. It starts on the result of a restore or of an import.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    config::Config,
    env::{MemDisk, task::Tasks},
    gateway::{Consistency, Gateway, GatewayError, RangePages, RequestContext},
    lifecycle::{founding_member, node_config},
    machine::{Caller, Expiry, KeyRange, KeyValue, Op, Query, Txn},
    node::{Node, NodeConfig},
    rng::Rng,
    types::Revision,
};

use crate::{oracle::backups::RestoredImage, server::LocalPeers, trace::describe_difference};

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The number of writes, which suffices for a leader to take them for a series.
const WRITES: usize = 40;

/// The node. It stops when it is dropped.
pub(in crate::world) struct LoneNode {
    pub host: Node,
    pub gateway: Gateway,
    _tasks: Tasks,
}

/// Returns the settings of the node.
fn lone_settings() -> Config {
    let text = "cluster = 'lone'\nnode = 1\nhistory = 'forever'\nlimits = { tick_ms = 50, election_ticks = 5 }\n\
members = [{ id = 1, peer = 'lone:1', client = 'lone:2' }]";
    Config::load(text, Vec::new()).expect("a valid configuration")
}

/// Returns the owner that a restore or an import gives to its directory.
pub(in crate::world) fn lone_config() -> NodeConfig {
    let config = lone_settings();
    node_config(&config, &founding_member(&config, &Rng::new(0)))
}

impl LoneNode {
    /// Starts the node. Errors: the reason why it does not.
    pub async fn start(disk: Arc<MemDisk>, rng: Rng) -> Result<LoneNode, String> {
        let started = LocalPeers::isolated()
            .start(lone_settings().into(), disk, rng)
            .await;
        let node = started.map_err(|error| error.to_string())?;
        Ok(LoneNode {
            host: node.host,
            gateway: node.gateway,
            _tasks: node.tasks,
        })
    }

    /// Returns the context of a request.
    pub fn context(&self) -> RequestContext {
        self.gateway.context(TIMEOUT).for_caller(Caller::Cluster)
    }

    /// Checks that it has the keys of an image, and that its revisions rise from there. Errors: the difference.
    pub(super) async fn check_continues(&self, image: &RestoredImage) -> Result<(), String> {
        let (mut keys, revision) = self.read_all().await.map_err(|error| error.to_string())?;
        // Keys with deadlines may have expired since the start.
        let lasts = |kv: &KeyValue| Expiry::of(kv.lease).is_none();
        keys.retain(lasts);
        let wanted = Vec::from_iter(image.keys.iter().filter(|kv| lasts(kv)).cloned());
        if keys != wanted {
            return Err(describe_difference(&keys, &wanted));
        }
        let later = self.write().await.map_err(|error| error.to_string())?;
        let revisions = [&[image.revision, revision], &later[..]].concat();
        match revisions.is_sorted_by(|one, next| one < next) {
            true => Ok(()),
            false => Err(format!("its revisions do not rise: {revisions:?}")),
        }
    }

    async fn read_all(&self) -> Result<(Vec<KeyValue>, Revision), GatewayError> {
        let mut pages = RangePages::new(Query::of(KeyRange::all()), Consistency::Linearizable);
        let mut first = self.gateway.query_page(&mut pages, &self.context()).await?;
        while !pages.is_complete() {
            let next = self.gateway.query_page(&mut pages, &self.context()).await?;
            first.page.kvs.extend(next.page.kvs);
        }
        Ok((first.page.kvs, first.revision))
    }

    /// Returns the revisions of some writes, and then the first one that watches cannot have yet.
    async fn write(&self) -> Result<Vec<Revision>, GatewayError> {
        let mut revisions = Vec::new();
        for _ in 0..WRITES {
            let put = Txn::of(Op::put("a".into(), "restored".into()));
            revisions.push(
                self.gateway
                    .transact(put, &self.context())
                    .await?
                    .reply
                    .revision,
            );
        }
        let reader = self.gateway.event_reader(&Caller::Cluster)?;
        self.gateway.await_resolved(&reader).await;
        revisions.push(reader.resolved() + 1);
        Ok(revisions)
    }
}

impl Drop for LoneNode {
    fn drop(&mut self) {
        self.host.stop();
    }
}
