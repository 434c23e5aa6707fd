//! A replica's part in forwarding: the requests that wait for a leader, those that it has sent (`node/forwarder`), and the detection
//! of duplicates among those that it receives as the leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::inputs::LocalRequest;
use crate::{
    env::{rare, task::oneshot},
    node::forwarder::Forwarder,
    rpc::LeaderResult,
    types::{NodeId, Term},
};

/// Maximum number of requests that wait for a leader. Further requests are rejected.
const PARKED_MAX: usize = 4_096;

/// The number of forwarded requests that are remembered per sending process.
const WINDOW: usize = 16_384;

/// Maximum number of processes whose requests are remembered.
const ORIGINS_MAX: usize = 256;

/// Both sides of forwarding.
#[derive(Debug)]
pub(crate) struct Forwards {
    pub sent: Forwarder,
    parked: VecDeque<LocalRequest>,
    /// The numbers of the requests that were received from each process of each node.
    taken: BTreeMap<(NodeId, u64), Window>,
    /// Requests for the leader of a term up to this one may have been forgotten.
    ignorant_up_to: Term,
    /// The first term that this process has led. On an older copy of its directory, it does not know which ones its node led before.
    first_led: Option<Term>,
    route: (Term, Option<NodeId>),
}

/// The numbers received from one process. All numbers up to `floor` count as received.
#[derive(Debug, Default)]
struct Window {
    floor: u64,
    above: BTreeSet<u64>,
}

impl Forwards {
    /// Creates the state of the process `incarnation`.
    pub(crate) fn new(incarnation: u64) -> Self {
        Forwards {
            sent: Forwarder::new(incarnation),
            parked: VecDeque::new(),
            taken: BTreeMap::new(),
            ignorant_up_to: 0,
            first_led: None,
            route: (0, None),
        }
    }

    /// Queues a request until there is a leader. Returns it if the queue is full.
    pub(crate) fn park(&mut self, request: LocalRequest) -> Option<LocalRequest> {
        if self.parked.len() >= rare::bound("requests without a leader", PARKED_MAX, 2) {
            return Some(request);
        }
        self.parked.push_back(request);
        None
    }

    /// Removes and returns all queued requests.
    pub(crate) fn unpark(&mut self) -> VecDeque<LocalRequest> {
        std::mem::take(&mut self.parked)
    }

    /// Returns the number of requests that wait for a leader or for its answer.
    pub(crate) fn waiting(&self) -> usize {
        self.parked.len() + self.sent.waiting()
    }

    /// Returns true if the term or the leader has changed since the last call.
    pub(crate) fn route_changed(&mut self, route: (Term, Option<NodeId>)) -> bool {
        std::mem::replace(&mut self.route, route) != route
    }

    /// The last term in which this process may not know all requests that its node received.
    pub(crate) fn ignorant_up_to(&self) -> Term {
        let before_leading = self.first_led.map_or(Term::MAX, |term| term - 1);
        self.ignorant_up_to.max(before_leading)
    }

    /// Records that this process leads a term.
    pub(crate) fn leads(&mut self, term: Term) {
        self.first_led.get_or_insert(term);
    }

    /// Returns true if this request is received for the first time, and remembers it.
    pub(crate) fn is_first(&mut self, from: NodeId, origin: u64, number: u64, now: Term) -> bool {
        if self.taken.len() >= rare::bound("known processes", ORIGINS_MAX, 16)
            && !self.taken.contains_key(&(from, origin))
        {
            // Safe, because requests of these terms are answered as unknown from now on.
            self.taken.clear();
            self.ignorant_up_to = now;
        }
        self.taken.entry((from, origin)).or_default().insert(number)
    }

    /// Returns true if a request counts as received only because many later ones were.
    pub(crate) fn is_old(&self, from: NodeId, origin: u64, number: u64) -> bool {
        let window = self.taken.get(&(from, origin));
        window.is_some_and(|window| number <= window.floor)
    }

    /// Removes the requests whose callers have stopped waiting. Returns the waiters of queued requests that have
    /// expired: these were certainly not executed.
    pub(crate) fn sweep(&mut self, now_us: u64) -> Vec<oneshot::Sender<LeaderResult>> {
        self.sent.sweep(now_us);
        let mut expired = Vec::new();
        for request in std::mem::take(&mut self.parked) {
            match request {
                LocalRequest::Leader {
                    waiter, expires_us, ..
                } if expires_us <= now_us => {
                    expired.push(waiter);
                }
                request if request.is_gone() => {}
                request => self.parked.push_back(request),
            }
        }
        expired
    }
}

impl Window {
    fn insert(&mut self, number: u64) -> bool {
        if number <= self.floor || !self.above.insert(number) {
            return false;
        }
        if self.above.len() > rare::bound("known forwarded requests", WINDOW, 4) {
            self.floor = self.above.pop_first().unwrap_or(self.floor);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_taken_once_in_any_order() {
        let mut window = Window::default();
        assert!([3, 1, 2].into_iter().all(|number| window.insert(number)));
        assert!([1, 2, 3].into_iter().all(|number| !window.insert(number)));
    }

    #[test]
    fn what_fell_out_of_the_window_counts_as_taken() {
        let mut window = Window::default();
        for number in 1..=WINDOW as u64 + 1 {
            assert!(window.insert(number));
        }
        assert!(
            !window.insert(1),
            "it was forgotten, so it must not be taken again"
        );
    }
}
