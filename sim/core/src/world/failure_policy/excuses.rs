//! The excuses: which servers may give up, and what their operator does next.

use std::collections::BTreeSet;

use serde_json::json;
use sisyphus::{
    lifecycle::StartError,
    node::{self, FailureCause, FailureReason, Node},
    types::NodeId,
};

use crate::{disk::BAD_SECTOR, oracle::Violation, trace::EventSource, world::World};

/// An accepted reason to give up, and the consequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Excuse {
    /// It was removed: it stays down.
    Removed,
    /// It is a pod whose member was removed: it starts again, and joins anew.
    RemovedPod,
    /// It names damaged data: it is replaced.
    DamagedData,
    /// Its state differs from a majority's, after one was falsified: it starts again.
    Quarantine,
    /// Its drive fails or has failed: it starts again after the repair.
    FailingDrive,
    /// It runs on an emptied disk under its old id: the disk is emptied once more.
    EmptiedDisk,
    /// It is alone and unwritten, and takes a foreign cluster for its own from before a lost disk: it starts again.
    GivesWay,
}

/// The facts about a node that its excuses depend on.
#[derive(Debug, Default)]
struct NodeFacts {
    /// It is a member or is being added.
    is_present: bool,
    /// It is being removed or replaced.
    is_leaving: bool,
    /// It is on a machine whose disk was emptied, and does not vote there yet.
    is_returning: bool,
    /// Its drive has failed at any time since the process started.
    drive_failed: bool,
    /// Paths of its files that were damaged.
    damaged: BTreeSet<String>,
    /// The run's faults exceed the budget.
    is_beyond: bool,
}

impl NodeFacts {
    /// Returns the excuse of a node that gives up for `reason`, or `None` if that is a violation.
    fn excuse(&self, FailureReason { cause, text }: &FailureReason) -> Option<Excuse> {
        let asks_to_empty = matches!(
            cause,
            FailureCause::Dismissed | FailureCause::CalledAsAnother
        );
        if self.is_returning && asks_to_empty {
            return Some(Excuse::EmptiedDisk);
        }
        if !self.is_present {
            return Some(Excuse::Removed);
        }
        // It would meet the same sector after every start, although it can repair damage.
        if text.contains(BAD_SECTOR) {
            return None;
        }
        let failing = self.drive_failed.then_some(Excuse::FailingDrive);
        if self.is_leaving && !self.is_returning {
            // With a failing drive it starts again: the others may be too few to remove it without its vote.
            return failing.or(Some(Excuse::Removed));
        }
        match self.names_damage(text)
            || self.is_beyond && (failing.is_none() || !self.damaged.is_empty())
        {
            true => Some(Excuse::DamagedData),
            false => failing,
        }
    }

    /// Returns whether `reason` names a damaged file.
    fn names_damage(&self, reason: &str) -> bool {
        let mut damaged = self.damaged.iter();
        damaged.any(|file| reason.contains(file.as_str()))
    }
}

impl World {
    fn facts(&self, node: NodeId) -> NodeFacts {
        let is_leaving = self.fleet.lock().leaving.contains(&node);
        NodeFacts {
            is_present: self.is_present(node),
            is_leaving,
            is_returning: self.is_returning(node),
            drive_failed: self.with_node(node, |state| state.drive_failed),
            damaged: self.drive(node).damaged(),
            is_beyond: self.is_beyond(),
        }
    }

    fn excuse(&self, node: NodeId, reason: &FailureReason) -> Option<Excuse> {
        if self.is_removed_pod(node) {
            return Some(Excuse::RemovedPod);
        }
        if reason.cause == FailureCause::CalledAsAnother
            && self.with_node(node, |state| state.seemed_wiped)
        {
            return Some(Excuse::GivesWay);
        }
        match self.may_be_outvoted(node, reason.cause) && self.is_present(node) {
            true => Some(Excuse::Quarantine),
            false => self.facts(node).excuse(reason),
        }
    }

    /// Handles a process that cannot continue: a violation, unless it has an excuse. Then its operator reacts.
    pub(in crate::world) fn process_failed(&self, node: NodeId, reason: &FailureReason) {
        match self.excuse(node, reason) {
            Some(Excuse::Removed) => {}
            Some(Excuse::DamagedData) => self.retire(node),
            Some(Excuse::Quarantine | Excuse::RemovedPod | Excuse::GivesWay) => {
                self.start_later(node)
            }
            Some(Excuse::FailingDrive) => self.await_drive(node),
            Some(Excuse::EmptiedDisk) => {
                self.saw("messages of a node that lost its disk were ignored");
                self.nemesis.empty_again(node, self.now_us());
            }
            None => self.report(Violation::new("PAN", format!("{node} {reason}"))),
        }
    }

    /// Handles a process whose node does not start.
    pub(in crate::world) fn start_failed(&self, node: NodeId, error: &StartError) {
        let cause = match error {
            StartError::Join { .. } => return self.start_later(node),
            StartError::Node {
                error: node::StartError::Removed(_) | node::StartError::Dismissed(_),
                ..
            } => FailureCause::Dismissed,
            _ => FailureCause::Other,
        };
        self.process_failed(node, &cause.because(format!("refuses to start: {error}")));
    }

    /// Handles a node or a data replica that starts again to repair itself: a violation, unless it has an excuse.
    pub(in crate::world) fn process_repairs(&self, node: NodeId, reason: &FailureReason) {
        match self.excuse(node, reason) {
            Some(Excuse::Quarantine) => self.expect_quarantine(node, reason.cause),
            Some(_) => {}
            None => self.report(Violation::new(
                "PAN",
                format!("{node} starts again: {reason}"),
            )),
        }
    }

    /// Returns the violation of a running node that stopped serving without an excuse. With an excuse, the
    /// consequence follows when its process ends.
    pub(crate) fn unexcused_failure(&self, server: &Node) -> Option<Violation> {
        let (node, reason) = (server.id(), &server.failure().typed_reason()?);
        let is_excused = self.excuse(node, reason).is_some();
        let violation = || Violation::new("PAN", format!("{node} has stopped serving: {reason}"));
        (!is_excused).then(violation)
    }

    /// Handles an error that `node` answered to a client: a node that names damaged data is replaced.
    pub(crate) fn request_failed(&self, node: NodeId, error: &str) {
        let node = self.successor(node);
        if self.facts(node).names_damage(error) {
            self.retire(node);
        }
    }

    /// Returns whether the store of `node` may be unreadable for this reason.
    pub(crate) fn may_be_unreadable(&self, node: NodeId, reason: &str) -> bool {
        let facts = self.facts(node);
        facts.drive_failed || facts.names_damage(reason)
    }

    /// Returns whether nothing on the drive of `node` was damaged, and no failed sync lost anything.
    pub(crate) fn is_sound(&self, node: NodeId) -> bool {
        let facts = self.facts(node);
        !facts.drive_failed && facts.damaged.is_empty()
    }

    /// Keeps `node` down until its drive is repaired, which may have happened already.
    fn await_drive(&self, node: NodeId) {
        let is_first = self.with_node(node, |state| {
            !std::mem::replace(&mut state.awaits_drive, true)
        });
        if is_first {
            self.hold_down(node);
        }
        if !self.drive(node).has_faults() {
            self.nemesis.repair_drive(node, self.now_us());
        }
    }

    /// Stops `node`, whose data is unusable, and has it replaced as soon as the membership can change.
    fn retire(&self, node: NodeId) {
        let is_first = self.with_node(node, |state| !std::mem::replace(&mut state.unusable, true));
        if is_first {
            let detail =
                || json!({ "text": format!("{node} cannot use its data and must be replaced") });
            self.note(EventSource::World, "data-unusable", &[node.0], detail);
            self.hold_down(node);
            if !self.is_beyond() {
                self.nemesis.replace_in_turn(node, self.now_us());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAMAGED: &str = "log/7";

    fn other(text: &str) -> FailureReason {
        text.to_owned().into()
    }

    fn member() -> NodeFacts {
        NodeFacts {
            is_present: true,
            ..NodeFacts::default()
        }
    }

    #[test]
    fn a_healthy_member_has_no_excuse() {
        assert_eq!(member().excuse(&other("panicked")), None);
        assert_eq!(
            NodeFacts::default().excuse(&other("panicked")),
            Some(Excuse::Removed)
        );
    }

    #[test]
    fn damage_is_an_excuse_only_if_the_reason_names_the_file() {
        let damaged = BTreeSet::from([DAMAGED.to_owned()]);
        let facts = NodeFacts {
            damaged,
            ..member()
        };
        assert_eq!(
            facts.excuse(&other("log/7: bad checksum")),
            Some(Excuse::DamagedData)
        );
        assert_eq!(facts.excuse(&other("log/8: bad checksum")), None);
        assert_eq!(
            facts.excuse(&other(&format!("read log/7: {BAD_SECTOR}"))),
            None
        );
        let drive_failed = true;
        let facts = NodeFacts {
            drive_failed,
            ..facts
        };
        assert_eq!(
            facts.excuse(&other("log/8: bad checksum")),
            Some(Excuse::FailingDrive)
        );
    }

    #[test]
    fn a_node_on_an_emptied_disk_may_ask_to_empty_it_again() {
        let reason = &FailureCause::Dismissed.because("refused".to_owned());
        let facts = NodeFacts {
            is_leaving: true,
            is_returning: true,
            ..member()
        };
        assert_eq!(facts.excuse(reason), Some(Excuse::EmptiedDisk));
        assert_eq!(facts.excuse(&other("panicked")), None);
        assert_eq!(member().excuse(reason), None);
    }
}
