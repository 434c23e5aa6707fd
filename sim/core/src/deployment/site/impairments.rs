//! Faults under which a machine keeps running: pauses, wrong clocks, bad disks and bad links. Each ends by itself.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use sisyphus::{env::Clock, rng::Rng};

use super::{DISK, LINK, MACHINES, Site, station, supervisor::ROUND_MS};
use crate::{
    disk::DiskFaults,
    draw::log_uniform,
    plan::{DiskModel, FileKind, LinkModel},
};

/// The owner of the model that an impairment gives a link. Lossy links have owner 0.
const LINK_OWNER: u64 = 1;

/// The drift of the fastest clock.
const DRIFT_PPM_MIN: i64 = -900_000;

/// A fault of a machine that keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum Impairment {
    /// Its process is suspended.
    Pause,
    /// Its clock has an offset and a drift, and leaps at the beginning.
    Clock {
        offset_ms: i64,
        drift_ppm: i64,
        leap_ms: u64,
    },
    /// Its disk is slow.
    SlowDisk(DiskModel),
    /// The operations of its disk do not return, or the syncs alone.
    StuckDisk { syncs_only: bool },
    /// The operations of its disk fail at these rates.
    FailingDisk {
        failed_sync_ppm: u32,
        keeps_dirty: bool,
        failed_write_ppm: u32,
        failed_read_ppm: u32,
        files: FileKind,
    },
    /// Its disk has only so much room.
    FullDisk { room_bytes: u64 },
    /// Its frames to the machines of a set of bits are lost, and those from another set.
    Partition { to: u8, from: u8 },
    /// Its links are slow, or flip bits.
    Links(LinkModel),
}

/// The impairments of a machine.
#[derive(Default)]
pub(super) struct ImpairedState {
    /// The present ones, each with its end in milliseconds.
    active: Vec<(Impairment, u64)>,
    /// The clock of its process.
    clock: Option<Clock>,
    /// True if its disk has failed or has been full since its last process started.
    has_disk_failed: bool,
}

impl Impairment {
    /// Draws one.
    pub fn draw(rng: &mut Rng) -> Impairment {
        match rng.below(10) {
            0 => Impairment::Pause,
            1 => Impairment::Clock {
                offset_ms: rng.between(0, 20_000) as i64 - 10_000,
                drift_ppm: rng.between(0, 1_500_000) as i64 - 500_000,
                leap_ms: *rng.pick(&[0, 0, 300, 10_000]),
            },
            2 => Impairment::SlowDisk(DiskModel {
                sync_us_min: 5_000,
                sync_us_max: log_uniform(rng, 10_000, 1_000_000),
                stall_ppm: *rng.pick(&[0, 20_000, 200_000]),
                stall_us_max: log_uniform(rng, 1_000, 100_000),
            }),
            3 => Impairment::StuckDisk {
                syncs_only: rng.chance(0.5),
            },
            4 | 5 => Impairment::draw_errors(rng),
            6 => Impairment::FullDisk {
                room_bytes: log_uniform(rng, 1, 256 << 10),
            },
            7 | 8 => {
                let some = rng.between(1, (1 << MACHINES) - 1) as u8;
                let (to, from) = *rng.pick(&[(u8::MAX, 0), (0, u8::MAX), (some, some), (some, 0)]);
                Impairment::Partition { to, from }
            }
            _ => Impairment::Links(LinkModel {
                delay_us_max: log_uniform(rng, 2_000, 400_000),
                corrupt_ppm: *rng.pick(&[0, 5_000, 200_000]),
                duplicate_ppm: *rng.pick(&[0, 200_000]),
                late_us_max: *rng.pick(&[0, 3_000_000]),
                ..LINK
            }),
        }
    }

    /// Returns the most time by which a monotonic clock gets ahead if this is to last so long, in milliseconds.
    pub fn clock_gain_ms(self, ms: u64) -> u64 {
        let Impairment::Clock {
            drift_ppm, leap_ms, ..
        } = self
        else {
            return 0;
        };
        let fast_ppm = drift_ppm.clamp(DRIFT_PPM_MIN, 0).unsigned_abs();
        // A supervisor ends it in its next round.
        leap_ms + ((ms + 2 * ROUND_MS) * fast_ppm).div_ceil(1_000_000 - fast_ppm)
    }

    fn draw_errors(rng: &mut Rng) -> Impairment {
        let mut rates = [0; 3];
        rates[rng.below(3) as usize] = log_uniform(rng, 5_000, 500_000) as u32;
        let [failed_sync_ppm, failed_write_ppm, failed_read_ppm] = rates;
        Impairment::FailingDisk {
            failed_sync_ppm,
            keeps_dirty: rng.chance(0.3),
            failed_write_ppm,
            failed_read_ppm,
            files: *rng.pick(&[FileKind::Any, FileKind::Table, FileKind::Manifest]),
        }
    }
}

impl ImpairedState {
    /// Gives the clock the error of the last impairment that has one.
    fn bend_clock(&self) {
        let error = self.active.iter().rev().find_map(|(what, _)| match *what {
            Impairment::Clock {
                offset_ms,
                drift_ppm,
                ..
            } => Some((offset_ms, drift_ppm.max(DRIFT_PPM_MIN))),
            _ => None,
        });
        if let Some(clock) = &self.clock {
            let (offset_ms, drift_ppm) = error.unwrap_or_default();
            clock.set_skew(offset_ms, drift_ppm);
        }
    }
}

impl Site {
    /// Impairs a machine for some time.
    pub fn impair(&self, machine: usize, what: Impairment, ms: u64) {
        let mut state = self.machines[machine].impaired.lock();
        state.active.push((what, self.now_ms() + ms));
        if let (Impairment::Clock { leap_ms, .. }, Some(clock)) = (what, &state.clock) {
            clock.jump(Duration::from_millis(leap_ms));
        }
        drop(state);
        self.switch(machine, what, true);
    }

    /// Ends the impairments whose time is over.
    pub(super) fn end_impairments(&self) {
        for (machine, state) in self.machines.iter().enumerate() {
            let is_over = |(_, until_ms): &mut (Impairment, u64)| *until_ms <= self.now_ms();
            let ended = Vec::from_iter(state.impaired.lock().active.extract_if(.., is_over));
            for (what, _) in ended {
                self.note(format_args!("machine {machine} no longer has {what:?}"));
                self.switch(machine, what, false);
            }
        }
    }

    /// Returns the end of the last impairment in milliseconds; `None` if there is none.
    pub(super) fn impaired_until_ms(&self) -> Option<u64> {
        let ends = self.machines.iter().filter_map(|machine| {
            let state = machine.impaired.lock();
            state.active.iter().map(|(_, until_ms)| *until_ms).max()
        });
        ends.max()
    }

    /// Returns the clock of a node that starts on a machine.
    pub(super) fn boot_clock(&self, machine: usize) -> Clock {
        let (mut state, clock) = (self.machines[machine].impaired.lock(), Clock::system());
        state.has_disk_failed = self.drive(machine).has_faults();
        state.clock = Some(clock.clone());
        state.bend_clock();
        clock
    }

    /// Returns true if the disk of a machine has failed or has been full since its last node started.
    pub fn has_disk_failed(&self, machine: usize) -> bool {
        self.machines[machine].impaired.lock().has_disk_failed
    }

    /// Begins or ends an impairment. The end of one also ends the others that have replaced its setting.
    fn switch(&self, machine: usize, what: Impairment, is_on: bool) {
        let (drive, sim_node) = (self.drive(machine), self.machines[machine].sim_node);
        match what {
            Impairment::Pause if is_on => self.handle.pause(sim_node),
            Impairment::Pause => self.handle.resume(sim_node),
            Impairment::Clock { .. } => self.machines[machine].impaired.lock().bend_clock(),
            Impairment::SlowDisk(model) => drive.set_model(if is_on { model } else { DISK }),
            Impairment::StuckDisk { syncs_only } if is_on => drive.stick(syncs_only),
            Impairment::StuckDisk { syncs_only } => drive.unstick(syncs_only),
            Impairment::FailingDisk { .. } | Impairment::FullDisk { .. } if !is_on => {
                drive.set_faults(DiskFaults::default());
            }
            Impairment::FailingDisk {
                failed_sync_ppm,
                keeps_dirty,
                failed_write_ppm,
                failed_read_ppm,
                files,
            } => drive.set_faults(DiskFaults {
                failed_sync_ppm,
                keeps_dirty,
                failed_write_ppm,
                failed_read_ppm,
                files,
                capacity_bytes: None,
            }),
            Impairment::FullDisk { room_bytes } => drive.set_faults(DiskFaults {
                capacity_bytes: Some(drive.used_bytes().saturating_add(room_bytes)),
                ..DiskFaults::default()
            }),
            Impairment::Partition { to, from } => {
                for (from, to) in links(machine, to, from) {
                    match is_on {
                        true => self.net.cut(station(from), station(to)),
                        false => self.net.mend(station(from), station(to)),
                    }
                }
            }
            Impairment::Links(model) => {
                for (from, to) in links(machine, u8::MAX, u8::MAX) {
                    match is_on {
                        true => (self.net).degrade(station(from), station(to), LINK_OWNER, model),
                        false => self.net.restore(station(from), station(to), LINK_OWNER),
                    }
                }
            }
        }
        self.machines[machine].impaired.lock().has_disk_failed |= drive.has_faults();
    }
}

/// Returns the directed links from a machine to those of a set of bits, and to it from another set.
fn links(machine: usize, to: u8, from: u8) -> impl Iterator<Item = (usize, usize)> {
    let others =
        move |set: u8| (0..MACHINES).filter(move |it| *it != machine && set >> it & 1 == 1);
    let outgoing = others(to).map(move |other| (machine, other));
    outgoing.chain(others(from).map(move |other| (other, machine)))
}
