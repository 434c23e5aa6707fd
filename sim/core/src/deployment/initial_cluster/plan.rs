//! The steps of an operator who uses etcd's flags, as plain data.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use crate::deployment::{
    plan::TimedStep,
    site::{DiskCut, MACHINES, MachineFault},
};

/// The life of a cluster with etcd's flags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct InitialClusterPlan {
    /// The first starts of the founders, by machine.
    pub founders: Vec<TimedStep<FirstStart>>,
    /// The later steps.
    pub steps: Vec<TimedStep<OperatorStep>>,
}

/// The first start of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct FirstStart {
    /// True for the state that its situation does not call for, but permits: `existing` for the last of three or more founders,
    /// `new` for a member that replaces a founder at its URL.
    pub(super) has_other_state: bool,
    /// Its interruption.
    pub(super) cut: Option<DiskCut>,
}

/// A step of the operator, or a fault. `member` counts the machines of the present members, in a circle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum OperatorStep {
    /// A fault of a machine.
    Fault(MachineFault),
    /// A graceful restart.
    Restart { member: usize, flags: RestartFlags },
    /// A restart under another name, which must be refused.
    Rename { member: usize },
    /// `member add` for a free machine, and its start.
    Add {
        is_learner: bool,
        mistake: Option<AddMistake>,
        start: FirstStart,
    },
    /// `member remove`. The node must stop, and must not found the cluster again with an empty disk.
    Remove { member: usize },
    /// `member update`, and a restart at the new port. The flags keep the old URL.
    Move { member: usize },
    /// A start with an emptied disk, and then the remedy: `member remove`, `member add`, and a first start.
    EmptyDisk {
        member: usize,
        is_existing: bool,
        is_isolated: bool,
        start: FirstStart,
    },
}

/// The flags of a member that restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::deployment) enum RestartFlags {
    /// The present ones.
    Same,
    /// They list only this member, as kubeadm's do.
    Alone,
    /// The list is invalid.
    Faulty,
}

/// A wrong start of a new member, before the right one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::deployment) enum AddMistake {
    /// It precedes `member add`.
    Early,
    /// It has the name of another member.
    TakenName,
    /// It has the state `new`.
    StateNew,
    /// It has the state `new`, and reaches no other node at first.
    StateNewIsolated,
    /// Its list is invalid.
    FaultyList,
}

impl InitialClusterPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> InitialClusterPlan {
        let founders = *rng.pick(&[1, 2, 3, 3, 3, 3, 4]);
        let founder = |rng: &mut Rng| {
            let start = FirstStart::draw(rng);
            TimedStep::later(rng, start)
        };
        let step = |rng: &mut Rng| {
            let (member, flag) = (rng.below(MACHINES as u64) as usize, rng.chance(0.5));
            let start = FirstStart::draw(rng);
            let step = match rng.below(16) {
                0..5 => OperatorStep::Fault(MachineFault::draw(rng, founders + 1)),
                5 | 6 => {
                    let all = [
                        RestartFlags::Same,
                        RestartFlags::Same,
                        RestartFlags::Alone,
                        RestartFlags::Faulty,
                    ];
                    OperatorStep::Restart {
                        member,
                        flags: *rng.pick(&all),
                    }
                }
                7 => OperatorStep::Rename { member },
                8..11 => {
                    let mistakes = [
                        AddMistake::Early,
                        AddMistake::TakenName,
                        AddMistake::StateNew,
                        AddMistake::StateNewIsolated,
                        AddMistake::FaultyList,
                    ];
                    let mistake = rng.chance(0.6).then(|| *rng.pick(&mistakes));
                    OperatorStep::Add {
                        is_learner: flag,
                        mistake,
                        start,
                    }
                }
                11 => OperatorStep::Remove { member },
                12 => OperatorStep::Move { member },
                _ => OperatorStep::EmptyDisk {
                    member,
                    is_existing: flag,
                    is_isolated: rng.chance(0.3),
                    start,
                },
            };
            TimedStep::later(rng, step)
        };
        InitialClusterPlan {
            founders: (0..founders).map(|_| founder(rng)).collect(),
            steps: (0..rng.between(2, 7)).map(|_| step(rng)).collect(),
        }
    }
}

impl FirstStart {
    fn draw(rng: &mut Rng) -> FirstStart {
        FirstStart {
            has_other_state: rng.chance(0.4),
            cut: rng.chance(0.5).then(|| DiskCut::draw(rng, 30)),
        }
    }
}
