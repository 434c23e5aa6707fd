//! The sessions of the reference store.

use std::collections::BTreeMap;

use sisyphus::types::{Index, RequestId};
use sisyphus_sim_core::runtime::SESSIONS_MAX;

/// The clients that the store remembers. The one whose last request is the oldest is forgotten first.
#[derive(Clone, Debug, Default)]
pub(super) struct ReferenceSessions {
    clients: BTreeMap<u64, ReferenceSession>,
    /// The last entry of any forgotten client.
    forgotten: Index,
    /// The latest start in any command of each client, also of the forgotten ones.
    starts: BTreeMap<u64, Index>,
}

/// One client.
#[derive(Clone, Debug)]
struct ReferenceSession {
    /// The greatest sequence so far.
    sequence: u64,
    /// The last entry with a request of the client.
    used: Index,
}

impl ReferenceSessions {
    /// Returns whether `request` in the entry at `index` must take effect, and remembers it.
    pub fn is_first(&mut self, request: RequestId, session_start: Index, index: Index) -> bool {
        let start = self.starts.entry(request.client).or_default();
        *start = session_start.max(*start);
        if let Some(session) = self.clients.get_mut(&request.client) {
            session.used = index;
            let is_first = request.sequence > session.sequence;
            session.sequence = session.sequence.max(request.sequence);
            return is_first;
        }
        if session_start < self.forgotten || session_start >= index {
            return false;
        }
        let session = ReferenceSession {
            sequence: request.sequence,
            used: index,
        };
        self.clients.insert(request.client, session);
        if self.clients.len() > SESSIONS_MAX {
            let oldest = self.clients.iter().min_by_key(|(_, session)| session.used);
            let (client, used) = oldest.map_or((0, 0), |(client, session)| (*client, session.used));
            self.clients.remove(&client);
            self.forgotten = used;
        }
        true
    }

    /// Returns the latest start in any command of `client`; 0 if it has none.
    pub fn start(&self, client: u64) -> Index {
        self.starts.get(&client).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_client_is_distinguished_from_a_new_one_by_its_start() {
        let mut sessions = ReferenceSessions::default();
        let request = |client| RequestId {
            client,
            sequence: 1,
        };
        let most = SESSIONS_MAX as u64;
        for client in 1..=most + 1 {
            assert!(sessions.is_first(request(client), client - 1, client));
        }
        assert!(!sessions.is_first(request(most + 1), most, most + 2));
        assert!(!sessions.is_first(request(1), 0, most + 3), "a late retry");
        assert!(sessions.is_first(request(most + 2), most, most + 4));
    }
}
