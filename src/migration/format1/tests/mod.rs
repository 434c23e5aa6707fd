//! Tests on disks in memory, with the samples that release 0.1 wrote (`tests/data/0.1.0/keep`).

mod faults;
mod formats;
mod replicas;

use std::{ops::Bound, process::Command, sync::Arc};

use super::{Migrated, directory::OldDirectory, error::Result};
use crate::{
    config::Limits,
    env::{Disk, MemDisk},
    machine::Machine,
    node::{LOG_DIR, LogStore},
    raft::Restored,
    store::{Store, StoreOptions},
    types::ShardId,
};

/// Runs `tar` on a sample and returns its output.
fn tar(archive: &str, mode: &str, member: &str) -> Vec<u8> {
    let archive = format!(
        "{}/../../tests/data/0.1.0/{archive}.tar.gz",
        env!("CARGO_MANIFEST_DIR")
    );
    let output = Command::new("tar").args([mode, &archive, member]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// Returns a text file of a sample.
fn text(archive: &str, name: &str) -> String {
    String::from_utf8(tar(archive, "-xzOf", name)).unwrap()
}

/// Returns a directory of a sample as a disk whose files are durable, and their paths.
async fn sample(archive: &str, dir: &str) -> (MemDisk, Vec<String>) {
    let (disk, mut paths) = (MemDisk::new(), Vec::new());
    let members = String::from_utf8(tar(archive, "-tzf", dir)).unwrap();
    let is_data = |member: &&str| !member.ends_with('/') && !member.ends_with("LOCK");
    for member in members.lines().filter(is_data) {
        let path = &member[dir.len() + 1..];
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        if !parent.is_empty() {
            disk.create_dir(parent).await.unwrap();
        }
        let file = disk.create(path).await.unwrap();
        file.append(&tar(archive, "-xzOf", member)).await.unwrap();
        file.sync().await.unwrap();
        disk.sync_dir(parent).await.unwrap();
        paths.push(path.to_owned());
    }
    disk.sync_dir("").await.unwrap();
    (disk, paths)
}

/// Limits with which a sample fills several memtables and segments.
fn limits() -> Limits {
    Limits {
        memtable_bytes: 32 << 10,
        table_bytes: 32 << 10,
        segment_bytes: 16 << 10,
        ..Limits::default()
    }
}

async fn migrate(source: &MemDisk, target: &MemDisk) -> Result<Migrated> {
    let (old, target) = (OldDirectory::read(source).await?, Arc::new(target.clone()));
    Box::pin(old.convert(source, target, &limits(), &|_| {})).await
}

/// Opens a migrated node after a power failure.
async fn open_node(disk: &MemDisk) -> (Machine, Restored) {
    let (disk, limits) = (Arc::new(disk.restart()), limits());
    let opened = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await;
    let log = opened.unwrap().1.remove(&ShardId(0)).unwrap();
    (Machine::open(disk, "shard-0", &limits).await.unwrap(), log)
}

/// Returns the whole state of a machine, as it sends it to another replica.
async fn snapshot(machine: &Machine) -> Vec<u8> {
    let (mut snapshot, mut stream) = (machine.snapshot(), Vec::new());
    while let Some(piece) = snapshot.next_piece(64 << 10).await.unwrap() {
        stream.extend_from_slice(&piece);
    }
    stream
}

/// Opens a migrated store after a power failure, and returns its contents in the form of `store.txt`.
async fn store_contents(disk: &MemDisk) -> String {
    let store = Store::open(Arc::new(disk.restart()), "", StoreOptions::default()).await;
    let store = store.unwrap();
    let (mut all, mut lines) = (
        store.range((Bound::Unbounded, Bound::Unbounded)),
        String::new(),
    );
    while let Some((key, found)) = all.next().await.unwrap() {
        lines += &format!("{} {}\n", key.escape_ascii(), found.value.escape_ascii());
    }
    lines
}
