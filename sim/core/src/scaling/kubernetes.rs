//! The requests of three kube-apiservers, as fast as the cluster takes them.
//!
//! An API server has a client for each resource, and those spread over the nodes. Each watches its resource, with previous values.
//! Objects of 2 to 8 KiB are updated by compare-and-put. One update in ten follows a read of its object. Each second the first page
//! of a resource is listed, with the count.

use std::{convert::Infallible, error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway},
    machine::{Compare, KeyRange, Op, Query, RangeEnd, Reader, Relation, Target, Txn, WatchSet},
    rng::Rng,
};
use tokio::time::sleep;

use super::{TIMEOUT, WriteCounts, random_value};

/// The number of watches of each object.
pub const API_SERVERS: u64 = 3;

pub(super) const RESOURCES: u64 = 40;

/// The number of objects that each client updates in turn.
const OBJECTS_PER_CLIENT: usize = 4;

/// The number of objects in a page, and the time between two lists.
const PAGE_OBJECTS: u64 = 50;
const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// The most bytes of events that a watch takes at once.
const EVENT_BYTES: usize = 1 << 20;

/// The end of a client, which works until it fails.
pub(super) type ClientEnd = Result<Infallible, Box<dyn Error + Send + Sync>>;

pub(super) fn resource(number: u64) -> KeyRange {
    KeyRange {
        start: format!("/registry/resource{number}/").into(),
        end: RangeEnd::Before(format!("/registry/resource{number}0").into()),
    }
}

/// Creates objects, and updates them.
pub(super) async fn update(gateway: &Gateway, rng: &mut Rng) -> ClientEnd {
    let mut objects: [(Bytes, u64); OBJECTS_PER_CLIENT] = std::array::from_fn(|_| {
        let resource = rng.below(RESOURCES);
        let name = rng.next_u64();
        (
            format!("/registry/resource{resource}/object-{name:x}").into(),
            0,
        )
    });
    loop {
        for (key, revision) in &mut objects {
            if rng.chance(0.1) {
                let object = Query::of(KeyRange::single(key.clone()));
                let context = gateway.context(TIMEOUT);
                gateway
                    .query(object, Consistency::Linearizable, &context)
                    .await?;
            }
            let bytes = (2 << 10) + rng.below(6 << 10) as usize;
            let unchanged =
                Compare::of(key.clone(), Relation::Equal, Target::ModRevision(*revision));
            let txn = Txn {
                compares: vec![unchanged],
                ..Txn::of(Op::put(key.clone(), random_value(rng, bytes)))
            };
            let reply = gateway
                .transact(txn, &gateway.context(TIMEOUT))
                .await?
                .reply;
            if !reply.succeeded {
                return Err("an object has changed without an update".into());
            }
            *revision = reply.revision;
        }
    }
}

/// Lists one resource after the other.
pub(super) async fn list(gateway: &Gateway, rng: &mut Rng) -> ClientEnd {
    loop {
        let page = Query {
            limit: PAGE_OBJECTS,
            ..Query::of(resource(rng.below(RESOURCES)))
        };
        gateway
            .query(page, Consistency::Linearizable, &gateway.context(TIMEOUT))
            .await?;
        sleep(LIST_INTERVAL).await;
    }
}

/// Watches a resource.
pub(super) async fn watch(reader: Reader, number: u64, counts: Arc<WriteCounts>) -> ClientEnd {
    let mut watches = WatchSet::new(reader.clone(), EVENT_BYTES);
    watches.add(0, resource(number), reader.revision() + 1);
    while watches.ready().await {
        watches.begin_round();
        while let Some((_, page)) = watches.next_page() {
            let events = page?.events;
            let mut rest = &events[..];
            while !rest.is_empty() {
                let fetched;
                (fetched, rest) = rest.split_at(reader.fetch_previous(rest).await);
                for event in fetched {
                    reader.before(event).await?;
                    counts.count_event();
                }
            }
        }
    }
    Err("a watch has ended".into())
}
