//! Mutation testing of the simulator: plants known bugs in the server and counts the seeds until each is found.
//!
//! Passing runs prove little if it is unknown which bugs they would detect. So known bugs are planted, one at a time,
//! and searched for with random seeds. A found bug shows which oracle detects it and after how many seeds; a surviving
//! one points to a missing fault, workload or oracle. The idea is that of mutation testing (DeMillo, Lipton and
//! Sayward, "Hints on test data selection", 1978), but with realistic bugs instead of changed operators.
//!
//! ```text
//!   sim/mutants/*.toml ──► scratch tree ──build──► sim ──hunt──► first failing seed ──► SCORE.md
//!        (mutant)         (scratch_tree)           separate process (hunt, worker)    (results, score_page)
//! ```
//! * A mutant is a file of text replacements ([`Mutant`]). The server does not refer to it.
//! * Most mutants replace an expression or a few statements. These are compiled into one *combined program*, which
//!   selects the active mutant at its start: one build instead of hundreds. Those that overlap go into a further one, and
//!   the others are built separately, while earlier ones are being hunted.
//!   Both ways give the same behaviour ([`planting`]).
//! * A *hunt* runs seeds until one fails. It is a separate process with limits on memory and silence, because a mutant
//!   may do anything. A process that dies or hangs counts as a find.
//! * Mutants that need many seeds can share their hunt ([`pool`]).
//! * The first failing plan is shrunk and stored beside the mutants as long as it detects the mutant ([`witness`]). For
//!   a survivor such a plan can be constructed; it proves that the bug has an effect.
//! * Ablation ([`ablation`]): found mutants are hunted again without the oracle that found them, and without each kind
//!   of fault of their smallest plan.
//! * All mutants are model-written, some from the server's code alone. The result of their first hunt is kept
//!   ([`first_sight`]), because it shows how many unknown bugs the simulator finds.
//! * A mutant of the simulator counts as found if the correct server fails with it, or if a mutant that was found
//!   before is no longer found.
//!
//! # Invariants
//! 1. A mutant that does not apply is an error that names it, never a survivor.
//! 2. The repository's sources are not modified: everything happens in `target/mutants`.
//! 3. `SCORE.md` is generated from results only, and names the commit of each result.
//!
//! # Left out
//! Each hunt uses one thread; `--jobs` sets the number of parallel hunts. Plans are shrunk with a limited number of
//! runs, and are not always minimal.

mod ablation;
mod args;
mod compiled_libraries;
mod evaluation;
mod first_sight;
mod hunt;
mod mutant;
mod planting;
mod pool;
mod results;
mod score;
mod score_page;
mod scratch_tree;
mod statistics;
#[cfg(test)]
mod tests;
mod witness;
mod worker;

use crate::files;
pub use args::{HuntArgs, MutantArgs, WitnessArgs};
pub use hunt::{Disabled, SeedResult};
pub use mutant::{Class, Mutant, Replacement};
pub use results::MutantResult;
pub use score::ScoreOptions;
pub use scratch_tree::Build;
pub(crate) use scratch_tree::ScratchTree;
pub use witness::{WitnessMode, WitnessState};
pub use worker::HuntWorker;
