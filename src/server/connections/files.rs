//! The division of the open files of the process between the storage engine and the ports.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::env::raise_open_files;

/// Files that no port may take: 256 tables, the log, listeners, and connections to peers and object stores.
const ENGINE_FILES: u64 = 320;

/// Files that the ports share even if the engine has less than its own, but at most a quarter of all. A node without
/// connections would be of no use, and the engine needs all of its files only for gigabytes of data.
const PORT_FILES_MIN: u64 = 64;

/// Minimum number of connections from peers: three lanes from each of six members, and two that replace broken ones.
const PEERS_MIN: u64 = 20;

/// Maximum number of connections from peers, members or not.
const PEERS_MAX: u64 = 128;

/// Maximum number of connections for probes and metrics, and of those that fetch reports of other members.
const MONITORING_MAX: u64 = 32;

/// Files that are reserved for the storage engine, the log and the peers. Connections of clients share the rest.
pub const RESERVED_FILES: u64 = ENGINE_FILES + PEERS_MAX + 2 * MONITORING_MAX;

/// The number of nodes that share the files of this process.
static NODES: AtomicU64 = AtomicU64::new(1);

/// The number of connections that a node may have for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileShares {
    /// From clients, on all of their ports together.
    pub clients: usize,
    /// From peers.
    pub peers: usize,
    /// On the port for probes and metrics.
    pub metrics: usize,
    /// To other members, for the reports that clients request.
    pub reports: usize,
}

/// Divides the files and the memory of this process among the `nodes` that it is going to start.
pub fn divide_process_among(nodes: u64) {
    NODES.store(nodes.max(1), Ordering::Relaxed);
}

/// Returns the number of nodes that share this process.
pub(crate) fn nodes_of_process() -> u64 {
    NODES.load(Ordering::Relaxed)
}

impl FileShares {
    /// Returns the shares of a node of this process.
    pub fn of_node() -> FileShares {
        let files = raise_open_files() / nodes_of_process();
        let shares = FileShares::of(files);
        if files < ENGINE_FILES + PORT_FILES_MIN {
            tracing::warn!(
                "this node may open only {files} files: it accepts {} connections of clients, and a large database \
                 needs more files; raise the limit (ulimit -Hn)",
                shares.clients
            );
        }
        shares
    }

    fn of(files: u64) -> FileShares {
        let ports = files.saturating_sub(ENGINE_FILES);
        let ports = ports.max(PORT_FILES_MIN.min(files / 4));
        let peers = (ports / 4).clamp(PEERS_MIN, PEERS_MAX);
        let monitoring = (ports / 16).clamp(2, MONITORING_MAX);
        let clients = ports.saturating_sub(peers + 2 * monitoring).max(2);
        FileShares {
            clients: clients.try_into().unwrap_or(usize::MAX),
            peers: peers as usize,
            metrics: monitoring as usize,
            reports: monitoring as usize,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ports_together_leave_the_files_of_the_engine() {
        for files in 128..3_000 {
            let shares = FileShares::of(files);
            let taken = shares.clients + shares.peers + shares.metrics + shares.reports;
            let left = files - taken as u64;
            assert!(
                left >= ENGINE_FILES.min(files * 3 / 4),
                "{files}: {shares:?}"
            );
        }
        assert_eq!(FileShares::of(1_024).clients as u64, 1_024 - RESERVED_FILES);
        assert_eq!(FileShares::of(1_024 / 3).clients, 36);
    }
}
