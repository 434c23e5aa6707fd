//! Experiments about members and their addresses.

use std::fs;

use serde_json::Value;

use crate::{
    etcd_settings::{
        Place, Site,
        members::{add, initial_cluster, listed},
    },
    resp::client::eventually,
    support::free_addresses,
};

pub fn a_member_is_listed_and_reached_at_its_urls(site: &Site) {
    let a = Place::new("a");
    let metrics = &free_addresses(1)[0];
    let flags =
        format!("--advertise-client-urls=http://proxy:1 --listen-metrics-urls=http://{metrics}");
    let _process = site.serve(&a, &flags);
    listed(
        site,
        &a.client,
        &format!("started, a, http://{}, http://proxy:1, false", a.peer),
    );
    site.await_response(&format!("http://{metrics}/health"), r#""health":"true""#);
}

pub fn data_stays_in_its_directory_under_any_name(site: &Site) {
    let a = Place::new("a");
    let first = site.serve(&a, "--data-dir=one");
    site.insist(&a.client, "put key value");

    drop(first);
    let other = site.serve(&a, "--data-dir=two");
    assert_eq!(site.insist(&a.client, "get key"), "");
    drop(other);
    let renamed = Place { name: "b", ..a };
    let _process = site.serve(&renamed, "--data-dir=one");
    assert_eq!(site.insist(&renamed.client, "get key"), "key\nvalue\n");
    listed(site, &renamed.client, "started, b, ");
}

pub fn a_file_replaces_the_flags(site: &Site) {
    let a = Place::new("filed");
    let flags = a.flags("http");
    let lines = flags
        .split_whitespace()
        .map(|flag| flag[2..].replace('=', ": ") + "\n");
    site.write(
        "etcd.yaml",
        &format!(
            "{}initial-cluster: filed=http://{}",
            String::from_iter(lines),
            a.peer
        ),
    );
    let _process = site.start("etcd --config-file=etcd.yaml --name=flagged");
    listed(site, &a.client, "started, filed, ");
}

pub fn the_timing_decides_the_shortest_lease(site: &Site) {
    let a = Place::new("a");
    let (code, log) = site
        .start(&format!(
            "etcd {} --heartbeat-interval=300",
            a.flags("http")
        ))
        .end();
    assert!(
        code != Some(0) && log.contains("heartbeat-interval"),
        "{log}"
    );
    let _process = site.serve(&a, "--heartbeat-interval=300 --election-timeout=1800");
    let granted = site.insist(&a.client, "lease grant 1");
    assert!(granted.contains("TTL(3s)"), "{granted}");
}

pub fn the_token_decides_the_cluster_id(site: &Site) {
    let a = Place::new("a");
    let ids = [("one", "x"), ("two", "x"), ("three", "y")].map(|(dir, token)| {
        let _process = site.serve(
            &a,
            &format!("--data-dir={dir} --initial-cluster-token={token}"),
        );
        let response: Value =
            serde_json::from_str(&site.insist(&a.client, "get key -w json")).unwrap();
        response["header"]["cluster_id"].as_u64().unwrap()
    });
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");
}

pub fn a_member_with_several_urls_joins_and_moves(site: &Site) {
    let [a, b] = ["a", "b"].map(Place::new);
    let _first = site.serve(&a, "");
    site.insist(&a.client, "put key value");
    let mut urls = Vec::from_iter(
        free_addresses(3)
            .iter()
            .map(|address| format!("http://{address}")),
    );
    urls.sort();
    let [first, second, third] = &urls[..] else {
        unreachable!("there are three");
    };
    let id = add(site, &a.client, &format!("{second},{first}"), "--learner");
    let _second = site.start(&format!(
        "etcd {} --listen-peer-urls={} --initial-advertise-peer-urls={first},{second} --initial-cluster-state=existing \
         --initial-cluster=a=http://{},b={second},b={first}",
        b.flags("http"),
        urls.join(","),
        a.peer
    ));
    listed(site, &a.client, &format!("{id}, started, b, {first}"));
    site.insist(&a.client, &format!("member promote {id}"));
    site.insist(
        &a.client,
        &format!("member update {id} --peer-urls={second},{third}"),
    );
    listed(site, &a.client, &format!("{id}, started, b, {second}"));
    assert_eq!(site.insist(&b.client, "get key"), "key\nvalue\n");
}

pub fn a_survivor_continues_alone(site: &Site) {
    let [a, b] = ["a", "b"].map(Place::new);
    let members = initial_cluster("http", &[&a, &b]);
    let both = [&a, &b].map(|place| site.start(&format!("etcd {} {members}", place.flags("http"))));
    site.insist(&a.client, "put key value");
    // etcd keeps only what its log shows to be committed, which it records with the next write.
    site.insist(&a.client, "put later value");
    drop(both);
    let _alone = site.serve(&a, &format!("{members} --force-new-cluster"));
    assert_eq!(site.insist(&a.client, "get key"), "key\nvalue\n");
    assert_eq!(site.insist(&a.client, "member list").lines().count(), 1);
}

pub fn a_cluster_runs_on_unix_sockets(site: &Site) {
    // Release 3.4 needs paths in the form of addresses.
    let place = |name, number| Place {
        name,
        peer: format!("localhost:{number}0"),
        client: format!("localhost:{number}1"),
    };
    let [a, b] = [place("a", 1), place("b", 2)];
    let members = initial_cluster("unix", &[&a, &b]);
    let start = |place: &Place| site.start(&format!("etcd {} {members}", place.flags("unix")));
    let _both = [&a, &b].map(start);
    let url = |place: &Place| format!("unix://{}", place.client);
    site.insist(&url(&a), "put key value");
    listed(
        site,
        &url(&a),
        "started, b, unix://localhost:20, unix://localhost:21",
    );
    assert_eq!(site.insist(&url(&b), "get key"), "key\nvalue\n");
    site.await_response(
        "--unix-socket localhost:21 http://localhost/health",
        r#""health":"true""#,
    );
}

pub fn a_member_without_its_folder_begins_anew(site: &Site) {
    let a = Place::new("a");
    let first = site.serve(&a, "");
    site.insist(&a.client, "put key value");
    // Our folder is written once the cluster version has risen, which may be after the first write.
    let signs = ["a.etcd/member/wal", "a.etcd/MARKED"];
    eventually(|| signs.iter().find(|it| site.0.join(it).exists()));
    first.stop();
    fs::remove_dir_all(site.0.join("a.etcd/member")).unwrap();
    let _process = site.serve(&a, "");
    assert_eq!(site.insist(&a.client, "get key"), "");
}
