//! The URLs that connected peers announce, and those that the configuration has withdrawn.

use std::collections::{BTreeMap, BTreeSet};

use super::Member;
use crate::{
    env::rare,
    types::{Endpoint, NodeId},
};

/// Maximum number of stored announcements: several times what the streams of the largest cluster need.
const ANNOUNCEMENTS_MAX: usize = 128;

/// Maximum number of announced URLs of one peer that are tried.
const URLS_MAX: usize = 3;

/// Returns [`ANNOUNCEMENTS_MAX`], or less in a simulation.
fn capacity() -> usize {
    rare::bound("the stored announcements", ANNOUNCEMENTS_MAX, 16)
}

/// The URL that each accepted stream has announced for its sender. An announcement lasts as long as its stream, so
/// that a false one is forgotten when its sender has gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcements {
    /// The number of the last stream.
    last: u64,
    /// The announcements by the number of their stream, the oldest first.
    by_stream: BTreeMap<u64, (NodeId, Endpoint)>,
    /// The stored URLs that are tried only if their members announce them.
    withdrawn: Vec<(NodeId, Endpoint)>,
}

impl Announcements {
    /// Withdraws the URLs that these members have.
    pub(super) fn withdraw<'a>(&mut self, members: impl Iterator<Item = &'a Member>) {
        let urls = members.filter_map(|member| Some((member.id, member.peer.clone()?)));
        self.withdrawn.extend(urls);
    }

    /// Returns true if the URL of this entry of a list was withdrawn.
    pub(super) fn is_withdrawn(&self, member: &Member) -> bool {
        let mut withdrawn = self.withdrawn.iter();
        withdrawn.any(|(id, url)| *id == member.id && member.peer.as_ref() == Some(url))
    }

    /// Records the URL of `peer` and returns the number of the stream. The oldest announcement makes room.
    pub(super) fn add(&mut self, peer: NodeId, url: Option<Endpoint>) -> u64 {
        self.last += 1;
        if let Some(url) = url {
            if self.by_stream.len() == capacity() {
                self.by_stream.pop_first();
            }
            self.by_stream.insert(self.last, (peer, url));
        }
        self.last
    }

    /// Returns true if the announcement of `stream` had to make room, and there is room again.
    pub(super) fn can_restore(&self, stream: u64) -> bool {
        self.by_stream.len() < capacity() && !self.by_stream.contains_key(&stream)
    }

    /// Records the URL of a stream once more.
    pub(super) fn restore(&mut self, stream: u64, peer: NodeId, url: Endpoint) {
        if self.can_restore(stream) {
            self.by_stream.insert(stream, (peer, url));
        }
    }

    /// Removes the announcement of a stream that has ended.
    pub(super) fn remove(&mut self, stream: u64) {
        self.by_stream.remove(&stream);
    }

    /// The URLs of a peer, the latest first.
    pub(super) fn urls(&self, peer: NodeId) -> impl Iterator<Item = &Endpoint> {
        let all = self.by_stream.values().rev();
        let mut urls: Vec<&Endpoint> = Vec::new();
        for (_, url) in all.filter(|(id, _)| *id == peer) {
            if urls.len() < URLS_MAX && !urls.contains(&url) {
                urls.push(url);
            }
        }
        urls.into_iter()
    }

    /// Returns the peers that `is_wanted` selects, at most `max`: those that have connected last.
    pub(super) fn peers(&self, max: usize, is_wanted: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let mut peers = BTreeSet::new();
        for (peer, _) in self.by_stream.values().rev() {
            if peers.len() < max && is_wanted(*peer) {
                peers.insert(*peer);
            }
        }
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn url(port: usize) -> Endpoint {
        format!("h:{port}").parse().unwrap()
    }

    fn ports(announcements: &Announcements) -> Vec<u16> {
        announcements.urls(PEER).map(|url| url.port).collect()
    }

    #[test]
    fn the_latest_url_comes_first_and_ends_with_its_last_stream() {
        let mut all = Announcements::default();
        let old = all.add(PEER, Some(url(1)));
        let lanes = [2, 2].map(|port| all.add(PEER, Some(url(port))));
        all.add(NodeId(3), Some(url(3)));
        assert_eq!(ports(&all), [2, 1]);
        all.remove(lanes[1]);
        assert_eq!(ports(&all), [2, 1]);
        all.remove(lanes[0]);
        all.remove(old);
        assert_eq!(ports(&all), [0; 0]);
    }

    #[test]
    fn a_displaced_announcement_returns_when_there_is_room() {
        let mut all = Announcements::default();
        let real = all.add(PEER, Some(url(1)));
        let others: Vec<u64> = (0..2 * ANNOUNCEMENTS_MAX)
            .map(|port| all.add(NodeId(port as u64 + 10), Some(url(port))))
            .collect();
        assert!(ports(&all).is_empty() && !all.can_restore(real));
        assert_eq!(all.peers(16, |_| true).len(), 16);
        others.into_iter().for_each(|stream| all.remove(stream));
        assert!(all.can_restore(real));
        all.restore(real, PEER, url(1));
        assert_eq!(ports(&all), [1]);
    }
}
