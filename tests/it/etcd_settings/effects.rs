//! A server with etcd's settings, as etcd's own client sees it.

use super::{Place, Site, wait_for};
use crate::support::needs;

#[test]
fn revisions_are_compacted_at_the_interval_of_etcd() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("compaction");
    let [slow, quick] = ["slow", "quick"].map(Place::new);
    let flags = "--auto-compaction-mode=revision --auto-compaction-retention=1";
    let _slow = site.start(&format!("etcd {} {flags}", slow.flags("http")));
    let _quick = site.start(&format!("etcd {} --history=1", quick.flags("http")));
    assert_eq!(slow.config()["startup"]["compaction_interval_ms"], 300_000);
    // The node with our own setting compacts every second, and so shows that two have passed.
    for revision in [2, 6] {
        for place in [&slow, &quick].repeat(4) {
            site.insist(&place.client, "put key value");
        }
        let read = format!("get key --rev={revision}");
        wait_for("a compaction", || {
            match site.etcdctl(&quick.client, &read) {
                Err(error) if error.contains("compacted") => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
    site.etcdctl(&slow.client, "get key --rev=2").unwrap();
}

/// Release 3.4 of etcdctl sends the URL of a member as the authority of these calls.
#[test]
fn calls_to_single_members_are_served() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("authority");
    let a = Place::new("a");
    let _process = site.start(&format!("etcd {}", a.flags("http")));
    site.insist(&a.client, "put key value");
    for command in ["endpoint status", "endpoint hashkv", "defrag"] {
        let output = site.etcdctl(&a.client, &format!("{command} --cluster"));
        assert!(output.unwrap().contains(&a.client), "{command}");
    }
}

#[test]
fn a_snapshot_of_a_member_that_starts_alone_ends_with_the_remedy() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("lone-snapshot");
    let [a, b] = ["a", "b"].map(Place::new);
    let members = format!("--initial-cluster=a=http://{},b=http://{}", a.peer, b.peer);
    let start = |place: &Place| site.start(&format!("etcd {} {members}", place.flags("http")));
    let both = [&a, &b].map(start);
    site.insist(&a.client, "put key value");
    drop(both);
    let _alone = start(&a);
    let error = site.etcdctl(&a.client, "snapshot save db").unwrap_err();
    assert!(error.contains("--survivor"), "{error}");
}
