//! The parameters of generated faults.

use sisyphus::{config::Limits, rng::Rng};

use super::{FaultClass, Feature, faults::FaultGenerator, limits};
use crate::{
    draw::log_uniform,
    plan::{Corruption, Cut, Direction, DiskModel, FaultKind, FaultTarget, FileKind, LinkModel},
};

impl FaultGenerator {
    /// Draws a fault of this class.
    pub(super) fn what(&mut self, kind: FaultClass, who: FaultTarget) -> FaultKind {
        match kind {
            FaultClass::Crash => FaultKind::Crash { who },
            FaultClass::PowerLoss | FaultClass::Blackout => FaultKind::PowerLoss { who },
            FaultClass::Relocate => FaultKind::Relocate { who },
            FaultClass::Impostor => FaultKind::Impostor { who },
            FaultClass::Forgery => FaultKind::Forgery { who },
            FaultClass::Pause => FaultKind::Pause { who, slice_ms: 0 },
            FaultClass::Split => FaultKind::Partition {
                cut: Cut::Split { side: who },
            },
            FaultClass::OneWay => FaultKind::Partition {
                cut: match self.rng.chance(0.5) {
                    true => Cut::Mute { side: who },
                    false => Cut::Deaf { side: who },
                },
            },
            FaultClass::Links => self.bad_links(who),
            FaultClass::Disks => FaultKind::Disks {
                who,
                disk: self.slow_disk(),
            },
            FaultClass::Shape => FaultKind::Partition {
                cut: self.shape(who),
            },
            FaultClass::Corrupt => FaultKind::Links {
                who,
                link: self.corrupting_link(),
                way: Direction::Both,
            },
            FaultClass::Failing => self.failing(who),
            FaultClass::WriteErrors => {
                let (files, failed_write_ppm) = self.errors();
                failing_files(who, files, failed_write_ppm, 0)
            }
            FaultClass::ReadErrors => {
                let (files, failed_read_ppm) = self.errors();
                failing_files(who, files, 0, failed_read_ppm)
            }
            FaultClass::Stuck => FaultKind::Stuck {
                who,
                syncs_only: self.rng.chance(0.5),
            },
            FaultClass::Rot => {
                let how = *self.rng.pick(&[
                    Corruption::Flip,
                    Corruption::Flip,
                    Corruption::Garbage,
                    Corruption::Unreadable,
                ]);
                self.damage(who, how)
            }
            FaultClass::Lost => self.damage(who, Corruption::Lost),
            FaultClass::Misdirected => {
                let is_whole = self.rng.chance(0.5) && Feature::WholeWrites.is_enabled();
                self.damage(
                    who,
                    match is_whole {
                        true => Corruption::MisdirectedWrite,
                        false => Corruption::Misdirected,
                    },
                )
            }
            FaultClass::Wipe => FaultKind::Wipe {
                who,
                directory: (*self.rng.pick(&["", "", "log", "shard-0"])).to_owned(),
            },
            FaultClass::Resign => FaultKind::Resign { who },
            FaultClass::Lead => FaultKind::Lead { who },
            FaultClass::Replace => FaultKind::Replace { who },
            FaultClass::Members => match self.rng.chance(0.6) {
                true => FaultKind::Grow,
                false => FaultKind::Shrink { who },
            },
            FaultClass::Reconfigure => FaultKind::Reconfigure {
                who,
                limits: Box::new(self.other_limits()),
            },
            FaultClass::Burst => FaultKind::Burst {
                clients: log_uniform(&mut self.rng, 1, 16),
                operations: self.rng.between(2, 20),
            },
            FaultClass::Clock => FaultKind::Clock {
                who,
                offset_ms: self.rng.between(0, 20_000) as i64 - 10_000,
                drift_ppm: self.drift(),
                leap_ms: self.leap(),
            },
        }
    }

    fn damage(&mut self, who: FaultTarget, how: Corruption) -> FaultKind {
        let prefix = *self.rng.pick(&["", "log/", "shard-", "shard-"]);
        FaultKind::Damage {
            who,
            how,
            prefix: prefix.to_owned(),
        }
    }

    /// Draws new limits for a restart. The timeouts stay, because all nodes must agree on them.
    fn other_limits(&mut self) -> Limits {
        let Limits {
            tick_ms,
            heartbeat_ticks,
            election_ticks,
            ..
        } = self.limits;
        Limits {
            tick_ms,
            heartbeat_ticks,
            election_ticks,
            ..limits(&mut self.rng)
        }
    }

    /// Draws which files fail, and their failure rate in millionths. If all do, the log fails first and ends the
    /// process, because it is used most.
    fn errors(&mut self) -> (FileKind, u32) {
        let kinds = [FileKind::Log, FileKind::Table, FileKind::Manifest];
        let (kind, is_one) = (*self.rng.pick(&kinds), self.rng.chance(0.5));
        match is_one && Feature::FileErrors.is_enabled() {
            true => (kind, log_uniform(&mut self.rng, 20_000, 1_000_000) as u32),
            false => {
                let rate = log_uniform(&mut self.rng, 1_000, 300_000);
                (FileKind::Any, rate as u32)
            }
        }
    }

    /// Draws a partition that leaves some pairs of nodes connected.
    fn shape(&mut self, side: FaultTarget) -> Cut {
        match self.rng.below(4) {
            0 => Cut::Single { side },
            1 => Cut::Bridge { side },
            2 => Cut::Ring,
            _ => Cut::Flapping {
                side,
                period_ms: log_uniform(&mut self.rng, 2, 400),
            },
        }
    }

    /// Draws a fast link that flips bits.
    fn corrupting_link(&mut self) -> LinkModel {
        let rng = &mut self.rng;
        let delay_us_max = log_uniform(rng, 1_000, 10_000);
        LinkModel {
            corrupt_ppm: log_uniform(rng, 500, 500_000) as u32,
            ..LinkModel::reliable(delay_us_max / 2, delay_us_max)
        }
    }

    /// Draws bad links, in both directions or in one. The delay of a single direction may exceed the election
    /// timeout.
    fn bad_links(&mut self, who: FaultTarget) -> FaultKind {
        let way = *self.rng.pick(&[
            Direction::Both,
            Direction::Both,
            Direction::In,
            Direction::Out,
        ]);
        let slowest_us = if way == Direction::Both {
            150_000
        } else {
            500_000
        };
        let link = self.bad_link(slowest_us);
        FaultKind::Links { who, link, way }
    }

    fn bad_link(&mut self, slowest_us: u64) -> LinkModel {
        let (hold, holds) = (self.hold(), self.rng.chance(0.15));
        let hold = (holds && Feature::HeldMessages.is_enabled()).then_some(hold);
        let rng = &mut self.rng;
        let rate = |rng: &mut Rng| match rng.chance(0.5) {
            true => log_uniform(rng, 500, 500_000) as u32,
            false => 0,
        };
        let delay_us_max = log_uniform(rng, 1_000, slowest_us);
        let late_us_max = match rng.chance(0.3) && Feature::LateCopies.is_enabled() {
            true => log_uniform(rng, 200_000, 5_000_000),
            false => 0,
        };
        LinkModel {
            delay_us_min: delay_us_max / *rng.pick(&[1, 10, 1_000]),
            delay_us_max,
            loss_ppm: rate(rng),
            // Few messages decide an election, so a low rate would hardly ever duplicate one of them.
            duplicate_ppm: 10 * rate(rng).min(50_000),
            detour_ppm: rate(rng),
            detour_us_max: log_uniform(rng, 2_000, 500_000),
            late_us_max,
            corrupt_ppm: 0,
            frame_bytes_max: None,
            hold,
        }
    }

    fn slow_disk(&mut self) -> DiskModel {
        let rng = &mut self.rng;
        let sync_us_max = log_uniform(rng, 10_000, 1_000_000);
        DiskModel {
            sync_us_min: sync_us_max / *rng.pick(&[1, 10, 100]),
            sync_us_max,
            stall_ppm: *rng.pick(&[0, 20_000, 200_000]),
            stall_us_max: log_uniform(rng, 1_000, 100_000),
        }
    }

    /// Draws a drive with failing syncs, or one that is almost full.
    fn failing(&mut self, who: FaultTarget) -> FaultKind {
        let rng = &mut self.rng;
        let (rate, room) = (
            log_uniform(rng, 5_000, 300_000) as u32,
            log_uniform(rng, 1, 256 << 10),
        );
        let is_full = rng.chance(0.4);
        let keeps_dirty = rng.chance(0.3);
        let (files, sync_ppm) = self.errors();
        let (files, rate) = match files {
            _ if is_full => (FileKind::Any, 0),
            FileKind::Any => (files, rate),
            _ => (files, sync_ppm),
        };
        let rng = &mut self.rng;
        // Replicas store the same, so their disks are often full at the same time.
        let is_everywhere = is_full && rng.chance(0.3);
        FaultKind::Failing {
            who: if is_everywhere { FaultTarget::All } else { who },
            failed_sync_ppm: rate,
            keeps_dirty,
            failed_write_ppm: 0,
            failed_read_ppm: 0,
            files,
            room_bytes: is_full.then_some(room),
        }
    }

    /// Draws the jump of a monotonic clock in milliseconds, as after a suspension of the machine; 0 in half of
    /// the cases.
    fn leap(&mut self) -> u64 {
        match self.rng.chance(0.5) {
            true => log_uniform(&mut self.rng, 1, 10_000),
            false => 0,
        }
    }

    /// Draws the error of a clock's rate in millionths: a small one, a much too slow clock, as on an overloaded
    /// machine, or a much too fast one.
    fn drift(&mut self) -> i64 {
        let rng = &mut self.rng;
        match rng.below(3) {
            0 => log_uniform(rng, 100, 100_000) as i64,
            1 => rng.between(100_000, 1_000_000) as i64,
            _ => -(rng.between(100, 500_000) as i64),
        }
    }
}

/// Returns a drive whose writes or reads fail at these rates, in millionths.
fn failing_files(
    who: FaultTarget,
    files: FileKind,
    failed_write_ppm: u32,
    failed_read_ppm: u32,
) -> FaultKind {
    FaultKind::Failing {
        who,
        failed_sync_ppm: 0,
        keeps_dirty: false,
        failed_write_ppm,
        failed_read_ppm,
        files,
        room_bytes: None,
    }
}

/// Returns the fault of disks that have only so many bytes left.
pub(super) fn full_disk(who: FaultTarget, bytes: u64) -> FaultKind {
    let mut fault = failing_files(who, FileKind::Any, 0, 0);
    if let FaultKind::Failing { room_bytes, .. } = &mut fault {
        *room_bytes = Some(bytes);
    }
    fault
}
