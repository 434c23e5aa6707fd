//! The only access to the environment: time, randomness, disk, network and tasks.
//!
//! All higher layers are deterministic: the same inputs in the same order have the same effects. Everything
//! else enters through these interfaces, each of which has an implementation for production and one for the
//! simulation:
//!
//! | interface | production | simulation |
//! |---|---|---|
//! | [`task`]: tasks, channels, timers | tokio | madsim's tokio, through [`simulator`] |
//! | [`Clock`]: time, one clock per node | the machine's clock | the same, with an offset and a drift per node |
//! | [`Disk`], [`File`] | `OsDisk` | `SimDisk` (in `sim/`), which loses and tears writes; [`MemDisk`] in unit tests; [`Overlay`] to open a directory without writing to it |
//! | [`Transport`], [`Inbound`]: frames between peers | gRPC streams (`rpc/`) | `SimNet` (in `sim/`), which loses and reorders frames |
//! | [`Rng`](crate::rng::Rng) | seeded by the operating system | seeded by the plan's seed |
//!
//! This crate and those above it are compiled once, for both uses. A simulator installs its runtime when the program
//! runs. A cargo feature would not do: cargo unifies features, and would enable it in the server too.
//!
//! [`rare`] adds hooks for system tests, which do nothing in production.
//!
//! No other code in `src/` reads a clock, opens a file, starts a thread or seeds a generator. `clippy.toml`
//! and `tests/tidy` enforce it.

mod background;
mod bad_sectors;
mod blocking;
mod clock;
mod disk;
#[cfg(test)]
mod disk_tests;
mod entropy;
mod former;
mod log_limit;
mod log_output;
mod machine_probe;
mod mem_disk;
mod net;
mod on_drop;
mod os_bad_sectors;
mod os_descriptor;
mod os_direct;
mod os_disk;
mod os_file;
mod os_lock;
mod os_resources;
mod overlay;
mod pace;
pub mod platform;
mod process_usage;
pub mod rare;
mod rate;
mod read_only_disk;
pub mod simulator;
pub mod task;
mod threads;
mod time;
pub mod watch;

// The names by which the files of this crate import other layers.
use sisyphus_base::{rng, types};

pub use background::start_background_threads;
pub use bad_sectors::read_past_bad_sectors;
pub use blocking::{run_blocking, start_on_new_thread};
pub use clock::{Clock, Timer};
pub use disk::{Disk, DiskError, DiskResult, DiskSpace, File, PAGE_BYTES, space_of};
pub use entropy::machine_rng;
pub use log_limit::{LogLimit, Suppressed};
pub use log_output::{dropped_log_lines, end_log_output, log_output};
pub use machine_probe::{free_bytes, measure_syncs, memory_limit, open_files_max};
pub use mem_disk::MemDisk;
pub use net::{Inbound, Lane, Transport};
pub use os_disk::{OsDisk, create_dir, open_file};
pub use os_resources::{raise_open_files, read_file};
pub use overlay::Overlay;
pub use pace::Pace;
pub use process_usage::ProcessUsage;
pub use rate::{RateLimiter, TokenBucket};
#[doc(hidden)]
pub use read_only_disk::{ReadOnlyDisk, resolve_path};
pub use threads::{GroupKind, MovableSocket, movable, serving_runtime, single_runtime};
