//! The simulated side of the hooks in `env::rare`.
//!
//! The result depends on the seed of the thread, the name of the place, and the number of calls there (see
//! [`begin`]). One run uses one thread.
//!
//! Half of the plans have `small_bounds`. Capacities and intervals that a run would never reach are then drawn near their
//! least values. The server names each with `rare::bound` or `rare::interval`.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
};

use sisyphus::rng::Rng;

use crate::draw::{Stream, draw, log_uniform};

/// The share of bounds that are small, in a run that draws them.
const SMALL: f64 = 0.25;

/// The largest small bound, as a multiple of the least one.
const SMALL_FACTOR_MAX: usize = 8;

/// The number of times for which a rare event is new to a run.
const NOVEL_TIMES: u64 = 2;

thread_local! {
    static RUN: RefCell<Run> = RefCell::new(Run::default());
    /// The seed of the bounds; `None` in a run with the usual ones.
    static BOUNDS: Cell<Option<u64>> = const { Cell::new(None) };
}

#[derive(Default)]
struct Run {
    /// The number of times that each rare event has happened.
    seen: BTreeMap<&'static str, u64>,
    /// True if one of them has happened that was still new, since the last [`take_novelty`].
    has_novelty: bool,
    /// The seed of the unlikely paths; `None` in a run without them.
    seed: Option<u64>,
    /// The generator of small limits; `None` in a run with the usual ones.
    limits: Option<Rng>,
    /// The places that were asked about: whether they are active in this run, and their generators.
    places: BTreeMap<&'static str, (bool, Rng)>,
}

/// Begins a run on this thread. Unlikely paths are drawn from `seed`; without one they are never taken. Limits are
/// drawn from `limits`; without one they are the usual ones.
pub fn begin(seed: Option<u64>, limits: Option<u64>) {
    RUN.replace(Run {
        seed,
        limits: limits.map(|seed| Rng::new(seed).fork("limits")),
        ..Run::default()
    });
}

/// Draws the bounds on this thread from `seed`, until it ends; without one they are the usual ones.
pub fn draw_bounds(seed: Option<u64>) {
    BOUNDS.set(seed);
}

/// Returns a capacity or an interval: `usual`, or one near `least`. It is the same at every call of a run.
pub fn bound(name: &'static str, usual: usize, least: usize) -> usize {
    let Some(seed) = BOUNDS.get() else {
        return usual;
    };
    let mut draws = draw(seed, Stream::new(name), 0);
    let most = usual.min(least * SMALL_FACTOR_MAX);
    match draws.chance(SMALL) && least <= most {
        true => log_uniform(&mut draws, least as u64, most as u64) as usize,
        false => usual,
    }
}

/// Returns the events on this thread since its run began, with their numbers.
pub fn seen() -> BTreeMap<&'static str, u64> {
    RUN.with_borrow(|run| run.seen.clone())
}

/// Records that the rare event of this name has happened.
pub fn probe(name: &'static str) {
    RUN.with_borrow_mut(|run| {
        let count = run.seen.entry(name).or_default();
        *count += 1;
        run.has_novelty |= *count <= NOVEL_TIMES;
    });
}

/// Returns true if a rare event has happened for one of its first times, since the last call.
pub(crate) fn take_novelty() -> bool {
    RUN.with_borrow_mut(|run| std::mem::take(&mut run.has_novelty))
}

/// Returns an internal limit: `usual`, or a smaller one that is at least `least`. Small ones are as likely as large
/// ones.
pub fn limit(_: &'static str, usual: usize, least: usize) -> usize {
    RUN.with_borrow_mut(|run| {
        let Some(draws) = &mut run.limits else {
            return usual;
        };
        let halvings = (usual / least.max(1)).max(1).ilog2();
        (usual >> draws.below(u64::from(halvings) + 1)).max(least)
    })
}

/// Returns whether to take the unlikely path of this name. Each is active in a quarter of the runs, and
/// then taken one time in four.
pub fn buggify(name: &'static str) -> bool {
    RUN.with_borrow_mut(|run| {
        let Some(seed) = run.seed else {
            return false;
        };
        let (is_active, draws) = run.places.entry(name).or_insert_with(|| {
            let mut draws = Rng::new(seed).fork(name);
            (draws.chance(0.25), draws)
        });
        *is_active && draws.chance(0.25)
    })
}
