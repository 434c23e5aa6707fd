//! Limits that follow from the memory of a node.

use super::Limits;

/// The memory for which the default limits are made, in bytes. With every part full they take half of it. The rest is for
/// connections, the indexes of tables, the allocator's reserves and the page cache.
const DEFAULT_BUDGET: u64 = 2 << 30;

/// No part shrinks to less than this share of its default.
const SHARE_MIN: u64 = 16;

/// The cache gets this share of the memory beyond the default budget.
const CACHE_SHARE: u64 = 4;

/// The largest cache, in bytes.
const CACHE_BYTES_MAX: u64 = 64 << 30;

impl Limits {
    /// Returns these limits for a node that may use `budget_bytes` of memory. Only sizes that have their default change.
    /// With less memory they shrink in proportion; with more, the cache grows.
    #[doc(hidden)]
    pub fn for_memory(&self, budget_bytes: u64) -> Limits {
        let usual = Limits::default();
        let budget = budget_bytes.clamp(DEFAULT_BUDGET / SHARE_MIN, DEFAULT_BUDGET);
        let scaled = |set: usize, usual: usize, least: usize| match set == usual {
            true => ((usual as u64 * budget / DEFAULT_BUDGET) as usize).max(least.min(usual)),
            false => set,
        };
        // The largest write must still fit beside others.
        let write_bytes = 2 * self.value_bytes_max;
        let spare = (budget_bytes.saturating_sub(DEFAULT_BUDGET) / CACHE_SHARE) as usize;
        let cache_bytes = match self.cache_bytes == usual.cache_bytes && spare > 0 {
            true => (usual.cache_bytes + spare).min(CACHE_BYTES_MAX as usize),
            false => scaled(self.cache_bytes, usual.cache_bytes, 0),
        };
        Limits {
            cache_bytes,
            memtable_bytes: scaled(self.memtable_bytes, usual.memtable_bytes, 0),
            // A start reads whole segments, and their entries keep them in memory.
            segment_bytes: scaled(self.segment_bytes, usual.segment_bytes, 0),
            log_bytes_kept: scaled(
                self.log_bytes_kept as usize,
                usual.log_bytes_kept as usize,
                0,
            ) as u64,
            uncommitted_bytes_max: scaled(
                self.uncommitted_bytes_max,
                usual.uncommitted_bytes_max,
                write_bytes,
            ),
            message_bytes_max: scaled(self.message_bytes_max, usual.message_bytes_max, write_bytes),
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_follow_the_budget_unless_they_are_set() {
        let usual = Limits::default();
        assert_eq!(usual.for_memory(2 << 30), usual);
        let small = usual.for_memory(512 << 20);
        assert_eq!(
            (small.memtable_bytes, small.cache_bytes),
            (16 << 20, 16 << 20)
        );
        assert_eq!(
            (small.log_bytes_kept, small.message_bytes_max),
            (16 << 20, 64 << 20)
        );
        assert_eq!(small.segment_bytes, 16 << 20);
        let large = usual.for_memory(6 << 30);
        assert_eq!(
            (large.memtable_bytes, large.cache_bytes),
            (64 << 20, 1_088 << 20)
        );
        let set = Limits {
            cache_bytes: 100 << 20,
            ..Limits::default()
        };
        for budget in [0, 1 << 20, 300 << 20, 8 << 30, u64::MAX] {
            assert_eq!(set.for_memory(budget).cache_bytes, 100 << 20);
            let limits = usual.for_memory(budget);
            assert_eq!(limits.check(), Ok(()));
            assert!(limits.uncommitted_bytes_max > limits.value_bytes_max);
        }
    }
}
