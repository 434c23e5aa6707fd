//! The sessions of the reference store.
//!
//! Before a split the model knows which client is forgotten when. Afterwards each group has sessions of its own, and may refuse any
//! request as stale or expired. It still must not execute one twice.

use std::collections::BTreeMap;

use sisyphus::{
    machine::{Command, Refusal, Request, SlotMap},
    types::{Index, RequestId, ShardId},
};
use sisyphus_sim_core::runtime::SESSIONS_MAX;

use super::ExecutedCommand;

/// The clients that the store remembers. The one whose last request is the oldest is forgotten first.
#[derive(Clone, Debug, Default)]
pub(super) struct ReferenceSessions {
    clients: BTreeMap<u64, ReferenceSession>,
    /// The last entry of any forgotten client.
    forgotten: Index,
    /// The latest start in any command of each client, also of the forgotten ones.
    starts: BTreeMap<u64, Index>,
    /// The requests that were executed under each identity, each with its group; `None` for all groups before the split.
    executed: BTreeMap<RequestId, Vec<(Option<ShardId>, Request)>>,
    /// True once this cluster, or one that it was restored from, has been split.
    is_split: bool,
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
    /// Returns whether a command in the entry at `index` must take effect, and remembers it.
    pub fn admit(&mut self, command: &Command, executed: &ExecutedCommand, index: Index) -> bool {
        let Some(id) = command.id else {
            return true;
        };
        let start = self.starts.entry(id.client).or_default();
        *start = command.session_start.max(*start);
        let group = self.is_split.then_some(executed.group);
        let is_first = match group {
            None => self.is_first(id, command.session_start, index),
            Some(_) => {
                let is_refused = matches!(
                    executed.refusal,
                    Some(Refusal::StaleRequest(_) | Refusal::SessionExpired(_))
                );
                let mut earlier = self.executed.get(&id).into_iter().flatten();
                !is_refused
                    && !earlier.any(|(by, request)| {
                        by.is_none() || *by == group || *request == command.request
                    })
            }
        };
        if is_first {
            let executed = self.executed.entry(id).or_default();
            executed.push((group, command.request.clone()));
        }
        is_first
    }

    /// Records a split. A new shard has the sessions of its parent, which is shard 0 again after a restore without shards.
    pub fn split(&mut self, map: &SlotMap) {
        self.is_split = true;
        let is_new = |shard: &ShardId| map.parent(*shard) != *shard;
        for child in map.all().iter().filter(is_new) {
            for executed in self.executed.values_mut() {
                let of_parent = executed
                    .iter()
                    .find(|(by, _)| *by == Some(map.parent(child)));
                let inherited = of_parent.map(|(_, request)| (Some(child), request.clone()));
                executed.extend(inherited);
            }
        }
    }

    /// Returns true if there has been one.
    pub fn is_split(&self) -> bool {
        self.is_split
    }

    /// Applies the rules of one group.
    fn is_first(&mut self, request: RequestId, session_start: Index, index: Index) -> bool {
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
