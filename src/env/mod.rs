//! The only access to the environment: time, randomness, disk, network and tasks.
//!
//! All higher layers are deterministic: the same inputs in the same order have the same effects. Everything
//! else enters through these interfaces, each of which has an implementation for production and one for the
//! simulation:
//!
//! | interface | production | simulation |
//! |---|---|---|
//! | [`task`]: tasks, channels, timers | tokio | madsim's tokio, which the twin package provides under the same name |
//! | [`Clock`]: time, one clock per node | the machine's clock | the same, with an offset and a drift per node |
//! | [`Disk`], [`File`] | `OsDisk` | `SimDisk` (in `sim/`), which loses and tears writes; [`MemDisk`] in unit tests; [`Overlay`] to open a directory without writing to it |
//! | [`Transport`], [`Inbound`]: frames between peers | gRPC streams (`rpc/`) | `SimNet` (in `sim/`), which loses and reorders frames |
//! | [`Rng`](crate::rng::Rng) | seeded by the operating system | seeded by the plan's seed |
//!
//! [`rare`] adds three hooks for system tests, which do nothing in production.
//!
//! No other code in `src/` reads a clock, opens a file, starts a thread or seeds a generator. `clippy.toml`
//! and `tests/tidy` enforce it.

#[cfg(not(feature = "simulated"))]
mod background;
#[cfg(feature = "simulated")]
#[path = "background_simulated.rs"]
mod background;
#[cfg(not(feature = "simulated"))]
mod blocking;
mod clock;
mod disk;
#[cfg(all(test, not(feature = "simulated")))]
mod disk_tests;
#[cfg(not(feature = "simulated"))]
mod entropy;
mod log_limit;
#[cfg(not(feature = "simulated"))]
mod log_output;
#[cfg(not(feature = "simulated"))]
mod machine_probe;
mod mem_disk;
mod net;
#[cfg(not(feature = "simulated"))]
mod os_disk;
#[cfg(not(feature = "simulated"))]
mod os_resources;
mod overlay;
#[cfg(not(feature = "simulated"))]
mod process_usage;
pub mod rare;
mod rate;
pub mod task;
pub mod watch;

#[cfg(not(feature = "simulated"))]
pub use background::start_background_threads;
#[cfg(not(feature = "simulated"))]
pub use blocking::run_blocking;
pub use clock::{Clock, Timer};
pub use disk::{Disk, DiskError, DiskResult, DiskSpace, File};
#[cfg(not(feature = "simulated"))]
pub use entropy::machine_rng;
pub use log_limit::{LogLimit, Suppressed};
#[cfg(not(feature = "simulated"))]
pub use log_output::{dropped_log_lines, end_log_output, log_output};
#[cfg(not(feature = "simulated"))]
pub use machine_probe::{free_bytes, measure_syncs, memory_limit, open_files_max};
pub use mem_disk::MemDisk;
pub use net::{Inbound, Lane, Transport};
#[cfg(not(feature = "simulated"))]
pub use os_disk::{OsDisk, open_file};
#[cfg(not(feature = "simulated"))]
pub use os_resources::{raise_open_files, read_file};
pub use overlay::Overlay;
#[cfg(not(feature = "simulated"))]
pub use process_usage::ProcessUsage;
pub use rate::{RateLimiter, TokenBucket};
