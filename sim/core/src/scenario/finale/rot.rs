//! Logs in which an acknowledged entry is damaged while the cluster is down: on one node, or on all of them.
//!
//! The usual oracles permit any loss from a damaged log. Here the entry is
//! known, so a node must notice its loss, even if it is the last one. It must keep all other entries, until a leader has restored
//! its log or an operator continues without the damaged ones.

use std::time::Duration;

use bytes::Bytes;
use sisyphus::{
    config::Limits,
    env::Clock,
    gateway::SHARD,
    machine::{KeyRange, Query, Reader},
    node::{Node, read_survivor, salvage},
    rng::Rng,
    types::NodeId,
};
use tokio::time::sleep;

use super::POLL;
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    plan::LogRot,
    scenario::Judge,
    server::{LocalPeers, expect_refusal},
    stored_state::{DriveFiles, files_of},
    workbench::{DiskCut, Workbench, as_process},
};

/// The starts of the damaged node.
const STARTS: Stream = Stream::new("starts with a damaged log");

/// The time within which an idle log must have a proof.
const IDLE: Duration = Duration::from_millis(100);

/// The unit that a drive loses as a whole, in bytes.
const BLOCK_BYTES: usize = 4_096;

/// The largest distance of a key from the ends of its record, in bytes.
const RECORD_BYTES: usize = 256;

/// The approximate number of disk events in a start that salvages a log.
const START_EVENTS: u64 = 60;

impl Judge {
    /// Damages the log of the first node, or those of all, and checks what becomes of their entries.
    pub(super) async fn check_rot(&self, nodes: &[NodeId], rot: LogRot) -> OracleResult {
        let world = &self.world;
        let first = nodes[0];
        nodes.iter().for_each(|node| self.keep_writes_in_log(*node));
        world.restart(nodes);
        self.await_writes(nodes).await?;
        let keys = self.write_known_keys(first, rot).await;
        self.stop_after_writes(nodes, rot).await?;
        let Some(key) = keys.iter().rev().nth(rot.later_writes as usize) else {
            return Ok(());
        };
        // A follower may have stopped before it had stored the entry.
        let Some(intact) = self.damage_record(first, key, rot, &keys).await else {
            return Ok(());
        };
        for node in nodes[1..].iter().filter(|_| rot.strikes_all) {
            self.damage_record(*node, key, rot, &keys).await;
        }
        match nodes.len() {
            1 => {
                let line = world.command_line(first);
                let drive = world.drive(first).clone();
                let rng = draw(world.plan.seed, STARTS, 0);
                let cause = "the only copy of an acknowledged entry is damaged";
                expect_refusal(line, drive, rng, cause)
                    .await
                    .map_err(violation)?;
            }
            _ => self.start_alone(first, rot.cut_starts).await?,
        }
        let files = files_of(world.drive(first)).await;
        if let Some(key) = intact.iter().find(|key| find(&files, "", key).is_none()) {
            let key = key.escape_ascii();
            return Err(violation(format!("the intact entry of {key} is deleted")));
        }
        world.saw("a node noticed the damage of an acknowledged entry");
        if nodes.len() < 3 || rot.strikes_all {
            let salvaged = check_salvage(world.drive(first).clone(), world.limits(first), intact);
            as_process(salvaged).await.map_err(violation)?;
        }
        match nodes.len() {
            1 => Ok(()),
            _ if rot.strikes_all => self.await_alarm(nodes, &keys).await,
            _ => self.await_repair(nodes, &keys).await,
        }
    }

    /// Starts all nodes, whose logs are damaged. Checks that they serve again, and have all keys or an alarm.
    async fn await_alarm(&self, nodes: &[NodeId], keys: &[Bytes]) -> OracleResult {
        let world = &self.world;
        nodes.iter().for_each(|node| world.release(*node));
        let served = self.await_writes(nodes).await;
        // A node refuses to start if it may have lost its vote.
        if nodes.iter().any(|node| world.is_lost(*node)) {
            return Ok(());
        }
        served?;
        let Some(Ok(reader)) = world.server(nodes[0]).map(|it| it.stale(SHARD)) else {
            return Ok(());
        };
        let deadline = world.deadline();
        while let Some(key) = missing_key(&reader, keys).await
            && self.corruption_alarms().is_empty()
        {
            let what = format!("the acknowledged {key} is lost without an alarm");
            world.pause_until(deadline, || violation(what)).await?;
        }
        world.saw("a cluster served again after damage to all its logs");
        Ok(())
    }

    /// Gives limits to `node` under which no flush takes the writes of the finale out of its log.
    fn keep_writes_in_log(&self, node: NodeId) {
        let world = &self.world;
        let usual = Limits::default();
        let limits = Limits {
            memtable_bytes: 256 << 10,
            log_entries_kept: usual.log_entries_kept,
            log_bytes_kept: usual.log_bytes_kept,
            ..world.limits(node)
        };
        world.set_limits(node, limits);
    }

    /// Returns the acknowledged keys.
    async fn write_known_keys(&self, node: NodeId, rot: LogRot) -> Vec<Bytes> {
        let mut keys = Vec::new();
        for number in 0..rot.writes {
            sleep(Duration::from_millis(rot.pause_ms)).await;
            let key = Bytes::from(format!("%rot/{number:04}"));
            if self.put_own_name(node, key.clone()).await {
                keys.push(key);
            }
        }
        keys
    }

    /// Ends all processes, and cuts the power.
    async fn stop_after_writes(&self, nodes: &[NodeId], rot: LogRot) -> OracleResult {
        let world = &self.world;
        if rot.stops_cleanly {
            nodes.iter().for_each(|node| world.signal_stop(*node));
            let deadline = world.deadline();
            while nodes.iter().any(|node| world.is_running(*node)) {
                world.pause_owed(deadline, "a node does not stop").await?;
            }
        } else {
            // The first node may apply an entry before its own disk has it. Then the proof takes a sync of its own.
            let disk = world.plan.disk;
            let sync = Duration::from_micros(disk.sync_us_max + disk.stall_us_max);
            sleep(2 * IDLE + 2 * sync).await;
        }
        self.switch_off(nodes);
        Ok(())
    }

    /// Damages the record of `key` on a node. Returns those of `keys` whose records are certainly intact, or `None` if the log
    /// has no such record.
    async fn damage_record(
        &self,
        node: NodeId,
        key: &Bytes,
        rot: LogRot,
        keys: &[Bytes],
    ) -> Option<Vec<Bytes>> {
        let world = &self.world;
        let files = files_of(world.drive(node)).await;
        let (path, offset) = find(&files, "log/", key)?;
        let block = offset - offset % BLOCK_BYTES;
        // Without its first block a segment cannot be read at all, and the node refuses to start.
        let damaged = match rot.loses_block && block > 0 {
            true => block..block + BLOCK_BYTES,
            false => offset..offset + 1,
        };
        let start = damaged.start;
        let end = damaged.end;
        world.tell("finale", || {
            format!("{node} loses bytes {start} to {end} of {path}")
        });
        world.drive(node).invert(path, damaged);
        let near = start.saturating_sub(RECORD_BYTES)..end + RECORD_BYTES;
        let is_intact = |key: &&Bytes| {
            find(&files, "log/", key)
                .is_some_and(|(other, at)| other != path || !near.contains(&at))
        };
        Some(keys.iter().filter(is_intact).cloned().collect())
    }

    /// Starts `node` without the others, until a start is not cut short. It must have noticed the damage then.
    async fn start_alone(&self, node: NodeId, cut_starts: u64) -> OracleResult {
        let world = &self.world;
        let mut rng = draw(world.plan.seed, STARTS, 0);
        let bench = Workbench::new(node, &mut rng);
        bench.drive.load(world.drive(node));
        for attempt in 0..=cut_starts {
            bench.arm((attempt < cut_starts).then(|| DiskCut::draw(&mut rng, START_EVENTS)));
            let line = world.command_line(node);
            let drive = bench.drive.clone();
            let rng = Rng::new(rng.next_u64());
            let has_noticed = bench.execute(async move {
                let started = LocalPeers::isolated().start(line, &drive, rng).await;
                let started = started.map_err(|error| error.to_string())?;
                Ok::<_, String>(awaits_lost_entries(&started.host).await)
            });
            let what = match has_noticed.await {
                Some(Err(error)) => format!("{node} does not start: {error}"),
                Some(Ok(false)) => {
                    format!("{node} has lost an acknowledged entry without noticing")
                }
                Some(Ok(true)) | None => continue,
            };
            return Err(violation(what));
        }
        bench.drive.lose_power();
        world.drive(node).load(&bench.drive);
        Ok(())
    }

    /// Starts all nodes, and checks that the first one gets all keys back and removes its damaged segments.
    async fn await_repair(&self, nodes: &[NodeId], keys: &[Bytes]) -> OracleResult {
        let world = &self.world;
        let first = nodes[0];
        nodes.iter().for_each(|node| world.release(*node));
        self.await_writes(nodes).await?;
        let deadline = world.deadline();
        let server = loop {
            let is_whole = |server: &Node| server.standing(SHARD).is_some_and(|it| !it.recovering);
            let keeps_segments = world.drive(first).usage("damaged/log-1").files > 0;
            if let Some(server) = world
                .server(first)
                .filter(is_whole)
                .filter(|_| !keeps_segments)
            {
                break server;
            }
            let what = format!("the log of {first} is not restored, or its damaged segments stay");
            world.pause_owed(deadline, what).await?;
        };
        let reader = server
            .stale(SHARD)
            .map_err(|error| violation(error.to_string()))?;
        let lacks = |key| violation(format!("after the repair {first} lacks {key}"));
        missing_key(&reader, keys)
            .await
            .map(lacks)
            .map_or(Ok(()), Err)
    }
}

/// Waits until the replica of a node runs. Returns true if it knows that it has lost entries.
async fn awaits_lost_entries(host: &Node) -> bool {
    loop {
        match host.standing(SHARD) {
            Some(raft) if raft.term > 0 => return raft.recovering,
            _ => sleep(POLL).await,
        }
    }
}

/// Salvages the node on a drive. Errors: that fails or changes the drive, or the copy lacks one of the `intact` keys.
async fn check_salvage(drive: Drive, limits: Limits, intact: Vec<Bytes>) -> Result<(), String> {
    let before = files_of(&drive).await;
    let copy = drive.image(0);
    copy.wipe();
    let salvaged = salvage(drive.boot(), || Ok(copy.boot()), &limits, &Clock::system()).await;
    salvaged.map_err(|error| format!("the node cannot be salvaged: {error}"))?;
    if files_of(&drive).await != before {
        return Err("the salvage changes the original".to_owned());
    }
    copy.lose_power();
    let survivor = read_survivor(copy.boot(), &limits).await;
    let (_, machine) = survivor.map_err(|error| error.to_string())?;
    match missing_key(&machine.reader(), &intact).await {
        Some(key) => Err(format!("the salvaged copy lacks the intact {key}")),
        None => Ok(()),
    }
}

/// Returns the first of these keys that a state lacks, as text.
async fn missing_key(reader: &Reader, keys: &[Bytes]) -> Option<String> {
    for key in keys {
        let found = reader
            .query(&Query::of(KeyRange::single(key.clone())))
            .await;
        if !found.is_ok_and(|(_, page)| page.kvs.len() == 1) {
            return Some(key.escape_ascii().to_string());
        }
    }
    None
}

/// Returns the last segment with a key, among those whose paths begin with `prefix`, and the key's offset.
fn find<'a>(files: &'a DriveFiles, prefix: &str, key: &[u8]) -> Option<(&'a str, usize)> {
    let offset_in = |bytes: &[u8]| bytes.windows(key.len()).position(|window| window == key);
    let newest_first = files.iter().rev();
    newest_first
        .filter(|(path, _)| path.starts_with(prefix) && path.ends_with(".wal"))
        .find_map(|(path, bytes)| Some((path.as_str(), offset_in(bytes)?)))
}

fn violation(what: String) -> Violation {
    Violation::new("ROT", what)
}
