//! The end of a membership through the rejections of the other members.

use std::sync::atomic::Ordering::Relaxed;

use super::{ClusterView, Directory};
use crate::raft::Membership;

impl Directory {
    /// Sets the voters: those of the applied membership, and of the last one in the log.
    #[doc(hidden)]
    pub fn set_voters(&self, memberships: [&Membership; 2]) {
        let node = self.shared.view.borrow().node;
        let mut voters = memberships.iter().flat_map(|it| it.electors()).peekable();
        let is_sole = voters.peek().is_some() && voters.all(|id| id == node);
        if self.shared.is_sole_voter.swap(is_sole, Relaxed) != is_sole {
            // Wakes those who await a dismissal.
            self.shared.view.send_modify(|_| {});
        }
    }

    /// Returns the reason for which a majority of the members permanently rejects this node, or `None`.
    pub fn dismissal(&self) -> Option<String> {
        self.dismissal_in(&self.shared.view.borrow())
    }

    /// Waits until a majority of the members permanently rejects this node.
    pub async fn dismissed(&self) {
        let mut view = self.watch();
        let dismissed = view.wait_for(|view| self.dismissal_in(view).is_some());
        assert!(dismissed.await.is_ok(), "this directory holds the sender");
    }

    fn dismissal_in(&self, view: &ClusterView) -> Option<String> {
        view.dismissal(self.shared.is_sole_voter.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Members, env::Clock, types::NodeId};

    #[test]
    fn learners_alone_do_not_dismiss_the_sole_voter() {
        let members = |ids: &[u64]| Members::nameless(ids.iter().copied().map(NodeId));
        let voters = |ids: &[u64]| Membership::of_voters(ids.iter().copied().map(NodeId));
        let view = ClusterView {
            agreed: members(&[1, 2, 3]),
            ..ClusterView::new(7, NodeId(1), 1)
        };
        let directory = Directory::new(view, Clock::system());
        directory.set_voters([&voters(&[1]), &voters(&[1])]);
        directory.rejected_by(NodeId(2), "gone");
        directory.rejected_by(NodeId(3), "gone");
        assert_eq!(directory.dismissal(), None);
        directory.set_learned(members(&[2, 3]));
        assert_eq!(directory.dismissal(), None, "nor with a list of theirs");

        directory.set_voters([&voters(&[1]), &voters(&[1, 2])]);
        assert!(
            directory.dismissal().is_some(),
            "one may have been promoted"
        );

        directory.set_voters([&voters(&[1]), &voters(&[1])]);
        directory.set_learned(members(&[2, 9]));
        directory.rejected_by(NodeId(9), "gone");
        assert!(directory.dismissal().is_some(), "a later member agrees");
    }
}
