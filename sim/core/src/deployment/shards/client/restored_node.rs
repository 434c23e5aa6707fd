//! A client's last task: it restores a backup into a data directory with shards, and uses the node that starts on it.

use std::{error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    cluster::{Member, Members},
    config::HistoryLimit,
    env::{Clock, Lane, MemDisk, Transport},
    gateway::{Consistency, Gateway, RangePages},
    machine::{Caller, KeyRange, Op, Page, Query, Txn, VERSION},
    node::{DataDirRestore, Environment, Node, NodeConfig},
    rng::Rng,
    types::NodeId,
};
use tokio::time::sleep;

use super::{ClientTask, PAUSE, restores::Archive};
use crate::{
    deployment::{
        shards::history::{Observation, violation},
        site::limits,
    },
    oracle::OracleResult,
};

/// The timeout of each request. The node has no faults.
pub(in crate::deployment::shards) const TIMEOUT: Duration = Duration::from_secs(20);

/// The number of writes, which suffices for a leader to take them for a series.
const WRITES: usize = 40;

/// The network of a cluster with one member.
struct LoneTransport;

impl Transport for LoneTransport {
    fn send(&self, _: NodeId, _: Lane, _: Bytes) {}
}

/// Returns the settings of the only node of a restored cluster.
pub(in crate::deployment::shards) fn lone_config() -> NodeConfig {
    let node = NodeId(1);
    NodeConfig {
        cluster: 2,
        node,
        name: node.to_string(),
        data_dir_id: 1,
        founders: Members::founding([Member::new(node)]),
        returns: false,
        history: HistoryLimit::Forever,
        supported_version: VERSION,
        limits: limits(),
    }
}

/// Starts that node.
pub(in crate::deployment::shards) async fn start_lone(
    disk: Arc<MemDisk>,
    rng: Rng,
) -> Result<Node, Box<dyn Error>> {
    let environment = Environment {
        disk,
        transport: Arc::new(LoneTransport),
        clock: Clock::system(),
        rng,
        observer: None,
    };
    Ok(Node::start(lone_config(), environment).await?)
}

/// Restores a backup as `sicli backup restore --shards` does, and starts its only node.
async fn start(archive: &Archive, shards: u32, rng: Rng) -> Result<Node, Box<dyn Error>> {
    let disk = Arc::new(MemDisk::new());
    let restore = DataDirRestore::begin(lone_config(), disk.clone()).await?;
    let mut restore = restore.into_shards(shards).await?;
    for piece in &archive.pieces {
        restore.add_piece(piece).await?;
    }
    restore.finish().await?.accept_sealed().await?;
    start_lone(disk, rng).await
}

/// Returns the keys of a restored node. Errors: also a revision that does not follow `floor`, or that watches cannot reach.
async fn read_and_write(node: Node, floor: u64) -> Result<Page, Box<dyn Error>> {
    let gateway = Gateway::new(node, Clock::system(), limits());
    let context = || gateway.context(TIMEOUT).for_caller(Caller::Cluster);
    let mut pages = RangePages::new(Query::of(KeyRange::all()), Consistency::Linearizable);
    let mut read = gateway.next_page(&mut pages, &context()).await?;
    while !pages.is_complete() {
        let next = gateway.next_page(&mut pages, &context()).await?.page;
        read.page.kvs.extend(next.kvs);
        read.page.more = next.more;
    }
    let mut revisions = vec![floor, read.revision];
    for _ in 0..WRITES {
        let put = Txn::of(Op::put("a".into(), "restored".into()));
        revisions.push(gateway.write(put, &context()).await?.reply.revision);
    }
    let reader = gateway.event_reader(&Caller::Cluster)?;
    gateway.await_resolved(&reader).await;
    revisions.push(reader.resolved() + 1);
    match revisions.is_sorted_by(|one, next| one < next) {
        true => Ok(read.page),
        false => Err(format!("its revisions do not rise: {revisions:?}").into()),
    }
}

impl ClientTask {
    /// Shows the keys of the restored node to the history, as those at the revision of the backup.
    pub(super) async fn start_restored(&mut self) -> OracleResult {
        self.machine = None;
        let archive = loop {
            match self.ask(|gateway, _| Archive::begin(gateway)).await {
                Some(Some(archive)) => break archive,
                _ => sleep(PAUSE).await,
            }
        };
        let failed = |error: Box<dyn Error>| violation(format!("a restored node: {error}"));
        let (shards, rng) = (*self.source.rng.pick(&[2, 3]), self.source.rng.fork("node"));
        let node = (Box::pin(start(&archive, shards, rng)).await).map_err(failed)?;
        let floor = self.history.lock().shown;
        let page = (Box::pin(read_and_write(node.clone(), floor)).await).map_err(failed)?;
        node.stop();
        let all = Query::of(KeyRange::all());
        (self.history.lock()).observe(Observation::Range(all, archive.revision, page));
        Ok(())
    }
}
