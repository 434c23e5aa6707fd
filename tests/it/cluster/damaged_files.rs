//! Random damage of a node's files. The default run takes seconds; `FUZZ_SECONDS=3600` takes an hour.

use std::{
    panic,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use sisyphus::{
    config::Limits,
    env::{Disk, MemDisk, machine_rng, task::now},
    gateway::Consistency,
    rng::Rng,
};

use crate::cluster::harness::*;

/// The number of keys, which fill several tables.
const KEYS: usize = 60;

/// The least number of damages. A node that starts answers only after its election, so a few seconds may allow too few.
const ROUNDS_MIN: u32 = 100;

/// The time that a damaged node has to answer.
const ANSWER_TIME: Duration = Duration::from_millis(300);

/// The time for which a damaged node works before it is asked.
const WORK_TIME: Duration = Duration::from_millis(1);

/// Panics on any thread, tasks of nodes included.
static PANICS: AtomicU64 = AtomicU64::new(0);

fn key(number: usize) -> String {
    format!("key/{number:03}")
}

/// Returns the value of a key. It is long, so that a damaged byte is probably one of a value.
fn content(number: usize) -> String {
    format!("{number:03}").repeat(100)
}

/// Returns all files of a disk.
async fn files(disk: &MemDisk) -> Vec<String> {
    let mut files = Vec::new();
    for dir in ["", "log", "shard-0"] {
        for name in disk.list(dir).await.unwrap_or_default() {
            let path = format!("{dir}/{name}").trim_start_matches('/').to_owned();
            if disk.open(&path).await.is_ok() {
                files.push(path);
            }
        }
    }
    files
}

/// Damages one file: flips some bits, or cuts its end.
fn damage(disk: &MemDisk, files: &[String], rng: &mut Rng) -> String {
    let path = &files[rng.below(files.len() as u64) as usize];
    let length = disk.contents(path).len() as u64;
    if length == 0 {
        return format!("{path} is empty");
    }
    if rng.chance(0.2) {
        let rest = rng.below(length) as usize;
        disk.truncate_file(path, rest);
        return format!("{path} ends after {rest} of {length} bytes");
    }
    let bits: Vec<usize> = (0..rng.between(1, 4))
        .map(|_| rng.below(length) as usize)
        .collect();
    bits.iter().for_each(|offset| disk.flip_bit(path, *offset));
    format!("bits of {path} are flipped at {bits:?}")
}

#[tokio::test]
async fn damaged_files_cause_errors_and_never_wrong_values() {
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        usual(info);
    }));
    let limits = Limits {
        tick_ms: 2,
        ..Limits::test_min()
    };
    let mut cluster = Cluster::new(1, limits).await;
    let id = cluster.leader().await;
    for number in 0..KEYS {
        write(cluster.at(1), &key(number), &content(number)).await;
    }
    cluster.power_loss(id);
    let intact = cluster.disks[&id].clone();
    let files = files(&intact).await;
    assert!(files.len() > 4, "{files:?}");

    let seconds = std::env::var_os("FUZZ_SECONDS").and_then(|text| text.to_str()?.parse().ok());
    let duration = Duration::from_secs(seconds.unwrap_or(3));
    let (began, mut rng) = (now(), machine_rng());
    let (mut refused, mut served) = (0, 0);
    while began.elapsed() < duration || refused + served < ROUNDS_MIN {
        let disk = intact.restart();
        let damaged = damage(&disk, &files, &mut rng);
        cluster.disks.insert(id, disk);
        match cluster.try_start(id).await {
            Ok(()) => served += 1,
            Err(error) => {
                refused += 1;
                assert!(!error.to_string().is_empty(), "{damaged}");
                continue;
            }
        }
        // Its tasks replay the log, flush and compact.
        tokio::time::sleep(WORK_TIME).await;
        let gateway = cluster.at(1);
        for number in [0, KEYS / 2, KEYS - 1] {
            let context = gateway.context(ANSWER_TIME);
            let query = get(&key(number));
            // The end of the log may be lost, and with it the last writes. An error is fine as well.
            if let Ok(reply) = gateway.read(query, Consistency::Stale(0), &context).await
                && let Some(kv) = reply.page.kvs.first()
            {
                assert_eq!(kv.value, content(number), "{damaged}");
            }
        }
        cluster.power_loss(id);
        assert_eq!(PANICS.load(Ordering::Relaxed), 0, "{damaged}");
    }
    println!("{refused} damaged nodes did not start, {served} did");
    assert!(refused > 0 && served > 0);
}
