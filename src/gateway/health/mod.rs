//! The health of a cluster as one node sees it. Commands, console, metrics and alerts all show this report.
//!
//! | module | content |
//! |---|---|
//! | `facts` | what a node knows, and how it gathers that |
//! | `rules` | the pure function from facts to findings |
//! | `report` | the result |
//!
//! Every member already reports its free space to all others twice a second. So each node knows who is silent and who is full, and
//! has the voters of all shards from its own state. The report needs no quorum. For the leader of a shard that the node lacks it asks
//! the replicas. Certificates, disks and repairs are known only to their own node; [`HealthReport::complete`] adds them from the
//! reports of the others.
//!
//! # Invariants
//! * An election is no finding, and neither is a move, or a cluster that is too small to have spare voters.
//! * What a node cannot see is named in [`HealthReport::unknown`], and never counted as good.

mod facts;
mod report;
mod rules;
#[cfg(test)]
mod tests;

pub use self::{
    facts::{BackupAge, CertificateExpiry, ProcessFacts},
    report::{FindingKind, HealthFinding, HealthReport, Severity, ShardQuorum},
};
