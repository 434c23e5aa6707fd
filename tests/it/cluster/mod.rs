//! Tests of a cluster in one process: real nodes with disks in memory and a simple in-memory network.
//!
//! * [`serving`]: reads and writes while nodes fail.
//! * [`corruption`]: repair of damaged logs.
//! * [`full_disk`]: refused puts, and nodes that wait for space.
//! * [`failures`]: leadership transfer, diverged replicas, loss of the majority.
//! * [`health`]: writes that fail although there is a leader.
//! * [`removals`]: a removal leaves a majority that is up.
//! * [`users`]: nodes that do not know the users yet.
//!
//! [`real_syncs`] and [`hanging_disk`] alone use processes and the real disk, which the other tests and the simulation replace.

mod corruption;
mod damaged_files;
mod failures;
mod full_disk;
mod hanging_disk;
mod harness;
mod health;
mod real_syncs;
mod removals;
mod serving;
mod stalling_disk;
mod sync_spy;
mod users;
