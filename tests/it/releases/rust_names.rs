//! The items and methods of release 0.1 that have other names or places now.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    client::{Client, Connections, Scan},
    env::{Clock, Debt, MemDisk, Rate, machine_rng},
    lsm::{Db, Found, HeldBack, Ingest, Options, SEQ_MAX},
    service::request_id,
};
#[expect(unused_imports, reason = "the names must exist")]
use sisyphus::{
    config::Member as ConfiguredMember,
    gateway::{Read, Written},
    lsm::{Entry, Report, Snapshot, StoreError, StoreSnapshot, StoreStats, SyncMode},
    machine::{MEMBERS_MAX, Member, Members, MembersError, Standing},
    node::{Host, Order, Refused, Roster, Settings, Why, World, recover},
    raft::{Change, Config, Room, Status},
    rpc::{
        Directory, Me, Refused as RefusedPeer,
        etcd::{Read as EtcdRead, Shape, Stamp, Unfit},
        peers::{Incoming, Outgoing},
    },
    service::{Entry as OwnEntry, Presence, grpc::Face, me, recall_members, settings},
    wal::{Placed, Remover, Retired},
};

use crate::api::node::{SingleNode, TIMEOUT};

#[tokio::test]
async fn the_engine_has_its_former_methods() {
    let disk = Arc::new(MemDisk::default());
    let db = Db::open(disk, "db", Options::default()).await.unwrap();
    let mut ingest: Ingest = db.ingest().await;
    ingest.add(b"k", 7, Some(b"v")).await.unwrap();
    ingest.finish("note".into()).await.unwrap();
    db.set_floor(7);
    db.hold_back().await;
    assert_eq!(db.note(), "note");
    assert_eq!(*db.durable_note().borrow(), "note");
    let found: Found = db.get(b"k", SEQ_MAX).await.unwrap().unwrap();
    assert_eq!((found.seq, found.value), (7, "v".into()));
    let stalled: HeldBack = db.stats().stalled;
    assert_eq!(stalled.times(), 0);
}

#[tokio::test]
async fn clocks_and_rates_have_their_former_methods() {
    let clock = Clock::system();
    clock.leap(Duration::from_secs(3_600));
    assert!(clock.now_us() >= 3_600_000_000);
    let wall_ms = clock.wall_ms();
    clock.bend(-86_400_000, 0);
    assert!(clock.wall_ms() < wall_ms);
    assert_eq!(Debt::default().owe(u64::MAX, 1_000, 5, 700), 700);
    // A tenth of a second is free.
    let began_us = clock.now_us();
    Rate::new(clock.clone(), 1_000).take(120).await;
    assert!(clock.now_us() - began_us >= 19_000);
}

#[tokio::test]
async fn the_client_takes_a_scan() {
    let node = SingleNode::start().await;
    let connections = Connections::new(&[node.addresses.client.to_string()]).unwrap();
    let mut client = Client::new(connections, TIMEOUT, Clock::system(), machine_rng());
    client.put("k".into(), "v".into()).await.unwrap();
    let scan = Scan {
        start: "a".into(),
        end: "z".into(),
        ..Scan::default()
    };
    assert_eq!(client.scan(&scan).await.unwrap().kvs[0].value, "v");
}

#[test]
fn a_request_id_is_parsed_from_its_two_parts() {
    let id = request_id(Some("7"), Some("1")).unwrap().unwrap();
    assert_eq!((id.client, id.sequence), (7, 1));
    assert_eq!(request_id(None, None), Ok(None));
    assert!(request_id(Some("7"), None).is_err());
}
