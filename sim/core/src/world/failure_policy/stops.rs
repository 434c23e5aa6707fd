//! The stops of servers: the fault that explains one, and what the operator does next.

use std::{error::Error, path::Path, sync::Arc};

use serde_json::json;
use sisyphus::{
    lifecycle::StartError,
    machine::MachineError,
    node::{self, FailureCause, FailureReason, LogStoreError, Node},
    types::NodeId,
};

use super::{Copies, blame::Blame};
use crate::{oracle::Violation, trace::EventSource, world::World};

/// The deed of the world that has stopped a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Culprit {
    /// It was removed. It stays down.
    Removal,
    /// It is a pod whose member was removed, or that has taken its old id on an empty volume. It starts again, and joins anew.
    RemovalOfPod,
    /// Its data was damaged. It is replaced.
    Damage,
    /// A state was falsified. It starts again.
    FalseState,
    /// An operation of its drive has failed. It starts again after the repair.
    DiskError,
    /// Its disk was emptied, and it runs under its old id. The disk is emptied once more.
    EmptiedDisk,
    /// A foreign cluster has called it while it was alone and unwritten, as its own would after a lost disk. It starts again.
    ForeignCall,
}

/// Returns true if two paths are equal, or one is a directory of the other.
fn overlap(one: &str, other: &str) -> bool {
    Path::new(one).starts_with(other) || Path::new(other).starts_with(one)
}

impl World {
    /// Returns the cause of a stop for this reason; `None` if the world has given none.
    fn cause_of(&self, node: NodeId, reason: &FailureReason) -> Option<Culprit> {
        use FailureCause::{CalledAsAnother, Dismissed};
        let is_leaving = self.fleet.lock().leaving.contains(&node);
        let cause = match reason.cause {
            _ if self.kubernetes.is_removed_pod(node) => Some(Culprit::RemovalOfPod),
            CalledAsAnother if self.with_node(node, |it| it.seemed_wiped) => {
                Some(Culprit::ForeignCall)
            }
            Dismissed | CalledAsAnother if self.is_returning(node) => Some(Culprit::EmptiedDisk),
            Dismissed if self.kubernetes.may_bootstrap_again(node) => Some(Culprit::RemovalOfPod),
            _ if !self.is_present(node) => Some(Culprit::Removal),
            Dismissed if is_leaving => Some(Culprit::Removal),
            cause if self.falsifier.may_be_outvoted(node, cause) => Some(Culprit::FalseState),
            _ => (reason.origin.as_deref()).and_then(|error| self.fault_of_drive(node, error)),
        };
        // Data that is missing may be missing everywhere.
        cause.or(self.is_beyond().then_some(Culprit::Damage))
    }

    /// Returns the fault of the drive of `node` that has struck what an error blames.
    fn fault_of_drive(&self, node: NodeId, error: &(dyn Error + 'static)) -> Option<Culprit> {
        let drive = self.drive(node);
        let (damaged, failed) = (drive.damaged(), drive.failed());
        match Blame::of(error)? {
            // A node that runs waits for space.
            Blame::Operation(cause) if cause.is_full() => {
                let was_running = error.is::<MachineError>() || error.is::<LogStoreError>();
                (!was_running).then_some(Culprit::DiskError)
            }
            // It would meet the same sector after every start, although it can repair damage.
            Blame::Operation(cause) if cause.is_bad_sector() => None,
            Blame::Operation(cause) if failed.contains(&cause.path) => Some(Culprit::DiskError),
            Blame::Operation(cause) => {
                (damaged.iter().any(|it| overlap(it, &cause.path))).then_some(Culprit::Damage)
            }
            Blame::Contents(paths) => {
                let is_blamed = |file: &String| paths.iter().any(|path| overlap(path, file));
                // A failed sync may drop what was written.
                (damaged.iter().any(is_blamed).then_some(Culprit::Damage))
                    .or(failed.iter().any(is_blamed).then_some(Culprit::DiskError))
            }
        }
    }

    /// Handles a process that cannot continue: a violation, unless a fault explains it. Then its operator reacts.
    pub(in crate::world) fn process_failed(&self, node: NodeId, reason: &FailureReason) {
        match self.cause_of(node, reason) {
            Some(Culprit::Removal) => {}
            Some(Culprit::Damage) => self.retire(node),
            Some(Culprit::FalseState | Culprit::RemovalOfPod | Culprit::ForeignCall) => {
                self.start_later(node)
            }
            Some(Culprit::DiskError) => self.await_drive(node),
            Some(Culprit::EmptiedDisk) => {
                self.saw("messages of a node that lost its disk were ignored");
                self.nemesis.empty_again(node, self.now_us());
            }
            None => self.report(Violation::new("PAN", format!("{node} {reason}"))),
        }
    }

    /// Handles a process whose node does not start.
    pub(in crate::world) fn start_failed(&self, node: NodeId, error: StartError) {
        let cause = match &error {
            StartError::Join { .. } => return self.start_later(node),
            StartError::Node {
                error: node::StartError::Removed(_) | node::StartError::Dismissed(_),
                ..
            } => FailureCause::Dismissed,
            _ => FailureCause::Other,
        };
        let mut reason = cause.because(format!("refuses to start: {error}"));
        reason.origin = Some(Arc::new(error));
        self.process_failed(node, &reason);
    }

    /// Handles a node or a data replica that starts again to repair itself: a violation, unless a fault explains it.
    pub(in crate::world) fn process_repairs(&self, node: NodeId, reason: &FailureReason) {
        match self.cause_of(node, reason) {
            Some(Culprit::FalseState) => self.falsifier.expect_quarantine(node, reason.cause),
            Some(_) => {}
            None => self.report(Violation::new(
                "PAN",
                format!("{node} starts again: {reason}"),
            )),
        }
    }

    /// Returns the violation of a running node that has stopped serving without a cause. With one, the consequence follows when
    /// its process ends.
    pub(crate) fn unexplained_failure(&self, server: &Node) -> Option<Violation> {
        let (node, reason) = (server.id(), &server.failure().typed_reason()?);
        let violation = || Violation::new("PAN", format!("{node} has stopped serving: {reason}"));
        self.cause_of(node, reason).is_none().then(violation)
    }

    /// Returns whether a fault explains this error of the store of `node`.
    pub(crate) fn may_be_unreadable(&self, node: NodeId, error: &MachineError) -> bool {
        self.fault_of_drive(node, error).is_some()
    }

    /// Returns whether nothing on the drive of `node` was damaged, and no failed sync lost anything.
    pub(crate) fn is_sound(&self, node: NodeId) -> bool {
        !self.with_node(node, |state| state.drive_failed) && self.drive(node).damaged().is_empty()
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
            self.nemesis.repair_drive_soon(node, self.now_us());
        }
    }

    /// Stops `node`, whose data is unusable or lost, and has it replaced as soon as the membership can change.
    pub(in crate::world) fn retire(&self, node: NodeId) {
        let is_first = self.with_node(node, |state| !std::mem::replace(&mut state.unusable, true));
        if is_first {
            let detail =
                || json!({ "text": format!("{node} cannot use its data and must be replaced") });
            self.note(EventSource::World, "data-unusable", &[node.0], detail);
            self.hold_down(node);
            self.weigh_loss(Copies::None);
            if !self.is_beyond() {
                self.nemesis.replace(node, self.now_us());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_overlaps_itself_and_its_directories_alone() {
        assert!(overlap("log/7", "log/7") && overlap("log", "log/7") && overlap("log/7", ""));
        assert!(!overlap("log/7", "log/77") && !overlap("shard-1", "shard-10/manifest"));
    }
}
