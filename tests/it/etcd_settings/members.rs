//! Founding, joining and restarting by etcd's rules.

use std::{fs, process::Command};

use serde_json::Value;

use super::{CLIENT_TLS, PEER_TLS, Place, Site, http, wait_for, wait_for_page, wait_for_text};
use crate::support::{free_addresses, needs};

pub(super) fn initial_cluster(scheme: &str, places: &[&Place]) -> String {
    let entries = places
        .iter()
        .map(|place| format!("{}={scheme}://{}", place.name, place.peer));
    format!("--initial-cluster={}", Vec::from_iter(entries).join(","))
}

/// Returns the line of a member as kubeadm writes it.
fn kubeadm(place: &Place, members: &[&Place]) -> String {
    let state = if members.len() > 1 {
        "--initial-cluster-state=existing"
    } else {
        ""
    };
    format!(
        "etcd {} {} {state} {CLIENT_TLS} {PEER_TLS} --client-cert-auth=true --peer-client-cert-auth=true \
         --data-dir={} --listen-metrics-urls=http://{} --snapshot-count=10000 --feature-gates=InitialCorruptCheck=true \
         --watch-progress-notify-interval=5s",
        place.flags("https"),
        initial_cluster("https", members),
        place.name,
        free_addresses(1)[0],
    )
}

/// Adds a member, and returns its id.
pub(super) fn add(site: &Site, url: &str, peer_url: &str, more: &str) -> String {
    let added = site.insist(
        url,
        &format!("member add x --peer-urls={peer_url} {more} -w json"),
    );
    let added: Value = serde_json::from_str(&added).unwrap();
    format!("{:x}", added["member"]["ID"].as_u64().unwrap())
}

/// Waits until the member list has `expected`, and returns it.
pub(super) fn listed(site: &Site, url: &str, expected: &str) -> String {
    wait_for_text(expected, expected, || site.etcdctl(url, "member list"))
}

#[test]
fn kubeadm_initialises_joins_upgrades_and_resets() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::with_certificates("kubeadm");
    // The names are not in the order of their ids.
    let [a, b, c] = ["cp3", "cp1", "cp2"].map(Place::new);
    let url = |place: &Place| format!("https://{}", place.client);
    let first = site.start(&kubeadm(&a, &[&a]));
    first.logged("leads in term");
    assert!(!first.log().contains("WARN"), "{}", first.log());
    site.insist(&url(&a), "put key value");

    let join = |place: &Place, members: &[&Place]| {
        let id = add(
            &site,
            &url(&a),
            &format!("https://{}", place.peer),
            "--learner",
        );
        let process = site.start(&kubeadm(place, members));
        listed(
            &site,
            &url(&a),
            &format!(
                "{id}, started, {}, https://{}, {}, true",
                place.name,
                place.peer,
                url(place)
            ),
        );
        site.insist(&url(&a), &format!("member promote {id}"));
        assert!(site.insist(&url(place), "get key").contains("value"));
        (id, process)
    };
    let (_, second) = join(&b, &[&a, &b]);
    let (id, third) = join(&c, &[&a, &b, &c]);

    // An upgrade lists the node alone, and omits the state.
    drop(second);
    let _second = site.start(&kubeadm(&b, &[&b]));
    assert!(site.insist(&url(&b), "get key").contains("value"));

    site.insist(&url(&a), &format!("member remove {id}"));
    third.end();
    fs::remove_dir_all(site.0.join(c.name)).unwrap();
    site.assert_refused(
        &kubeadm(&c, &[&a, &b, &c]),
        "was removed from the cluster, or never added",
    );
    assert_eq!(site.insist(&url(&a), "member list").lines().count(), 2);
}

#[test]
fn founders_agree_in_any_order_and_never_return_with_an_empty_directory() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::new("founders");
    let [a, b, c] = ["a", "b", "c"].map(Place::new);
    let line = |place: &Place, members: [&Place; 3]| {
        format!(
            "etcd {} {} --initial-cluster-token=one",
            place.flags("http"),
            initial_cluster("http", &members)
        )
    };
    let _running = [
        site.start(&line(&c, [&c, &b, &a])),
        site.start(&line(&b, [&b, &a, &c])),
    ];
    site.insist(&b.client, "put key value");
    listed(&site, &b.client, &format!("a, http://{}, ,", a.peer));

    let stranger = site.start(&format!(
        "{} --initial-cluster-token=two --data-dir=other",
        line(&a, [&a, &b, &c])
    ));
    stranger.logged("connects: correct");
    drop(stranger);
    let late = site.start(&line(&a, [&a, &c, &b]));
    for witness in [&b, &c] {
        listed(
            &site,
            &witness.client,
            &format!("1, started, a, http://{}, http://{}", a.peer, a.client),
        );
    }

    drop(late);
    fs::remove_dir_all(site.0.join("a.etcd")).unwrap();
    let flags = line(&a, [&a, &b, &c]).replacen("etcd", "backup restore absent --if-needed", 1);
    let mut restore = Command::new(env!("CARGO_BIN_EXE_sicli"));
    let output = restore
        .args(flags.split_whitespace())
        .current_dir(&site.0)
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("nothing was restored"),
        "{output:?}"
    );
    let states = ["new", "existing"]
        .map(|state| format!("{} --initial-cluster-state={state}", line(&a, [&a, &b, &c])));
    for line in &states {
        site.assert_refused(line, "has already been bootstrapped");
    }
    site.insist(&b.client, "member remove 1");
    for line in &states {
        site.assert_refused(line, "was removed from the cluster, or never added");
    }
    // A joining node needs no token.
    let id = add(&site, &b.client, &format!("http://{}", a.peer), "");
    listed(&site, &c.client, &format!("{id}, unstarted"));
    let [new, existing] = states.map(|line| format!("{line} --initial-cluster-token=other"));
    site.assert_refused(&new, "would bootstrap a second cluster");
    let _again = site.start(&existing);
    listed(
        &site,
        &b.client,
        &format!(
            "{id}, started, a, http://{}, http://{}, false",
            a.peer, a.client
        ),
    );
}

#[test]
fn a_late_founder_that_joins_knows_the_voters_and_can_lead() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    for uses_join in [false, true] {
        let site = Site::new(&format!("late-{uses_join}"));
        let [a, b, c] = ["a", "b", "c"].map(Place::new);
        let line = |place: &Place| {
            format!(
                "etcd {} {}",
                place.flags("http"),
                initial_cluster("http", &[&a, &b, &c])
            )
        };
        let _running = [&a, &b].map(|place| site.start(&line(place)));
        let cluster = a.config()["cluster"].as_str().unwrap().to_owned();
        let _late = site.start(&match uses_join {
            true => format!(
                "sisyphus serve --name c --cluster {cluster} --advertise {},{} --join {}",
                c.peer, c.client, a.client
            ),
            false => format!("{} --initial-cluster-state=existing", line(&c)),
        });
        site.insist(&c.client, "put key value");
        // Without the founders in its configuration it replaces its own place.
        let own = format!("{}, started, c", 3 + u8::from(uses_join));
        wait_for("three voters", || {
            let list = listed(&site, &c.client, &own);
            let is_settled = list.matches(", false").count() == 3 && !list.contains(", true");
            is_settled.then_some(()).ok_or(list)
        });
        let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
        sicli.args(["--endpoints", &a.client, "cluster", "transfer-leader", "c"]);
        wait_for("the transfer", || {
            let output = sicli.output().unwrap();
            output
                .status
                .success()
                .then_some(())
                .ok_or(format!("{output:?}"))
        });
    }
}

#[test]
fn a_restart_ignores_the_initial_settings() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::new("restart");
    let (a, moved) = (Place::new("a"), Place::new("a"));
    let line = format!("etcd {}", a.flags("http"));
    let mut process = site.start(&line);
    site.insist(&a.client, "put key value");
    listed(
        &site,
        &a.client,
        &format!("http://{}, http://{}", a.peer, a.client),
    );
    for changed in [
        "--initial-cluster-token=other --initial-cluster-state=existing".to_owned(),
        "--initial-cluster=nonsense".to_owned(),
        "--discovery-srv=example.invalid".to_owned(),
        format!(
            "--initial-cluster=0=http://{},a=http://{}",
            moved.peer, a.peer
        ),
    ] {
        drop(process);
        process = site.start(&format!("{line} {changed}"));
        assert!(site.insist(&a.client, "get key").contains("value"));
    }
    drop(process);
    // The URL for clients is not an initial one.
    let _process = site.start(&format!(
        "{line} --initial-advertise-peer-urls=http://{} --advertise-client-urls=http://{}",
        moved.peer, moved.client
    ));
    listed(
        &site,
        &a.client,
        &format!("1, started, a, http://{}, http://{}", a.peer, moved.client),
    );
}

#[test]
fn a_member_moves_by_an_update_that_it_has_missed() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::new("move");
    let [a, b, c, moved] = ["a", "b", "c", "c"].map(Place::new);
    let line = |place: &Place| {
        format!(
            "etcd {} {}",
            place.flags("http"),
            initial_cluster("http", &[&a, &b, &c])
        )
    };
    let [_a, _b, third] = [&a, &b, &c].map(|place| site.start(&line(place)));
    listed(&site, &c.client, "3, started, c");
    drop(third);
    site.insist(
        &a.client,
        &format!("member update 3 --peer-urls=http://{}", moved.peer),
    );
    let _third = site.start(&line(&moved));
    for witness in [&a, &moved] {
        listed(
            &site,
            &witness.client,
            &format!("c, http://{}, http://{}", moved.peer, moved.client),
        );
    }
}

#[test]
fn the_secret_guards_the_list_for_a_joining_node_which_needs_no_user() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::new("secret");
    site.write("right", "the secret of the cluster");
    site.write("wrong", "the secret of another one");
    let [a, b] = ["a", "b"].map(Place::new);
    let _first = site.start(&format!(
        "etcd {} --cluster-secret-file right --bcrypt-cost 4",
        a.flags("http")
    ));
    for command in [
        "user add root:pass",
        "user grant-role root root",
        "auth enable",
    ] {
        site.insist(&a.client, command);
    }
    add(
        &site,
        &a.client,
        &format!("http://{}", b.peer),
        "--user root:pass",
    );
    assert_eq!(http(&a.peer, "GET /sisyphus/members", "a").0, 403);
    let line = format!(
        "etcd {} {} --initial-cluster-state=existing",
        b.flags("http"),
        initial_cluster("http", &[&a, &b])
    );
    for secret in ["", "--cluster-secret-file wrong"] {
        site.start(&format!("{line} {secret}"))
            .logged("the cluster secrets differ");
    }
    let _second = site.start(&format!("{line} --cluster-secret-file right"));
    let expected = format!("started, b, http://{}, http://{}, false", b.peer, b.client);
    wait_for_text("the members", &expected, || {
        site.etcdctl(&a.client, "--user root:pass member list")
    });
}

#[test]
fn a_member_with_certificates_gives_no_list_without_them() {
    let site = Site::with_certificates("list-tls");
    let a = Place::new("a");
    let process = site.start(&kubeadm(&a, &[&a]));
    process.logged("serving");
    let (status, body) = http(&a.peer, "GET /sisyphus/members", "a");
    assert!(
        status == 403 && body.contains("--peer-cert-file"),
        "{status} {body}"
    );
}

#[test]
fn a_survivor_forces_a_new_cluster() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let site = Site::new("force");
    let [a, b] = ["a", "b"].map(Place::new);
    let line = |place: &Place| {
        format!(
            "etcd {} {}",
            place.flags("http"),
            initial_cluster("http", &[&a, &b])
        )
    };
    let both = [site.start(&line(&a)), site.start(&line(&b))];
    site.insist(&b.client, "put key value");
    drop(both);
    for is_first in [true, false] {
        let survivor = site.start(&format!("{} --force-new-cluster", line(&b)));
        wait_for_page(&b.client, "/readyz");
        assert!(site.insist(&b.client, "get key").contains("value"));
        assert_eq!(site.insist(&b.client, "member list").lines().count(), 1);
        survivor.logged("leads in term");
        assert_eq!(survivor.log().contains("has removed the members"), is_first);
    }
}

#[test]
fn initial_settings_that_cannot_work_are_refused_without_effect() {
    let site = Site::new("initial");
    let a = Place::new("a");
    let own = format!("a=http://{}", a.peer);
    for (flags, expected) in [
        (
            "--initial-cluster=b=http://127.0.0.1:1".to_owned(),
            "lacks this node",
        ),
        (
            "--initial-cluster=a=http://127.0.0.1:1".to_owned(),
            "another URL than",
        ),
        (
            format!("--initial-cluster=a=https://{}", a.peer),
            "listens with http://",
        ),
        (
            format!("--initial-cluster={own},b=http://{}", a.peer),
            "each URL once",
        ),
        (format!("--initial-cluster={own},b"), "is invalid"),
        (
            "--discovery=http://127.0.0.1:1/token".to_owned(),
            "no discovery service",
        ),
    ] {
        site.assert_refused(&format!("etcd {} {flags}", a.flags("http")), expected);
        assert!(!site.0.join("a.etcd").exists());
    }
    site.assert_refused(
        &format!("etcd {} --initial-cluster-state=existing", a.flags("http")),
        "lists no other one",
    );
}
