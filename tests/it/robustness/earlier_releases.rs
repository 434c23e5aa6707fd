//! The files of earlier releases: each release starts on the data directories of all earlier ones, beginning with
//! 0.2.0, and restores their backups.
//!
//! # Adding a release
//!
//! Check out its tag, and run `cargo build && tests/data/keep`. It writes `tests/data/VERSION`, which this test finds by
//! itself. Commit it. The folders of earlier releases never change. If the test fails for one of them, the program must
//! learn to read the old format again.
//!
//! The programs of release 0.3 (commit 4ce25c5) state version 0.2.0, so its folder comes from `tests/data/keep 0.3.0`.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::{
    resp::client::Redis,
    robustness::run,
    support::{Cluster, PATIENCE, empty_dir},
};

/// The samples that must exist. Those of later releases are found without being listed.
const REQUIRED: [&str; 5] = [
    "0.2.0-files",
    "0.3.0-files",
    "0.3.0-shards",
    "0.4.0-files",
    "0.4.0-shards",
];

/// Parts of a response that belong to the node that gives it: the term of its leader, its id, the time that is left.
const CHANGING: [&str; 3] = ["raft_term", "member_id", "TTL"];

/// One archive of a release, unpacked.
struct Kept {
    /// The version and the name of the archive, as in `0.3.0-shards`.
    name: String,
    dir: PathBuf,
}

impl Kept {
    /// Unpacks the archives of all releases for a test.
    fn all(test: &str) -> Vec<Kept> {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
        let entries = fs::read_dir(data).unwrap().map(|entry| entry.unwrap());
        // A folder without a version in its name has the sample of one format.
        let entries = entries.filter(|entry| entry.file_name().to_string_lossy().contains('.'));
        // The files of 0.1 need a migration, which `format1` tests.
        let releases =
            entries.filter(|entry| entry.path().is_dir() && entry.file_name() != "0.1.0");
        let mut all = Vec::new();
        for release in releases {
            for archive in fs::read_dir(release.path()).unwrap() {
                let archive = archive.unwrap();
                let file = archive.file_name().into_string().unwrap();
                let stem = file.trim_end_matches(".tar.gz");
                let name = format!("{}-{stem}", release.file_name().display());
                let dir = empty_dir(&format!("{test}-{name}"));
                run(Command::new("tar")
                    .arg("-xzf")
                    .arg(archive.path())
                    .arg("-C")
                    .arg(&dir));
                all.push(Kept { name, dir });
            }
        }
        for name in REQUIRED {
            assert!(
                all.iter().any(|kept| kept.name == name),
                "{name} is missing"
            );
        }
        all
    }

    /// Starts a node on the data directory, which moves into a cluster of this name.
    async fn start(&self, name: &str) -> Cluster {
        let mut cluster = Cluster::reserve(&format!("{name}-{}", self.name), 1).serving_redis();
        fs::rename(self.dir.join("data"), cluster.data_dir(0)).unwrap();
        cluster.restart(0);
        cluster.leader().await;
        cluster
    }

    /// Returns the format versions of the tables in the data directory.
    fn table_versions(&self) -> BTreeSet<u32> {
        let paths = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
        let folders = paths(self.dir.join("data")).filter(|path| path.is_dir());
        let files = folders.flat_map(paths);
        let tables = files.filter(|path| path.extension().is_some_and(|it| it == "table"));
        tables.filter_map(|path| table_version(&path)).collect()
    }

    /// Restores one of the backups to a new node, with these further arguments, and checks all of its data.
    async fn restore(&self, backup: &str, arguments: &[&str]) {
        let name = format!("restored-from-{}-{backup}", self.name);
        let mut cluster = Cluster::reserve(&name, 1).serving_redis();
        let backup = self.dir.join(backup);
        run(cluster.sicli().args(["backup", "verify"]).arg(&backup));
        run(cluster
            .sicli()
            .args(["backup", "restore", "--bump-revision", "0"])
            .args(arguments)
            .arg(&backup)
            .args(cluster.arguments(0)));
        cluster.restart(0);
        cluster.leader().await;
        self.compare(cluster.address(0), &[&CHANGING[..], &["header"]].concat());
        self.check_deadlines(&cluster);
    }

    /// Checks the lifetimes of the keys that a Redis client has written. Only the samples with shards have such keys.
    fn check_deadlines(&self, cluster: &Cluster) {
        if !self.name.ends_with("-shards") {
            return;
        }
        let mut redis = Redis::connect(cluster.redis_address(0));
        for prefix in ["before-split", "after-backup"] {
            for (key, seconds) in [("set", 1_000_000), ("moved", 2_000_000)] {
                let left = redis.number(&format!("TTL|{prefix}/{key}"));
                assert!(
                    (seconds - 1_000..=seconds).contains(&left),
                    "{prefix}/{key} of {}: {left}",
                    self.name
                );
            }
            assert_eq!(redis.number(&format!("TTL|{prefix}/removed")), -1);
        }
    }

    /// Sends the kept requests to a node. Its responses must be those that the release gave, apart from the fields in
    /// `except`.
    fn compare(&self, address: &str, except: &[&str]) {
        let answers = fs::read_to_string(self.dir.join("answers.jsonl")).unwrap();
        assert!(
            answers.lines().count() > 10,
            "the release answered requests"
        );
        for line in answers.lines() {
            let mut kept: Value = serde_json::from_str(line).unwrap();
            let mut expected = kept["response"].take();
            let (path, request) = (kept["path"].as_str().unwrap(), kept["request"].to_string());
            let mut found = ask(address, path, &request);
            // With shards, the rise of the cluster version takes a revision.
            let revision = |it: &Value| it["header"]["revision"].as_str()?.parse::<u64>().ok();
            if self.name.ends_with("-shards")
                && revision(&expected).is_some_and(|kept| revision(&found) == Some(kept + 1))
            {
                found["header"]["revision"] = expected["header"]["revision"].clone();
            }
            remove(&mut found, except);
            remove(&mut expected, except);
            assert!(
                found == expected,
                "{path} {request} of {}:\n{}\nand not\n{}",
                self.name,
                beginning(&found),
                beginning(&expected)
            );
        }
    }
}

/// Returns the format version of a table; `None` if its node was killed while it wrote the file.
fn table_version(path: &Path) -> Option<u32> {
    let bytes = fs::read(path).unwrap();
    let version = bytes.strip_suffix(b"sisTABLE")?.last_chunk()?;
    Some(u32::from_le_bytes(*version))
}

/// Returns the beginning of a response, which may have hundreds of keys.
fn beginning(response: &Value) -> String {
    response.to_string().chars().take(1_000).collect()
}

/// Sends a request to etcd's JSON API of a node.
fn ask(address: &str, path: &str, request: &str) -> Value {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = request.len();
    write!(
        stream,
        "POST /v3/{path} HTTP/1.0\r\ncontent-length: {length}\r\n\r\n{request}"
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (_, body) = response
        .split_once("\r\n\r\n")
        .expect("a complete response");
    serde_json::from_str(body).unwrap_or_else(|error| panic!("{path}: {error}: {response}"))
}

/// Removes fields everywhere in a value.
fn remove(value: &mut Value, fields: &[&str]) {
    match value {
        Value::Object(object) => {
            object.retain(|name, _| !fields.contains(&&name[..]));
            object.values_mut().for_each(|value| remove(value, fields));
        }
        Value::Array(values) => values.iter_mut().for_each(|value| remove(value, fields)),
        _ => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_files_of_every_earlier_release() {
    for kept in Kept::all("upgrade") {
        let mut cluster = kept.start("upgraded-from").await;
        kept.compare(cluster.address(0), &CHANGING);
        kept.check_deadlines(&cluster);

        // The old files and those of this release belong together from now on.
        let mut client = cluster.client(0);
        client.put("new".into(), "v".into()).await.unwrap();
        client.delete("new".into()).await.unwrap();
        cluster.kill(0);
        cluster.restart(0);
        cluster.leader().await;
        kept.compare(cluster.address(0), &[&CHANGING[..], &["header"]].concat());

        // The passwords still hold.
        run(cluster.sicli().args(["auth", "enable"]));
        let put = |user: &str| {
            let put = ["--user", user, "put", "orders/1", "book"];
            cluster.sicli().args(put).output().unwrap().status.code()
        };
        assert_eq!(put("shop:password of shop"), Some(0));
        assert_ne!(put("shop:another password"), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_samples_of_release_0_4_have_its_formats() {
    let samples = Kept::all("formats");
    let sample = |name: &str| samples.iter().find(|kept| kept.name == name).unwrap();
    let (files, shards) = (sample("0.4.0-files"), sample("0.4.0-shards"));
    for kept in [files, shards] {
        for path in ["data/MARKED", "data/member/snap", "data/EVENTS", "backup"] {
            assert!(kept.dir.join(path).exists(), "{path} of {}", kept.name);
        }
    }
    let versions = shards.table_versions();
    assert!(versions.is_superset(&[4, 5].into()), "{versions:?}");

    // After a single split, the slots would ascend with the ids of the shards.
    let cluster = shards.start("formats-of").await;
    let listed = run(cluster.sicli().args(["--output=json", "shard", "list"]));
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let groups = listed["groups"].as_array().unwrap().iter();
    let data_shards = groups.filter(|group| group["id"] != 0);
    let first_slots = Vec::from_iter(data_shards.map(|group| group["first_slot"].clone()));
    assert_eq!(first_slots, [0, 8_192, 4_096, 12_288]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backups_and_histories_of_every_earlier_release_are_read() {
    for kept in Kept::all("restore") {
        let history = kept.dir.join("history.jsonl");
        run(Command::new(env!("CARGO_BIN_EXE_sicli"))
            .arg("check")
            .arg(history));
        kept.restore("backup", &["--until", "latest"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivors_backups_of_earlier_releases_are_restored() {
    let mut samples = Kept::all("survivor");
    samples.retain(|kept| kept.dir.join("survivor").exists());
    assert!(!samples.is_empty());
    for kept in samples {
        kept.restore("survivor", &[]).await;
    }
}
