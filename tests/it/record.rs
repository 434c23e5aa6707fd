//! `sicli record`: a proxy between clients and a server, whose history `sicli check` judges.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use crate::{
    resp::client::Redis,
    robustness::run,
    support::{Cluster, free_addresses, signal},
};

/// A running proxy.
struct Proxy {
    process: Child,
    address: String,
    file: PathBuf,
}

impl Proxy {
    /// Starts one in the directory of a test, and waits until it listens.
    fn start(cluster: &Cluster, flags: &str) -> Proxy {
        let address = free_addresses(1).remove(0);
        let mut process = Command::new(env!("CARGO_BIN_EXE_sicli"))
            .args(["record", "history.jsonl", "--listen", &address])
            .args(flags.split(' '))
            .current_dir(cluster.dir())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut first = String::new();
        let mut messages = BufReader::new(process.stderr.as_mut().unwrap());
        messages.read_line(&mut first).unwrap();
        assert!(first.contains("recording"), "{first}");
        let file = cluster.dir().join("history.jsonl");
        Proxy {
            process,
            address,
            file,
        }
    }

    /// Runs `sicli` through it. Returns the exit code.
    fn sicli(&self, words: &str) -> Option<i32> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
        command.args(["--endpoints", &self.address]);
        let command = command.current_dir(self.file.parent().unwrap());
        command
            .args(words.split(' '))
            .output()
            .unwrap()
            .status
            .code()
    }

    /// Runs a transaction through it, which is given as for `sicli txn`.
    fn transact(&self, text: &str) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
        command.args(["--endpoints", &self.address, "txn"]);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut sicli = command.spawn().unwrap();
        let input = sicli.stdin.as_mut().unwrap();
        input.write_all(text.as_bytes()).unwrap();
        assert!(matches!(sicli.wait().unwrap().code(), Some(0 | 1)));
    }

    /// Stops it. Returns the history, and the verdict, which must have this exit code.
    fn judge(mut self, code: i32) -> (String, String) {
        signal(self.process.id(), "-INT");
        assert!(self.process.wait().unwrap().success());
        let mut check = Command::new(env!("CARGO_BIN_EXE_sicli"));
        let output = check.arg("check").arg(&self.file).output().unwrap();
        let verdict = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{verdict}");
        (fs::read_to_string(&self.file).unwrap(), verdict)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Starts a node with a certificate, which also serves plain clients.
async fn with_certificate(name: &str) -> Cluster {
    let mut cluster = Cluster::reserve(name, 1).serving_redis();
    run(cluster.sicli().arg("cert").arg(cluster.dir()));
    cluster.launch.prepare = format!("cd '{}'", cluster.dir().display());
    let flags = "--allow-plain --cert-file=server.pem --key-file=server-key.pem";
    cluster.launch.arguments = flags.split(' ').map(str::to_owned).collect();
    cluster.restart(0);
    cluster.leader().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_records_the_operations_of_its_clients_and_marks_other_writes() {
    let cluster = Cluster::start("record", 1);
    cluster.leader().await;
    let proxy = Proxy::start(&cluster, &format!("--to {}", cluster.address(0)));
    for (words, code) in [
        ("put k v", 0),
        ("get k", 0),
        ("delete k", 0),
        ("get k", 1),
        ("put dir/a v", 0),
        ("delete dir/ --prefix", 0),
        ("get dir/a", 1),
        ("put leased v --ttl 60", 0),
    ] {
        assert_eq!(proxy.sicli(words), Some(code), "{words}");
    }
    let (history, verdict) = proxy.judge(3);
    assert_eq!(history.matches("\"kind\":\"ok\"").count(), 6, "{history}");
    assert_eq!(history.matches("unrecorded").count(), 2, "{history}");
    assert!(
        verdict.contains("2 unrecorded writes. The verdict leaves out 1 later operation on 1 key"),
        "{verdict}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_speaks_tls_on_both_sides() {
    let cluster = with_certificate("record-tls").await;
    let own = "--listen-cert server.pem --listen-key server-key.pem";
    let to = format!("--to https://{} --cacert ca.pem", cluster.address(0));
    let proxy = Proxy::start(&cluster, &format!("{own} {to}"));
    assert_eq!(proxy.sicli("--cacert ca.pem put k v"), Some(0));
    assert_eq!(proxy.sicli("--timeout 1s get k"), Some(3));
    let (_, verdict) = proxy.judge(0);
    assert!(verdict.starts_with("linearizable: 1 operation on 1 key\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_follows_the_databases_transactions_and_versions_of_redis() {
    let cluster = with_certificate("record-redis").await;
    let to = format!("--to rediss://{} --cacert ca.pem", cluster.redis_address(0));
    let proxy = Proxy::start(&cluster, &format!("--protocol redis {to}"));
    let mut redis = Redis::connect(&proxy.address);
    let pipeline = "SET|m|0 SELECT|1 GET|m SET|m|1 SELECT|99999 GET|m SELECT|0 GET|m";
    let pipeline = Vec::from_iter(pipeline.split(' '));
    redis.send(&pipeline);
    let replies = Vec::from_iter(pipeline.iter().map(|_| redis.reply()));
    assert_eq!([&replies[5], &replies[7]], ["$1", "$0"]);
    let others = "SET|n|1 INCR|n GET|n SET|t|1 MULTI SET|t|2 EXEC GET|t HELLO|3 GET|m";
    for command in others.split(' ') {
        redis.call(command);
    }
    assert_eq!(redis.call("GET|absent"), "_");
    redis.send_bytes(b"SET inline 1\r\n");
    assert_eq!(redis.reply(), "+OK");
    let (history, verdict) = proxy.judge(3);
    assert!(history.contains("\"key\":\"[1] m\""), "{history}");
    assert!(
        verdict
            .starts_with("undecided: some writes were not recorded; no violation in 10 operations"),
        "{verdict}"
    );
    assert!(
        verdict.contains("leaves out 2 later operations"),
        "{verdict}"
    );
}

/// A deletion that bypasses the proxy stands for a server that loses a write.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_write_with_a_lifetime_is_a_violation_and_an_expiry_is_none() {
    let mut cluster = Cluster::reserve("record-expiry", 1).serving_redis();
    cluster.restart(0);
    cluster.leader().await;
    let flags = format!("--protocol redis --to {}", cluster.redis_address(0));
    for (lifetime, is_lost, code) in [
        ("EX|3600", false, 0),
        ("EX|3600", true, 1),
        ("PX|1", true, 3),
    ] {
        let proxy = Proxy::start(&cluster, &flags);
        let mut redis = Redis::connect(&proxy.address);
        assert_eq!(redis.call(&format!("SET|user:1|Zoë|{lifetime}")), "+OK");
        if is_lost {
            Redis::connect(cluster.redis_address(0)).call("DEL|user:1");
        }
        redis.call("GET|user:1");
        let (_, verdict) = proxy.judge(code);
        let is_named = verdict.starts_with("NOT linearizable: A write was lost: user:1 = Zoë\n");
        assert_eq!(is_named, code == 1, "{verdict}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn updates_that_compare_a_revision_are_recorded() {
    let cluster = Cluster::start("record-updates", 1);
    cluster.leader().await;
    let revision = |key: &str| {
        let read = run(cluster.sicli().args(["--output", "json", "get", key]));
        serde_json::from_str::<serde_json::Value>(&read).unwrap()["mod_revision"]
            .as_u64()
            .unwrap()
    };
    for (key, is_lost) in [("kept", false), ("lost", true)] {
        let proxy = Proxy::start(&cluster, &format!("--to {}", cluster.address(0)));
        let update = |revision: u64, write: &str| {
            proxy.transact(&format!(
                "mod(\"{key}\") = \"{revision}\"\n\n{write}\n\nget {key}\n\n"
            ));
        };
        assert_eq!(proxy.sicli(&format!("put {key} 1")), Some(0));
        let first = revision(key);
        update(first, &format!("put {key} 2"));
        update(first, &format!("put {key} 3"));
        let second = revision(key);
        if is_lost {
            run(cluster.sicli().args(["delete", key]));
        }
        update(second, &format!("del {key}"));
        let (history, verdict) = proxy.judge(is_lost.into());
        assert!(!history.contains("unrecorded"), "{history}");
        let start = match is_lost {
            true => "NOT linearizable: A write was lost: lost = ",
            false => "linearizable: 4 operations on 1 key\n",
        };
        assert!(verdict.starts_with(start), "{verdict}");
    }
}
