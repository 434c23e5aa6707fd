//! Tests of the console in a real browser, and of the reports of other members that it needs.

use std::net::SocketAddr;

use crate::api::{
    browser::Page,
    client::send,
    node::{SingleNode, TIMEOUT, TempDir, three_nodes},
    users::with_users,
};

pub async fn put(to: SocketAddr, key: &str, value: &str) {
    let line = format!("PUT /v1/kv/{key}");
    let put = send(to, &line, &[], value.as_bytes()).await;
    assert_eq!(put.status, 200, "{put:?}");
}

/// Returns the number of elements that a selector finds.
pub async fn count(page: &mut Page, selector: &str) -> u64 {
    let found = format!("document.querySelectorAll({selector:?}).length");
    page.evaluate(&found).await.as_u64().expect("a number")
}

/// Panics if the page has reported an error.
pub async fn assert_no_error(page: &mut Page) {
    let error = page
        .evaluate("document.documentElement.dataset.error ?? ''")
        .await;
    assert_eq!(error, "");
}

#[tokio::test]
async fn a_node_returns_the_reports_of_all_members() {
    let dir = TempDir::new();
    let mut servers = three_nodes(&dir).await;
    let to = servers[0].addresses().client;
    put(to, "k", "v").await;
    let report = async |path: &str| send(to, &format!("GET /v1/members/{path}"), &[], b"").await;
    for id in 1..=3 {
        let status = report(&format!("{id}/status")).await;
        assert_eq!(status.json()["status"]["node"], id, "{status:?}");
        let metrics = report(&format!("{id}/metrics")).await;
        assert!(metrics.text().contains("\nraft_leader "), "{metrics:?}");
        assert!(metrics.header("content-type").contains("openmetrics"));
    }
    assert_eq!(report("9/status").await.status, 404);
    assert_eq!(report("node-1/status").await.status, 400);
    servers.pop().unwrap().stop().await;
    let status = report("3/status").await;
    assert_eq!(status.status, 502, "{status:?}");
    assert_eq!(report("2/status").await.status, 200);
}

#[tokio::test]
async fn the_console_shows_the_replicas_of_each_shard() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let (to, gateway) = (servers[0].addresses().client, servers[0].gateway());
    put(to, "k", "v").await;
    gateway.split(2, &gateway.context(TIMEOUT)).await.unwrap();
    let Some(mut page) = Page::open(&format!("http://{to}/ui")).await else {
        return;
    };
    page.wait_for("Shard 2").await;
    assert_eq!(count(&mut page, "#shards td .role").await, 6);
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_console_shows_nodes_and_keys() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let to = servers[0].addresses().client;
    put(to, "config%2Fapp", "{\"id\":12345678901234567890}").await;
    put(to, "other", "<b>bold</b>").await;
    let Some(mut page) = Page::open(&format!("http://{to}/ui")).await else {
        return;
    };
    page.wait_for("3 of 3 voters").await;
    for (role, nodes) in [("leader", 1), ("good", 2)] {
        let shown = format!("document.querySelectorAll('.nodes .role.{role}').length == {nodes}");
        page.wait_until(&shown).await;
    }

    page.click("Keys").await;
    page.wait_for("config/app").await;
    page.click("other").await;
    page.wait_for("<b>bold</b>").await;
    page.click("config/app").await;
    // Indented, with all digits of the number.
    page.wait_for("\n  \"id\": 12345678901234567890\n").await;
    page.wait_for("live").await;
    put(to, "config%2Fapp", "written meanwhile").await;
    page.wait_for("written meanwhile").await;
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_console_never_overwrites_an_unseen_version() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    put(to, "k", "first").await;
    let Some(mut page) = Page::open(&format!("http://{to}/ui#keys?key=k")).await else {
        return;
    };
    page.wait_for("first").await;
    page.click("Edit…").await;
    put(to, "k", "second").await;
    page.enter("dialog textarea", "third").await;
    page.click("Save").await;
    page.wait_for("The key has changed meanwhile").await;
    let value = async || send(to, "GET /v1/kv/k", &[], b"").await.text().to_owned();
    assert_eq!(value().await, "second");
    page.click("Save").await;
    page.wait_for("version 3").await;
    assert_eq!(value().await, "third");
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_console_shows_folders_leases_and_users() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    // More than one request returns.
    for number in 0..130 {
        put(to, &format!("large/{number:03}"), "").await;
    }
    for key in ["small/a", "small/b/1", "small/b/2", "single/key"] {
        put(to, key, "").await;
    }
    for (method, body) in [
        ("lease/grant", r#"{"ID":255,"TTL":600}"#),
        ("kv/put", r#"{"key":"dG9w","lease":255}"#),
        ("auth/role/add", r#"{"name":"reader"}"#),
        (
            "auth/role/grant",
            r#"{"name":"reader","perm":{"key":"YS8=","range_end":"YTA="}}"#,
        ),
        ("auth/user/add", r#"{"name":"ann","password":"pw"}"#),
        ("auth/user/grant", r#"{"user":"ann","role":"reader"}"#),
    ] {
        let done = send(to, &format!("POST /v3/{method}"), &[], body.as_bytes()).await;
        assert_eq!(done.status, 200, "{done:?}");
    }
    let Some(mut page) = Page::open(&format!("http://{to}/ui#keys")).await else {
        return;
    };
    let names =
        "[...document.querySelectorAll('.keys code')].map((name) => name.textContent).join(' ')";
    for (clicked, awaited, entries) in [
        (None, "1 – 4", "large/ single/key small/ top"),
        (Some("small/"), "1 – 2", "small/a small/b/"),
        (Some("small/b/"), "small/b/1", "small/b/1 small/b/2"),
        (Some("Top"), "1 – 4", "large/ single/key small/ top"),
    ] {
        if let Some(link) = clicked {
            page.click(link).await;
        }
        page.wait_for(awaited).await;
        assert_eq!(page.evaluate(names).await, entries);
    }
    page.click("large/").await;
    page.wait_for("1 – 100").await;
    page.click("Next").await;
    page.wait_for("101 – 130").await;
    page.click("Leases").await;
    page.wait_for("00000000000000ff").await;
    assert!(page.text().await.contains("top"));
    page.click("Users").await;
    page.wait_for("ann\treader").await;
    page.wait_for("read the prefix a/").await;
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_editor_keeps_the_line_ends_of_a_value() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    for (key, value, typed, expected) in [
        ("windows", "first\r\nb", "a\nb\n", "a\r\nb\r\n"),
        ("mixed", "first\r\nb\n", "61 0d 0a 0a", "a\r\n\n"),
    ] {
        put(to, key, value).await;
        let Some(mut page) = Page::open(&format!("http://{to}/ui#keys?key={key}")).await else {
            return;
        };
        page.wait_for("first").await;
        page.click("Edit…").await;
        page.enter("dialog textarea", typed).await;
        page.click("Save").await;
        page.wait_for("version 2").await;
        assert_eq!(
            send(to, &format!("GET /v1/kv/{key}"), &[], b"")
                .await
                .text(),
            expected
        );
    }
}

#[tokio::test]
async fn the_console_has_the_permissions_of_its_user() {
    let node = with_users().await;
    let url = format!("http://{}/ui#keys", node.addresses.client);
    let Some(mut page) = Page::open(&url).await else {
        return;
    };
    page.wait_for("This cluster has users.").await;
    for (password, response) in [
        ("wrong", "authentication failed"),
        ("pw", "Your user may not read all these keys"),
    ] {
        page.enter("dialog input", "joe").await;
        page.enter("dialog input[type=password]", password).await;
        page.evaluate("document.querySelector('dialog form').requestSubmit()")
            .await;
        page.wait_for(response).await;
    }
    page.enter("#prefix", "a").await;
    page.wait_for("No key has this prefix").await;
    page.click("Users").await;
    page.wait_for("Your user may not see the users").await;
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_console_follows_the_list_of_keys_and_shows_what_changed() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    put(to, "a", "{\"state\":\"new\",\"id\":1}").await;
    let Some(mut page) = Page::open(&format!("http://{to}/ui#keys?key=a")).await else {
        return;
    };
    page.wait_for("\"state\": \"new\"").await;
    put(to, "b", "").await;
    page.wait_for("1 – 2").await;
    put(to, "a", "{\"state\":\"done\",\"id\":1}").await;
    page.wait_for("version 2").await;
    page.click("Changes").await;
    page.wait_for("-   \"state\": \"new\",\n+   \"state\": \"done\",\n    \"id\": 1")
        .await;
    assert_no_error(&mut page).await;
}

#[tokio::test]
async fn the_console_shows_what_is_left_without_a_majority() {
    let dir = TempDir::never_slow();
    let mut servers = three_nodes(&dir).await;
    let to = servers[0].addresses().client;
    put(to, "orders", "seven pending").await;
    let url = format!("http://{to}/ui");
    let Some(mut page) = Page::open(&url).await else {
        return;
    };
    // A node needs a majority to record that it has started.
    page.wait_for("Healthy · 3 of 3 voters").await;
    // A hidden page does not poll, so this one still counts on a leader when it reads the keys.
    page.evaluate("void Object.defineProperty(document, 'hidden', { value: true })")
        .await;
    for _ in 0..2 {
        servers.pop().unwrap().stop().await;
    }
    let shows_old_keys = async |page: &mut Page| {
        page.click("Keys").await;
        page.wait_for("orders").await;
        page.wait_for("which may be old").await;
        page.click("orders").await;
        page.wait_for("seven pending").await;
        assert_no_error(page).await;
    };
    shows_old_keys(&mut page).await;

    page = Page::open(&url).await.expect("a browser");
    page.wait_for("reaches no leader of the cluster").await;
    page.wait_for("1 of 3 voters").await;
    shows_old_keys(&mut page).await;
}
