//! The health of a cluster as one node sees it. Commands, console, metrics and alerts all show this report.
//!
//! A healthy cluster takes writes, survives the next failure unless it is a single node, and can be restored if it has a schedule.
//!
//! | module | content |
//! |---|---|
//! | `facts` | what a node knows, and how it gathers that |
//! | `writes` | the writes through this node that have failed since the last success |
//! | `trends` | the facts that take several observations, such as a log that does not advance |
//! | `rules` | the pure function from facts to findings |
//! | `replicas` | its rules about this node's replicas |
//! | `placement` | the facts and rules about zones, slow members and moves |
//! | `process` | the facts and rules about certificates, backups and resources |
//! | `load` | its rules about refusals, ceilings and the quota |
//! | `mirror` | the state of a mirror, and the rules about mirrors and fences |
//! | `report` | the result, and the merge of several |
//!
//! Every member already reports its free space to all others twice a second. So each node knows who is silent and who is full, and
//! has the voters of all shards from its own state. The report needs no quorum. For the leader of a shard that the node lacks it asks
//! the replicas. Certificates, disks, backups and failed writes are known only to their own node; [`HealthReport::complete`] adds
//! them from the reports of the others.
//!
//! # Invariants
//! * An election is no finding, and neither is a move for balance.
//! * Failing writes are critical. If no rule knows their cause, the failures themselves are the finding.
//! * A node without a leader speaks for itself, because it cannot tell its own isolation from the loss of the others.
//! * What a node cannot see is named in [`HealthReport::unknown`]. A running member without a report is also a finding.
//!
//! Left out: a write as a probe. It would change the log of a quiet cluster, and with shards its revision.

mod facts;
mod load;
mod mirror;
mod placement;
mod process;
mod replicas;
mod report;
mod rules;
#[cfg(test)]
mod tests;
mod trends;
mod writes;

pub use self::{
    mirror::{MirrorReport, MirrorStage},
    process::{
        ArchiveFacts, BackupFacts, CertificateExpiry, ProcessFacts, ResourceUse, SLOW_SYNC,
        SyncCounts,
    },
    report::{FindingKind, HealthFinding, HealthReport, MemberAnswer, Severity, ShardQuorum},
};
pub(super) use self::{trends::Trends, writes::FailedWrites};
