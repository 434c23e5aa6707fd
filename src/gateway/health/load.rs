//! The findings about the load of this node, its ceilings and its quota.

use super::{FindingKind, HealthFinding, facts::HealthFacts, process::exceeds};
use crate::{Ceiling, admission::LoadFacts};

/// The part of a ceiling from which on it is a finding, in percent.
const CEILING_PERCENT_MAX: u64 = 80;

impl HealthFacts {
    /// Returns these findings.
    pub(super) fn of_load(&self) -> impl Iterator<Item = HealthFinding> {
        let ceilings = self.process.ceilings.iter().map(|it| self.of_ceiling(it));
        let all = ceilings.chain([self.of_refusals(), self.of_quota()]);
        all.flatten().map(|it| it.on(self.node))
    }

    /// The report is for everybody, so it names no client.
    fn of_refusals(&self) -> Option<HealthFinding> {
        let LoadFacts {
            waiting,
            recently_refused: refused,
            recently_closed: closed,
            ..
        } = self.process.load;
        (refused + closed > 0).then(|| {
            let cause = format!(
                "{} is overloaded: within a minute it has refused {refused} requests and closed {closed} connections, and {waiting} \
                 requests wait",
                self.name(self.node)
            );
            let remedy = "find the busiest users and addresses in the console: see docs/limits.md#overload";
            HealthFinding::new(FindingKind::Overloaded, cause, remedy)
        })
    }

    fn of_ceiling(&self, ceiling: &Ceiling) -> Option<HealthFinding> {
        let Ceiling {
            unit, used, limit, ..
        } = *ceiling;
        exceeds(used, limit, CEILING_PERCENT_MAX).then(|| {
            let name = self.name(self.node);
            let cause = format!("{name} has {used} {unit}, and takes at most {limit}");
            HealthFinding::new(FindingKind::NearCeiling, cause, ceiling.remedy)
        })
    }

    fn of_quota(&self) -> Option<HealthFinding> {
        let quota_bytes = self.process.quota_bytes?;
        (self.store_bytes > quota_bytes).then(|| {
            let cause = format!(
                "the store of {} takes {} MiB, more than its quota of {} MiB; nothing is refused",
                self.name(self.node),
                self.store_bytes >> 20,
                quota_bytes >> 20
            );
            let remedy =
                "delete keys and run `sicli compact latest`, or raise --quota-backend-bytes";
            HealthFinding::new(FindingKind::AboveQuota, cause, remedy)
        })
    }
}
