//! Faults of machines. Each ends by itself, and none loses synced data.

use std::sync::{Arc, Weak};

use madsim::net::NetSim;
use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use super::{MACHINES, Site, station};
use crate::{
    disk::{DiskEvent, Hook},
    draw::log_uniform,
};

/// The time for which a machine is down after a [`DiskCut`], in milliseconds.
const CUT_MS: u64 = 300;

/// A fault of one machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum MachineFault {
    /// The process ends, with or without the power, and none starts for `ms`.
    Crash {
        machine: usize,
        loses_power: bool,
        ms: u64,
    },
    /// No other machine reaches it for `ms`.
    Isolate { machine: usize, ms: u64 },
    /// It crashes at an event of its disk.
    Cut { machine: usize, cut: DiskCut },
}

/// A crash at an event of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct DiskCut {
    /// The events that count.
    counts: CountedEvents,
    /// The number of the event, from 1.
    nth: u64,
    /// True for a power loss.
    loses_power: bool,
}

/// A kind of events of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum CountedEvents {
    /// All of them.
    Any,
    /// Renames and removals in the root, by which a directory passes from one state to the next.
    Transition,
}

/// The faults that a machine has.
#[derive(Debug, Default)]
pub(super) struct FaultState {
    down_until_ms: u64,
    isolated_until_ms: Option<u64>,
    cut: Option<DiskCut>,
    /// The beginning of its last crash or isolation.
    struck_ms: u64,
}

impl MachineFault {
    /// Draws a fault of one of the first `machines`.
    pub fn draw(rng: &mut Rng, machines: usize) -> MachineFault {
        let machine = rng.below(machines as u64) as usize;
        let (ms, loses_power) = (log_uniform(rng, 300, 12_000), rng.chance(0.5));
        match rng.below(5) {
            0 | 1 => MachineFault::Crash {
                machine,
                loses_power,
                ms,
            },
            2 | 3 => MachineFault::Isolate { machine, ms },
            _ => MachineFault::Cut {
                machine,
                cut: DiskCut::draw(rng, 40),
            },
        }
    }
}

impl DiskCut {
    /// Draws a crash between a transition and its sync, and a power loss at one of the first transitions of the next process.
    pub fn draw_pair(rng: &mut Rng) -> [DiskCut; 2] {
        [(4, false), (2, true)].map(|(most, loses_power)| DiskCut {
            counts: CountedEvents::Transition,
            nth: rng.between(1, most),
            loses_power,
        })
    }

    /// Draws a crash within the next `events`.
    pub fn draw(rng: &mut Rng, events: u64) -> DiskCut {
        let (counts, nth) = match rng.below(3) {
            0 => (CountedEvents::Transition, rng.between(1, 4)),
            1 => (CountedEvents::Any, log_uniform(rng, 1, events)),
            _ => (CountedEvents::Any, rng.between(1, events)),
        };
        let loses_power = rng.chance(0.6);
        DiskCut {
            counts,
            nth,
            loses_power,
        }
    }
}

/// Returns the hook of a machine's drive, which counts down to its [`DiskCut`].
pub(super) fn hook(site: Weak<Site>, machine: usize) -> Hook {
    Arc::new(move |event, path| {
        let Some(site) = site.upgrade() else {
            return;
        };
        let is_transition =
            matches!(event, DiskEvent::Renamed | DiskEvent::Removed) && !path.contains('/');
        let due = site.machines[machine].faults.lock().cut.take_if(|cut| {
            let counts = cut.counts == CountedEvents::Any || is_transition;
            cut.nth = cut.nth.saturating_sub(u64::from(counts));
            cut.nth == 0
        });
        if let Some(DiskCut { loses_power, .. }) = due {
            site.note(format_args!(
                "machine {machine} is cut at {event:?} of {path:?}"
            ));
            site.inject(&MachineFault::Crash {
                machine,
                loses_power,
                ms: CUT_MS,
            });
        }
    })
}

impl Site {
    /// Begins a fault.
    pub fn inject(&self, fault: &MachineFault) {
        let now = self.now_ms();
        match *fault {
            MachineFault::Crash {
                machine,
                loses_power,
                ms,
            } => {
                self.kill(machine);
                if loses_power {
                    self.drive(machine).lose_power();
                }
                let mut faults = self.machines[machine].faults.lock();
                faults.down_until_ms = faults.down_until_ms.max(now + ms);
                faults.struck_ms = now;
            }
            MachineFault::Isolate { machine, ms } => {
                let mut faults = self.machines[machine].faults.lock();
                faults.struck_ms = now;
                if faults.isolated_until_ms.replace(now + ms).is_none() {
                    self.set_isolation(machine, true);
                }
            }
            MachineFault::Cut { machine, cut } => {
                self.machines[machine].faults.lock().cut = Some(cut)
            }
        }
    }

    /// Ends the isolations whose time is over.
    pub(super) fn end_isolations(&self) {
        let now = self.now_ms();
        for machine in 0..MACHINES {
            let mut faults = self.machines[machine].faults.lock();
            if faults
                .isolated_until_ms
                .take_if(|until| *until <= now)
                .is_some()
            {
                self.note(format_args!("machine {machine} is connected again"));
                self.set_isolation(machine, false);
            }
        }
    }

    /// Cuts or mends all links of a machine, for peers and for clients.
    fn set_isolation(&self, machine: usize, is_isolated: bool) {
        let (sockets, sim_node) = (NetSim::current(), self.machines[machine].sim_node);
        let change = match is_isolated {
            true => {
                sockets.clog_node(sim_node);
                crate::net::SimNet::cut
            }
            false => {
                sockets.unclog_node(sim_node);
                crate::net::SimNet::mend
            }
        };
        for other in (0..MACHINES).filter(|other| *other != machine) {
            change(&self.net, station(machine), station(other));
            change(&self.net, station(other), station(machine));
        }
    }

    /// Cancels all crashes that wait for an event of a disk.
    pub fn disarm(&self) {
        for machine in &self.machines {
            machine.faults.lock().cut = None;
        }
    }

    /// Returns true if a process can start on a machine.
    pub fn is_up(&self, machine: usize) -> bool {
        self.machines[machine].faults.lock().down_until_ms <= self.now_ms()
    }

    /// Returns true if no other machine reaches this one.
    pub fn is_isolated(&self, machine: usize) -> bool {
        self.machines[machine]
            .faults
            .lock()
            .isolated_until_ms
            .is_some()
    }

    /// Returns true if two machines do not reach each other.
    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        one != other && (self.is_isolated(one) || self.is_isolated(other))
    }

    /// Returns true if all machines are up and connected.
    pub fn is_healed(&self) -> bool {
        (0..MACHINES).all(|machine| self.is_up(machine) && !self.is_isolated(machine))
    }

    /// Returns the time at which all faults that have begun are over, in milliseconds.
    pub fn healed_ms(&self) -> u64 {
        let ends = self.machines.iter().map(|machine| {
            let faults = machine.faults.lock();
            faults
                .down_until_ms
                .max(faults.isolated_until_ms.unwrap_or(0))
        });
        ends.max().unwrap_or(0)
    }

    /// Returns the time at which the last crash or isolation began, in milliseconds.
    pub fn last_fault_ms(&self) -> u64 {
        let times = self
            .machines
            .iter()
            .map(|machine| machine.faults.lock().struck_ms);
        times.max().unwrap_or(0)
    }
}
