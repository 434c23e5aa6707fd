//! A server with etcd's settings, as etcd's own client sees it.

use super::{Place, Site, members::initial_cluster, wait_for};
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

#[test]
fn the_cluster_secret_authenticates_peers_with_generated_certificates() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("auto-tls-secret");
    site.write("right", &"r".repeat(32));
    site.write("wrong", &"w".repeat(32));
    let [a, b] = ["a", "b"].map(Place::new);
    let members = initial_cluster("https", &[&a, &b]);
    let start = |place: &Place, secret| {
        let flags = place
            .flags("http")
            .replace("peer-urls=http", "peer-urls=https");
        site.start(&format!(
            "etcd {flags} {members} --peer-auto-tls --cluster-secret-file={secret}"
        ))
    };
    let first = start(&a, "right");
    first.logged(
        "--peer-auto-tls encrypts with a self-signed certificate, but authenticates nobody",
    );
    let stranger = start(&b, "wrong");
    first.logged("does not know the secret");
    drop(stranger);
    let _second = start(&b, "right");
    site.insist(&a.client, "put key value");
}

#[test]
fn a_socket_replaces_no_other_file_and_is_removed_at_the_end() {
    let site = Site::new("socket-file");
    let line = |name: &'static str, path| {
        let urls =
            format!("--listen-client-urls=unix://{path} --advertise-client-urls=unix://{path}");
        format!("etcd {} {urls}", Place::new(name).flags("http"))
    };
    site.write("notes", "mine");
    let (_, log) = site.start(&line("a", "notes")).end();
    assert!(log.contains("is no socket"), "{log}");
    // A killed process leaves its socket behind.
    site.start(&line("a", "socket")).logged("serving");
    let first = site.start(&line("a", "socket"));
    first.logged("clients unix://socket peers");
    let (_, log) = site.start(&line("b", "socket")).end();
    assert!(
        log.contains("stop the program that uses this address"),
        "{log}"
    );
    let sicli = || std::process::Command::new(env!("CARGO_BIN_EXE_sicli"));
    wait_for("a put", || {
        site.run(sicli(), "--endpoints unix://socket put key value")
    });
    first.stop();
    assert!(site.0.join("notes").exists() && !site.0.join("socket").exists());
}
