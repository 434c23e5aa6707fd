//! Tests of errors whose cause is an endpoint that is not a node, or one of another release.

#![expect(
    clippy::disallowed_methods,
    reason = "other servers have threads of their own"
)]

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use crate::{
    sicli::{output, sicli},
    support::Cluster,
};

/// Accepts connections on an unused port, and handles each on a thread of its own. Returns the address.
fn listen(handle: impl Fn(TcpStream) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let handle = handle.clone();
            thread::spawn(move || handle(connection));
        }
    });
    address
}

/// A server that gives the same answer to everything.
fn answer(with: &'static str) -> String {
    listen(move |mut connection| {
        let _ = connection.read(&mut [0; 1024]);
        let _ = connection.write_all(with.as_bytes());
    })
}

/// Copies a connection until its end, with a text replaced by another one of the same length.
fn copy(mut from: TcpStream, mut to: TcpStream, [old, new]: [&str; 2]) {
    let mut buffer = [0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let part = &mut buffer[..length];
        for at in 0..length.saturating_sub(old.len() - 1) {
            if part[at..].starts_with(old.as_bytes()) {
                part[at..at + new.len()].copy_from_slice(new.as_bytes());
            }
        }
        if to.write_all(part).is_err() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_says_that_an_endpoint_is_no_client_port() {
    let cluster = Cluster::start("sicli-strangers", 1);
    cluster.leader().await;
    let redis = answer("-ERR unknown command 'PRI'\r\n");
    let web = answer("HTTP/1.1 400 Bad Request\r\nserver: nginx\r\n\r\n");
    for (endpoint, expected) in [
        (cluster.peer(0), "2379"),
        (&redis[..], "this is a Redis server"),
        (&web[..], "does not pass gRPC"),
    ] {
        let args = ["--endpoints", endpoint, "--timeout", "2s", "get", "k"];
        let (code, _, error) = output(sicli(&args));
        assert_eq!(code, Some(3), "{error}");
        assert!(
            error.contains(endpoint) && error.contains(expected),
            "{error}"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
    let args = ["--endpoints", cluster.peer(0), "stats"];
    let (code, out, _) = output(sicli(&args));
    assert!(code == Some(3) && out.contains("2379"), "{out}");
    // A command for files does not mention endpoints.
    let args = ["--endpoints", &redis, "backup", "verify", "/nonexistent"];
    let (code, _, error) = output(sicli(&args));
    assert!(code > Some(0) && !error.contains("Redis"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_says_that_a_node_runs_an_incompatible_release() {
    let cluster = Cluster::start("sicli-release", 1);
    cluster.leader().await;
    let address = cluster.address(0).to_owned();
    let own = env!("CARGO_PKG_VERSION");
    let other: &'static str = format!("9{}", &own[1..]).leak();
    let proxy = listen(move |client| {
        let server = TcpStream::connect(&address).unwrap();
        let requests = [client.try_clone().unwrap(), server.try_clone().unwrap()];
        let [from, to] = requests;
        thread::spawn(move || copy(from, to, [own, own]));
        copy(server, client, [own, other]);
    });
    let failing = ["compact", "99"];
    let (code, _, error) = output(cluster.sicli().args(failing).output().unwrap());
    assert!(code == Some(2) && !error.contains("release"), "{error}");
    let (code, _, error) = output(sicli(&["--endpoints", &proxy, "compact", "99"]));
    assert_eq!(code, Some(2), "{error}");
    assert!(error.contains(&format!("runs release {other}")), "{error}");
    assert!(error.contains(&format!("sicli is {own}")), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bare_load_generator_names_what_it_cannot_do() {
    let cluster = Cluster::start("sicli-bare", 1);
    cluster.leader().await;
    let load = |more: &[&str]| {
        let args = ["workload", "--api", "bare", "--duration", "1s"];
        let endpoints = ["--endpoints", cluster.address(0)];
        output(sicli(&[&endpoints[..], &args, more].concat()))
    };
    let (code, _, error) = load(&["--deletes", "0.1"]);
    assert!(code == Some(2) && error.contains("--api etcd"), "{error}");
    for reads in ["0", "1"] {
        let (code, _, error) = load(&["--reads", reads]);
        assert_eq!(code, Some(0), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fill_needs_a_prefix_and_writes_exactly_the_keys_of_the_load() {
    let cluster = Cluster::start("sicli-fill", 1);
    cluster.leader().await;
    let run = |line: &str| output(cluster.sicli().args(line.split(' ')).output().unwrap());
    let fill = "workload --fill --keys 300 --reads 1 --duration 1s";
    let (code, _, error) = run(fill);
    assert!(code == Some(2) && error.contains("--prefix"), "{error}");
    assert_eq!(run(&format!("{fill} --prefix k")).0, Some(0));
    let lengths = [0, 127, 128, 299, 300].map(|number| run(&format!("get k{number}")).1.len());
    assert_eq!(lengths, [100, 100, 100, 100, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remedy_follows_from_the_kind_of_error() {
    let mut cluster = Cluster::reserve("sicli-remedies", 1);
    crate::robustness::run(cluster.sicli().arg("cert").arg(cluster.dir()));
    cluster.launch.prepare = format!("cd '{}'", cluster.dir().display());
    let flags = "--bcrypt-cost=4 --cert-file=server.pem --key-file=server-key.pem";
    cluster.launch.arguments = flags.split(' ').map(str::to_owned).collect();
    cluster.restart(0);
    let run = |line: &str| {
        let mut sicli = cluster.sicli();
        let sicli = sicli.args(line.split(' ')).current_dir(cluster.dir());
        let (code, out, error) = output(sicli.output().unwrap());
        (code.unwrap(), out + &error)
    };
    for words in [
        "--timeout=30s put k v",
        "user add root pw",
        "user add joe pw",
        "user grant root root",
        "auth enable",
    ] {
        let (code, text) = run(&format!("--cacert=ca.pem {words}"));
        assert_eq!(code, 0, "{words}: {text}");
    }
    let commands = "get k, backup save backups, config show, user list, shard split 2 --confirm";
    for words in commands.split(", ") {
        for (flags, code, remedy) in [
            (
                "--timeout=500ms",
                3,
                "requires TLS: name the file of its CA with --cacert",
            ),
            ("--cacert=ca.pem", 2, "log in with --user"),
            (
                "--cacert=ca.pem --user=joe:no",
                2,
                "check the name and the password",
            ),
            ("--cacert=ca.pem --user=joe:pw", 2, "the role root"),
        ] {
            let found = run(&format!("{flags} {words}"));
            let is_right = found.0 == code && found.1.contains(remedy);
            assert!(
                is_right && !found.1.contains("--survivor"),
                "{flags} {words}: {found:?}"
            );
        }
    }
    let (code, text) = run("--cacert=ca.pem cluster remove 1");
    assert!(code == 1 && text.contains("log in with --user"), "{text}");
    for words in [
        "cluster health",
        "cluster status",
        "doctor",
        "events",
        "stats",
    ] {
        let (_, text) = run(&format!("--timeout=500ms {words}"));
        assert!(text.contains("requires TLS"), "{words}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_about_certificates_names_the_flag() {
    let mut secure = Cluster::reserve("sicli-certificates", 1);
    let plain = Cluster::start("sicli-no-certificates", 1);
    for cluster in [&secure, &plain] {
        crate::robustness::run(cluster.sicli().arg("cert").arg(cluster.dir()));
    }
    secure.launch.prepare = format!("cd '{}'", secure.dir().display());
    let flags = "--cert-file=server.pem --key-file=server-key.pem --trusted-ca-file=ca.pem";
    secure.launch.arguments = flags.split(' ').map(str::to_owned).collect();
    secure.restart(0);
    let put = |cluster: &Cluster, flags: &str| {
        let mut sicli = cluster.sicli();
        let line = format!("--cacert=ca.pem put k v {flags}");
        let sicli = sicli.args(line.split(' ')).current_dir(cluster.dir());
        output(sicli.output().unwrap())
    };
    let own = "--timeout=30s --cert=server.pem --key=server-key.pem";
    assert_eq!(put(&secure, own).0, Some(0));
    plain.leader().await;
    let other = plain.dir().display();
    let foreign = format!("--timeout=500ms --cert={other}/server.pem --key={other}/server-key.pem");
    for (cluster, flags, remedy) in [
        (&secure, "--timeout=500ms", "with --cert and --key"),
        (&secure, &foreign, "with --cert and --key"),
        (&plain, "--timeout=500ms", "leave out --cacert"),
    ] {
        let (_, _, error) = put(cluster, flags);
        assert!(error.contains(remedy), "{flags}: {error}");
    }
}
