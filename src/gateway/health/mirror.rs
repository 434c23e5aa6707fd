//! The state of a mirror, and the findings about mirrors and fences.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

use super::{FindingKind, HealthFinding, facts::HealthFacts};
use crate::{MirrorGateway, env::rare, machine::MirrorPhase};

/// The lag from which on a mirror is behind. It is longer than an election on either side.
const LAG_MAX: Duration = Duration::from_secs(5);

/// A cluster that is or was a mirror, as one of its nodes sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MirrorReport {
    /// Its state.
    pub state: MirrorStage,
    /// The addresses of the source, separated by commas; empty after the promotion.
    pub source: String,
    /// The last revision that has arrived from the source.
    pub revision: u64,
    /// The time at which it arrived, in milliseconds since 1970.
    pub revision_time_ms: u64,
    /// The number of later revisions that the source is known to have.
    pub lag_revisions: u64,
    /// The time since the node was last known to have all revisions, in milliseconds.
    pub lag_ms: u64,
    /// The reason why the mirror has stopped, or does not advance.
    pub problem: Option<String>,
}

/// The state of a cluster that is or was a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum MirrorStage {
    /// It follows its source.
    Following,
    /// It holds writes, and fences its source.
    Promoting,
    /// It cannot continue the history of its source.
    Stopped,
    /// It is a cluster of its own.
    Promoted,
}

/// Its name in JSON.
impl fmt::Display for MirrorStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl MirrorReport {
    /// Returns the report of a node; `None` if its cluster has never been a mirror.
    pub(super) fn of(mirror: MirrorGateway<'_>) -> Option<MirrorReport> {
        let state = mirror.state();
        let Some(source) = state.source else {
            return state.promotion.map(|promotion| MirrorReport {
                state: MirrorStage::Promoted,
                source: String::new(),
                revision: promotion.followed,
                revision_time_ms: promotion.followed_ms,
                lag_revisions: 0,
                lag_ms: 0,
                problem: None,
            });
        };
        let contact = mirror.contact();
        let revision = mirror.revision();
        let (state, problem) = match source.phase {
            MirrorPhase::Following => (MirrorStage::Following, contact.problem),
            MirrorPhase::Promoting => (MirrorStage::Promoting, contact.problem),
            MirrorPhase::Stopped => (MirrorStage::Stopped, Some(source.reason.clone())),
        };
        Some(MirrorReport {
            state,
            source: contact.addresses,
            revision,
            revision_time_ms: source.followed_ms,
            lag_revisions: contact.revision.saturating_sub(revision),
            lag_ms: contact.lag.as_millis() as u64,
            problem,
        })
    }
}

impl HealthFacts {
    /// Returns the finding that a mirror has stopped, or is behind.
    pub(super) fn of_mirror(&self) -> Option<HealthFinding> {
        let mirror = self.mirror.as_ref()?;
        let revision = mirror.revision;
        let problem = mirror.problem.as_ref().map(|it| format!(": {it}"));
        let problem = problem.unwrap_or_default();
        if mirror.state == MirrorStage::Stopped {
            let cause = format!("the mirror has stopped at revision {revision}{problem}");
            let remedy = "move its clients to the source, and import again: see docs/mirror.md#a-mirror-that-has-stopped";
            return Some(HealthFinding::new(
                FindingKind::MirrorStopped,
                cause,
                remedy,
            ));
        }
        let lag = Duration::from_millis(mirror.lag_ms);
        let lag_max = rare::interval("the lag of a mirror", LAG_MAX, Duration::from_secs(1));
        (lag >= lag_max).then(|| {
            let name = self.name(self.node);
            let cause = format!("{name} is behind the source of the mirror, at revision {revision}{problem}");
            let remedy = "check the source, the way to it and the login; if it is lost, see docs/mirror.md#a-lost-source";
            let finding = HealthFinding::new(FindingKind::MirrorBehind, cause, remedy);
            finding.on(self.node).lasting(lag)
        })
    }

    /// Returns the finding that the cluster is fenced.
    pub(super) fn of_fence(&self) -> Option<HealthFinding> {
        self.is_fenced.then(|| {
            let cause = "the cluster is fenced by the promotion of its mirror, and serves no keys";
            let remedy = "move its clients to the mirror, and stop it; only if the mirror is lost and was never promoted, run \
                          `sicli alarm disarm`";
            HealthFinding::new(FindingKind::Fenced, cause.to_owned(), remedy)
        })
    }
}
