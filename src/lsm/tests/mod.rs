//! The engine as a whole, on a disk in memory.

mod allocations;
mod any_sequence;
mod behaviour;
mod caching;
mod checkpoint;
mod crash;
mod damage;
mod directory;
mod expiring;
mod faults;
mod model;
mod purge;
mod ranges;
mod readers;
mod repeated_values;
mod sharing;
mod stops;
mod value_files;
mod verify;
