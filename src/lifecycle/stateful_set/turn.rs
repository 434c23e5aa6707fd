//! The rules by which a pod that is told to stop waits for its turn.
//!
//! A rollout stops the highest pod even if another one is down, and disruption budgets do not apply to it. So a node that
//! the majority depends on keeps serving during its grace period, until enough other voters are ready.

use serde_json::Value;

use super::pods::WantedPods;

/// Checks in a row without any other ready voter after which the cluster counts as down. One check may fall into an election.
const DOWN_CHECKS: u32 = 2;

/// Checks in a row by which the turns of two waiting pods differ. The second one must see that the first one has gone.
const TURN_CHECKS: u32 = 3;

/// The shortest grace period, in seconds, that leaves time to wait.
const GRACE_S_MIN: u64 = 61;

/// The reason why a pod is told to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopCause {
    /// The StatefulSet has another template, or no place for it.
    Rollout,
    /// An operator or a drain has chosen this pod. The disruption budget guards a drain.
    Deletion,
    /// No wait can help, or none is wanted: all pods stop, or this one has to at once.
    Final,
}

impl StopCause {
    /// Reads the objects of the pod with this ordinal.
    pub fn of(ordinal: u32, set: &Value, pod: &Value, namespace: &Value) -> StopCause {
        let Ok(Some(wanted)) = WantedPods::parse(set) else {
            return StopCause::Final;
        };
        // The kubelet ignores a grace period that is shortened later. Without one, a probe has failed.
        let grace_s = pod["metadata"]["deletionGracePeriodSeconds"].as_u64();
        // Kubernetes deletes the pods of a namespace before its StatefulSets.
        if grace_s < Some(GRACE_S_MIN) || namespace["status"]["phase"] == "Terminating" {
            return StopCause::Final;
        }
        let status = &set["status"];
        // The controller deletes the first pod before it writes the status.
        let is_outdated = set["metadata"]["generation"] != status["observedGeneration"]
            || pod["metadata"]["labels"]["controller-revision-hash"] != status["updateRevision"];
        match is_outdated || wanted.lack(ordinal) {
            true => StopCause::Rollout,
            false => StopCause::Deletion,
        }
    }
}

/// The importance of a voter to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reliance {
    /// The others have a majority without it, or never could have one.
    Spare,
    /// The majority ends with it.
    Needed,
    /// No other voter serves requests, so there is no majority to keep.
    Down,
}

impl Reliance {
    /// Judges one of `voters`, of which `ready` others serve linearizable reads.
    pub fn of(voters: usize, ready: usize) -> Reliance {
        match voters < 3 {
            true => Reliance::Spare,
            false => Reliance::of_loss(voters, ready),
        }
    }

    /// Does the same for a voter that may never return. Then the only other one needs it too.
    pub fn of_loss(voters: usize, ready: usize) -> Reliance {
        match ready {
            _ if ready > voters / 2 => Reliance::Spare,
            0 => Reliance::Down,
            _ => Reliance::Needed,
        }
    }

    /// Adds the importance of the node to its shards. They may have fewer voters than the cluster, and may have none that is ready.
    pub fn with_shards(self, mut shards: impl Iterator<Item = Reliance>) -> Reliance {
        match self == Reliance::Spare && shards.any(|it| it != Reliance::Spare) {
            true => Reliance::Needed,
            false => self,
        }
    }
}

/// The results of the checks of a pod that is to stop.
#[derive(Debug)]
pub(super) struct Turn {
    ordinal: u32,
    /// The last result, and the number of checks in a row that had it.
    last: Option<(Reliance, u32)>,
}

impl Turn {
    /// Begins the wait of the pod with this ordinal.
    pub fn new(ordinal: u32) -> Turn {
        Turn {
            ordinal,
            last: None,
        }
    }

    /// Records the result of a check. Returns true if the pod may stop.
    pub fn has_come(&mut self, reliance: Reliance) -> bool {
        let has_waited = self.last.is_some();
        let same = self.last.filter(|(last, _)| *last == reliance);
        let checks = same.map_or(1, |(_, checks)| checks.saturating_add(1));
        self.last = Some((reliance, checks));
        match reliance {
            Reliance::Spare => !has_waited || checks / TURN_CHECKS > self.ordinal,
            Reliance::Needed => false,
            Reliance::Down => checks >= DOWN_CHECKS,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Reliance::*, *};

    #[test]
    fn only_a_rollout_with_time_to_wait_is_one() {
        let cause = |path: &str, value: Value| {
            let mut objects = json!({
                "set": {
                    "metadata": { "generation": 2 },
                    "spec": { "replicas": 3 },
                    "status": { "observedGeneration": 2, "updateRevision": "a" },
                },
                "pod": { "metadata": { "deletionGracePeriodSeconds": 600, "labels": { "controller-revision-hash": "a" } } },
                "namespace": { "status": { "phase": "Active" } },
            });
            *objects.pointer_mut(path).unwrap() = value;
            StopCause::of(2, &objects["set"], &objects["pod"], &objects["namespace"])
        };
        let grace = "/pod/metadata/deletionGracePeriodSeconds";
        for (path, value, expected) in [
            ("/set/spec/replicas", json!(3), StopCause::Deletion),
            ("/set/spec/replicas", json!(1), StopCause::Rollout),
            ("/set/status/updateRevision", json!("b"), StopCause::Rollout),
            ("/set/metadata/generation", json!(3), StopCause::Rollout),
            ("/set/spec/replicas", json!(0), StopCause::Final),
            (
                "/namespace/status/phase",
                json!("Terminating"),
                StopCause::Final,
            ),
            (grace, json!(1), StopCause::Final),
            (grace, Value::Null, StopCause::Final),
        ] {
            assert_eq!(cause(path, value), expected, "{path}");
        }
    }

    /// Returns the number of checks after which the pod stops.
    fn stops_after(ordinal: u32, checks: &[Reliance]) -> Option<usize> {
        let mut turn = Turn::new(ordinal);
        checks
            .iter()
            .position(|check| turn.has_come(*check))
            .map(|at| at + 1)
    }

    #[test]
    fn a_voter_is_needed_if_the_ready_others_are_no_majority() {
        let all = |voters| Vec::from_iter((0..voters).map(|ready| Reliance::of(voters, ready)));
        assert_eq!(all(1), [Spare]);
        assert_eq!(all(2), [Spare, Spare]);
        assert_eq!(all(3), [Down, Needed, Spare]);
        assert_eq!(all(4), [Down, Needed, Needed, Spare]);
        assert_eq!(all(5), [Down, Needed, Needed, Spare, Spare]);
    }

    #[test]
    fn a_voter_that_the_cluster_can_spare_stays_for_a_shard() {
        let with = |own: Reliance, shards: &[Reliance]| own.with_shards(shards.iter().copied());
        assert_eq!(with(Spare, &[Spare, Spare]), Spare);
        assert_eq!(with(Spare, &[Spare, Needed]), Needed);
        assert_eq!(with(Spare, &[Down]), Needed);
        assert_eq!(with(Down, &[Needed]), Down);
    }

    #[test]
    fn a_spare_pod_stops_at_once_and_a_needed_one_never() {
        assert_eq!(stops_after(2, &[Spare]), Some(1));
        assert_eq!(stops_after(0, &[Needed; 1_000]), None);
    }

    #[test]
    fn an_election_or_a_member_that_is_ready_for_a_moment_ends_no_wait() {
        assert_eq!(
            stops_after(0, &[Down, Needed, Spare, Spare, Needed, Down, Needed]),
            None
        );
        assert_eq!(stops_after(0, &[Needed, Down, Down]), Some(3));
    }

    #[test]
    fn pods_that_wait_together_stop_one_after_the_other() {
        let checks = [[Needed].as_slice(), &[Spare; 20]].concat();
        assert_eq!(
            [0, 1, 2].map(|ordinal| stops_after(ordinal, &checks)),
            [4, 7, 10].map(Some)
        );
    }
}
