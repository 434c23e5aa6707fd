//! The numbers and latencies of the requests of the last hour.

use std::collections::VecDeque;

use serde::Serialize;

use crate::metrics::{LATENCY_BUCKETS, Metrics, RequestCounts};

/// The time between two samples, in microseconds.
const SAMPLE_US: u64 = 5_000_000;

/// The number of samples in an hour.
const SAMPLES_MAX: usize = 720;

/// The totals of a node at regular times, the oldest first.
#[derive(Default)]
pub(super) struct Charts(VecDeque<RequestTotals>);

#[derive(Clone, Copy)]
struct RequestTotals {
    at_us: u64,
    reads: RequestCounts,
    writes: RequestCounts,
}

/// The charts of a node, as they are sent in JSON.
#[derive(Serialize)]
pub(crate) struct ChartsReport {
    /// The upper bounds of the buckets in seconds. The last bucket has none.
    bounds: [f64; LATENCY_BUCKETS.len()],
    /// The intervals, the oldest first.
    samples: Vec<ChartSample>,
}

/// The requests of one interval.
#[derive(Serialize)]
struct ChartSample {
    /// The time since its end, in milliseconds.
    age_ms: u64,
    /// Its length in milliseconds.
    length_ms: u64,
    reads: RequestCounts,
    writes: RequestCounts,
}

impl RequestTotals {
    fn of(at_us: u64, metrics: &Metrics) -> RequestTotals {
        let [reads, writes] = metrics.request_counts();
        RequestTotals {
            at_us,
            reads,
            writes,
        }
    }
}

impl Charts {
    /// Takes a sample, if one is due.
    pub fn sample(&mut self, now_us: u64, metrics: &Metrics) {
        if (self.0.back()).is_some_and(|last| now_us < last.at_us + SAMPLE_US) {
            return;
        }
        if self.0.len() > SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(RequestTotals::of(now_us, metrics));
    }

    /// Returns the intervals between the samples. The last one ends now.
    pub fn report(&self, now_us: u64, metrics: &Metrics) -> ChartsReport {
        let now = RequestTotals::of(now_us, metrics);
        let ends = self.0.iter().skip(1).chain([&now]);
        let samples = self.0.iter().zip(ends).map(|(begin, end)| ChartSample {
            age_ms: (now_us - end.at_us) / 1_000,
            length_ms: (end.at_us - begin.at_us) / 1_000,
            reads: end.reads.since(&begin.reads),
            writes: end.writes.since(&begin.writes),
        });
        ChartsReport {
            bounds: LATENCY_BUCKETS,
            samples: samples.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Clock;

    #[test]
    fn the_last_hour_is_kept() {
        let metrics = Metrics::new(Clock::system());
        let mut charts = Charts::default();
        for second in 0..7_200 {
            charts.sample(second * 1_000_000, &metrics);
            metrics.count("resp", "put", "ok", 0.001);
        }
        let samples = charts.report(7_200_000_000, &metrics).samples;
        assert_eq!((samples[0].age_ms, samples.len()), (3_600_000, 721));
        let is_right = |it: &ChartSample| it.writes.buckets[3] == 5 && it.length_ms == 5_000;
        assert!(samples.iter().all(is_right));
    }
}
