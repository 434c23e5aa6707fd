//! The final audit: the history of the clients, and the contents and files of every store.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{KeyRange, Page, Query, QueryError, RangeEnd, Reader, Refusal},
    node::{Node, Status},
    types::{NodeId, Revision, ShardId, key_after},
};
use tokio::time::sleep;

use super::Judge;
use crate::{
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    world::{POLL, inspections::unreadable, replicas},
};

/// The past revisions at which stores are read.
const PAST: Stream = Stream::new("look");

/// The number of past revisions at which each store is read.
const PAST_REVISIONS: u64 = 2;

impl Judge {
    /// Checks that the replicas of each group agree on the membership. They must have applied the same entries.
    pub(super) fn check_members(&self, statuses: &[Status]) -> OracleResult {
        let mut groups = BTreeMap::<ShardId, Vec<_>>::new();
        for (node, replica) in replicas(statuses) {
            let rosters = groups.entry(replica.shard).or_default();
            rosters.push((node, replica.roster.clone()));
        }
        let check = |rosters: &Vec<_>| {
            self.world
                .ask_oracles(|oracles| oracles.check_members(rosters))
        };
        groups.values().try_for_each(check)
    }

    /// Compares every store with the applied commands, then stops the nodes and verifies their files.
    pub(super) async fn audit(&self) -> OracleResult {
        let world = &self.world;
        let nodes = world.node_ids();
        let agreed = world.ask_oracles(|oracles| oracles.revision_applied());
        for node in &nodes {
            while let Some(server) = world.server(*node) {
                // A node that has found its state damaged starts again, and the reads of its former process never return.
                tokio::select! {
                    biased;
                    verdict = self.audit_store(*node, &server, agreed) => {
                        verdict?;
                        break;
                    }
                    () = self.process_ended(*node) => self.await_agreement(world.deadline()).await?,
                }
            }
        }
        let sound = nodes.into_iter().filter(|node| world.is_sound(*node));
        for node in sound.collect::<Vec<_>>() {
            world.inspector.stop_and_verify(node).await?;
        }
        Ok(())
    }

    /// Waits until the running process of `node` has ended.
    async fn process_ended(&self, node: NodeId) {
        let world = &self.world;
        let incarnation = world.incarnation(node);
        while world.is_alive(node, incarnation) {
            sleep(POLL).await;
        }
    }

    /// Compares the store of `node` with the applied commands, at the latest revision and at past ones. A
    /// damaged store may refuse to answer, but it must not answer wrongly. All nodes have had the revision `agreed`.
    async fn audit_store(&self, node: NodeId, server: &Node, agreed: Revision) -> OracleResult {
        let world = &self.world;
        let reader = server
            .stale(SHARD)
            .map_err(|error| unreadable(node, &error))?;
        let mut rng = draw(world.plan.seed, PAST.of(node), 0);
        let past = (0..PAST_REVISIONS).map(|_| rng.between(reader.compacted(), reader.revision()));
        for at in [0].into_iter().chain(past) {
            let query = everything(at);
            let (revision, page) = match read_whole(&reader, &query).await {
                Ok(answer) => answer,
                // Compacted since the revision was chosen.
                Err(_) if at != 0 && at < reader.compacted() => continue,
                Err(QueryError::Machine(error)) if world.may_be_unreadable(node, &error) => {
                    return Ok(());
                }
                Err(error) => return Err(unreadable(node, &error)),
            };
            if revision < agreed {
                let what = format!(
                    "the store of {node} ends at revision {revision}, but the applied commands reach {agreed}"
                );
                return Err(Violation::new("AUD", what));
            }
            world.await_oracles().await;
            world.ask_oracles(|oracles| oracles.check_store(node, &query, revision, &page))?;
        }
        Ok(())
    }
}

/// Reads all pages of a query. One for the latest revision begins again if a compaction overtakes its pages.
async fn read_whole(reader: &Reader, query: &Query) -> Result<(Revision, Page), QueryError> {
    loop {
        let before = reader.revision();
        match read_pages(reader, query).await {
            Err(QueryError::Refused(Refusal::BadRevision { compacted, .. }))
                if query.revision == 0 && compacted > before =>
            {
                sleep(POLL).await
            }
            result => return result,
        }
    }
}

async fn read_pages(reader: &Reader, query: &Query) -> Result<(Revision, Page), QueryError> {
    let (revision, mut whole) = reader.query(query).await?;
    let mut next = Query {
        revision: if query.revision == 0 {
            revision
        } else {
            query.revision
        },
        ..query.clone()
    };
    while let Some(last) = whole.kvs.last().filter(|_| whole.more) {
        next.keys.start = key_after(&last.key).into();
        let (_, page) = reader.query(&next).await?;
        whole.kvs.extend(page.kvs);
        whole.more = page.more;
    }
    Ok((revision, whole))
}

/// A query of all keys at a revision; 0 is the latest.
fn everything(revision: Revision) -> Query {
    Query {
        revision,
        ..Query::of(KeyRange {
            start: Bytes::from_static(&[0]),
            end: RangeEnd::Unbounded,
        })
    }
}
