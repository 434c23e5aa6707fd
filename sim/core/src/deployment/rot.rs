//! Logs in which an acknowledged entry is damaged while the cluster is down: on one node, or on all of them.
//!
//! The fault budget of the simulated cluster never damages an only copy, and its oracles excuse any loss on a damaged drive.
//! Here the entry is known, so a node must notice its loss, even if it is the last one. It must keep all other entries, until a
//! leader has restored its log or an operator continues without the damaged ones.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{
    config::Limits,
    env::Clock,
    gateway::SHARD,
    machine::{KeyRange, Query},
    node::{ForceOptions, force_with, read_survivor},
    rng::Rng,
};

use super::site::{
    DiskCut, MachineFault, ProcessExit, ServerLaunch, ServiceManager, Site, Supervisor, audit,
    files_of, launch, limits, start_writer,
};
use crate::{
    draw::log_uniform,
    oracle::{OracleResult, Violation},
    plan::check_ranges,
};

/// The time within which an idle log must have a proof, in milliseconds.
const IDLE_MS: u64 = 100;

/// The unit that a drive loses as a whole, in bytes.
const BLOCK_BYTES: usize = 4_096;

/// The largest distance of a key from the ends of its record, in bytes.
const RECORD_BYTES: usize = 256;

/// The most writes of a run.
const WRITES_MAX: u64 = 24;

/// The contents of a drive, by path.
type DriveFiles = BTreeMap<String, Bytes>;

/// A run with damaged logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RotPlan {
    /// The number of voters.
    voters: usize,
    /// The number of writes.
    writes: u64,
    /// The pause before each write, in milliseconds.
    pause_ms: u64,
    /// True if the nodes get SIGTERM right after the last write. Otherwise they lose power when they are idle.
    stops_cleanly: bool,
    /// The number of writes after the damaged one.
    later_writes: u64,
    /// True if the whole block of that write is damaged, and false for one byte.
    loses_block: bool,
    /// True if all nodes are damaged, and false for the first one.
    strikes_all: bool,
    /// The crashes of the first node, one at each start after the damage.
    pub cuts: Vec<DiskCut>,
}

impl RotPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> RotPlan {
        let writes = rng.between(1, WRITES_MAX);
        let is_last = rng.chance(0.5);
        RotPlan {
            voters: *rng.pick(&[1, 2, 3, 3]),
            writes,
            pause_ms: log_uniform(rng, 1, 400),
            stops_cleanly: rng.chance(0.5),
            later_writes: if is_last { 0 } else { rng.below(writes) },
            loses_block: rng.chance(0.5),
            strikes_all: rng.chance(0.3),
            cuts: (0..rng.below(4)).map(|_| DiskCut::draw(rng, 60)).collect(),
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        let ranges = [
            ("voters", 1..=3),
            ("writes", 1..=WRITES_MAX),
            ("later_writes", 0..=self.writes.saturating_sub(1)),
            ("pause_ms", 0..=10_000),
        ];
        check_ranges(self, &ranges)
    }

    /// Returns the command line of a machine.
    fn launch(&self, machine: usize) -> ServerLaunch {
        let mut launch = launch(machine, 0..self.voters);
        launch.config.limits = unflushed();
        launch
    }
}

/// Returns limits under which all writes of a run are in the log.
fn unflushed() -> Limits {
    let usual = Limits::default();
    Limits {
        memtable_bytes: 64 << 10,
        log_entries_kept: usual.log_entries_kept,
        log_bytes_kept: usual.log_bytes_kept,
        ..limits()
    }
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &RotPlan) -> OracleResult {
    let all = 0..plan.voters;
    let mut services = ServiceManager::new(site, "ROT");
    (services.enabled).extend(all.clone().map(|it| (it, plan.launch(it))));
    services.settle().await?;
    let keys = write(site, plan).await;
    stop(&mut services, plan).await?;
    let Some(key) = keys.iter().rev().nth(plan.later_writes as usize) else {
        return Ok(());
    };
    // A follower may have stopped before it had stored the entry.
    let Some(intact) = damage(site, 0, key, plan, &keys).await else {
        return Ok(());
    };
    for machine in (1..plan.voters).filter(|_| plan.strikes_all) {
        damage(site, machine, key, plan, &keys).await;
    }
    restart_alone(&mut services, plan).await?;
    let files = files_of(site.drive(0)).await;
    if let Some(key) = intact.iter().find(|key| find(&files, "", key).is_none()) {
        return Err(violation(format!("the intact entry of {key:?} is deleted")));
    }
    if plan.voters < 3 || plan.strikes_all {
        return force(&mut services, &intact).await;
    }
    (services.enabled).extend(all.clone().map(|it| (it, plan.launch(it))));
    start_writer(site);
    services.settle().await?;
    let is_repaired = |_: &_| {
        let kept = site.drive(0).usage("damaged/log-1");
        is_recovering(site) == Some(false) && kept.files == 0
    };
    (services.until("the log is restored, and its segments removed", is_repaired)).await?;
    audit(&mut services, all).await
}

/// Writes through the first node. Returns the acknowledged keys.
async fn write(site: &Arc<Site>, plan: &RotPlan) -> Vec<Bytes> {
    let mut keys = Vec::new();
    for number in 0..plan.writes {
        tokio::time::sleep(Duration::from_millis(plan.pause_ms)).await;
        let key = Bytes::from(format!("written/early/{number:04}"));
        let written = site.serving(0).map(|node| site.put(&node, key.clone()));
        if let Some(written) = written
            && written.await
        {
            keys.push(key);
        }
    }
    keys
}

/// Ends all processes, and cuts the power.
async fn stop(services: &mut ServiceManager, plan: &RotPlan) -> OracleResult {
    let site = services.site().clone();
    services.enabled.clear();
    if plan.stops_cleanly {
        (0..plan.voters).for_each(|machine| site.terminate(machine));
        let are_idle = |_: &_| (0..plan.voters).all(|machine| !site.is_running(machine));
        services.until("all nodes have stopped", are_idle).await?;
    } else {
        // The first node may apply an entry before its own disk has it.
        tokio::time::sleep(Duration::from_millis(2 * IDLE_MS)).await;
    }
    for machine in 0..plan.voters {
        services.disable(machine);
        site.drive(machine).lose_power();
    }
    Ok(())
}

/// Damages the record of `key` on a machine. Returns those of `keys` whose records are certainly intact, or `None` if the log
/// has no such record.
async fn damage(
    site: &Site,
    machine: usize,
    key: &Bytes,
    plan: &RotPlan,
    keys: &[Bytes],
) -> Option<Vec<Bytes>> {
    let files = files_of(site.drive(machine)).await;
    let (path, offset) = find(&files, "log/", key)?;
    let block = offset - offset % BLOCK_BYTES;
    // Without its first block a segment cannot be read at all, and the node refuses to start.
    let damaged: Range<usize> = if plan.loses_block && block > 0 {
        block..block + BLOCK_BYTES
    } else {
        offset..offset + 1
    };
    site.note(format_args!(
        "machine {machine} loses {damaged:?} of {path}"
    ));
    site.drive(machine).invert(path, damaged.clone());
    let near = damaged.start.saturating_sub(RECORD_BYTES)..damaged.end + RECORD_BYTES;
    let is_intact = |key: &&Bytes| {
        find(&files, "log/", key).is_some_and(|(other, at)| other != path || !near.contains(&at))
    };
    Some(keys.iter().filter(is_intact).cloned().collect())
}

/// Starts the first node without the others, until a start is not cut short. It must have noticed the damage then.
async fn restart_alone(services: &mut ServiceManager, plan: &RotPlan) -> OracleResult {
    let site = services.site().clone();
    if plan.voters == 1 {
        let cause = "the only copy of an acknowledged entry is damaged";
        return services.expect_refusal(0, plan.launch(0), cause).await;
    }
    for &cut in &plan.cuts {
        site.inject(&MachineFault::Cut { machine: 0, cut });
        services.try_start(0, plan.launch(0)).await?;
        services.disable(0);
    }
    site.disarm();
    if let Some(exit) = services.try_start(0, plan.launch(0)).await? {
        return Err(violation(format!("the node does not start: {exit:?}")));
    }
    let has_begun = |_: &_| is_recovering(&site).is_some();
    services.until("the replica runs", has_begun).await?;
    if is_recovering(&site) == Some(false) {
        let what = "the node has lost an acknowledged entry without noticing";
        return Err(violation(what.to_owned()));
    }
    services.disable(0);
    Ok(())
}

/// Forces a cluster of the first node, and checks that it has the `intact` keys.
async fn force(services: &mut ServiceManager, intact: &[Bytes]) -> OracleResult {
    let site = services.site().clone();
    let drive = site.drive(0).clone();
    let intact = intact.to_vec();
    let program = async move {
        let options = ForceOptions {
            is_confirmed: true,
            skips_damage: true,
        };
        let forced = force_with(drive.boot(), &unflushed(), &Clock::system(), options).await;
        forced.map_err(|error| format!("the cluster cannot be forced: {error}"))?;
        drive.lose_power();
        let survivor = read_survivor(drive.boot(), &unflushed()).await;
        let (_, machine) = survivor.map_err(|error| error.to_string())?;
        for key in intact {
            let query = Query::of(KeyRange::single(key.clone()));
            let found = machine.reader().query(&query).await;
            if !found.is_ok_and(|(_, page)| page.kvs.len() == 1) {
                return Err(format!("the forced cluster lacks the intact {key:?}"));
            }
        }
        Ok(())
    };
    site.start_program(0, |_| async move {
        let result = program.await;
        result.map_or_else(ProcessExit::Failed, |()| ProcessExit::Stopped)
    });
    let has_ended = |_: &_| !site.is_running(0);
    services.until("the command has ended", has_ended).await?;
    match site.take_exit(0) {
        Some(ProcessExit::Failed(what)) => Err(violation(what)),
        _ => Ok(()),
    }
}

/// Returns true if the first node awaits lost entries; `None` until its replica runs.
fn is_recovering(site: &Site) -> Option<bool> {
    let raft = site.serving(0)?.host.standing(SHARD)?;
    (raft.term > 0).then_some(raft.recovering)
}

/// Returns the last segment with a key, among those whose paths begin with `prefix`, and the key's offset.
fn find<'a>(files: &'a DriveFiles, prefix: &str, key: &[u8]) -> Option<(&'a str, usize)> {
    let newest_first = files.iter().rev();
    newest_first
        .filter(|(path, _)| path.starts_with(prefix) && path.ends_with(".wal"))
        .find_map(|(path, bytes)| Some((path.as_str(), offset_of(bytes, key)?)))
}

fn offset_of(bytes: &[u8], key: &[u8]) -> Option<usize> {
    bytes.windows(key.len()).position(|window| window == key)
}

fn violation(what: String) -> Violation {
    Violation::new("ROT", what)
}
