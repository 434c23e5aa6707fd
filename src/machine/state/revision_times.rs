//! A replicated table of log time and revision: which revision the store had at a time in the past.
//!
//! ```text
//! table     count varint | (milliseconds varint, revisions varint)*      each less the pair before it
//! ```
//!
//! Compaction by age looks up its revision here. The distance between samples is a fraction of the time
//! that the table covers, so its size is bounded and its error relative: histories of a minute and of a
//! year are both kept to within one percent.

use std::collections::VecDeque;

use crate::{
    codec::{DecodeError, Decoder, put_varint},
    env::rare,
    types::Revision,
};

/// Samples are at least this far apart, in milliseconds.
const STEP_MS_MIN: u64 = 100;
/// The covered time divided by this is the distance of the next sample.
const STEPS: u64 = 256;
/// A longer table loses every other sample.
const SAMPLES_MAX: usize = 1_024;

/// Samples of (log time in milliseconds, the store's revision then), both ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevisionTimes {
    samples: VecDeque<(u64, Revision)>,
}

impl RevisionTimes {
    /// Notes that the store is at `revision` at this log time, if the last sample is old enough.
    pub fn record(&mut self, time_ms: u64, revision: Revision) {
        let is_due = match (self.samples.front(), self.samples.back()) {
            (Some(first), Some(last)) => {
                let step = ((time_ms.saturating_sub(first.0)) / STEPS).max(STEP_MS_MIN);
                time_ms >= last.0.saturating_add(step) && revision > last.1
            }
            _ => true,
        };
        if is_due {
            self.samples.push_back((time_ms, revision));
        }
        if self.samples.len() > rare::bound("samples of revisions", SAMPLES_MAX, 4) {
            let mut odd = false;
            self.samples.retain(|_| {
                odd = !odd;
                odd
            });
        }
    }

    /// Returns a revision that the store had at this log time or before, the newest one known; `None` if
    /// the table does not reach back that far.
    pub fn revision_at(&self, time_ms: u64) -> Option<Revision> {
        let after = self.samples.partition_point(|(at, _)| *at <= time_ms);
        Some(self.samples.get(after.checked_sub(1)?)?.1)
    }

    /// Forgets samples that are of no use once everything before `revision` is compacted.
    pub fn compact(&mut self, revision: Revision) {
        let past = self.samples.partition_point(|(_, at)| *at <= revision);
        self.samples.drain(..past);
    }

    /// Appends the table to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.samples.len() as u64);
        let mut last = (0, 0);
        for sample in &self.samples {
            put_varint(out, sample.0 - last.0);
            put_varint(out, sample.1 - last.1);
            last = *sample;
        }
    }

    /// Decodes a table. Errors: more samples than a table has, or samples that do not ascend.
    pub fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let count = input.varint("a number of samples")?;
        if count > SAMPLES_MAX as u64 {
            return Err(input.error("more samples of revisions than there can be"));
        }
        let mut samples = VecDeque::with_capacity(count as usize);
        let mut last: (u64, Revision) = (0, 0);
        for at in 0..count {
            let (time, revision) = (input.varint("a time")?, input.varint("a revision")?);
            let next = (last.0.checked_add(time), last.1.checked_add(revision));
            let (Some(time_ms), Some(at_revision)) = next else {
                return Err(input.error("a sample beyond all bounds"));
            };
            if at > 0 && (time == 0 || revision == 0) {
                return Err(input.error("samples that do not ascend"));
            }
            last = (time_ms, at_revision);
            samples.push_back(last);
        }
        Ok(RevisionTimes { samples })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn table(steps: &[(u64, u64)]) -> (RevisionTimes, Vec<(u64, Revision)>) {
        let (mut table, mut all, mut last) = (RevisionTimes::default(), Vec::new(), (0, 1));
        for (time, revisions) in steps {
            last = (last.0 + time, last.1 + revisions);
            table.record(last.0, last.1);
            all.push(last);
        }
        (table, all)
    }

    proptest! {
        #[test]
        fn a_table_is_read_back(steps in vec((0..9_000_u64, 0..50_u64), 0..200)) {
            let (table, _) = table(&steps);
            let mut out = Vec::new();
            table.encode(&mut out);
            let mut input = Decoder::new(Bytes::from(out));
            prop_assert_eq!(RevisionTimes::decode(&mut input), Ok(table));
            prop_assert_eq!(input.remaining(), 0);
        }

        #[test]
        fn an_answer_is_never_newer_than_the_truth(
            steps in vec((0..9_000_u64, 1..50_u64), 1..200),
            at: prop::sample::Index,
        ) {
            let (table, all) = table(&steps);
            let (time, _) = *at.get(&all);
            let truth = all.iter().rfind(|sample| sample.0 <= time).map(|sample| sample.1);
            prop_assert!(table.revision_at(time) <= truth);
            prop_assert!(table.revision_at(time).is_some(), "the first sample is always kept");
        }
    }

    #[test]
    fn a_long_history_takes_a_bounded_table_and_stays_exact_to_one_percent() {
        let mut table = RevisionTimes::default();
        let day_ms = 24 * 3_600_000;
        for second in 0..86_400_u64 {
            table.record(second * 1_000, second + 2);
        }
        assert!(table.samples.len() <= SAMPLES_MAX);
        let an_hour_ago = table.revision_at(day_ms - 3_600_000).unwrap();
        assert!((81_900..=82_802).contains(&an_hour_ago), "{an_hour_ago}");
        table.compact(an_hour_ago);
        assert_eq!(table.revision_at(day_ms - 3_600_000), None);
        assert!(table.revision_at(day_ms).is_some());
    }
}
