//! An attempt to convert a directory, with the faults that strike it.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use crate::{
    disk::DiskFaults,
    draw::log_uniform,
    workbench::{DiskCut, Workbench},
};

/// The faults of one attempt. After the planned attempts, each member gets one without any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ConversionAttempt {
    /// The member whose directory is converted, counted in a circle.
    member: usize,
    /// Its interruption.
    cut: Option<DiskCut>,
    /// The failure rate of syncs, in millionths.
    failed_sync_ppm: u32,
    /// That of writes and of changes of names.
    failed_write_ppm: u32,
    /// That of reads, also of the source.
    failed_read_ppm: u32,
    /// The free space on the disk in bytes; `None` for no limit.
    free_bytes: Option<u64>,
    /// True if the power fails after the attempt has ended.
    loses_power: bool,
}

impl ConversionAttempt {
    /// Draws the attempts of a run, in which a conversion has about so many `events` of the disk.
    pub(super) fn draw_all(rng: &mut Rng, events: u64) -> Vec<ConversionAttempt> {
        let favourite = rng.below(3) as usize;
        let attempt = |rng: &mut Rng| {
            let rate = |rng: &mut Rng| {
                if rng.chance(0.15) {
                    log_uniform(rng, 10_000, 200_000) as u32
                } else {
                    0
                }
            };
            ConversionAttempt {
                member: if rng.chance(0.7) {
                    favourite
                } else {
                    rng.below(3) as usize
                },
                cut: rng.chance(0.8).then(|| DiskCut::draw(rng, events)),
                failed_sync_ppm: rate(rng),
                failed_write_ppm: rate(rng),
                failed_read_ppm: rate(rng),
                free_bytes: rng.chance(0.1).then(|| log_uniform(rng, 100, 100_000)),
                loses_power: rng.chance(0.3),
            }
        };
        if rng.chance(0.3) {
            let cut = |cut| ConversionAttempt {
                member: favourite,
                cut: Some(cut),
                ..ConversionAttempt::default()
            };
            return DiskCut::draw_pair(rng).map(cut).into();
        }
        (0..rng.between(1, 5)).map(|_| attempt(rng)).collect()
    }

    /// Returns the attempts of one of `members`, and then one without faults.
    pub(super) fn of(
        all: &[ConversionAttempt],
        member: usize,
        members: usize,
    ) -> Vec<ConversionAttempt> {
        let own = all
            .iter()
            .filter(|attempt| attempt.member % members == member);
        own.copied().chain([ConversionAttempt::default()]).collect()
    }

    /// Returns true if operations of the disk may fail.
    pub(super) fn has_errors(&self) -> bool {
        self.failed_sync_ppm + self.failed_write_ppm + self.failed_read_ppm > 0
            || self.free_bytes.is_some()
    }

    /// Returns the faults of a drive that is only read.
    pub(super) fn read_faults(&self) -> DiskFaults {
        DiskFaults {
            failed_read_ppm: self.failed_read_ppm,
            ..DiskFaults::default()
        }
    }

    /// Runs a conversion under these faults. Returns `None` if the machine crashes meanwhile.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        bench: &Workbench,
        conversion: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let drive = &bench.drive;
        drive.set_faults(DiskFaults {
            failed_sync_ppm: self.failed_sync_ppm,
            failed_write_ppm: self.failed_write_ppm,
            capacity_bytes: self.free_bytes.map(|free| drive.used_bytes() + free),
            ..self.read_faults()
        });
        bench.arm(self.cut);
        let result = bench.execute(conversion).await;
        if self.loses_power {
            drive.lose_power();
        }
        drive.set_faults(DiskFaults::default());
        result
    }
}
