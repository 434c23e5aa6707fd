//! The kinds of events that may trigger a fault.

use serde::{Deserialize, Serialize};

/// A kind of event of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeEvent {
    /// The node became leader.
    Leader,
    /// It granted a vote.
    VoteSent,
    /// As a leader, it sent entries.
    AppendSent,
    /// It acknowledged an append.
    AppendAcked,
    /// It sent a chunk of a snapshot.
    ChunkSent,
    /// A batch of its log became durable.
    Persisted,
    /// A batch with a membership change became durable.
    MembershipPersisted,
    /// Its commit index advanced.
    Committed,
    /// It applied an entry.
    Applied,
    /// It acknowledged a write to a client.
    Acknowledged,
    /// It installed a snapshot.
    SnapshotInstalled,
    /// Bytes were written to its page cache.
    Wrote,
    /// A sync began.
    Syncing,
    /// A sync is complete; the process has not been told.
    Synced,
    /// A name was created, changed or removed.
    Renamed,
    /// A sync of a directory is complete.
    DirSynced,
    /// Bytes of its log were written to the page cache.
    LogWrote,
    /// A sync of its log is complete; the process has not been told.
    LogSynced,
    /// A segment was added to its log.
    SegmentMade,
    /// A segment was removed from its log.
    SegmentRemoved,
    /// The file of a table was created: a flush, a compaction or a snapshot starts to write.
    TableMade,
    /// A table was synced: its contents are complete.
    TableSynced,
    /// Bytes of the manifest were written to the page cache.
    ManifestWrote,
    /// The manifest was synced: a new version is in force.
    ManifestSynced,
    /// A rewritten manifest got its final name.
    ManifestRenamed,
    /// An obsolete table was removed.
    TableRemoved,
    /// A step on the file that marks a replica as absent: a split or a move creates or removes one.
    ReplicaMarked,
    /// A step on another mark of a repair, or on the files that it sets aside.
    RepairMarked,
    /// A step on the file that marks a replica as outvoted, or on its copy in the evidence.
    QuarantineMarked,
    /// Another step in the directory of the evidence.
    EvidenceKept,
    /// It began to use another membership: as a leader before it sent the change, or at its start.
    MembershipUsed,
    /// The node has written a file at the place of backups.
    ObjectWritten,
    /// The node has deleted a file there.
    ObjectDeleted,
    /// The controller of the StatefulSet has deleted its pod.
    PodDeleted,
}

impl NodeEvent {
    /// The kinds that any fault may wait for. The others occur only in some procedures.
    pub const ALL: [NodeEvent; 26] = [
        NodeEvent::Leader,
        NodeEvent::VoteSent,
        NodeEvent::AppendSent,
        NodeEvent::AppendAcked,
        NodeEvent::ChunkSent,
        NodeEvent::Persisted,
        NodeEvent::MembershipPersisted,
        NodeEvent::Committed,
        NodeEvent::Applied,
        NodeEvent::Acknowledged,
        NodeEvent::SnapshotInstalled,
        NodeEvent::Wrote,
        NodeEvent::Syncing,
        NodeEvent::Synced,
        NodeEvent::Renamed,
        NodeEvent::DirSynced,
        NodeEvent::LogWrote,
        NodeEvent::LogSynced,
        NodeEvent::SegmentMade,
        NodeEvent::SegmentRemoved,
        NodeEvent::TableMade,
        NodeEvent::TableSynced,
        NodeEvent::ManifestWrote,
        NodeEvent::ManifestSynced,
        NodeEvent::ManifestRenamed,
        NodeEvent::TableRemoved,
    ];
}
