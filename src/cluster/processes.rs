//! A member is one process.
//!
//! A copy of a data directory has the identity of its original. If peers accepted both, one could acknowledge an entry and the
//! other vote without it. So each start draws a number, and a node accepts streams from one process of a member at a time.
//!
//! An open stream does not show that its process lives: a machine that loses power closes nothing, and a proxy may answer
//! pings in its place. Only what the process sends counts.
//!
//! | the first process | the second one |
//! |---|---|
//! | has no open stream, or has been silent for [`SILENCE_MAX`] | takes its place |
//! | has sent something in that time | is rejected, and tries again |
//! | still sends that long after the second one's first attempt | is rejected permanently, and exits |

use std::{collections::BTreeMap, time::Duration};

use super::{PeerRejection, RejectionKind};
use crate::types::NodeId;

/// The longest time for which a process sends nothing to a peer.
pub const SIGN_OF_LIFE_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a silent process counts as ended.
const SILENCE_MAX: Duration = SIGN_OF_LIFE_INTERVAL.saturating_mul(3);

/// One process of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberProcess {
    /// The member.
    pub member: NodeId,
    /// The id of its data directory.
    pub data_dir_id: u64,
    /// The number that the process has drawn.
    pub number: u64,
}

/// The processes that have open streams to this node, by their members and data directories.
#[derive(Debug, Default)]
pub(super) struct AcceptedProcesses(BTreeMap<(NodeId, u64), AcceptedProcess>);

#[derive(Debug)]
struct AcceptedProcess {
    number: u64,
    /// The number of its open streams.
    streams: usize,
    /// The time of its last sign of life.
    heard_us: u64,
    /// The number of the last process that was rejected in its favour, and the time of that one's first attempt.
    second: Option<(u64, u64)>,
}

impl MemberProcess {
    fn key(self) -> (NodeId, u64) {
        (self.member, self.data_dir_id)
    }

    fn rejection(self, is_permanent: bool) -> PeerRejection {
        let kind = match is_permanent {
            true => RejectionKind::SecondProcess,
            false => RejectionKind::Temporary,
        };
        let member = self.member;
        kind.because(format!(
            "another process runs as {member}, on a copy of the same data directory"
        ))
    }
}

impl AcceptedProcesses {
    /// Records a new stream. Errors: another process of its member answers.
    pub fn open(&mut self, process: MemberProcess, now_us: u64) -> Result<(), PeerRejection> {
        let silence_us = SILENCE_MAX.as_micros() as u64;
        match self.0.get_mut(&process.key()) {
            Some(first) if first.number == process.number => {
                first.streams += 1;
                first.heard_us = now_us;
            }
            Some(first) if now_us < first.heard_us + silence_us => {
                let earlier = first.second.filter(|(number, _)| *number == process.number);
                let (_, since_us) = *first
                    .second
                    .insert(earlier.unwrap_or((process.number, now_us)));
                return Err(process.rejection(first.heard_us >= since_us + silence_us));
            }
            _ => {
                let accepted = AcceptedProcess {
                    number: process.number,
                    streams: 1,
                    heard_us: now_us,
                    second: None,
                };
                self.0.insert(process.key(), accepted);
            }
        }
        Ok(())
    }

    /// Records a sign of life on an open stream. Errors: another process has taken its place.
    pub fn hear(&mut self, process: MemberProcess, now_us: u64) -> Result<(), PeerRejection> {
        let accepted = self.get(process).ok_or_else(|| process.rejection(false))?;
        accepted.heard_us = now_us;
        Ok(())
    }

    /// Records the end of a stream.
    pub fn close(&mut self, process: MemberProcess) {
        match self.get(process) {
            Some(accepted) if accepted.streams > 1 => accepted.streams -= 1,
            Some(_) => drop(self.0.remove(&process.key())),
            None => {}
        }
    }

    fn get(&mut self, process: MemberProcess) -> Option<&mut AcceptedProcess> {
        let accepted = self.0.get_mut(&process.key());
        accepted.filter(|accepted| accepted.number == process.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    fn process(number: u64) -> MemberProcess {
        MemberProcess {
            member: NodeId(2),
            data_dir_id: 7,
            number,
        }
    }

    /// Returns `None` if the stream is accepted, and otherwise whether the rejection is permanent.
    fn open(all: &mut AcceptedProcesses, number: u64, seconds: u64) -> Option<bool> {
        let rejected = all.open(process(number), seconds * SECOND_US).err()?;
        Some(rejected.kind == RejectionKind::SecondProcess)
    }

    #[test]
    fn a_restarted_member_is_accepted_when_its_last_stream_has_closed() {
        let mut all = AcceptedProcesses::default();
        assert_eq!([open(&mut all, 1, 0), open(&mut all, 1, 0)], [None, None]);
        all.close(process(1));
        assert_eq!(open(&mut all, 2, 0), Some(false));
        all.close(process(1));
        assert_eq!(open(&mut all, 2, 0), None);
    }

    #[test]
    fn a_silent_process_loses_its_place_and_its_streams() {
        let mut all = AcceptedProcesses::default();
        open(&mut all, 1, 0);
        let attempts = [1, 2, 3].map(|seconds| open(&mut all, 2, seconds));
        assert_eq!(attempts, [Some(false), Some(false), None]);
        assert!(all.hear(process(1), 4 * SECOND_US).is_err());
        all.close(process(1));
        assert!(all.hear(process(2), 4 * SECOND_US).is_ok());
    }

    #[test]
    fn only_a_process_that_the_first_one_outlives_is_rejected_permanently() {
        let mut all = AcceptedProcesses::default();
        open(&mut all, 1, 0);
        let attempts = [1, 2, 3, 4].map(|seconds| {
            all.hear(process(1), seconds * SECOND_US).unwrap();
            open(&mut all, 2, seconds)
        });
        assert_eq!(attempts, [false, false, false, true].map(Some));
        assert_eq!(open(&mut all, 3, 4), Some(false));
    }
}
