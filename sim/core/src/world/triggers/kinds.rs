//! The kinds that an event counts as. A plan names them to say when a fault strikes.

use sisyphus::{node::Event, raft::Body};

use crate::{disk::DiskEvent, plan::NodeEvent};

/// Returns the kind of a replica's event, and a more special kind if one applies.
pub(in crate::world) fn events_of_replica(event: &Event<'_>) -> [Option<NodeEvent>; 2] {
    let (kind, special) = match event {
        Event::Leader { .. } => (NodeEvent::Leader, None),
        Event::Sent { message } => match &message.body {
            Body::VoteReply { granted: true } => (NodeEvent::VoteSent, None),
            Body::Append { .. } => (NodeEvent::AppendSent, None),
            Body::AppendAccepted { .. } => (NodeEvent::AppendAcked, None),
            _ => return [None; 2],
        },
        Event::Persisted { entries, .. } => {
            let mut changes = entries
                .iter()
                .filter(|entry| entry.payload.membership().is_some());
            let special = changes.next().map(|_| NodeEvent::MembershipPersisted);
            (NodeEvent::Persisted, special)
        }
        Event::Committed { .. } => (NodeEvent::Committed, None),
        Event::Applied { .. } => (NodeEvent::Applied, None),
        Event::Acknowledged { .. } => (NodeEvent::Acknowledged, None),
        Event::Installed { .. } => (NodeEvent::SnapshotInstalled, None),
        Event::ChunkSent { .. } => (NodeEvent::ChunkSent, None),
        Event::Members { .. } => (NodeEvent::MembershipUsed, None),
        Event::Restored { .. } | Event::Received { .. } => return [None; 2],
    };
    [Some(kind), special]
}

/// Returns the kind of a disk's event, and the more special kind that follows from the name of the
/// file: a stage of the work on the log, a table or the manifest.
pub(in crate::world) fn events_of_disk(event: DiskEvent, path: &str) -> [Option<NodeEvent>; 2] {
    let is_spare = path.ends_with(".spare");
    let is_log = path.starts_with("log/");
    let is_segment = is_log && path.ends_with(".wal");
    let is_table = path.ends_with(".table");
    let is_manifest = path.ends_with("/manifest");
    let of = |cases: [(bool, NodeEvent); 3]| {
        let case = cases.into_iter().find(|(applies, _)| *applies);
        case.map(|(_, moment)| moment)
    };
    let never = (false, NodeEvent::Renamed);
    let (kind, special) = match event {
        DiskEvent::Wrote => {
            let special = [
                (is_log, NodeEvent::LogWrote),
                (is_manifest, NodeEvent::ManifestWrote),
                never,
            ];
            (NodeEvent::Wrote, of(special))
        }
        DiskEvent::Syncing => (NodeEvent::Syncing, None),
        DiskEvent::Synced => {
            let special = [
                (is_log, NodeEvent::LogSynced),
                (is_table, NodeEvent::TableSynced),
                (is_manifest, NodeEvent::ManifestSynced),
            ];
            (NodeEvent::Synced, of(special))
        }
        DiskEvent::Created => {
            let special = [
                (is_segment, NodeEvent::SegmentMade),
                (is_table, NodeEvent::TableMade),
                never,
            ];
            (NodeEvent::Renamed, of(special))
        }
        DiskEvent::Renamed => {
            let special = [
                (is_log && is_spare, NodeEvent::SegmentRemoved),
                (is_manifest, NodeEvent::ManifestRenamed),
                never,
            ];
            (NodeEvent::Renamed, of(special))
        }
        DiskEvent::Removed => {
            let special = [
                (is_segment, NodeEvent::SegmentRemoved),
                (is_table, NodeEvent::TableRemoved),
                never,
            ];
            (NodeEvent::Renamed, of(special))
        }
        DiskEvent::DirSynced => (NodeEvent::DirSynced, None),
    };
    let special = match path {
        _ if path.starts_with("damaged/OUTVOTED") || path.starts_with("evidence/REASON") => {
            Some(NodeEvent::QuarantineMarked)
        }
        _ if path.starts_with("evidence") => Some(NodeEvent::EvidenceKept),
        _ if path.starts_with("DAMAGED") || path.starts_with("damaged") => {
            Some(NodeEvent::RepairMarked)
        }
        _ if path.starts_with("LEFT-") => Some(NodeEvent::ReplicaMarked),
        _ => special,
    };
    [Some(kind), special]
}
