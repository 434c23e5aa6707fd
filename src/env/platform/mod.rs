//! The calls that differ between operating systems. No other file uses a call that only Linux has.
//!
//! | call | `linux` | `portable` |
//! |---|---|---|
//! | [`sync`] | `fdatasync` | `F_FULLFSYNC` on macOS, whose `fsync` leaves data in the drive's cache; else `fsync` |
//! | [`prefetch`] | `posix_fadvise` | nothing |
//! | [`read_cached`] | `preadv2` that does not wait | nothing: a server reads on blocking threads |
//! | [`open_direct`] | `O_DIRECT`, through `/proc` | nothing: all writes pass the page cache |
//! | [`omit_access_times`] | `O_NOATIME` | nothing |
//! | [`is_in_memory`] | `fstatfs` | false |
//! | [`lower_thread_priority`] | `setpriority` | nothing: there it would apply to the whole process |
//! | [`process_usage`] | `/proc` | the crate `sysinfo` |
//! | [`control_groups`] | `/proc` | none |
//! | [`abstract_socket`] | the abstract namespace of Unix sockets | an error |
//! | [`MAPPING_ADVICE`] | huge pages, faulted in at once | none |
//! | [`avoid_huge_pages`] | `prctl` | nothing |
//!
//! The feature `portable` selects the second variant on Linux too, so that it can be tested there.
//!
//! Left out: Windows, which cannot remove or rename open files.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
