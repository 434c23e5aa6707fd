//! Hooks for system tests, modelled on FoundationDB's test probes and `BUGGIFY`. In production they do
//! nothing.
//!
//! [`probe`] records that a rare event has happened: a test in which it never happens has not tested it.
//! [`buggify`] returns whether the code should take an unlikely but legal path at this point, such as to
//! process one message instead of many, or to give up an optional attempt. The surrounding code must be
//! correct either way; the hook only makes errors show up sooner. [`limit`] returns an internal limit, which is smaller in
//! some simulations than in production, so that it is reached. [`bound`] and [`interval`] do the same for a capacity or a
//! timer that has one value on all nodes and through all restarts of a run.

use std::time::Duration;

use super::simulator::installed;

/// Records that the rare event of this name has happened.
#[inline]
pub fn probe(name: &'static str) {
    if let Some(simulator) = installed() {
        (simulator.probe)(name);
    }
}

/// Returns whether to take the unlikely path of this name: never in production.
#[inline]
pub fn buggify(name: &'static str) -> bool {
    installed().is_some_and(|simulator| (simulator.buggify)(name))
}

/// Returns the internal limit of this name: in production always `usual`.
#[inline]
pub fn limit(name: &'static str, usual: usize, least: usize) -> usize {
    installed().map_or(usual, |simulator| (simulator.limit)(name, usual, least))
}

/// Returns the capacity of this name: in production always `usual`. A simulation may choose one near `least`.
#[inline]
pub fn bound(name: &'static str, usual: usize, least: usize) -> usize {
    installed().map_or(usual, |simulator| (simulator.bound)(name, usual, least))
}

/// Returns the interval of this name, as [`bound`] does.
#[inline]
pub fn interval(name: &'static str, usual: Duration, least: Duration) -> Duration {
    installed().map_or(usual, |simulator| {
        let [usual, least] = [usual, least].map(|time| time.as_micros() as usize);
        Duration::from_micros((simulator.bound)(name, usual, least) as u64)
    })
}
