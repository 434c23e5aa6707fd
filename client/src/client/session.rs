//! The identity of a client, which makes its writes exactly-once.

use crate::{
    rng::Rng,
    types::{Certainty, Index, RequestId, WriteIdentity},
};

/// The identity of the next write.
#[derive(Debug)]
pub(super) struct ClientSession {
    /// Source of client ids; `None` if writes have no identity.
    rng: Option<Rng>,
    /// The client id and the number of the next write.
    next: RequestId,
    /// The start of the session: a log index that was committed before its first write. `None` until it is
    /// known.
    start: Option<Index>,
}

impl ClientSession {
    pub fn new(mut rng: Rng) -> ClientSession {
        let next = first(&mut rng);
        ClientSession {
            rng: Some(rng),
            next,
            start: None,
        }
    }

    pub fn none() -> ClientSession {
        let next = RequestId {
            client: 0,
            sequence: 0,
        };
        ClientSession {
            rng: None,
            next,
            start: None,
        }
    }

    /// Returns true if [`ClientSession::begin`] must be called before the next write.
    pub fn needs_start(&self) -> bool {
        self.rng.is_some() && self.start.is_none()
    }

    /// Begins the session. `start` is a log index that is committed.
    pub fn begin(&mut self, start: Index) {
        self.start = Some(start);
    }

    /// Returns the identity of the next write; `None` if writes have none.
    pub fn identity(&self) -> Option<WriteIdentity> {
        let id = self.next;
        self.start
            .map(|session_start| WriteIdentity { id, session_start })
    }

    /// Ends the write with the current [`ClientSession::identity`].
    pub fn ended(&mut self, result: Certainty) {
        match (&mut self.rng, result) {
            (None, _) | (_, Certainty::NotDone) => {}
            (Some(_), Certainty::Done) => self.next.sequence += 1,
            // The cluster may have stored a reply under the sequence number, or expired the session: a new one
            // begins.
            (Some(rng), Certainty::Unknown) => {
                self.next = first(rng);
                self.start = None;
            }
        }
    }
}

/// Returns the first request of a new session.
fn first(rng: &mut Rng) -> RequestId {
    RequestId {
        client: rng.next_u64(),
        sequence: 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_number_is_used_for_one_request_only() {
        let mut session = ClientSession::new(Rng::new(1));
        assert!(session.needs_start());
        session.begin(70);
        let first = session.identity().expect("writes have an identity");
        assert_eq!((first.id.sequence, first.session_start), (1, 70));
        session.ended(Certainty::NotDone);
        assert_eq!(session.identity(), Some(first));
        session.ended(Certainty::Done);
        let second = session.identity().expect("writes have an identity");
        assert_eq!((second.id.client, second.id.sequence), (first.id.client, 2));
        assert_eq!(second.session_start, 70);
        session.ended(Certainty::Unknown);
        assert!(session.needs_start(), "an old start could have expired");
        session.begin(90);
        let third = session.identity().expect("writes have an identity");
        assert_ne!(third.id.client, first.id.client);
        assert_eq!((third.id.sequence, third.session_start), (1, 90));
        assert!(!ClientSession::none().needs_start());
        assert_eq!(ClientSession::none().identity(), None);
    }
}
