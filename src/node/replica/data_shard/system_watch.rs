//! The decision of a data shard's leader that its node does not reach the system group, and another voter should lead.
//!
//! No other voter does better if all disks are slow, or if the system group has no leader at all. Each transfer then only adds an
//! election to the delays. So two times grow while the trouble recurs:
//!
//! * The *patience*, for which a stall of the system group or a request for revisions may last. It grows to twice the length of a delay
//!   that has ended, also on a follower.
//! * The *tenure*, for which a leader keeps the shard in any case. It grows each time that it gives the shard up.
//!
//! A node that applies the system group's entries much later than their leader gets no patience: others are known to do better.

use crate::node::replica::backoff::Backoff;

/// The time for which a long delay counts as recent, as a multiple of the first patience.
const SLOW_PATIENCES: u32 = 10;

/// The state of the system group at a tick, as this node sees it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SystemSigns {
    /// The number of ticks for which this node has known no leader.
    pub leaderless_ticks: u32,
    /// True if the leader has said that it does not hear this node.
    pub is_unheard: bool,
    /// True if this node applies no entries.
    pub is_stalled: bool,
    /// The number of ticks for which the present request for revisions has waited.
    pub waited_ticks: u32,
    /// Those of them for which it has waited only because this node is slower than the leader.
    pub lagged_ticks: u32,
    /// True if such a request has just got no result in time.
    pub has_timed_out: bool,
}

/// The observation of the system group by one replica of a data shard.
#[derive(Debug, Default)]
pub(super) struct SystemWatch {
    /// The number of ticks for which this node has applied no entries.
    stalled_ticks: u32,
    /// The length of the present delay in ticks: of that stall, or of a request for revisions.
    delay_ticks: u32,
    /// The number of ticks for which the last long delay still counts.
    slow_ticks: u32,
    patience: Backoff,
    tenure: Backoff,
}

impl SystemWatch {
    /// Returns the patience in ticks. `least` is its first length, and that of the tenure.
    pub fn patience_ticks(&self, least: u32) -> u32 {
        self.patience.ticks(least)
    }

    /// Counts a tick. Returns true if a replica that has led for `led_ticks` should give the shard up.
    pub fn tick(&mut self, signs: SystemSigns, led_ticks: u32, least: u32) -> bool {
        self.stalled_ticks = if signs.is_stalled {
            self.stalled_ticks.saturating_add(1)
        } else {
            0
        };
        let patience = self.patience_ticks(least);
        let delay = self.stalled_ticks.max(signs.waited_ticks);
        let before = std::mem::replace(&mut self.delay_ticks, delay);
        if delay < before {
            self.patience.grow_beyond(before.saturating_mul(2), least);
        }
        self.patience.tick(delay < patience / 4, least);
        self.slow_ticks = if delay > least / 2 {
            SLOW_PATIENCES * least
        } else {
            self.slow_ticks.saturating_sub(1)
        };

        let lacks_leader = signs.leaderless_ticks > least || signs.is_unheard;
        let is_behind = signs.lagged_ticks > least || self.stalled_ticks >= patience;
        let is_cut_off = lacks_leader || signs.has_timed_out || is_behind;
        let is_calm = !is_cut_off && !signs.is_stalled && signs.leaderless_ticks == 0;
        self.tenure.tick(is_calm, least);
        is_cut_off && led_ticks >= self.tenure.ticks(least)
    }

    /// Returns true if the system group has lately had long delays. An election would have them too.
    pub fn is_slow(&self) -> bool {
        self.slow_ticks > 0
    }

    /// Records that this replica has begun to hand the shard over.
    pub fn gave_up(&mut self) {
        self.tenure.grow();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a stall of a leader last so many ticks. Returns the one at which it would give the shard up.
    fn stall(watch: &mut SystemWatch, ticks: u32) -> Option<u32> {
        let stalled = SystemSigns {
            is_stalled: true,
            ..SystemSigns::default()
        };
        let verdicts = Vec::from_iter((1..=ticks).filter(|_| watch.tick(stalled, u32::MAX, 20)));
        watch.tick(SystemSigns::default(), u32::MAX, 20);
        verdicts.first().copied()
    }

    #[test]
    fn usual_stalls_cost_no_leader_and_a_hanging_disk_does() {
        let mut watch = SystemWatch::default();
        assert_eq!(stall(&mut watch, 50), Some(20));
        assert!(watch.is_slow());
        for ticks in [10, 50, 10, 10, 60].repeat(20) {
            assert_eq!(stall(&mut watch, ticks), None);
        }
        assert_eq!(stall(&mut watch, 1_000), Some(160));
        (0..200).for_each(|_| _ = stall(&mut watch, 0));
        assert!(
            !watch.is_slow(),
            "one hang does not stop the balancing for long"
        );
        (0..2_000).for_each(|_| _ = stall(&mut watch, 0));
        assert_eq!(stall(&mut watch, 1_000), Some(20), "the disk was fast");
    }

    #[test]
    fn without_a_leader_of_the_system_group_each_tenure_is_twice_the_last() {
        let mut watch = SystemWatch::default();
        let leaderless = SystemSigns {
            leaderless_ticks: 21,
            ..SystemSigns::default()
        };
        for tenure in [20, 40, 80] {
            assert_eq!(
                (0..).find(|led| watch.tick(leaderless, *led, 20)),
                Some(tenure)
            );
            watch.gave_up();
        }
    }
}
