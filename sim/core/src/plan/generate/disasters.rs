//! The generation of backups, restore drills, disasters and diverged replicas.

use sisyphus::{config::Limits, rng::Rng, types::NodeId};

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{
        BackupPlan, DisasterRemedy, FaultKind, FaultTarget, NodeEvent, Plan, RestorePlan,
        RestoreSource, StoreFaults, Trigger, Until,
    },
};

/// The share of runs with backups.
const BACKUPS: f64 = 1.0 / 6.0;

/// The same among the runs whose clients log in with tokens that a restore must invalidate.
const BACKUPS_WITH_TOKENS: f64 = 0.4;

/// The share of runs with a disaster, among those with backups.
const DISASTERS: f64 = 0.5;

/// The share of runs with a replica whose state diverges.
const DIVERGENCE: f64 = 0.04;

/// The same among the runs with shards. Only there does a node replace shard 0 while it runs.
const DIVERGENCE_WITH_SHARDS: f64 = 0.2;

/// The sources of restores; the more varied ones twice.
const SOURCES: [RestoreSource; 12] = [
    RestoreSource::Backup,
    RestoreSource::UntilRevision,
    RestoreSource::UntilRevision,
    RestoreSource::UntilTime,
    RestoreSource::UntilTime,
    RestoreSource::UntilLatest,
    RestoreSource::UntilLatest,
    RestoreSource::Saved,
    RestoreSource::Survivor,
    RestoreSource::Snapshot,
    RestoreSource::EtcdSnapshot,
    RestoreSource::Import,
];

/// Adds faults to a plan.
struct DisasterGenerator<'a> {
    plan: &'a mut Plan,
    rng: Rng,
}

/// Adds backups, disasters and divergence to their shares of the plans. In a reckless one any number of states diverge.
pub(super) fn add_disasters(plan: &mut Plan, is_reckless: bool, mut rng: Rng) {
    let has_tokens = plan.users && !plan.api.jwt;
    let has_backups = rng.chance(if has_tokens {
        BACKUPS_WITH_TOKENS
    } else {
        BACKUPS
    });
    let diverges = rng.chance(match plan.shards {
        1 => DIVERGENCE,
        _ => DIVERGENCE_WITH_SHARDS,
    });
    // The tools of an operator know no newer cluster version.
    if plan.beyond || plan.upgrade_ms.is_some() {
        return;
    }
    let mut generator = DisasterGenerator { plan, rng };
    if has_backups && !generator.plan.previous_version && Feature::Backups.is_enabled() {
        generator.backups();
    } else if diverges && is_reckless {
        for _ in 0..generator.rng.between(1, 3) {
            generator.divergence();
        }
    } else if diverges && [3, 5].contains(&generator.plan.nodes) {
        // Of four nodes, a snapshot could spread the false state to two, and no majority would agree.
        generator.divergence();
    }
}

/// Has the servers keep more entries than a run writes.
pub(super) fn keep_whole_logs(plan: &mut Plan) {
    let usual = Limits::default();
    plan.limits.log_entries_kept = usual.log_entries_kept;
    plan.limits.log_bytes_kept = usual.log_bytes_kept;
}

impl DisasterGenerator<'_> {
    fn backups(&mut self) {
        let rng = &mut self.rng;
        self.plan.backups = Some(BackupPlan {
            every_ms: log_uniform(rng, 400, 2_000),
            keep: *rng.pick(&[1, 1, 2, 3]),
            archive_log: rng.chance(0.9),
            request_ms_max: *rng.pick(&[0, 2, 5, 20]),
            crowded: rng.chance(0.4),
        });
        if rng.chance(0.7) {
            // Otherwise the log seldom reaches back to the last segment.
            self.plan.limits.log_entries_kept = 1_000;
            self.plan.limits.log_bytes_kept = 256 << 10;
        }
        for _ in 0..self.rng.below(4) {
            self.failing_store();
        }
        for _ in 0..self.rng.below(3) {
            self.interruption();
        }
        for _ in 0..self.rng.below(3) {
            self.stop();
        }
        match self.rng.chance(DISASTERS) && Feature::Disasters.is_enabled() {
            true => self.disasters(),
            false => (0..2).for_each(|_| self.drill()),
        }
    }

    /// Draws a time after the first backup, in milliseconds.
    fn time(&mut self) -> u64 {
        self.rng.between(600, self.plan.safety_ms - 100)
    }

    fn after(&mut self, least_ms: u64, most_ms: u64) -> Until {
        let ms = log_uniform(&mut self.rng, least_ms, most_ms);
        Until::After { ms }
    }

    fn node(&mut self) -> NodeId {
        NodeId(self.rng.between(1, self.plan.nodes))
    }

    fn failing_store(&mut self) {
        let rng = &mut self.rng;
        let rate = log_uniform(rng, 10_000, 300_000) as u32;
        let mut faults = StoreFaults::default();
        match rng.below(6) {
            0 => faults.refused_ppm = 1_000_000,
            1 => faults.refused_ppm = rate,
            2 => faults.unanswered_ppm = rate,
            3 => (faults.refused_ppm, faults.unanswered_ppm) = (rate / 4, rate / 4),
            4 => faults.truncated_ppm = 3 * rate,
            _ => faults.delay_ms_max = log_uniform(rng, 10, 500),
        }
        let (ms, until) = (self.time() - 600, self.after(300, 4_000));
        self.plan
            .add_fault(Trigger::At { ms }, FaultKind::ObjectStore { faults }, until);
    }

    /// Ends or suspends a process between two of its changes to the object store.
    fn interruption(&mut self) {
        let events = [NodeEvent::ObjectWritten, NodeEvent::ObjectDeleted];
        let when = Trigger::Event {
            node: None,
            event: *self.rng.pick(&events),
            nth: log_uniform(&mut self.rng, 1, 20),
            from_ms: self.time() - 600,
        };
        let who = FaultTarget::Struck;
        let what = match self.rng.chance(0.6) {
            true => FaultKind::PowerLoss { who },
            false => FaultKind::Pause { who, slice_ms: 0 },
        };
        let until = self.after(20, 1_500);
        self.plan.add_fault(when, what, until);
    }

    fn stop(&mut self) {
        let who = match self.rng.below(3) {
            0 => FaultTarget::All,
            1 => FaultTarget::Leader,
            _ => FaultTarget::Nodes(vec![self.node()]),
        };
        let (ms, until) = (self.time(), self.after(100, 800));
        self.plan
            .add_fault(Trigger::At { ms }, FaultKind::Stop { who }, until);
    }

    fn restore(&mut self) -> RestorePlan {
        let source = match *self.rng.pick(&SOURCES) {
            // No single disk has all shards.
            RestoreSource::Survivor if self.plan.shards > 1 => RestoreSource::UntilLatest,
            // That format changes the ids of deadlines. Redis clients check them on their own.
            RestoreSource::EtcdSnapshot | RestoreSource::Import if self.plan.has_redis() => {
                RestoreSource::Snapshot
            }
            source => source,
        };
        RestorePlan {
            source,
            bump: *self.rng.pick(&[None, None, Some(0), Some(10_000)]),
        }
    }

    fn power_losses(&mut self) -> u64 {
        *self.rng.pick(&[0, 1, 1, 2])
    }

    fn drill(&mut self) {
        let what = FaultKind::Drill {
            restore: self.restore(),
            power_losses: self.power_losses(),
            damaged: self.rng.chance(0.25),
            shards: *self.rng.pick(&[None, None, Some(2), Some(3)]),
        };
        let ms = self.time();
        self.plan.add_fault(Trigger::At { ms }, what, Until::Healed);
    }

    /// Adds a disaster, and in one run of three another one.
    fn disasters(&mut self) {
        let safety_ms = self.plan.safety_ms;
        let ms = self.rng.between(1_000, safety_ms * 2 / 3);
        self.disaster(ms);
        match self.rng.chance(0.33) {
            true => {
                let later_ms = self.rng.between(ms + 900, safety_ms);
                self.disaster(later_ms);
            }
            false => self.drill(),
        }
    }

    fn disaster(&mut self, ms: u64) {
        let remedy = match self.rng.below(10) {
            0 => DisasterRemedy::StartEmpty,
            1..4 if self.plan.shards == 1 => DisasterRemedy::ForceNewCluster {
                by_flag: self.rng.chance(0.5),
            },
            _ => DisasterRemedy::Restore {
                restore: self.restore(),
                mixed: self.rng.chance(0.25),
                again: self.rng.chance(0.6),
            },
        };
        let power_losses = self.power_losses();
        let what = FaultKind::Disaster {
            remedy,
            power_losses,
        };
        self.plan.add_fault(Trigger::At { ms }, what, Until::Healed);
        if let DisasterRemedy::ForceNewCluster { .. } = remedy {
            for _ in 0..self.rng.below(3) {
                let ms = ms + self.rng.between(100, 1_000);
                self.plan
                    .add_fault(Trigger::At { ms }, FaultKind::Grow, Until::Healed);
            }
        }
    }

    /// Keeps whole logs, and replaces a founder before `ms`. A replica that is outvoted then could apply entries of other members again.
    fn rebuild_from_log(&mut self, ms: u64) {
        keep_whole_logs(self.plan);
        let who = FaultTarget::Nodes(vec![self.node()]);
        let when = Trigger::At { ms: ms / 2 };
        self.plan
            .add_fault(when, FaultKind::Replace { who }, Until::Healed);
    }

    /// Adds a diverged replica, and power losses during its quarantine.
    fn divergence(&mut self) {
        let (ms, node) = (
            self.rng.between(1_000, self.plan.safety_ms - 500),
            self.node(),
        );
        if self.rng.chance(0.4) {
            self.rebuild_from_log(ms);
        }
        let who = FaultTarget::Nodes(vec![node]);
        self.plan.add_fault(
            Trigger::At { ms },
            FaultKind::Diverge { who },
            Until::Healed,
        );
        for _ in 0..self.rng.below(4) {
            let (event, most) = *self.rng.pick(&[
                (NodeEvent::QuarantineMarked, 6),
                (NodeEvent::QuarantineMarked, 6),
                (NodeEvent::EvidenceKept, 20),
                (NodeEvent::TableRemoved, 5),
            ]);
            let when = Trigger::Event {
                node: Some(node),
                event,
                nth: self.rng.between(1, most),
                from_ms: ms,
            };
            let (who, until) = (FaultTarget::Struck, self.after(2, 100));
            self.plan
                .add_fault(when, FaultKind::PowerLoss { who }, until);
        }
    }
}
