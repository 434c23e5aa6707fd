//! The appends and snapshots that a leader sends to one peer.

use super::progress::{Due, Progress};
use super::shared::SharedState;
use super::{Body, Entry};
use crate::types::{Index, LogPosition, NodeId};

/// Sends everything that the peer may be sent now.
pub(super) fn send_due(shared: &mut SharedState, id: NodeId, peer: &mut Progress) {
    loop {
        let (base, last) = (shared.log.base().index, shared.log.last().index);
        match peer.due(base + 1, last, shared.config.inflight_limits()) {
            Due::Nothing => return,
            // A removed member is sent its removal only if that takes no snapshot.
            Due::Snapshot if !shared.membership().contains(id) => return,
            Due::Snapshot => {
                peer.await_snapshot(base);
                shared.out.snapshots.push(id);
            }
            Due::EmptyAppend => {
                let prev = peer.next() - 1;
                send_append(shared, id, peer, prev, Vec::new());
                peer.sent(0, 0);
            }
            Due::Append(room) => {
                let bytes_max = room.min(shared.config.append_bytes_max as u64);
                let entries = shared.log.slice(peer.next(), last, bytes_max as usize);
                let (prev, count) = (peer.next() - 1, entries.len());
                let bytes = shared.log.bytes_between(prev, prev + count as u64);
                send_append(shared, id, peer, prev, entries);
                peer.sent(count, bytes);
            }
        }
    }
}

/// Sends a peer a commit index that no append has carried, without waiting for the next heartbeat: reads may
/// wait there for a revision. A peer that acknowledges nothing is sent nothing, since only acknowledged
/// entries count. For a standby, which acknowledges late, all that were sent count.
pub(super) fn send_commit(shared: &mut SharedState, id: NodeId, peer: &mut Progress) {
    let matched = match shared.membership().is_standby(id) {
        true => peer.next() - 1,
        false => peer.matched(),
    };
    let news = peer.needs_commit(matched.min(shared.commit));
    if news && peer.is_streaming() && matched >= shared.log.base().index {
        send_append(shared, id, peer, matched, Vec::new());
    }
}

fn send_append(
    shared: &mut SharedState,
    to: NodeId,
    peer: &mut Progress,
    prev: Index,
    entries: Vec<Entry>,
) {
    let term = shared.log.term_at(prev);
    let term = term.expect("a peer behind the log gets a snapshot");
    let commit = shared.commit;
    peer.record_commit_sent(commit.min(prev + entries.len() as u64));
    let prev = LogPosition { term, index: prev };
    let body = Body::Append {
        prev,
        entries,
        commit,
    };
    shared.send(to, body);
}
