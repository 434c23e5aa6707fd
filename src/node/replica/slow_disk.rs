//! Slow disks: the warning about them, and the transfer of leadership away from one.
//!
//! Followers commit without the leader's disk, but its state machine, and therefore its clients, wait for it. So a
//! leader whose disk stalls transfers its leadership. This helps only if another disk is faster, and volumes of one
//! cloud are often slow together. Every transfer also costs an election, which writes to the disks. Therefore:
//!
//! * The successor has durably written entries of the batch for which this disk needs several times as long.
//! * After a transfer, neither of the two nodes begins another one for a while. This pause doubles each time.
//!   A write that hangs ends it.
//! * A transfer that fails is repeated during the same write, to the next best voter.
//!
//! A new leader holds back many requests until it has applied the entries of earlier leaders. If its disk hangs meanwhile, in a
//! flush, no write to the log shows that. So it also transfers its leadership when its state machine hangs.

use std::collections::BTreeMap;

use crate::{
    config::Limits,
    node::replica::{backoff::Backoff, group::RaftGroup},
    raft::{PeerStatus, ReplicaStatus},
    types::{Index, NodeId},
};

/// A write stalls if it takes this number of election timeouts.
const STALL_TIMEOUTS: u32 = 2;

/// A write hangs if it takes this number of election timeouts. Callers are then told that their outcome is unknown, which most
/// cannot retry, so a disk that is merely busy must not reach it.
const HANG_TIMEOUTS: u32 = 16;

/// A voter is a better leader if its disk has needed at most this part of the time.
const FASTER: u32 = 3;

/// The pause after the first transfer, in election timeouts.
const PAUSE_TIMEOUTS: u32 = 20;

/// The time between two warnings in microseconds.
const WARNING_INTERVAL_US: u64 = 60_000_000;

/// The observation of this node's disk, and of the others during a write.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    /// The configured election timeout in ticks.
    election_ticks: u32,
    /// The log writer has a batch.
    is_writing: bool,
    /// The number of ticks since it received its current or last batch.
    writing_ticks: u32,
    /// The number of ticks for which the entries of that batch may have waited for the previous one.
    queued_ticks: u32,
    /// The number of ticks after which each voter had durably written entries of that batch, which it received
    /// before this disk did.
    others: BTreeMap<NodeId, u32>,
    /// True once a transfer was attempted during this write.
    has_tried: bool,
    /// The number of ticks until leadership may be transferred again.
    pause_left: u32,
    /// The growth of the next pause.
    pause: Backoff,
    /// The start of the current write, and the duration of the last one, in microseconds.
    began_us: u64,
    took_us: u64,
    /// The applied index of a leader that has yet to apply its first entry, and the number of ticks for which it has not grown.
    catch_up: Option<(Index, u32)>,
    /// The earliest time of the next warning.
    next_warning_us: u64,
}

impl DiskWatch {
    /// Creates the observation for an election timeout in ticks.
    pub(crate) fn new(election_ticks: u32) -> Self {
        DiskWatch {
            election_ticks,
            is_writing: false,
            writing_ticks: 0,
            queued_ticks: 0,
            others: BTreeMap::new(),
            has_tried: false,
            pause_left: 0,
            pause: Backoff::default(),
            began_us: 0,
            took_us: 0,
            catch_up: None,
            next_warning_us: 0,
        }
    }

    /// Records that the log writer has received a batch.
    pub(crate) fn write_began(&mut self, now_us: u64) {
        self.is_writing = true;
        self.queued_ticks = std::mem::take(&mut self.writing_ticks);
        self.others.clear();
        self.has_tried = false;
        self.began_us = now_us;
    }

    /// Records that the batch is durable. Returns the duration of its write in microseconds.
    pub(crate) fn write_ended(&mut self, now_us: u64) -> u64 {
        self.is_writing = false;
        self.took_us = now_us.saturating_sub(self.began_us);
        self.took_us
    }

    /// Returns true if the disk has not completed a write for an election timeout.
    pub(crate) fn has_stalled(&self) -> bool {
        self.is_writing && self.writing_ticks >= self.election_ticks
    }

    /// Returns true if the disk has been stalled for so long that callers should no longer wait for it.
    pub(crate) fn hangs(&self) -> bool {
        self.is_writing && self.writing_ticks >= self.hang_ticks()
    }

    fn hang_ticks(&self) -> u32 {
        self.election_ticks.saturating_mul(HANG_TIMEOUTS)
    }

    /// Counts a tick with the `applied` index of a leader that catches up. Returns true each time that it has hung for long enough.
    fn catch_up_hangs(&mut self, applied: Option<Index>) -> bool {
        self.catch_up = match self.catch_up {
            Some((before, ticks)) if applied == Some(before) => Some((before, ticks + 1)),
            _ => applied.map(|index| (index, 0)),
        };
        let ticks_max = self.hang_ticks();
        let hung = self.catch_up.take_if(|(_, ticks)| *ticks >= ticks_max);
        hung.is_some()
    }

    /// Begins a pause, because leadership is transferred from or to this node.
    pub(crate) fn transferred(&mut self) {
        self.pause_left = self.pause.ticks(self.first_pause());
        self.pause.grow();
    }

    /// Returns the length of the first pause in ticks.
    fn first_pause(&self) -> u32 {
        self.election_ticks.saturating_mul(PAUSE_TIMEOUTS)
    }

    /// Counts a tick.
    fn tick(&mut self) {
        self.writing_ticks = match self.is_writing {
            true => self.writing_ticks.saturating_add(1),
            false => 0,
        };
        self.pause.tick(self.pause_left == 0, self.first_pause());
        self.pause_left = self.pause_left.saturating_sub(1);
    }

    /// Returns the voter to which leadership should be transferred, while a write is in progress. `ahead` are the
    /// active voters that have durably written entries of the batch. One that was among them earlier may no longer be able to lead.
    fn successor(&mut self, ahead: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let elapsed = self.queued_ticks.saturating_add(self.writing_ticks);
        let timed = ahead.map(|voter| (*self.others.entry(voter).or_insert(elapsed), voter));
        let (ticks, voter) = timed.min()?;
        let stalls = self.writing_ticks >= self.election_ticks.saturating_mul(STALL_TIMEOUTS);
        let is_faster = ticks.saturating_mul(FASTER) <= self.writing_ticks;
        let is_permitted = self.pause_left == 0 || self.has_tried || self.hangs();
        (stalls && is_faster && is_permitted).then_some(voter)
    }

    /// Returns a warning if the election timeout is extended considerably, at most once a minute.
    fn warning(&mut self, election_ticks: u32, limits: &Limits, now_us: u64) -> Option<String> {
        // A single failed election doubles it, and has other reasons as well.
        let is_extended = election_ticks > limits.election_ticks.saturating_mul(2);
        if !is_extended || now_us < self.next_warning_us {
            return None;
        }
        self.next_warning_us = now_us + WARNING_INTERVAL_US;
        let ms = |ticks: u32| u64::from(ticks) * limits.tick_ms;
        Some(format!(
            "the election timeout is extended from {} to {} ms, because disks are slow or elections fail (the last \
             write to the log took {} ms); if this persists, raise `tick_ms` on all nodes",
            ms(limits.election_ticks),
            ms(election_ticks),
            self.took_us / 1_000
        ))
    }
}

impl DiskWatch {
    /// Counts a tick. Transfers leadership if this node's disk stalls and another one does not, and warns if disks
    /// are too slow for the configured timeouts.
    pub(super) fn watch(&mut self, group: &mut RaftGroup) {
        let shard = group.outbox.shard;
        let (brief, now_us) = (group.raft.brief(), group.now_us());
        self.tick();
        if let Some(warning) = self.warning(brief.election_ticks, &group.limits, now_us) {
            tracing::warn!("{shard}: {warning}");
        }
        let leads = brief.leader == Some(group.outbox.node);
        let catches_up = leads && brief.applied < brief.commit && !group.has_applied_own_term();
        if self.catch_up_hangs(catches_up.then_some(brief.applied))
            && let Ok(to) = group.raft.transfer_leadership(None)
        {
            tracing::warn!(
                "{shard}: the state machine has stalled since the election; transferring leadership to {to}"
            );
        }
        if !leads || !self.is_writing || group.raft.is_transferring_leadership() {
            return;
        }
        let ReplicaStatus {
            progress, durable, ..
        } = group.raft.status();
        let voters = &group.raft.membership().voters;
        let is_ahead = |(id, peer): &(&NodeId, &PeerStatus)| {
            voters.contains(id) && peer.active && peer.matched > durable
        };
        let ahead = progress.iter().filter(is_ahead).map(|(id, _)| *id);
        if let Some(to) = self.successor(ahead)
            && group.raft.transfer_leadership(Some(to)).is_ok()
        {
            self.others.remove(&to);
            if !std::mem::replace(&mut self.has_tried, true) {
                self.transferred();
            }
            tracing::warn!(
                "{shard}: the disk has stalled; transferring leadership to {to}, whose disk is faster"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: NodeId = NodeId(2);

    /// Lets a write take so many ticks here and, if given, at the other voter. Returns the tick of the transfer.
    fn write(disk: &mut DiskWatch, ticks: u32, other: Option<u32>) -> Option<u32> {
        disk.write_began(0);
        for tick in 1..ticks {
            disk.tick();
            let ahead = other.filter(|other| *other <= tick).map(|_| OTHER);
            if disk.successor(ahead.into_iter()).is_some() {
                disk.transferred();
                disk.write_ended(0);
                disk.tick();
                return Some(tick);
            }
        }
        disk.write_ended(0);
        None
    }

    #[test]
    fn leadership_is_transferred_only_to_a_faster_disk() {
        let mut disk = DiskWatch::new(6);
        assert_eq!(write(&mut disk, 7, Some(1)), None, "a slow write");
        assert_eq!(write(&mut disk, 100, None), None, "all disks stall");
        assert_eq!(write(&mut disk, 60, Some(20)), None, "all are slow");
        assert_eq!(write(&mut disk, 60, Some(1)), None, "it began earlier");
        disk.tick();
        assert_eq!(write(&mut disk, 100, Some(1)), Some(12));
    }

    #[test]
    fn the_fastest_disk_is_passed_over_once_its_node_has_stopped_voting() {
        let mut disk = DiskWatch::new(6);
        disk.write_began(0);
        assert_eq!(disk.successor([NodeId(1), OTHER].into_iter()), None);
        (0..12).for_each(|_| disk.tick());
        assert_eq!(disk.successor([OTHER].into_iter()), Some(OTHER));
    }

    #[test]
    fn a_transfer_is_followed_by_a_pause_that_doubles_and_shrinks_again() {
        let mut disk = DiskWatch::new(6);
        let first = 6 * PAUSE_TIMEOUTS;
        let hang = 6 * HANG_TIMEOUTS;
        assert_eq!(write(&mut disk, hang, Some(1)), Some(12));
        assert_eq!(write(&mut disk, hang, Some(1)), None, "it pauses");
        assert_eq!(disk.pause.ticks(first), 2 * first);
        disk.transferred();
        disk.tick();
        for _ in 0..8 {
            assert_eq!(write(&mut disk, u32::MAX, Some(1)), Some(hang), "it hangs");
        }
        assert_eq!(disk.pause.ticks(first), 32 * first, "bounded");
        (0..200 * first).for_each(|_| disk.tick());
        assert_eq!(disk.pause.ticks(first), first);
    }

    #[test]
    fn a_catch_up_hangs_only_without_progress() {
        let mut disk = DiskWatch::new(6);
        let hang = Index::from(6 * HANG_TIMEOUTS);
        assert!(!(0..10 * hang).any(|tick| disk.catch_up_hangs(Some(tick / hang))));
        assert!(!(0..10 * hang).any(|_| disk.catch_up_hangs(None)));
        let transfers = (0..3 * hang).filter(|_| disk.catch_up_hangs(Some(7)));
        assert_eq!(Vec::from_iter(transfers), [hang, 2 * hang + 1]);
    }

    #[test]
    fn the_warning_names_the_setting_and_is_rare() {
        let (limits, mut disk) = (Limits::default(), DiskWatch::new(6));
        disk.write_began(1_000);
        disk.write_ended(131_000);
        assert_eq!(disk.warning(12, &limits, 0), None);
        let warning = disk.warning(18, &limits, 0).expect("a warning");
        for part in ["`tick_ms`", "took 130 ms", "from 150 to 450 ms"] {
            assert!(warning.contains(part), "{warning}");
        }
        assert_eq!(disk.warning(18, &limits, WARNING_INTERVAL_US - 1), None);
        assert!(disk.warning(18, &limits, WARNING_INTERVAL_US).is_some());
    }
}
