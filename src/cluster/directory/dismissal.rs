//! The end of a membership through the rejections of the other members.

use std::sync::atomic::Ordering::Relaxed;

use super::{ClusterView, Directory};
use crate::{
    PeerRejection, RejectionKind, former_texts::rejection_kind, raft::Membership, types::NodeId,
};

impl Directory {
    /// Records that `by` permanently rejects this node. It counts only if it is a member.
    pub fn rejected_by(&self, by: NodeId, reason: &str) {
        self.record_rejection(by, rejection_kind(reason).because(reason.to_owned()));
    }

    /// Records a rejection of any kind. It counts only if `by` is a member.
    #[doc(hidden)]
    pub fn record_rejection(&self, by: NodeId, PeerRejection { kind, reason }: PeerRejection) {
        if self.shared.view.borrow().member(by).is_none() {
            return;
        }
        let reports = &self.shared.reports;
        match kind {
            RejectionKind::Temporary => {}
            RejectionKind::Dismissed => self.count_dismissal(by, reason),
            // One member suffices for these: it has heard from both processes, or has left the cluster itself.
            RejectionKind::SecondProcess => {
                let report = format!("{by} reports that {reason}");
                reports.send_modify(|reports| reports.original = Some(report));
            }
            RejectionKind::Replaced => reports.send_modify(|it| it.successor = Some(reason)),
        }
    }

    fn count_dismissal(&self, by: NodeId, reason: String) {
        if self.shared.view.borrow().rejections.contains_key(&by) {
            return;
        }
        if let Some(suppressed) = self.shared.warnings.permit() {
            tracing::warn!(
                "{by} rejects this node, which continues until a majority of the members does: \
                 {reason}. Keep the data of this node, because {by} may be the outdated one{suppressed}"
            );
        }
        self.shared.view.send_modify(|view| {
            view.rejections.insert(by, reason);
        });
    }

    /// Records that the member `by` has accepted this node.
    pub fn accepted_by(&self, by: NodeId) {
        if self.shared.view.borrow().rejections.contains_key(&by) {
            self.shared.view.send_modify(|view| {
                view.rejections.remove(&by);
            });
        }
    }

    /// Returns true if a member permanently rejects this node.
    pub fn is_rejected(&self) -> bool {
        !self.shared.view.borrow().rejections.is_empty()
    }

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
    use crate::{Member, Members, env::Clock};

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

    #[test]
    fn the_list_of_a_stranger_does_not_supply_a_majority() {
        let listed = |host: &str, ids: &[u64]| {
            Members::founding(ids.iter().map(|id| Member {
                peer: Some(format!("{host}{id}:1").parse().unwrap()),
                data_dir_id: *id,
                ..Member::new(NodeId(*id))
            }))
        };
        let rejected = |data_dir_id, learned: Members| {
            let view = ClusterView {
                agreed: listed("own", &[1, 2, 3]),
                learned: learned.clone(),
                ..ClusterView::new(7, NodeId(1), data_dir_id)
            };
            let directory = Directory::new(view, Clock::system());
            for member in learned.iter() {
                directory.rejected_by(member.id, "gone");
            }
            directory
        };
        for ids in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
            let directory = rejected(1, listed("other", ids));
            assert_eq!(directory.dismissal(), None);
            directory.set_learned(listed("own", &[1, 2, 3]));
            assert!(!directory.is_rejected(), "a member has returned");
        }
        for (case, data_dir_id, learned) in [
            ("restored in place", 1, listed("own", &[1, 2, 3])),
            ("removed, and the others moved", 1, listed("other", &[2, 3])),
            ("a lost disk", 9, listed("other", &[1, 2, 3])),
        ] {
            let dismissal = rejected(data_dir_id, learned).dismissal();
            assert!(dismissal.is_some(), "{case}");
        }
    }

    #[test]
    fn a_dismissed_node_reports_every_reason_once() {
        let view = ClusterView {
            agreed: Members::nameless((1..=4).map(NodeId)),
            ..ClusterView::new(7, NodeId(1), 1)
        };
        let directory = Directory::new(view, Clock::system());
        for (by, reason) in [(2, "lost disk"), (3, "lost disk"), (4, "removed")] {
            directory.rejected_by(NodeId(by), reason);
        }
        assert_eq!(directory.dismissal().unwrap(), "lost disk; removed");
    }
}
