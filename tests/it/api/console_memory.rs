//! Tests of what the console shows of the time before it was opened, and of a cluster with certificates and users.

#![expect(clippy::disallowed_methods, reason = "a test writes a password file")]

use std::{process::Command, time::Duration};

use sisyphus::env::task::sleep;

use crate::{
    api::{
        browser::Page,
        client::send,
        console::{assert_no_error, put},
        node::{TIMEOUT, TempDir, three_nodes},
        users::with_users,
    },
    robustness::run,
    support::{Cluster, introduced},
};

async fn log_in(page: &mut Page, name: &str) {
    page.wait_for("This cluster has users.").await;
    page.enter("dialog input", name).await;
    page.enter("dialog input[type=password]", "pw").await;
    let submit = "document.querySelector('dialog form').requestSubmit()";
    page.evaluate(submit).await;
    page.wait_for("Log out").await;
}

#[tokio::test]
async fn the_console_opens_with_charts_events_prefixes_and_dead_replicas() {
    let dir = TempDir::new();
    let mut servers = three_nodes(&dir).await;
    let to = servers[0].addresses().client;
    let gateway = servers[0].gateway();
    put(to, "large/a", &"x".repeat(9_000)).await;
    gateway.split(2, &gateway.context(TIMEOUT)).await.unwrap();
    while gateway.placement().is_none_or(|it| !it.is_settled()) {
        sleep(Duration::from_millis(10)).await;
    }
    for number in 0..300 {
        put(servers[1].addresses().client, &format!("busy:{number}"), "").await;
    }
    servers.pop().unwrap().stop().await;
    let Some(mut page) = Page::open(&format!("http://{to}/ui")).await else {
        return;
    };
    page.wait_for("2 of 3 voters").await;
    page.wait_for("node-2 has started").await;
    // No write has come since the page was opened, so only remembered ones give the chart a scale.
    let scale = "document.querySelector('.figure .axis.values small')?.textContent";
    page.wait_until(scale).await;
    let dead = "document.querySelectorAll('#shards td:last-child .role.bad')";
    page.wait_until(&format!("{dead}.length === 2")).await;

    page.click("Prefixes").await;
    page.wait_for("\t300\t").await;
    let firsts = "[...document.querySelectorAll('#prefixes tbody tr:first-child code')]";
    let firsts = format!("{firsts}.map((it) => it.textContent).join()");
    assert_eq!(page.evaluate(&firsts).await, "busy:,large/");
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn a_reload_keeps_the_login_and_prefixes_are_for_administrators() {
    let node = with_users().await;
    let url = format!("http://{}/ui#prefixes", node.addresses.client);
    let Some(mut page) = Page::open(&url).await else {
        return;
    };
    log_in(&mut page, "joe").await;
    page.wait_for("Your user may not see the prefixes").await;
    page.reload().await;
    page.wait_for("Your user may not see the prefixes").await;
    page.click("Log out").await;
    log_in(&mut page, "root").await;
    page.wait_for("Largest").await;
    page.click("Clients").await;
    page.wait_for("Busiest users").await;
    page.wait_for("127.0.0.1").await;
    assert_no_error(&mut page).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_that_adds_a_node_works_with_tls_and_users() {
    let mut cluster = Cluster::reserve("console-add", 1);
    let pki = cluster.dir().join("my certificates");
    run(cluster.sicli().arg("cert").arg(&pki));
    let file = |flag, name| format!("--{flag}={}", pki.join(name).display());
    // The browser does not trust the authority, and so comes without TLS.
    cluster.launch.arguments = vec![
        "--allow-plain".to_owned(),
        "--bcrypt-cost=4".to_owned(),
        file("cert-file", "server.pem"),
        file("key-file", "server-key.pem"),
        file("peer-cert-file", "server.pem"),
        file("peer-key-file", "server-key.pem"),
        file("peer-trusted-ca-file", "ca.pem"),
    ];
    cluster.restart(0);
    introduced(&cluster).await;
    let to = cluster.address(0).parse().unwrap();
    for (method, body) in [
        ("user/add", r#"{"name":"root","password":"pw"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", "{}"),
    ] {
        let done = send(to, &format!("POST /v3/auth/{method}"), &[], body.as_bytes()).await;
        assert_eq!(done.status, 200, "{done:?}");
    }
    let Some(mut page) = Page::open(&format!("http://{to}/ui")).await else {
        return;
    };
    let new = cluster.reserve_node();
    page.wait_for("1 of 1 voters").await;
    page.click("Log in").await;
    log_in(&mut page, "root").await;
    page.click("Add a node").await;
    page.enter("dialog input", "second").await;
    page.enter("dialog label + label input", cluster.peer(new))
        .await;
    let submit = "document.querySelector('dialog form').requestSubmit()";
    page.evaluate(submit).await;
    page.wait_for("second was added").await;

    // Only what belongs to the new machine is changed.
    let user = cluster.dir().join("join-user");
    std::fs::write(&user, "root:pw").unwrap();
    let shown = page.evaluate("document.querySelector('dialog pre').textContent");
    let command = (shown.await.as_str().unwrap())
        .replacen(
            "sisyphus",
            concat!("exec ", env!("CARGO_BIN_EXE_sisyphus")),
            1,
        )
        .replace("/var/lib/sisyphus", cluster.data_dir(new).to_str().unwrap())
        .replace("/etc/sisyphus/join-user", user.to_str().unwrap())
        .replace(",127.0.0.1:2379 ", &format!(",{} ", cluster.address(new)));
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{command} --log=off >/dev/null")]);
    let _node = tokio::process::Command::from(shell)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    page.wait_for("2 of 2 voters").await;
}
