//! A simulated network that treats frames in every way that [`Transport`](sisyphus::env::Transport) allows: it
//! loses, delays, duplicates and reorders them. Beyond that it may flip bits, which the product's checksums
//! must detect.
//!
//! Frames are encoded bytes, so the product's codec is part of every run. Peers do not use madsim's sockets,
//! because its streams delay what a partition should lose, and because one queue with one timer is the cheapest
//! network: [`SimNet::pump`] is the only task, and wakes once for all frames that are due in the same
//! millisecond.
//!
//! Each directed link has its own counter, and the treatment of its n-th frame is drawn from (seed, link, n).
//! So events on one link do not influence the others.
//!
//! Invariants:
//! 1. A frame is delivered only to its receiver, at most twice and once more as a held copy,
//!    and unchanged unless its link corrupts frames.
//! 2. A link that is cut delivers nothing that is sent during the cut. Frames that were on their way before
//!    still arrive.
//! 3. A node that is down receives nothing, and frames of ended processes are lost. A paused node receives
//!    everything that its queues can hold, and processes it later.
//! 4. Frames survive restarts: a frame that was sent before a crash may arrive afterwards.
//! 5. A [held] frame arrives after its event or after [`SimNet::release_held`], even through a later cut.

mod held;
mod network;

#[cfg(all(test, madsim))]
mod tests;

pub use network::SimNet;
