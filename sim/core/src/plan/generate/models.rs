//! The generation of the limits, disks, links and clients of a run.

use sisyphus::{config::Limits, rng::Rng};

use crate::{
    draw::log_uniform,
    plan::{
        DiskModel, HEALTHY_CLIENTS, HEALTHY_DELAY_US, HEALTHY_STALL_PPM, HEALTHY_STALL_US,
        HEALTHY_SYNC_US, LinkModel, Workload,
    },
};

/// The approximate number of operations in a run. More would cost the linearizability checker more time and
/// find little else.
const OPERATIONS_MAX: u64 = 2_000;

/// Draws tiny limits, so that rare events of production happen several times a second. The election timeouts
/// vary widely, because some bugs need frequent changes of the leader and some a stable one.
pub(super) fn limits(rng: &mut Rng) -> Limits {
    let tick_ms = *rng.pick(&[10, 25, 25, 50]);
    let election_ticks = log_uniform(rng, 100, 500).div_ceil(tick_ms).max(4);
    Limits {
        tick_ms,
        heartbeat_ticks: rng.between(1, 2) as u32,
        election_ticks: election_ticks as u32,
        memtable_bytes: log_uniform(rng, 1 << 10, 16 << 10) as usize,
        table_bytes: log_uniform(rng, 1 << 10, 16 << 10) as usize,
        level0_tables_max: rng.between(2, 4) as usize,
        segment_bytes: log_uniform(rng, 4 << 10, 64 << 10) as usize,
        log_entries_kept: log_uniform(rng, 1, 200),
        log_bytes_kept: log_uniform(rng, 1 << 10, 64 << 10),
        append_bytes_max: log_uniform(rng, 1 << 10, 16 << 10) as usize,
        // Cached blocks are not read again, so their damage on the drive would remain undetected.
        cache_bytes: *rng.pick(&[0, 0, 16 << 10, 64 << 20]),
        ..Limits::test_min()
    }
}

pub(super) fn disk(rng: &mut Rng) -> DiskModel {
    let sync_us_max = log_uniform(rng, 500, HEALTHY_SYNC_US);
    DiskModel {
        sync_us_min: sync_us_max / *rng.pick(&[1, 2, 10]),
        sync_us_max,
        stall_ppm: *rng.pick(&[0, 0, 1_000, HEALTHY_STALL_PPM]),
        stall_us_max: log_uniform(rng, 1_000, HEALTHY_STALL_US),
    }
}

/// Draws a link without losses.
pub(super) fn link(rng: &mut Rng) -> LinkModel {
    let delay_us_max = log_uniform(rng, 500, HEALTHY_DELAY_US);
    LinkModel::reliable(delay_us_max / *rng.pick(&[1, 2, 10]), delay_us_max)
}

/// Draws clients that stay busy until the end of the fault phase, if nothing delays them.
pub(super) fn workload(rng: &mut Rng, safety_ms: u64) -> Workload {
    // The maximum of two draws favours many clients, because some are always delayed.
    let clients = rng
        .between(1, HEALTHY_CLIENTS)
        .max(rng.between(1, HEALTHY_CLIENTS));
    // Some runs have few requests: then the logs are equal for a while, and any node may be elected.
    let think_ms_max = match rng.chance(0.15) {
        true => log_uniform(rng, 200, 2_000),
        false => log_uniform(rng, 2, 50).max(clients * safety_ms / OPERATIONS_MAX),
    };
    let registers = Workload {
        clients,
        operations: 2 * OPERATIONS_MAX / clients,
        keys: log_uniform(rng, 1, 20),
        puts: rng.between(1, 5),
        gets: rng.between(1, 5),
        deletes: rng.between(0, 2),
        swaps: rng.between(0, 3),
        value_bytes_max: log_uniform(rng, 16, 1_024),
        think_ms_max,
        timeout_ms: log_uniform(rng, 50, 800),
        readers_percent: *rng.pick(&[0, 25, 50, 50]),
        lost_answer_ppm: *rng.pick(&[0, 10_000, 100_000]),
        retries: rng.between(0, 3),
        ..Workload::default()
    };
    parts(rng, registers)
}

/// Adds the other generators of operations: none in two runs of five, otherwise each with p = 1/2. The weight
/// of registers is about 9.
fn parts(rng: &mut Rng, registers: Workload) -> Workload {
    let only_registers = rng.chance(0.4);
    let mut weight = |most| match rng.chance(0.5) && !only_registers {
        true => rng.between(1, most),
        false => 0,
    };
    let (scans, stale) = (weight(4), weight(40));
    let (appends, rotations, transfers) = (weight(8), weight(8), weight(8));
    let bundles = weight(8);
    Workload {
        bundles,
        bundled: rng.between(2, 6),
        scans,
        stale_percent: stale,
        appends,
        lists: rng.between(1, 6),
        rotations,
        ring: rng.between(3, 8),
        transfers,
        accounts: rng.between(2, 6),
        ..registers
    }
}
